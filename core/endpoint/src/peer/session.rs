//! What seals and opens the frames of one session of a peer.
//!
//! A session is valid only once its owner has proven itself for a fresh nonce. Otherwise frames
//! that were recorded in an earlier session would verify again, since their replay windows are
//! gone. For the same reason former sessions, and those of removed peers, are remembered for a
//! while: a peer that returns to one continues its counters. All connections share the counters of
//! a session, so none is used twice.

use std::{
    collections::VecDeque,
    sync::{Arc, OnceLock},
};

use rumormill_identity::PublicKey;
use rumormill_primitives::sync::Mutex;

use crate::{
    handshake_message::offer::Offer,
    inbox::reassembly::Reassembly,
    seal::{Cluster, NodeSession, Opener, Sealer},
    session::KeyRing,
};

/// The keys, counters and replay windows of one session of a peer. They serve all conns to it, and
/// outlive them.
#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) theirs: NodeSession,
    pub(crate) sealer: Sealer,
    pub(crate) opener: Opener,
    pub(crate) keys: KeyRing,
    /// What the peer has offered in its handshakes.
    pub(crate) offer: OnceLock<Offer>,
    pub(crate) reassembly: Arc<Mutex<Reassembly>>,
    /// Held while a conn opens a bulk frame and passes it on.
    pub(crate) opening_bulk: Mutex<()>,
}

/// The sessions of a peer that are remembered.
#[derive(Debug, Default)]
pub(super) struct Sessions {
    /// The session in which the peer was authenticated.
    pub(super) current: Option<Arc<Session>>,
    /// The session that a node at the peer's address claims. Frames are sealed for it until it is
    /// verified.
    pub(super) candidate: Option<Arc<Session>>,
    /// Earlier sessions of the peer, the latest last. An old process of the peer may still run: if
    /// its counters began anew, frames that were opened before would be opened again.
    pub(super) former: VecDeque<Arc<Session>>,
}

impl Session {
    /// Returns `None` if the peer's id is not a valid public key.
    pub(crate) fn new(cluster: &Cluster, ours: NodeSession, theirs: NodeSession) -> Option<Self> {
        let sealer = Sealer::new(cluster, ours, theirs);
        let opener = Opener::new(cluster, theirs, PublicKey::of(theirs.node)?, ours);
        Some(Self {
            theirs,
            sealer,
            opener,
            keys: Default::default(),
            offer: Default::default(),
            reassembly: Default::default(),
            opening_bulk: Mutex::default(),
        })
    }
}

impl Sessions {
    pub(super) fn all(&self) -> impl Iterator<Item = &Arc<Session>> {
        self.current.iter().chain(&self.candidate).chain(&self.former)
    }

    pub(super) fn known(&self, theirs: NodeSession) -> Option<Arc<Session>> {
        self.all().find(|session| session.theirs == theirs).cloned()
    }

    /// Replaces the current session, and keeps the counters of the one before. Returns the session
    /// to continue with: the known one, if the peer was in it before.
    pub(super) fn supersede(&mut self, session: Arc<Session>, counter_floor: u64) -> Arc<Session> {
        let former = self.former.iter().position(|former| former.theirs == session.theirs);
        let session = former.and_then(|index| self.former.remove(index)).unwrap_or(session);
        session.sealer.skip_to(counter_floor);
        self.former.extend(self.current.replace(session.clone()));
        if self.former.len() > MAX_FORMER {
            self.former.pop_front();
        }
        self.candidate = None;
        session
    }
}

/// The number of earlier sessions that are kept. Only the holder of the peer's key can start one.
pub(super) const MAX_FORMER: usize = 16;

//! What seals and opens the frames of one session of a peer.
//!
//! A session is valid only once its owner has proven itself for a fresh nonce. Otherwise frames
//! that were recorded in an earlier session would verify again, since their replay windows are
//! gone. For the same reason former sessions, and those of removed peers, are remembered for a
//! while: a peer that returns to one continues its counters. All connections share the counters of
//! a session, so none is used twice.

use std::sync::{Arc, OnceLock};

use rumormill_identity::PublicKey;
use rumormill_transport_api::sync::Mutex;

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

//! What a peer is known to accept.

use std::sync::atomic::Ordering::Relaxed;

use super::{Peer, PeerState, unsent::GiveUp};
use crate::{features::Features, frame::Lane};

impl Peer {
    pub(crate) fn set_advertised_features(&self, session: u64, features: Features) {
        self.lock().advertised_features = Some((session, features));
    }

    /// Returns the features of the last handshake, unless its conns have ended and the peer advertises
    /// another session. For a connected peer, that takes no lock.
    pub(crate) fn features(&self) -> Option<Features> {
        debug_assert!(self.is_copy_current(&self.lock()), "a change of the conns was not followed");
        if let bits @ 1.. = self.connected_features.load(Relaxed) {
            return Some(Features::from_bits(bits));
        }
        let state = self.lock();
        let is_connected = state.conns.links().next().is_some();
        let stated = state.sessions.current.as_ref().and_then(|session| {
            let is_current = |(id, _)| id == session.theirs.session;
            let offer = session.offer.get()?;
            (is_connected || state.advertised_features.is_none_or(is_current))
                .then_some(offer.features)
        });
        stated.or_else(|| state.advertised_features.map(|(_, features)| features))
    }

    /// Whether its last handshake has shown that it answers path probes. Those need a key exchange.
    pub(crate) fn answers_probes(&self) -> bool {
        self.lock().answers_probes
    }

    pub(crate) fn set_answers_probes(&self, answers_probes: bool) {
        self.lock().answers_probes = answers_probes;
    }

    /// Whether it is connected, as the copy of its features shows. That takes no lock.
    pub(crate) fn has_connected_features(&self) -> bool {
        self.connected_features.load(Relaxed) != 0
    }

    /// Has to follow each change of the conns or of the session.
    pub(super) fn update_connected_features(&self, state: &PeerState) {
        self.connected_features.store(state.connected_features().bits(), Relaxed);
    }

    fn is_copy_current(&self, state: &PeerState) -> bool {
        self.connected_features.load(Relaxed) == state.connected_features().bits()
    }

    /// Notes the features of a handshake with `session`. If another session has advertised more, the peer
    /// was rolled back, and the gossip that waits for it is dropped: it may be of kinds that it does not know.
    pub(crate) fn on_features_stated(&self, session: u64, features: Features) {
        let is_lost = |(former, advertised): &mut (u64, Features)| {
            *former != session && !features.contains(*advertised)
        };
        let lost = self.lock().advertised_features.take_if(is_lost);
        if lost.is_some() {
            self.drop_waiting(Lane::Urgent, GiveUp::PeerRestarted);
            self.drop_waiting(Lane::Heavy, GiveUp::PeerRestarted);
        }
    }

    /// Returns the length of the longest message that the peer is known to accept.
    pub(crate) fn max_long_message(&self) -> usize {
        let is_connected = self.is_connected();
        let state = self.lock();
        // Without a conn, the peer may have restarted with another limit.
        let offer =
            state.sessions.current.as_ref().filter(|_| is_connected).and_then(|it| it.offer.get());
        offer.map_or(usize::MAX, |offer| offer.max_message)
    }
}

impl PeerState {
    /// Returns the features of the last handshake while there is a conn, and none otherwise.
    fn connected_features(&self) -> Features {
        let session =
            self.sessions.current.as_ref().filter(|_| self.conns.links().next().is_some());
        let offer = session.and_then(|session| session.offer.get());
        offer.map_or(Features::NONE, |offer| offer.features)
    }
}

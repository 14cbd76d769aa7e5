//! Signs for a host, and tells its core what an endpoint knows.

use std::{
    cell::{Cell, RefCell},
    rc::Rc,
};

use rumormill_gossip::{Signer, Time};
use rumormill_identity::{Purpose, SIGNATURE_LEN};
use rumormill_transport_api::NodeId;

use crate::network::keys::host_index;

/// The sessions in which other hosts have authenticated themselves on open conns, by their indexes.
#[derive(Clone, Debug, Default)]
pub(super) struct LiveSessions(Rc<RefCell<Vec<Option<u64>>>>);

/// A signer with the system clock and the conns of a host.
pub(super) struct HostSigner {
    pub(super) signer: Box<dyn Signer>,
    /// The seconds by which the system clock is ahead of the monotonic one.
    pub(super) system_ahead: Rc<Cell<i64>>,
    pub(super) sessions: LiveSessions,
}

impl LiveSessions {
    /// Sets the session of a host; `None` if the conn to it has ended.
    pub(super) fn set(&self, of: usize, session: Option<u64>) {
        let mut sessions = self.0.borrow_mut();
        if sessions.len() <= of {
            sessions.resize(of + 1, None);
        }
        sessions[of] = session;
    }

    /// Ends all conns.
    pub(super) fn clear(&self) {
        self.0.borrow_mut().clear();
    }

    fn get(&self, of: usize) -> Option<u64> {
        self.0.borrow().get(of).copied().flatten()
    }
}

impl Signer for HostSigner {
    fn node(&self) -> NodeId {
        self.signer.node()
    }

    fn sign(&self, purpose: Purpose, digest: &[u8; 32]) -> [u8; SIGNATURE_LEN] {
        self.signer.sign(purpose, digest)
    }

    fn verifies(
        &self,
        node: NodeId,
        purpose: Purpose,
        digest: &[u8; 32],
        signature: &[u8; SIGNATURE_LEN],
    ) -> bool {
        self.signer.verifies(node, purpose, digest, signature)
    }

    fn unix_seconds(&self, now: Time) -> u64 {
        now.seconds().saturating_add_signed(self.system_ahead.get())
    }

    fn live_session(&self, node: NodeId) -> Option<u64> {
        host_index(node).and_then(|of| self.sessions.get(of))
    }
}

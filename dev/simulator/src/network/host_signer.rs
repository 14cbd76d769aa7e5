//! Signs for a host, and gives its core the system time.

use std::{cell::Cell, rc::Rc};

use rumormill_gossip::{Signer, Time};
use rumormill_identity::{Purpose, SIGNATURE_LEN};
use rumormill_transport_api::NodeId;

/// A signer with the system clock of a host.
pub(super) struct HostSigner {
    pub(super) signer: Box<dyn Signer>,
    /// The seconds by which the system clock is ahead of the monotonic one.
    pub(super) system_ahead: Rc<Cell<i64>>,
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
}

//! Names of version 0.1, for programs that were written with them.

use std::net::SocketAddr;

use crate::{Addr, Error, PeerIdentity, ServerStats, Target, unspecified_to_loopback};

/// [`PeerIdentity`].
#[doc(hidden)]
#[deprecated(note = "renamed to `PeerIdentity`")]
pub type Proof = PeerIdentity;

/// [`ServerStats`].
#[doc(hidden)]
#[deprecated(note = "renamed to `ServerStats`")]
pub type Served = ServerStats;

/// [`unspecified_to_loopback`].
#[doc(hidden)]
#[deprecated(note = "renamed to `unspecified_to_loopback`")]
pub fn here_if_anywhere(addr: SocketAddr) -> SocketAddr {
    unspecified_to_loopback(addr)
}

impl Target {
    /// [`family_mismatch`](Self::family_mismatch).
    #[doc(hidden)]
    #[deprecated(note = "renamed to `family_mismatch`")]
    pub fn of_another_family(&self, from: &Addr) -> Error {
        self.family_mismatch(from)
    }
}

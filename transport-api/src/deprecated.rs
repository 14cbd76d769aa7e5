//! Names of earlier versions, for programs that were written with them.

use std::net::SocketAddr;

use crate::{Addr, Error, PeerIdentity, ServerStats, Target, compat, unspecified_to_loopback};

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

impl Addr {
    /// Whether the scheme is one of the web: `ws`, `wss` or `wt`.
    #[doc(hidden)]
    #[deprecated(note = "knows no plug-ins; use `AddrInfo::syntax` of `describe_addr`")]
    pub fn is_url(&self) -> bool {
        compat::syntax(self).is_url()
    }

    /// Whether this is a URL of `ws`, `wss` or `wt` that leaves out its port.
    #[doc(hidden)]
    #[deprecated(note = "knows no plug-ins; use `AddrSyntax::has_default_port`")]
    pub fn has_default_port(&self) -> bool {
        compat::syntax(self).has_default_port(self)
    }
}

impl Target {
    /// [`family_mismatch`](Self::family_mismatch).
    #[doc(hidden)]
    #[deprecated(note = "renamed to `family_mismatch`")]
    pub fn of_another_family(&self, from: &Addr) -> Error {
        self.family_mismatch(from)
    }
}

//! Has the datagrams that are sent together leave with don't-fragment, and still lets long ones be fragmented.
//!
//! By default, Linux sets that bit only if all that a call sends fits into one packet. So routers would fragment
//! the datagrams of a group, and an ack would not show that their size fits the path. The mode that always sets the bit
//! refuses a long datagram, and no call can choose its own mode. So the socket changes it when a call needs the other.

use std::io;

use rumormill_primitives::sync::RwLock;
use tokio::net::UdpSocket;

use crate::kernel;

/// What a socket does with a datagram that exceeds the MTU of its path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fragmentation {
    /// It sends fragments. A single datagram that fits has don't-fragment.
    Allowed,
    /// It returns an error. Every packet has don't-fragment.
    Forbidden,
}

/// The mode of an IPv4 socket, which all of its conns share.
pub(crate) struct FragmentationSwitch(RwLock<Fragmentation>);

impl FragmentationSwitch {
    /// Returns the switch of a socket that has the system's default.
    pub(crate) fn new() -> Self {
        Self(RwLock::new(Fragmentation::Allowed))
    }

    /// Calls `send`, which does not wait, while the socket is in the `needed` mode.
    pub(crate) fn send_in(
        &self,
        needed: Fragmentation,
        socket: &UdpSocket,
        send: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<()> {
        let current = self.0.read();
        if *current == needed {
            return send();
        }
        drop(current);
        let mut current = self.0.write();
        kernel::set_fragmentation(socket, needed)?;
        *current = needed;
        send()
    }
}

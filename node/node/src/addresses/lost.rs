//! Warns when this machine loses an address at which the node listens.

use std::{
    io,
    net::{IpAddr, UdpSocket},
};

use rumormill_transport_api::{Addr, HostPort};
use tracing::{info, warn};

use super::steady::Steady;

/// Watches the IP addresses that the configuration has the node listen at. When the machine gets
/// other ones, the sockets stay bound to those that are gone, and nothing reaches them.
#[derive(Debug)]
pub(crate) struct LostAddresses(Vec<ListeningAddress>);

#[derive(Debug)]
struct ListeningAddress {
    addr: Addr,
    ip: IpAddr,
    is_present: Steady,
}

impl LostAddresses {
    /// Watches those of `bound` that can be lost, which are neither unspecified nor the loopback.
    pub(crate) fn new(bound: &[Addr]) -> Self {
        let listening = |addr: &Addr| match HostPort::parse(addr) {
            Ok(HostPort::Socket(socket))
                if !socket.ip().is_unspecified() && !socket.ip().is_loopback() =>
            {
                let addr = addr.clone();
                let ip = socket.ip();
                Some(ListeningAddress { addr, ip, is_present: Steady::new(true) })
            }
            _ => None,
        };
        Self(bound.iter().filter_map(listening).collect())
    }

    /// Whether there is nothing to watch.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Checks the addresses, and reports those that the machine has lost or got back.
    pub(crate) fn poll(&mut self) {
        for ListeningAddress { addr, ip, is_present } in &mut self.0 {
            match is_present.update(!is_lost(*ip)) {
                Some(false) => {
                    warn!(%addr, "this machine has lost the address at which the node listens; to listen at all that it has, set listen to 0.0.0.0 or [::]");
                }
                Some(true) => info!(%addr, "this machine has the address again"),
                None => (),
            }
        }
    }
}

/// Whether no socket can be bound to `ip` because this machine does not have it.
fn is_lost(ip: IpAddr) -> bool {
    let bound = UdpSocket::bind((ip, 0));
    bound.is_err_and(|error| error.kind() == io::ErrorKind::AddrNotAvailable)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_that_can_be_lost_are_watched() {
        let bound = ["tcp://0.0.0.0:1", "tcp://127.0.0.1:1", "udp://192.0.2.1:1", "mem://a"];
        let mut lost = LostAddresses::new(&bound.map(|addr| addr.parse().unwrap()));
        assert_eq!(lost.0.iter().map(|it| it.addr.to_string()).collect::<Vec<_>>(), [bound[2]]);
        (0..10).for_each(|_| lost.poll());
        assert!(!lost.0[0].is_present.value(), "no machine has an address for documentation");
    }
}

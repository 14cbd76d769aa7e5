//! Lets a node that listens in both IP versions start on a system without IPv6.
//!
//! `init` and invitations save both, and IPv6 may be turned off later, or the directory moved.

use std::net::{Ipv6Addr, UdpSocket};

use rumormill_transport_api::Addr;

use super::advertise::unspecified;

/// Whether the system cannot listen at `addr`, and another of `all` does the same in IPv4.
pub(crate) fn is_skipped(addr: &Addr, all: &[Addr]) -> bool {
    has_ipv4_twin(addr, all) && UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)).is_err()
}

/// Whether `addr` is at `[::]`, and one of `all` is at `0.0.0.0` with the same transport.
fn has_ipv4_twin(addr: &Addr, all: &[Addr]) -> bool {
    let is_twin = |other: &Addr| {
        other.scheme() == addr.scheme() && unspecified(other).is_some_and(|it| it.is_ipv4())
    };
    unspecified(addr).is_some_and(|socket| socket.is_ipv6()) && all.iter().any(is_twin)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_listener_that_adds_ipv6_to_its_transport_may_be_skipped() {
        let all = ["tcp://0.0.0.0:1", "tcp://[::]:1", "tcp://[::1]:1", "udp://[::]:1"];
        let all = all.map(|addr| addr.parse::<Addr>().unwrap());
        assert_eq!(all.each_ref().map(|it| has_ipv4_twin(it, &all)), [false, true, false, false]);
    }
}

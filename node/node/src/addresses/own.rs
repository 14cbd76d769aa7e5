//! Which addresses lead to this node.

use std::{net::IpAddr, sync::Arc};

use rumormill_transport_api::{Addr, HostPort};
use tokio::sync::watch;

use super::{
    advertise::{self, is_loopback},
    interfaces,
};

/// Finds out which addresses lead to this node, which changes with the machine's interfaces.
#[derive(Clone, Debug)]
pub(crate) struct OwnAddressReader {
    /// The addresses at which the node listens.
    pub(crate) bound: Arc<[Addr]>,
    pub(crate) advertised: watch::Receiver<Vec<Addr>>,
}

/// The addresses that lead to this node at one moment.
#[derive(Debug)]
pub(crate) struct OwnAddresses {
    bound: Arc<[Addr]>,
    advertised: Vec<Addr>,
    /// The IP addresses of this machine.
    ips: Vec<IpAddr>,
}

impl OwnAddressReader {
    /// Reads the addresses that this node has now.
    pub(crate) fn read(&self) -> OwnAddresses {
        let interfaces = if self.bound.iter().any(|addr| ip_of(addr).is_some()) {
            if_addrs::get_if_addrs().unwrap_or_default()
        } else {
            Vec::new()
        };
        OwnAddresses {
            bound: self.bound.clone(),
            advertised: self.advertised.borrow().clone(),
            ips: interfaces.iter().map(if_addrs::Interface::ip).collect(),
        }
    }

    /// Whether the node listens for other machines, and this machine has no connected interface for that.
    pub(crate) fn is_offline(&self) -> bool {
        let mut ips = self.bound.iter().filter_map(ip_of).filter(|ip| !ip.is_loopback()).peekable();
        let Some(connected) = ips.peek().and_then(|_| interfaces::read().ok()) else {
            return false;
        };
        let leads_out = !advertise::external(&connected).is_empty();
        !ips.any(|ip| {
            (ip.is_unspecified() && leads_out) || connected.iter().any(|address| address.ip == ip)
        })
    }

    /// Whether `addr` seems to name this node, although a dial of it may not arrive here. Many systems resolve their
    /// own host name to the loopback, whereas others get the address at which the node listens.
    pub(crate) fn is_own_name(&self, addr: &Addr) -> bool {
        // `localhost` is the name of no node in a network.
        let is_host_name = addr.name().is_some_and(|name| !name.eq_ignore_ascii_case("localhost"));
        if !is_host_name || !is_loopback(addr) {
            return false;
        }
        let addresses = self.read();
        self.bound
            .iter()
            .any(|own| !is_loopback(own) && addresses.at_same_port(own, addr).is_some())
    }
}

impl OwnAddresses {
    /// Whether `addr` leads to this node.
    pub(crate) fn contains(&self, addr: &Addr) -> bool {
        let plain = addr.for_peers();
        let is_same = |own: &Addr| own.for_peers() == plain;
        let mut all = self.bound.iter().chain(&self.advertised);
        all.any(|own| is_same(own) || self.is_accepted(own, addr))
    }

    /// Whether a dial of `addr` stays on this machine.
    pub(crate) fn is_on_this_machine(&self, addr: &Addr) -> bool {
        ip_of(addr).is_some_and(|ip| ip.is_loopback() || self.ips.contains(&ip))
    }

    /// Whether `addr` would lead to this node if it listened at the other family of IP addresses, too.
    /// Names and services list both addresses of a machine.
    pub(crate) fn has_in_other_family(&self, addr: &Addr) -> bool {
        self.bound.iter().any(|own| {
            self.at_same_port(own, addr).is_some_and(|(own, ip)| own.is_ipv4() != ip.is_ipv4())
        })
    }

    /// Whether `own` is an unspecified address that accepts conns to `addr`. A socket at `[::]` accepts no IPv4.
    fn is_accepted(&self, own: &Addr, addr: &Addr) -> bool {
        self.at_same_port(own, addr)
            .is_some_and(|(own, ip)| own.is_unspecified() && own.is_ipv4() == ip.is_ipv4())
    }

    /// Returns the IP addresses of both, if scheme, port and path are equal and this machine has that of `addr`.
    fn at_same_port(&self, own: &Addr, addr: &Addr) -> Option<(IpAddr, IpAddr)> {
        let (Ok(HostPort::Socket(own_socket)), Ok(HostPort::Socket(socket))) =
            (HostPort::parse(own), HostPort::parse(addr))
        else {
            return None;
        };
        // A dial of an address without a path takes the configured one, as the listener has done.
        let takes_own_path = addr.path().is_none() && own.options().get("path").is_some();
        let is_here = own.scheme() == addr.scheme()
            && (takes_own_path || own.for_peers().path() == addr.for_peers().path())
            && own_socket.port() == socket.port()
            && (socket.ip().is_loopback() || self.ips.contains(&socket.ip()));
        is_here.then(|| (own_socket.ip(), socket.ip()))
    }
}

/// Returns the IP address of an address that has one.
pub(crate) fn ip_of(addr: &Addr) -> Option<IpAddr> {
    match HostPort::parse(addr) {
        Ok(HostPort::Socket(socket)) => Some(socket.ip()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_name_on_the_loopback_is_own_only_at_the_port_of_a_listener_in_the_network() {
        for (own, name, resolved, expected) in [
            ("tcp://10.0.0.7:1", "tcp://n1:1", "127.0.1.1:1", true),
            ("tcp://[::]:1", "tcp://n1:1", "127.0.0.1:1", true),
            ("tcp://10.0.0.7:1", "tcp://n1:2", "127.0.1.1:2", false),
            ("udp://10.0.0.7:1", "tcp://n1:1", "127.0.1.1:1", false),
            ("tcp://10.0.0.7:1", "tcp://n2:1", "10.0.0.8:1", false),
            ("tcp://10.0.0.7:1", "tcp://localhost:1", "127.0.0.1:1", false),
            ("tcp://10.0.0.7:1", "tcp://127.0.1.1:1", "127.0.1.1:1", false),
            ("tcp://127.0.0.2:1", "tcp://n2:1", "127.0.0.3:1", false),
        ] {
            let reader = OwnAddressReader {
                bound: [own.parse().unwrap()].into(),
                advertised: watch::channel(Vec::new()).1,
            };
            let addr = name.parse::<Addr>().unwrap().resolved_to(resolved.parse().unwrap());
            assert_eq!(reader.is_own_name(&addr.unwrap()), expected, "{own} {name}");
        }
    }

    #[test]
    fn own_addresses_are_recognized() {
        let check = |own: &str, addr: &str, expected| {
            let own_addresses = OwnAddresses {
                bound: [own.parse().unwrap()].into(),
                advertised: vec!["tcp://198.51.100.1:7946".parse().unwrap()],
                ips: ["10.0.0.7", "fd00::7"].map(|ip| ip.parse().unwrap()).into(),
            };
            let is_own = own_addresses.contains(&addr.parse().unwrap());
            assert_eq!(is_own, expected, "{own} {addr}");
        };
        check("tcp://127.0.0.1:7946", "tcp://127.0.0.1:7946?keepalive=10s", true);
        check("tcp://127.0.0.1:7946", "udp://127.0.0.1:7946", false);
        check("tcp://127.0.0.1:7946", "tcp://198.51.100.1:7946", true);
        check("tcp://0.0.0.0:7946", "tcp://127.0.0.1:7946", true);
        check("tcp://0.0.0.0:7946", "tcp://127.0.0.1:7947", false);
        check("tcp://0.0.0.0:7946", "tcp://10.0.0.7:7946", true);
        check("tcp://0.0.0.0:7946", "tcp://[fd00::7]:7946", false);
        check("tcp://[::]:7946", "tcp://[fd00::7]:7946", true);
        check("tcp://[::]:7946", "tcp://10.0.0.7:7946", false);
        check("tcp://0.0.0.0:7946", "tcp://192.0.2.1:7946", false);
        check("mux://0.0.0.0:7946/a", "mux://10.0.0.7:7946/a", true);
        check("mux://0.0.0.0:7946/a", "mux://10.0.0.7:7946/b", false);
        check("mux://0.0.0.0:7946/a", "mux://10.0.0.7:7946", false);
        check("ws://0.0.0.0:7946?path=/a", "ws://10.0.0.7:7946/a", true);
        check("ws://0.0.0.0:7946?path=/a", "ws://10.0.0.7:7946", true);
        check("ws://0.0.0.0:7946", "ws://10.0.0.7:7946/", true);
        check("unix:///run/a.sock", "unix:///run/a.sock", true);
        check("unix:///run/a.sock", "unix:///run/b.sock", false);
    }
}

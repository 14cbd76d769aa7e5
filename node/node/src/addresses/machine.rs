//! The addresses of this machine that count, also while its network is down. Pure.
//!
//! A node keeps its last addresses until the machine has a network again. What is left meanwhile, such as the
//! loopback or a container bridge, would mean another machine to each member. The conns stay open, too, since the
//! same addresses usually come back.

use std::{mem, net::IpAddr};

use rumormill_transport_api::{Addr, HostPort};
use tracing::{debug, info, warn};

use super::{
    advertise::{external, usable},
    interfaces::InterfaceAddress,
    steady::SteadyInterfaces,
};

/// Follows the polls of the interfaces, and logs when a network is lost.
#[derive(Debug)]
pub(crate) struct MachineAddresses {
    steady: SteadyInterfaces,
    /// The IP addresses at which the node listens, without the loopback.
    listening: Vec<IpAddr>,
    current: Vec<InterfaceAddress>,
    /// The addresses from before the machine has lost its network. `None` while it has one.
    before_outage: Option<Vec<InterfaceAddress>>,
}

/// From where a node is reached, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Network {
    Loopback,
    Internal,
    Uplink,
}

impl MachineAddresses {
    /// Starts with the addresses that the machine has now, for a node that listens at `bound`.
    pub(crate) fn new(addresses: Vec<InterfaceAddress>, bound: &[Addr]) -> Self {
        let network_ip = |addr| match HostPort::parse(addr) {
            Ok(HostPort::Socket(socket)) if !socket.ip().is_loopback() => Some(socket.ip()),
            _ => None,
        };
        Self {
            steady: SteadyInterfaces::new(&addresses),
            listening: bound.iter().filter_map(network_ip).collect(),
            current: addresses,
            before_outage: None,
        }
    }

    /// Returns the addresses from which the node chooses what it advertises.
    pub(crate) fn current(&self) -> &[InterfaceAddress] {
        &self.current
    }

    /// Takes the addresses that the machine has at this poll. Returns those whose conns are to be closed.
    pub(crate) fn update(&mut self, seen: &[InterfaceAddress]) -> Vec<IpAddr> {
        let mut next = self.steady.update(seen);
        let was_offline = self.before_outage.is_some();
        if !was_offline && next == self.current {
            return Vec::new();
        }
        let online = self.before_outage.take().unwrap_or_else(|| self.current.clone());
        if self.network(&next) < self.network(&online) {
            next.extend(without(&online, &next));
            self.before_outage = Some(online);
        }
        let before = mem::replace(&mut self.current, next);
        // After an outage, an address may be back without being steady yet.
        let lost = without(&without(&before, &self.current), seen);
        match (was_offline, self.before_outage.is_some()) {
            (false, false) => self.warn_of_lost_uplink(&lost, &before, seen),
            (false, true) => warn!(
                "this machine has lost its network; the node keeps its addresses until it has one again"
            ),
            (true, false) => info!("this machine has a network again"),
            (true, true) => (),
        }
        lost.iter()
            .for_each(|address| debug!(ip = %address.ip, "this machine has lost an address"));
        lost.iter().map(|address| address.ip).collect()
    }

    fn network(&self, addresses: &[InterfaceAddress]) -> Network {
        let has_listener = |ips: Vec<IpAddr>| ips.into_iter().any(|ip| self.listens_in_family(ip));
        if has_listener(external(addresses)) {
            Network::Uplink
        } else if has_listener(usable(addresses)) {
            Network::Internal
        } else {
            Network::Loopback
        }
    }

    /// A node without a listener in the network dials in either family.
    fn listens_in_family(&self, ip: IpAddr) -> bool {
        self.listening.is_empty() || self.listening.iter().any(|own| own.is_ipv4() == ip.is_ipv4())
    }

    /// Warns if an interface that leads to other machines has lost its last address of a family.
    fn warn_of_lost_uplink(
        &self,
        lost: &[InterfaceAddress],
        before: &[InterfaceAddress],
        seen: &[InterfaceAddress],
    ) {
        let former_uplinks = external(before);
        let uplinks = external(seen);
        let has_successor = |address: &InterfaceAddress| {
            seen.iter().any(|other| {
                other.interface == address.interface
                    && other.ip.is_ipv4() == address.ip.is_ipv4()
                    && uplinks.contains(&other.ip)
            })
        };
        let ips: Vec<_> = lost
            .iter()
            .filter(|address| !has_successor(address))
            .map(|address| address.ip)
            .filter(|ip| former_uplinks.contains(ip) && self.listens_in_family(*ip))
            .collect();
        if !ips.is_empty() {
            warn!(?ips, "this machine has lost an uplink; the node uses its other addresses");
        }
    }
}

/// Returns those of `addresses` whose IP address none of `others` has.
fn without(addresses: &[InterfaceAddress], others: &[InterfaceAddress]) -> Vec<InterfaceAddress> {
    let is_missing = |address: &InterfaceAddress| others.iter().all(|other| other.ip != address.ip);
    addresses.iter().copied().filter(is_missing).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::addresses::advertise::tests::machine;

    const IPV4: &str = "tcp://0.0.0.0:1";
    const BOTH: &str = "tcp://0.0.0.0:1 tcp://[::]:1";

    fn start(addresses: &str, bound: &str) -> MachineAddresses {
        let bound: Vec<_> = bound.split(' ').map(|addr| addr.parse().unwrap()).collect();
        MachineAddresses::new(machine(addresses), &bound)
    }

    /// Lets so many polls see these addresses. Returns the IP addresses whose conns were closed.
    fn poll(addresses: &mut MachineAddresses, polls: usize, seen: &str) -> Vec<String> {
        let closed = (0..polls).flat_map(|_| addresses.update(&machine(seen)));
        closed.map(|ip| ip.to_string()).collect()
    }

    fn usable_ips(addresses: &MachineAddresses) -> Vec<String> {
        usable(addresses.current()).iter().map(IpAddr::to_string).collect()
    }

    #[test]
    fn an_outage_of_three_seconds_changes_nothing_even_beside_another_uplink() {
        let both = "2 10.1.0.7, 3 10.0.0.7 default";
        let mut addresses = start(both, IPV4);
        // Polls are a second apart, so four of them may fall into it.
        assert!(poll(&mut addresses, 4, "2 10.1.0.7").is_empty());
        assert_eq!(usable_ips(&addresses), ["10.0.0.7", "10.1.0.7"]);
        assert!(poll(&mut addresses, 1, both).is_empty());
        assert_eq!(poll(&mut addresses, 5, "2 10.1.0.7"), ["10.0.0.7"]);
        assert_eq!(usable_ips(&addresses), ["10.1.0.7"]);
    }

    #[test]
    fn bridges_and_families_without_a_listener_are_no_network() {
        for rest in ["1 127.0.0.1", "3 172.17.0.1 internal", "2 fd00::7"] {
            let all = format!("2 10.0.0.7 default, {rest}");
            let mut addresses = start(&all, IPV4);
            let before = usable_ips(&addresses);
            for seen in [rest, &all] {
                for _ in 0..100 {
                    assert!(poll(&mut addresses, 1, seen).is_empty(), "{rest}");
                    assert_eq!(usable_ips(&addresses), before);
                }
            }
        }
    }

    #[test]
    fn a_node_that_listens_in_both_families_goes_on_in_one() {
        let mut addresses = start("2 10.0.0.7, 2 fd00::7", BOTH);
        assert_eq!(poll(&mut addresses, 5, "2 fd00::7"), ["10.0.0.7"]);
        assert_eq!(usable_ips(&addresses), ["fd00::7"]);
    }

    #[test]
    fn a_new_lease_replaces_the_old_one_after_three_polls() {
        for rest in ["1 127.0.0.1", "3 172.17.0.1 internal", "2 fd00::7", "3 10.1.0.7"] {
            for gap in [0, 1, 2, 3, 4, 5, 100] {
                let mut addresses = start(&format!("2 10.0.0.7, {rest}"), IPV4);
                let mut closed = poll(&mut addresses, gap, rest);
                closed.extend(poll(&mut addresses, 3, &format!("2 10.0.0.9, {rest}")));
                assert_eq!(closed, ["10.0.0.7"], "{rest} {gap}");
                assert_eq!(usable_ips(&addresses)[0], "10.0.0.9");
            }
        }
    }

    #[test]
    fn a_bridge_that_is_added_during_an_outage_counts() {
        let mut addresses = start("2 10.0.0.7", IPV4);
        poll(&mut addresses, 10, "1 127.0.0.1");
        poll(&mut addresses, 3, "3 172.17.0.1 internal");
        assert_eq!(usable_ips(&addresses), ["10.0.0.7", "172.17.0.1"]);
    }

    #[test]
    fn an_address_that_comes_back_later_than_another_keeps_its_conns() {
        let all = "1 127.0.0.1, 2 10.0.0.7, 2 fd00::7";
        let mut addresses = start(all, BOTH);
        for (polls, seen) in [(10, "1 127.0.0.1"), (2, "1 127.0.0.1, 2 10.0.0.7"), (10, all)] {
            assert!(poll(&mut addresses, polls, seen).is_empty());
        }
    }
}

//! The addresses that a node advertises.
//!
//! For an unspecified address it advertises all addresses of that family: on a machine with two networks, the
//! default route often leads to neither of the other nodes. A record has room for seven, so the listeners take
//! turns. This module orders the addresses by what the machine shows. What members use (`evidence`) only decides
//! which of them get room, since programs take the first address for the host of a member.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
};

use rumormill_endpoint::{DialPolicy, Features};
use rumormill_gossip::{Profile, pack, pack_features};
use rumormill_transport_api::{Addr, Caps, HostPort};

use super::interfaces::InterfaceAddress;

/// Returns the addresses to advertise for a node that listens at `bound`, the best first.
///
/// An unspecified address (`0.0.0.0`, `[::]`) stands for all of `usable` that have its family. If
/// nothing is left of any, the loopback stands in, for other nodes on this machine. A record may
/// not have room for all. So each bound address has its turn: the best address of each comes
/// first, then the second of each.
pub(crate) fn advertised(bound: &[Addr], usable: &[IpAddr]) -> Vec<Addr> {
    fitting(candidates(bound, usable))
}

/// Returns those of the addresses for which a record has room, if the earlier ones get it first.
pub(crate) fn fitting(addrs: Vec<Addr>) -> Vec<Addr> {
    let mut chosen = Vec::new();
    for addr in addrs {
        chosen.push(addr);
        if !fits(&chosen) {
            chosen.pop();
        }
    }
    chosen
}

/// Returns what [`advertised`] would return if a record had room for all.
pub(crate) fn candidates(bound: &[Addr], usable: &[IpAddr]) -> Vec<Addr> {
    let is_reached = bound
        .iter()
        .filter_map(unspecified)
        .any(|socket| usable.iter().any(|ip| ip.is_ipv4() == socket.is_ipv4()));
    let ips = if is_reached { usable } else { &LOOPBACKS };
    // A listener for a single conn, which is there already, has an empty address.
    let dialled = bound.iter().filter(|addr| !addr.rest().is_empty());
    let expanded: Vec<_> = dialled.map(|addr| expand(addr, ips)).collect();
    let longest = expanded.iter().map(Vec::len).max().unwrap_or_default();
    let of_turn = |turn| expanded.iter().filter_map(move |addrs| addrs.get(turn));
    (0..longest).flat_map(of_turn).cloned().collect()
}

/// Returns the addresses at which other machines may reach this one, the best first. The interfaces take turns,
/// beginning with that of the default route, so that one with dozens of addresses crowds out no other.
/// Internal interfaces come last.
pub(crate) fn usable(addresses: &[InterfaceAddress]) -> Vec<IpAddr> {
    let external = external(addresses);
    let mut ips: Vec<_> = in_turns(addresses).iter().map(|address| address.ip).collect();
    ips.sort_by_key(|ip| !external.contains(ip));
    ips
}

/// Returns the usable addresses without those of internal interfaces. Such an interface has no default route,
/// and all its addresses look internal.
pub(crate) fn external(addresses: &[InterfaceAddress]) -> Vec<IpAddr> {
    let mut usable = in_turns(addresses);
    let leading_out = usable.iter().filter(|address| address.is_default || !address.looks_internal);
    let interfaces: BTreeSet<_> = leading_out.map(|address| address.interface).collect();
    usable.retain(|address| interfaces.contains(&address.interface));
    usable.iter().map(|address| address.ip).collect()
}

/// Returns the first address of each interface, then the second of each, and so on.
///
/// Left out are addresses that members do not dial by default, temporary ones beside a permanent
/// one, and those of the loopback interface, which may be the same on many machines. Deprecated
/// addresses come last on their interface, so that a new prefix has room before they expire.
fn in_turns(addresses: &[InterfaceAddress]) -> Vec<&InterfaceAddress> {
    let of_family = |address: &InterfaceAddress| (address.interface, address.ip.is_ipv6());
    let of_prefix = |address: &InterfaceAddress| (address.interface, ipv6_prefix(address.ip));
    let all = || addresses.iter();
    let defaults: BTreeSet<_> = all().filter(|it| it.is_default).map(of_family).collect();
    let loopbacks: BTreeSet<_> = all().filter(|it| it.ip.is_loopback()).map(of_family).collect();
    let permanent = || all().filter(|it| !it.is_temporary);
    let with_permanent: BTreeSet<_> = permanent().map(of_prefix).collect();
    let with_lasting: BTreeSet<_> =
        permanent().filter(|it| !it.is_deprecated).map(of_prefix).collect();
    let has_better =
        |address: &InterfaceAddress| match (address.is_temporary, address.is_deprecated) {
            (false, false) => false,
            // A deprecated permanent address replaces only temporary ones that are deprecated, too.
            (true, true) => with_permanent.contains(&of_prefix(address)),
            (true, false) | (false, true) => with_lasting.contains(&of_prefix(address)),
        };
    let policy = DialPolicy::default();
    let is_usable = |address: &&InterfaceAddress| {
        is_dialled(&policy, address.ip)
            && (address.is_default || !loopbacks.contains(&of_family(address)))
            && !has_better(address)
    };
    let mut usable: Vec<_> = all().filter(is_usable).collect();
    usable.sort_by_key(|address| {
        (
            address.is_deprecated,
            !defaults.contains(&of_family(address)),
            !address.is_default,
            address.interface,
            address.ip,
        )
    });
    let mut counts = BTreeMap::new();
    let mut turns = BTreeMap::<usize, Vec<_>>::new();
    for address in usable {
        let count = counts.entry(of_family(address)).or_default();
        turns.entry(*count).or_default().push(address);
        *count += 1;
    }
    turns.into_values().flatten().collect()
}

/// Whether this machine has usable addresses in IPv6, and none in IPv4.
pub fn has_only_ipv6() -> bool {
    are_ipv6(&usable(&super::interfaces::read().unwrap_or_default()))
}

/// Whether other machines reach this one only over IPv6. Its containers may use IPv4.
pub fn has_only_ipv6_uplinks() -> bool {
    are_ipv6(&external(&super::interfaces::read().unwrap_or_default()))
}

/// Whether other machines may reach this one over IPv4.
pub fn has_ipv4_uplink() -> bool {
    external(&super::interfaces::read().unwrap_or_default()).iter().any(IpAddr::is_ipv4)
}

/// Whether there are addresses, and all are IPv6.
pub(crate) fn are_ipv6(ips: &[IpAddr]) -> bool {
    !ips.is_empty() && ips.iter().all(IpAddr::is_ipv6)
}

/// Whether `addr` is a loopback address, which other machines cannot dial.
pub(crate) fn is_loopback(addr: &Addr) -> bool {
    matches!(HostPort::parse(addr), Ok(HostPort::Socket(socket)) if socket.ip().is_loopback())
}

/// Returns the unspecified IP address of `addr` and its port, if it has one.
pub(crate) fn unspecified(addr: &Addr) -> Option<SocketAddr> {
    match HostPort::parse(addr) {
        Ok(HostPort::Socket(socket)) if socket.ip().is_unspecified() => Some(socket),
        _ => None,
    }
}

/// Replaces an unspecified IP by those of `ips` that have its family, since a socket accepts no
/// other. Returns any other address as it is.
fn expand(addr: &Addr, ips: &[IpAddr]) -> Vec<Addr> {
    let Some(socket) = unspecified(addr) else { return vec![addr.for_peers()] };
    ips.iter()
        .filter(|ip| ip.is_ipv4() == socket.is_ipv4())
        .filter_map(|ip| {
            addr.for_peers().with_host(&SocketAddr::new(*ip, socket.port()).to_string()).ok()
        })
        .collect()
}

/// Whether a record has room for the addresses beside the features of the node.
fn fits(addrs: &[Addr]) -> bool {
    let features = Some(pack_features(Features::SUPPORTED));
    let addresses: Option<_> = addrs.iter().map(pack).chain([features]).collect();
    addresses.is_some_and(|addresses| Profile { addresses, ..Profile::default() }.check().is_ok())
}

fn is_dialled(policy: &DialPolicy, ip: IpAddr) -> bool {
    let addr = Addr::new("tcp", &SocketAddr::new(ip, 1).to_string());
    addr.is_ok_and(|addr| policy.allows(&addr, &Caps::STREAM).is_ok())
}

/// The 64 bits that all addresses of a network share; 0 for IPv4.
fn ipv6_prefix(ip: IpAddr) -> u64 {
    match ip {
        IpAddr::V4(_) => 0,
        IpAddr::V6(ip) => (ip.to_bits() >> 64) as u64,
    }
}

const LOOPBACKS: [IpAddr; 2] = [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)];

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Parses `INTERFACE IP FLAGS`, separated by commas.
    pub(crate) fn machine(text: &str) -> Vec<InterfaceAddress> {
        let parse = |text: &str| {
            let columns: Vec<_> = text.split_whitespace().collect();
            InterfaceAddress {
                interface: columns[0].parse().unwrap(),
                ip: columns[1].parse().unwrap(),
                is_default: columns.contains(&"default"),
                is_temporary: columns.contains(&"temporary"),
                is_deprecated: columns.contains(&"deprecated"),
                looks_internal: columns.contains(&"internal"),
            }
        };
        text.split(',').map(parse).collect()
    }

    /// Checks what a node advertises that listens at `bound` on a machine with these addresses.
    fn check(addresses: &str, bound: &str, expected: &str) {
        let bound: Vec<_> = bound.split(' ').map(|addr| addr.parse().unwrap()).collect();
        let advertised = advertised(&bound, &usable(&machine(addresses)));
        let text = advertised.iter().map(Addr::to_string).collect::<Vec<_>>().join(" ");
        assert_eq!(text, expected, "{addresses} {bound:?}");
    }

    #[test]
    fn usable_addresses_are_advertised_the_best_first() {
        let check = |addresses, expected| check(addresses, "tcp://0.0.0.0:1", expected);
        check("1 127.0.0.1, 2 10.0.0.7 default", "tcp://10.0.0.7:1");
        // A virtual machine, whose default route leads to its host alone.
        check("2 10.0.2.15 default, 3 10.77.0.7", "tcp://10.0.2.15:1 tcp://10.77.0.7:1");
        check("2 10.77.0.7, 3 10.0.0.7 default", "tcp://10.0.0.7:1 tcp://10.77.0.7:1");
        check("2 10.0.0.8, 2 10.0.0.7 default", "tcp://10.0.0.7:1 tcp://10.0.0.8:1");
        // No default route.
        check("1 127.0.0.1, 3 172.17.0.1, 2 172.30.0.2", "tcp://172.30.0.2:1 tcp://172.17.0.1:1");
        check("2 169.254.7.7, 3 10.77.0.7", "tcp://10.77.0.7:1");
        // Virtual addresses that a load balancer shares are on the loopback interface.
        check("1 127.0.0.1, 1 10.0.0.100, 2 10.0.0.7", "tcp://10.0.0.7:1");
        check(
            "1 127.0.0.1, 1 10.0.0.100 default, 2 10.9.0.7",
            "tcp://10.0.0.100:1 tcp://10.9.0.7:1",
        );
    }

    #[test]
    fn interfaces_take_turns_and_internal_ones_come_last() {
        let check = |addresses, expected| check(addresses, "tcp://0.0.0.0:1", expected);
        let expected = "tcp://10.0.0.1:1 tcp://10.0.0.3:1 tcp://10.0.0.2:1";
        check("2 10.0.0.1 default, 2 10.0.0.2, 3 10.0.0.3", expected);
        check("2 10.0.0.2 internal, 3 10.0.0.1, 3 10.0.0.3", expected);
        check("2 10.0.0.2 internal, 3 10.0.0.3, 4 10.0.0.1 internal default", expected);
    }

    #[test]
    fn ipv4_on_any_uplink_makes_a_machine_dual_stack() {
        for (addresses, expected) in [
            ("2 fd00::7, 3 172.17.0.1 internal, 3 fe80::7", true),
            ("2 fd00::7 default, 3 10.0.0.7", false),
            ("2 fd00::7, 3 10.0.0.1 internal default", false),
            ("2 fd00::7, 2 10.0.0.1 internal", false),
            ("2 fd00::1 internal, 2 10.0.0.1 internal", false),
        ] {
            assert_eq!(are_ipv6(&external(&machine(addresses))), expected, "{addresses}");
        }
    }

    #[test]
    fn loopback_stands_in_without_a_network() {
        for addresses in ["1 127.0.0.1, 1 ::1", "1 127.0.0.1, 2 169.254.7.7, 2 fe80::7"] {
            check(addresses, "tcp://0.0.0.0:1", "tcp://127.0.0.1:1");
            check(addresses, "tcp://[::]:1", "tcp://[::1]:1");
            check(addresses, "unix:///a.sock udp://0.0.0.0:1", "unix:///a.sock udp://127.0.0.1:1");
        }
    }

    #[test]
    fn addresses_have_the_family_of_the_socket() {
        let both = "2 10.0.0.7 default, 2 2001:db8::7 default, 2 fe80::7";
        check(both, "tcp://0.0.0.0:1", "tcp://10.0.0.7:1");
        check(both, "tcp://[::]:1", "tcp://[2001:db8::7]:1");
        check(both, "tcp://[::]:1 tcp://0.0.0.0:1", "tcp://[2001:db8::7]:1 tcp://10.0.0.7:1");
        check("2 10.0.0.7", "tcp://[::]:1 tcp://0.0.0.0:1", "tcp://10.0.0.7:1");
        check("2 10.0.0.7", "tcp://[::]:1", "tcp://[::1]:1");
        check(both, "tcp://192.0.2.1:1 mem://a", "tcp://192.0.2.1:1 mem://a");
    }

    #[test]
    fn paths_are_advertised_and_other_options_are_not() {
        let check = |bound, expected| check("2 10.0.0.7 default", bound, expected);
        check("ws://0.0.0.0:1?path=/gossip&origins=*", "ws://10.0.0.7:1/gossip");
        check("wss://0.0.0.0:1/gossip", "wss://10.0.0.7:1/gossip");
        check("ws://10.0.0.8:1?path=/gossip", "ws://10.0.0.8:1/gossip");
    }

    #[test]
    fn permanent_ipv6_addresses_replace_temporary_ones() {
        let check = |addresses, expected| check(addresses, "tcp://[::]:1", expected);
        let [permanent, temporary] = ["tcp://[2001:db8::7]:1", "tcp://[2001:db8::aa]:1"];
        check("2 2001:db8::aa default temporary, 2 2001:db8::7", permanent);
        check("2 2001:db8::aa default temporary, 2 fe80::7", temporary);
    }

    #[test]
    fn a_deprecated_prefix_keeps_its_permanent_address_behind_the_new_one() {
        let check = |addresses, expected| check(addresses, "tcp://[::]:1", expected);
        let renumbered = "2 fd01::7 deprecated default, 2 fd01::a temporary deprecated, \
                          2 fd01::b temporary deprecated, 2 fd02::7, 2 fd02::a temporary";
        check(renumbered, "tcp://[fd02::7]:1 tcp://[fd01::7]:1");
        check("2 fd01::7 deprecated", "tcp://[fd01::7]:1");
        check("2 fd01::7 deprecated, 2 fd01::8", "tcp://[fd01::8]:1");
        check(
            "2 fd01::a temporary deprecated, 2 fd01::b temporary",
            "tcp://[fd01::b]:1 tcp://[fd01::a]:1",
        );
    }

    #[test]
    fn each_listening_address_has_its_turn() {
        let many = (1..=20).map(|number| format!("{number} 10.0.{number}.7"));
        let many = many.collect::<Vec<_>>().join(",");
        let listen = "tcp://0.0.0.0:1 udp://0.0.0.0:2 quic://10.0.3.7:3";
        let expected = "tcp://10.0.1.7:1 udp://10.0.1.7:2 quic://10.0.3.7:3 tcp://10.0.2.7:1 \
                        udp://10.0.2.7:2 tcp://10.0.3.7:1 udp://10.0.3.7:2";
        check(&many, listen, expected);
    }
}

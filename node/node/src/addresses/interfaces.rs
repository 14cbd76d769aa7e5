//! The IP addresses of this machine.

use std::{
    fs, io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket},
};

use super::internal::looks_internal;

/// An IP address of this machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct InterfaceAddress {
    pub(crate) ip: IpAddr,
    /// The number of its interface. Interfaces that were added later have higher ones.
    pub(crate) interface: u32,
    /// Whether the default route of its family has it as source.
    pub(crate) is_default: bool,
    /// Whether it is a temporary address (RFC 8981), which the system replaces before long.
    pub(crate) is_temporary: bool,
    /// Whether it is deprecated (RFC 4862): it still works, but is about to expire.
    pub(crate) is_deprecated: bool,
    /// Whether it seems to lead only to containers or virtual machines of this machine.
    pub(crate) looks_internal: bool,
}

/// What one listing of the interfaces shows.
#[derive(Debug)]
pub(crate) struct Listing {
    /// The addresses of the interfaces that are up and connected.
    pub(crate) connected: Vec<InterfaceAddress>,
    /// The addresses of all interfaces. A dial of one stays on this machine even if its interface is down.
    pub(crate) local_ips: Vec<IpAddr>,
    /// Why it has only the addresses of the default routes.
    pub(crate) error: Option<io::Error>,
}

/// Returns the addresses of all interfaces that are up and connected. Where a sandbox forbids to
/// list them, returns those of the default routes.
///
/// # Errors
/// Any that the system reports, if there is no default route either.
pub(crate) fn read() -> io::Result<Vec<InterfaceAddress>> {
    Ok(list(&[])?.connected)
}

/// Lists the interfaces, and fails as [`read`] does. Those of `known` addresses are not examined again, which takes
/// long for a bridge with many ports.
pub(crate) fn list(known: &[InterfaceAddress]) -> io::Result<Listing> {
    let defaults = default_sources();
    let interfaces = match if_addrs::get_if_addrs() {
        Ok(interfaces) => interfaces,
        Err(error) if defaults.is_empty() => return Err(error),
        Err(error) => {
            let connected = defaults.iter().copied().map(default_address).collect();
            return Ok(Listing { connected, local_ips: defaults, error: Some(error) });
        }
    };
    // Only Linux has this file. With systemd's `ProcSubset=pid`, the link `/proc/net` is missing.
    let flags = fs::read_to_string("/proc/self/net/if_inet6").unwrap_or_default();
    let unusable = ips_with(&flags, TENTATIVE | DUPLICATE);
    let temporary = ips_with(&flags, TEMPORARY);
    let deprecated = ips_with(&flags, DEPRECATED);
    let connected = interfaces
        .iter()
        .filter(|interface| interface.is_oper_up() && !unusable.contains(&interface.ip()))
        .map(|interface| InterfaceAddress {
            ip: interface.ip(),
            interface: interface.index.unwrap_or(u32::MAX),
            is_default: defaults.contains(&interface.ip()),
            is_temporary: temporary.contains(&interface.ip()),
            is_deprecated: deprecated.contains(&interface.ip()),
            looks_internal: known
                .iter()
                .find(|known| {
                    known.ip == interface.ip() && Some(known.interface) == interface.index
                })
                .map_or_else(|| looks_internal(interface), |known| known.looks_internal),
        })
        .collect();
    let local_ips = interfaces.iter().map(|interface| interface.ip()).collect();
    Ok(Listing { connected, local_ips, error: None })
}

fn default_address(ip: IpAddr) -> InterfaceAddress {
    InterfaceAddress {
        ip,
        interface: 0,
        is_default: true,
        is_temporary: false,
        is_deprecated: false,
        looks_internal: false,
    }
}

/// The source addresses that the system chooses for the default routes. Sends no packet.
fn default_sources() -> Vec<IpAddr> {
    let v4 = source_ip(Ipv4Addr::UNSPECIFIED.into(), OUTSIDE_4.into());
    let v6 = source_ip(Ipv6Addr::UNSPECIFIED.into(), OUTSIDE_6.into());
    v4.into_iter().chain(v6).collect()
}

fn source_ip(unspecified: IpAddr, outside: IpAddr) -> Option<IpAddr> {
    let socket = UdpSocket::bind((unspecified, 0)).ok()?;
    socket.connect((outside, DISCARD)).ok()?;
    Some(socket.local_addr().ok()?.ip())
}

/// Returns the addresses in `if_inet6` that have one of the flags. A line has the
/// address, the interface's number, the length of the prefix, the scope, the flags and the
/// interface's name.
fn ips_with(table: &str, flags: u32) -> Vec<IpAddr> {
    let parse = |line: &str| {
        let mut columns = line.split_whitespace();
        let ip = u128::from_str_radix(columns.next()?, 16).ok()?;
        let has = u32::from_str_radix(columns.nth(3)?, 16).ok()?;
        (has & flags != 0).then(|| Ipv6Addr::from_bits(ip).into())
    };
    table.lines().filter_map(parse).collect()
}

/// Flags of IPv6 addresses in Linux (`linux/if_addr.h`).
const TEMPORARY: u32 = 0x01;
const DUPLICATE: u32 = 0x08;
const DEPRECATED: u32 = 0x20;
const TENTATIVE: u32 = 0x40;
/// Addresses outside this network, from the blocks for documentation (RFC 5737, RFC 3849).
const OUTSIDE_4: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 1);
const OUTSIDE_6: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1);
const DISCARD: u16 = 9;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_of_ipv6_addresses_are_read() {
        let table = "\
            00000000000000000000000000000001 01 80 10 80       lo\n\
            20010db8000000000000000000000007 02 40 00 00     eth0\n\
            20010db80000000000000000000000aa 02 40 00 01     eth0\n\
            20010db80000000000000000000000bb 02 40 00 21     eth0\n\
            20010db80000000000000000000000cc 02 40 00 c0     eth0\n\
            20010db80000000000000000000000dd 02 40 00 c8     eth0\n\
            half a line\n";
        let ips = |flags| ips_with(table, flags).iter().map(IpAddr::to_string).collect::<Vec<_>>();
        assert_eq!(ips(TEMPORARY), ["2001:db8::aa", "2001:db8::bb"]);
        assert_eq!(ips(DEPRECATED), ["2001:db8::bb"]);
        assert_eq!(ips(TENTATIVE), ["2001:db8::cc", "2001:db8::dd"]);
        assert_eq!(ips(DUPLICATE), ["2001:db8::dd"]);
    }

    #[test]
    fn this_machine_has_a_loopback() {
        assert!(read().unwrap().iter().any(|address| address.ip.is_loopback()));
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn flags_are_read_if_proc_shows_only_processes() {
        let set_up = r#"
            ip link add eth0 up type veth peer name far0
            ip link set far0 up
            ip addr add fd00::2/64 dev eth0 nodad preferred_lft 0
            until ip link show eth0 | grep -q 'state UP'; do sleep 0.1; done
            set -- unshare -pf sh -ec 'mount -t proc -o subset=pid proc /proc; "$@"' sh "$@"
        "#;
        rumormill_testkit::in_namespaces(set_up, || {
            let deprecated = read().unwrap().into_iter().filter(|address| address.is_deprecated);
            let ips: Vec<_> = deprecated.map(|address| address.ip.to_string()).collect();
            assert_eq!(ips, ["fd00::2"]);
        });
    }
}

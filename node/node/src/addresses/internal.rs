//! Guesses which addresses lead only to the containers and virtual machines of this host.
//!
//! A bridge may also be the uplink, so the guess only ranks an address lower and never excludes it. What Linux
//! reports of an interface outweighs its name.

use std::{fs, path::Path};

use if_addrs::{IfAddr, Interface};

/// Whether other machines are unlikely to reach this address. Blocks.
pub(super) fn looks_internal(interface: &Interface) -> bool {
    let has_name = has_internal_name(&interface.name);
    (has_name || is_gateway_or_single(&interface.addr))
        && lacks_uplink(interface).unwrap_or(has_name)
}

fn has_internal_name(name: &str) -> bool {
    // Docker appends the id of a network, whereas `br-lan` and `br-ex` are uplinks.
    let is_id = |id: &str| id.bytes().all(|byte| byte.is_ascii_hexdigit());
    name.strip_prefix("br-").is_some_and(is_id)
        || INTERNAL_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

/// A host takes the first address of its containers' network, and the address of a service has no network.
fn is_gateway_or_single(addr: &IfAddr) -> bool {
    match addr {
        IfAddr::V4(addr) => (addr.ip & !addr.netmask).to_bits() <= 1,
        IfAddr::V6(addr) => (addr.ip & !addr.netmask).to_bits() <= 1,
    }
}

/// Whether a bridge or a dummy interface has no link to other machines. `None` for other kinds and systems.
fn lacks_uplink(interface: &Interface) -> Option<bool> {
    let name = &interface.name;
    // A process that has entered a network namespace may still see the `/sys` of another one.
    if attribute(name, "ifindex")?.parse().ok() != interface.index {
        return None;
    }
    if attribute(name, "flags")? == DUMMY_FLAGS {
        return Some(true);
    }
    let ports = fs::read_dir(Path::new(INTERFACES).join(name).join("brif")).ok()?;
    Some(!ports.flatten().any(|port| is_uplink(&port.file_name().to_string_lossy())))
}

/// Whether the port of a bridge is a network card or builds on one, as a VLAN or a bond does.
fn is_uplink(port: &str) -> bool {
    // In a container, only its name tells the uplink from other virtual ports.
    ["eth", "en"].iter().any(|prefix| port.starts_with(prefix))
        || Path::new(INTERFACES).join(port).join("device").exists()
        || attribute(port, "uevent").is_some_and(|text| text.contains("DEVTYPE="))
}

fn attribute(interface: &str, name: &str) -> Option<String> {
    let text = fs::read_to_string(Path::new(INTERFACES).join(interface).join(name)).ok()?;
    Some(text.trim_end().into())
}

const INTERFACES: &str = "/sys/class/net";
/// `IFF_UP | IFF_BROADCAST | IFF_NOARP`. A tunnel has no broadcast, and a network card has ARP.
const DUMMY_FLAGS: &str = "0x83";
/// How container runtimes, Kubernetes and hypervisors name their interfaces.
const INTERNAL_PREFIXES: &[&str] = &[
    "cilium_",
    "cni",
    "docker",
    "flannel",
    "incusbr",
    "kube-",
    "lxcbr",
    "lxdbr",
    "podman",
    "vEthernet (Default Switch)",
    "vEthernet (WSL",
    "vEthernet (nat)",
    "vboxnet",
    "virbr",
    "vmnet",
    "vxlan.calico",
];

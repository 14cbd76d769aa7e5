//! The default of `reach.loopback`, which follows from the addresses of a node.

use rumormill_transport_api::{Addr, HostPort};

use super::Settings;

/// The key.
pub(super) const KEY: &str = "reach.loopback";

/// Whether the node is in the network only by the loopback. Its members are then on this machine, and
/// advertise the loopback, too.
pub(super) fn is_only_on_loopback(Settings { config, discover, .. }: &Settings) -> bool {
    let mut hosts = hosts_of(&config.listen);
    // A node that only dials is where its cluster is. What a source will find is not known.
    if hosts.is_empty() && discover.is_empty() {
        hosts = hosts_of(&config.join);
    }
    // A node behind a proxy listens on the loopback, but has members on other machines.
    let advertised = hosts_of(&config.advertise);
    !hosts.is_empty() && hosts.iter().chain(&advertised).all(is_loopback)
}

/// Leaves out addresses without a host, such as socket files.
fn hosts_of(addrs: &[Addr]) -> Vec<HostPort> {
    addrs.iter().filter_map(|addr| HostPort::parse(addr).ok()).collect()
}

fn is_loopback(host: &HostPort) -> bool {
    match host {
        HostPort::Name { host, .. } => host.eq_ignore_ascii_case("localhost"),
        HostPort::Socket(socket) => socket.ip().to_canonical().is_loopback(),
    }
}

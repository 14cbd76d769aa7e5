//! The defaults of `reach.loopback` and `reach.directories`, which follow from the addresses of a node.

use std::{
    collections::BTreeSet,
    path::{Component, Path, PathBuf},
};

use rumormill_transport_api::{Addr, HostPort};

use super::{Config, Settings};

/// The key.
pub(super) const KEY: &str = "reach.loopback";
pub(super) const DIRECTORIES_KEY: &str = "reach.directories";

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

/// Returns the private directories of the node's socket files, unless it listens, advertises or joins in a network.
/// Its members then run on this machine, and can reach all sockets there by themselves.
pub(super) fn private_directories(Config { listen, advertise, join, .. }: &Config) -> Vec<PathBuf> {
    if ![listen, advertise, join].iter().all(|addrs| hosts_of(addrs).iter().all(is_loopback)) {
        return Vec::new();
    }
    let directories = listen.iter().filter_map(|addr| Path::new(addr.rest()).parent());
    // The default has to be a valid value of its key, since edited settings are read again.
    let is_valid = |path: &Path| {
        path.is_absolute() && path.components().all(|part| part != Component::ParentDir)
    };
    let private: BTreeSet<_> =
        directories.filter(|path| is_valid(path) && is_private(path)).collect();
    private.into_iter().map(PathBuf::from).collect()
}

/// Whether only the owner and the group have any access.
#[cfg(unix)]
fn is_private(directory: &Path) -> bool {
    use std::os::unix::fs::MetadataExt;

    directory.metadata().is_ok_and(|metadata| metadata.mode() & 0o007 == 0)
}

#[cfg(not(unix))]
fn is_private(_directory: &Path) -> bool {
    false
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

//! The defaults of `reach.loopback` and `reach.directories`, which follow from the addresses of a node.

use std::{
    collections::BTreeSet,
    path::{Component, Path, PathBuf},
};

use rumormill_transport_api::{Addr, AnyTransport, HostPort, Transport};

use super::Settings;

/// Returns the transport of a scheme.
pub(super) type Transports<'a> = &'a mut dyn FnMut(&str) -> Option<AnyTransport>;

/// How far addresses lead.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Scope {
    /// There are none, or only such as socket files.
    NoNetwork,
    Loopback,
    Network,
}

/// Whether the node is in the network only by the loopback. Its members are then on this machine, and
/// advertise the loopback, too.
pub(super) fn is_only_on_loopback(
    Settings { listen, advertise, join, discover, .. }: &Settings,
    transports: Transports<'_>,
) -> bool {
    let mut scope = widest_scope(listen, transports);
    // A node that only dials is where its cluster is. What a source will find is not known.
    if scope == Scope::NoNetwork && discover.is_empty() {
        scope = widest_scope(join, transports);
    }
    // A node behind a proxy listens on the loopback, but has members on other machines.
    scope == Scope::Loopback && widest_scope(advertise, transports) != Scope::Network
}

/// Returns the private directories of the node's socket files, unless it listens, advertises or joins in a network.
/// Its members then run on this machine, and can reach all sockets there by themselves.
pub(super) fn private_directories(
    Settings { listen, advertise, join, .. }: &Settings,
    transports: Transports<'_>,
) -> Vec<PathBuf> {
    if [listen, advertise, join]
        .iter()
        .any(|addrs| widest_scope(addrs, transports) == Scope::Network)
    {
        return Vec::new();
    }
    let directories = listen.iter().filter_map(|addr| Path::new(addr.rest()).parent());
    // The default has to be a valid value of its key, since `config print` writes it.
    let is_valid = |path: &Path| {
        path.is_absolute() && path.components().all(|part| part != Component::ParentDir)
    };
    let private: BTreeSet<_> =
        directories.filter(|path| is_valid(path) && is_private(path)).collect();
    private.into_iter().map(PathBuf::from).collect()
}

/// Whether other machines may reach a listener at `addr`.
pub fn is_in_network(addr: &Addr, transport: &AnyTransport) -> bool {
    !transport.caps().local_only && scope_of(addr, transport) == Some(Scope::Network)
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

fn widest_scope(addrs: &[Addr], transports: Transports<'_>) -> Scope {
    let scopes = addrs.iter().filter_map(|addr| scope_of(addr, &transports(addr.scheme())?));
    scopes.max().unwrap_or(Scope::NoNetwork)
}

fn scope_of(addr: &Addr, transport: &AnyTransport) -> Option<Scope> {
    Some(match transport.describe_addr(addr).ok()?.hosts() {
        [] if transport.caps().local_only => Scope::NoNetwork,
        // A public key, for example, leads to other machines.
        [] => Scope::Network,
        hosts if hosts.iter().all(is_loopback) => Scope::Loopback,
        _ => Scope::Network,
    })
}

fn is_loopback(host: &HostPort) -> bool {
    match host {
        HostPort::Name { host, .. } => host.eq_ignore_ascii_case("localhost"),
        HostPort::Socket(socket) => socket.ip().to_canonical().is_loopback(),
    }
}

//! Resolves addresses to socket addresses.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, SocketAddr},
};

use rumormill_transport_api::{
    Addr, AddrUse, Error, HostPort, Result, race, unspecified_to_loopback,
};
use tokio::net::lookup_host;

use crate::canonical_addr::canonical;

/// Returns the socket addresses of the peer at `addr`, at least one, in the order in which to try
/// them.
pub(crate) async fn to_dial(addr: &Addr) -> Result<Vec<SocketAddr>> {
    let resolved = resolve(HostPort::parse_for(addr, AddrUse::Dial)?).await;
    let resolved = resolved.map_err(|source| Error::Unreachable { addr: addr.clone(), source })?;
    let mut remotes: Vec<SocketAddr> = resolved.into_iter().map(unspecified_to_loopback).collect();
    remotes.retain(|remote| !is_multicast_or_broadcast(remote.ip()));
    if remotes.is_empty() {
        Err(addr.malformed("leads to no single peer; groups and broadcasts are not dialled"))
    } else {
        Ok(remotes)
    }
}

/// Returns the socket addresses for a listener at `addr`, in the order in which to try them.
pub(crate) async fn to_bind(addr: &Addr) -> Result<Vec<SocketAddr>> {
    let resolved = resolve(HostPort::parse_for(addr, AddrUse::Listen)?).await;
    resolved.map_err(|source| Error::io(format!("resolving {addr}"), source))
}

async fn resolve(host_port: HostPort) -> io::Result<Vec<SocketAddr>> {
    match host_port {
        HostPort::Socket(addr) => Ok(vec![canonical(addr)]),
        HostPort::Name { ref host, port } => match lookup_host((&**host, port)).await {
            Ok(found) => Ok(race::order(found.map(canonical)).into()),
            Err(source) => Err(host_port.lookup_error(source)),
        },
    }
}

fn is_multicast_or_broadcast(ip: IpAddr) -> bool {
    ip.is_multicast() || ip == Ipv4Addr::BROADCAST
}

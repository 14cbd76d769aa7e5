//! Addresses: `NODE` or `NODE@ip:port` to dial, and `ip:port` to listen at.
//!
//! An address has at most one IP address. With two, it could exceed what a node may advertise.

use std::net::SocketAddr;

use iroh::{EndpointAddr, PublicKey};
use rumormill_transport_api::{Addr, NodeId, Result};

use crate::settings::Settings;

/// The parts of an address, of which each use requires one.
pub(crate) struct Address {
    pub(crate) node: Option<NodeId>,
    pub(crate) socket: Option<SocketAddr>,
}

impl Address {
    pub(crate) fn parse(addr: &Addr) -> Result<Self> {
        let rest = addr.rest();
        let (node, socket) = match rest.split_once('@') {
            Some((node, socket)) => (Some(node), Some(socket)),
            None if rest.contains(':') => (None, Some(rest)),
            None => (Some(rest), None),
        };
        let bad_node = |error| addr.malformed(format!("is not NODE or NODE@ip:port: {error}"));
        let bad_socket = |_| addr.malformed("has no valid ip:port; write it as in 192.0.2.1:7946");
        Ok(Self {
            node: node.map(str::parse).transpose().map_err(bad_node)?,
            socket: socket.map(str::parse).transpose().map_err(bad_socket)?,
        })
    }
}

/// Returns the peer's key, and where iroh looks for it.
pub(crate) fn to_dial(addr: &Addr, settings: &Settings) -> Result<EndpointAddr> {
    let Address { node, socket } = Address::parse(addr)?;
    let node = node.ok_or_else(|| addr.malformed("has no node id; write NODE@ip:port"))?;
    let key = PublicKey::from_bytes(&node.0)
        .map_err(|_| addr.malformed("has a node id that is no key; copy it again"))?;
    let mut peer = EndpointAddr::new(key);
    if let Some(socket) = socket {
        if socket.port() == 0 || socket.ip().is_unspecified() {
            return Err(addr.malformed("has a wildcard; write the peer's IP address and port"));
        }
        peer = peer.with_ip_addr(socket);
    }
    if let Some(relay) = &settings.relay {
        peer = peer.with_relay_url(relay.clone());
    }
    if peer.is_empty() {
        return Err(addr.malformed(format!("has only a node id; add @ip:port, {USE_A_RELAY}")));
    }
    Ok(peer)
}

/// Returns the address that a listener binds.
pub(crate) fn to_bind(addr: &Addr, settings: &Settings) -> Result<SocketAddr> {
    let Some(socket) = Address::parse(addr)?.socket else {
        return Err(addr.malformed("has nothing to bind; write ip:port"));
    };
    if socket.ip().is_unspecified() && settings.relay.is_none() {
        let problem = format!("cannot be advertised; listen at one IP address, {USE_A_RELAY}");
        return Err(addr.malformed(problem));
    }
    Ok(socket)
}

/// Returns the address of a node. It leaves out a wildcard, which no peer could dial.
pub(crate) fn of_node(scheme: &str, node: NodeId, socket: Option<SocketAddr>) -> Result<Addr> {
    match socket.filter(|socket| !socket.ip().is_unspecified()) {
        Some(socket) => Addr::new(scheme, &format!("{node}@{socket}")),
        None => Addr::new(scheme, &node.to_string()),
    }
}

pub(crate) fn node_id(key: PublicKey) -> NodeId {
    NodeId(*key.as_bytes())
}

const USE_A_RELAY: &str = "or use iroh:// and set `transports.iroh.relay`";

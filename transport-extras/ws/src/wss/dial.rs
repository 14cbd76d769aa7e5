//! Dials a listener over TLS, and requests a WebSocket from it.

use std::{io, net::Ipv4Addr, path::Path};

use rumormill_identity::{
    SYSTEM_AUTHORITIES,
    tls::{handshake_error, node_of},
};
use rumormill_tcp_socket::tls::{TlsSocket, split};
use rumormill_transport_api::{
    Addr, Error, Expect, HostPort, PathFault, PeerIdentity, Result, Target,
};
use rustls::pki_types::ServerName;

use super::{FACTORY, Settings, TlsConfig, WssConn};
use crate::{
    conn,
    dial::{connect, request},
    frame::Role,
    head::authority,
};

pub(super) async fn dial(
    target: &Target,
    config: &TlsConfig,
    settings: &Settings,
    fault: Option<PathFault>,
) -> Result<WssConn> {
    let addr = &target.addr;
    let host_port = HostPort::parse_named(&target.addr)?;
    let host = host_port.certificate_name();
    config.nodes.tls.catch_up().await;
    let web_servers = match authorities(target, config, settings) {
        Some(ca) => Some(config.web_servers(config.ca_files.authorities(ca).await?)?),
        None => None,
    };
    let dialing = web_servers.as_ref().unwrap_or(&config.nodes);
    // An expectation that TLS cannot check is refused before anything is opened.
    let expected = dialing.tls.server_name(target, &host, (Ipv4Addr::UNSPECIFIED, 0).into())?;
    let either = config.nodes_and_web.as_ref().filter(|_| web_servers.is_none());
    let name = server_name(if either.is_some() { host.clone() } else { expected.clone() })?;
    let (connected, mut info) =
        connect(addr, FACTORY.scheme, settings.caps(), &settings.ws, fault).await?;
    let socket = TlsSocket::from(connected.stream);
    let watch = config.nodes.tls.watch();
    let tls = either.unwrap_or(&dialing.connector).connect(name, socket).await;
    let mut tls = tls.map_err(|error| failure(addr, error))?;
    let certificates = tls.get_ref().1.peer_certificates().unwrap_or_default();
    info.proof = Some(if either.is_some() && certificates.first().and_then(node_of).is_none() {
        web_server_identity(target, &host)?
    } else {
        dialing.tls.listener_identity(target, &expected, certificates)?
    });
    let requested =
        request(&mut tls, addr, &authority(&host_port, Some(443)), &settings.ws.path).await;
    let rest = requested.map_err(|error| match error {
        // A listener decides about our certificate after the handshake has ended here.
        Error::Unreachable { source, .. } => failure(addr, source),
        error => error,
    })?;
    let halves = split(tls, true);
    // As in a browser, a web server is verified only once.
    if web_servers.is_none() {
        info.renewal = halves.0.watch(watch);
    }
    Ok(conn(halves, info, Role::Client, &settings.ws, rest))
}

/// Returns the authorities of web servers, if the listener has to be one.
fn authorities<'a>(
    target: &Target,
    config: &TlsConfig,
    settings: &'a Settings,
) -> Option<&'a Path> {
    let needs_name = match target.expect {
        // A URL as browsers have it is verified as browsers do. Any attacker can show the key of a node.
        Expect::Any => super::SYNTAX.has_default_port(&target.addr),
        Expect::Name(_) => true,
        Expect::Node(_) | Expect::Uid(_) => false,
    };
    let of_system = needs_name && config.nodes_and_web.is_some();
    settings.ca.as_deref().or_else(|| of_system.then(|| Path::new(SYSTEM_AUTHORITIES)))
}

/// Returns what a web server has proven, which an authority of the system has certified for `host`.
fn web_server_identity(target: &Target, host: &str) -> Result<PeerIdentity> {
    if target.expect == Expect::Any {
        return Ok(PeerIdentity::Name(host.into()));
    }
    let what = format!("proving a node's key behind the web server at {}", target.addr);
    Err(Error::unsupported(what, "expect a name or any peer"))
}

fn server_name(name: String) -> Result<ServerName<'static>> {
    let invalid = |_| Error::unsupported("dialling by such a name", "use one that TLS can hold");
    ServerName::try_from(name).map_err(invalid)
}

fn failure(addr: &Addr, error: io::Error) -> Error {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(error) => handshake_error(addr, error),
        None => Error::Unreachable { addr: addr.clone(), source: error },
    }
}

//! Dials a listener over TLS, and requests a WebSocket from it.

use std::{io, net::Ipv4Addr};

use rumormill_identity::tls::handshake_error;
use rumormill_tcp_socket::{self as tcp, tls::split};
use rumormill_transport_api::{Addr, Error, HostPort, Result, Target};
use rustls::pki_types::ServerName;

use super::{FACTORY, Settings, WssConn, config::TlsConfig};
use crate::{
    conn::{conn, with_path},
    dial::{host_header, request},
    frame::Role,
};

pub(super) async fn dial(
    target: &Target,
    config: &TlsConfig,
    settings: &Settings,
) -> Result<WssConn> {
    let (addr, host_port) = (&target.addr, HostPort::parse_named(&target.addr)?);
    let host = host_port.certificate_name();
    let web_servers = settings.ca.as_deref().map(|ca| config.web_servers(ca)).transpose()?;
    let config = web_servers.as_ref().unwrap_or(&config.nodes);
    // An expectation that TLS cannot check is refused before anything is opened.
    server_name(config.tls.server_name(target, &host, (Ipv4Addr::UNSPECIFIED, 0).into())?)?;
    let connected = tcp::dial(addr, settings.ws.tcp).await?;
    let mut info = connected.info(FACTORY.scheme, settings.caps())?;
    info.remote = with_path(&info.remote, &settings.ws.path)?;
    let expected = config.tls.server_name(target, &host, connected.peer)?;
    let name = server_name(expected.clone())?;
    let tls = config.connector.connect(name, connected.stream).await;
    let mut tls = tls.map_err(|error| failure(addr, error))?;
    let certificates = tls.get_ref().1.peer_certificates().unwrap_or_default();
    info.proof = Some(config.tls.listener_identity(target, &expected, certificates)?);
    let requested = request(&mut tls, addr, &host_header(&host_port), &settings.ws.path).await;
    let rest = requested.map_err(|error| match error {
        // A listener decides about our certificate after the handshake has ended here.
        Error::Unreachable { source, .. } => failure(addr, source),
        error => error,
    })?;
    Ok(conn(split(tls, true), info, Role::Client, &settings.ws, rest))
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

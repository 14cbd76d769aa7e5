//! Dials a target over TLS.
//!
//! A peer that closes during the handshake is `Unreachable`, since an overloaded listener and one
//! without TLS look alike. The listener's session ticket is awaited by `close`, because waiting
//! here would cost every connection a round trip.

use std::{io, net::Ipv4Addr};

use rumormill_identity::tls::handshake_error;
use rumormill_tcp_socket::Connected;
use rumormill_transport_api::{Addr, Error, HostPort, PathFault, Result, Target};
use rustls::pki_types::ServerName;

use super::{FACTORY, PROTOCOL, Settings, TlsConfig, TlsConn, conn};

pub(super) async fn dial(
    target: &Target,
    config: &TlsConfig,
    settings: Settings,
    fault: Option<PathFault>,
) -> Result<TlsConn> {
    let host = HostPort::parse_named(&target.addr)?.certificate_name();
    // An expectation that TLS cannot check is refused before anything is opened.
    server_name(config.tls.server_name(target, &host, (Ipv4Addr::UNSPECIFIED, 0).into())?)?;
    config.tls.catch_up().await;
    let connected = rumormill_tcp_socket::dial_around(&target.addr, settings.tcp, fault).await?;
    handshake(target, &host, config, connected, &settings).await
}

async fn handshake(
    target: &Target,
    host: &str,
    config: &TlsConfig,
    connected: Connected,
    settings: &Settings,
) -> Result<TlsConn> {
    let mut info = connected.info(FACTORY.scheme, settings.caps())?;
    let expected = config.tls.server_name(target, host, connected.peer)?;
    let name = server_name(expected.clone())?;
    let watch = config.tls.watch();
    let result = config.connector.connect(name, connected.stream.into()).await;
    let tls = result.map_err(|error| failure(&target.addr, error))?;
    let (_, session) = tls.get_ref();
    if session.alpn_protocol() != Some(PROTOCOL) {
        return Err(Error::protocol("it speaks TLS, but not for rumormill (ALPN)"));
    }
    let certificates = session.peer_certificates().unwrap_or_default();
    info.proof = Some(config.tls.listener_identity(target, &expected, certificates)?);
    Ok(conn(tls, info, watch, settings, None))
}

fn server_name(name: String) -> Result<ServerName<'static>> {
    let invalid = |_| Error::unsupported("dialling by such a name", "use one that TLS can hold");
    ServerName::try_from(name).map_err(invalid)
}

fn failure(addr: &Addr, error: io::Error) -> Error {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(error) => handshake_error(addr, error),
        None if error.kind() == io::ErrorKind::UnexpectedEof => closed_early(addr),
        None => Error::Unreachable { addr: addr.clone(), source: error },
    }
}

/// The error for a listener that closes the stream during the handshake: it is overloaded, stops,
/// or does not speak TLS.
fn closed_early(addr: &Addr) -> Error {
    let problem = "it hung up during the TLS handshake, and may not speak TLS";
    let source = io::Error::new(io::ErrorKind::UnexpectedEof, problem);
    Error::Unreachable { addr: addr.clone(), source }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificates_name_a_host_without_port_brackets_and_trailing_dot() {
        for (addr, expected) in [
            ("tls://node.example:1", "node.example"),
            ("tls://node.example.:1", "node.example"),
            ("tls://127.0.0.1:1", "127.0.0.1"),
            ("tls://[::1]:1", "::1"),
            ("tls://[fe80::1%eth0]:1", "fe80::1"),
            ("tls://[::ffff:10.0.0.1]:1", "10.0.0.1"),
        ] {
            let host = HostPort::parse(&addr.parse().unwrap()).unwrap().certificate_name();
            assert_eq!(host, expected);
            assert!(server_name(host).is_ok());
        }
    }
}

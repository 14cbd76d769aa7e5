//! Dials a listener, and requests a session from it.

use std::{
    io,
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
};

use quinn::{ConnectError, Connection, ConnectionError, TransportErrorCode};
use rumormill_identity::{
    SYSTEM_AUTHORITIES,
    tls::{Tls, WatchGuard},
};
use rumormill_quic_socket::check_mtu;
use rumormill_transport_api::{
    Addr, AddrUse, Error, Expect, HostPort, PathFault, PeerIdentity, Result, Target, race::race,
};
use tokio::time::timeout;
use web_transport_proto::{ConnectRequest, ConnectResponse};

use crate::{
    FACTORY, Inner, Settings, WtConn, config,
    conn::conn,
    datagrams::Peer,
    http3::{ControlStreams, cut, open_stream},
    mutual_tls::{certificates, distrust, refusal},
    request::{refused, url},
    session::Session,
    sockets::{self, SocketLease},
    verifier::Verifier,
};

/// Dials `target`. Cancel-safe: dropping the future closes what it has opened.
pub(crate) async fn dial(
    inner: &Arc<Inner>,
    target: &Target,
    fault: Option<PathFault>,
) -> Result<WtConn> {
    target.refuse_from()?;
    // `HostPort` takes the default port from the scheme, and a program may register another one.
    let addr = &target.addr.with_scheme(FACTORY.scheme)?;
    let mut settings = inner.settings.for_addr(addr)?;
    HostPort::parse_for_stream(addr, AddrUse::Dial)?;
    let host_port = HostPort::parse_named(addr)?;
    let accepts_any = !settings.caps().secure;
    let mutual = inner.mutual.as_ref().filter(|_| accepts_any);
    let node = match &target.expect {
        Expect::Any | Expect::Name(_) if mutual.is_some() => None,
        Expect::Node(_) if mutual.is_some() => target.refuse_expectation().map(|()| None)?,
        Expect::Node(node) if accepts_any => Some(*node),
        Expect::Name(name)
            if accepts_any && name.eq_ignore_ascii_case(&host_port.certificate_name()) =>
        {
            settings.ca = Some(SYSTEM_AUTHORITIES.into());
            None
        }
        _ => target.refuse_expectation().map(|()| None)?,
    };
    let request = ConnectRequest::new(url(addr, &host_port, &settings)?);
    let unreachable = |source| Error::Unreachable { addr: addr.clone(), source };
    let attempt = async {
        let verifier = Arc::new(Verifier::new(addr, node, &settings, &inner.ca_files).await?);
        let tls = match mutual {
            Some(mutual) => {
                mutual.catch_up().await;
                rustls::ClientConfig::clone(mutual.client())
            }
            None => verifier.clone().config()?,
        };
        let config = config::client(tls, &settings)?;
        let watch = mutual.map(Tls::watch);
        let (connection, lease) = connect(inner, addr, &host_port, config, verifier, fault).await?;
        let chain = certificates(&connection);
        let proof = mutual.map(|tls| tls.listener_identity(target, "", &chain)).transpose()?;
        let watch = watch.map(|watch| watch.dialled(&chain, distrust(connection.clone())));
        let renewal = watch.as_ref().and_then(WatchGuard::renewal);
        let local = local_addr(&connection)?;
        let opened = open_session(connection.clone(), &request, &settings).await;
        // A listener decides about our certificate after the handshake has ended here.
        if let Some(refusal) = connection.close_reason().and_then(|error| refusal(addr, &error)) {
            return Err(refusal);
        }
        // A connection that ends during the handshake leaves nothing to cut.
        let (session, stream) = opened.map_err(|error| match error {
            Error::Cut { source: Some(source) } => unreachable(source),
            error => error,
        })?;
        let mut conn = conn(
            session.with_lease(lease).with_watch(watch),
            stream,
            local,
            addr.clone(),
            &settings,
            inner.counters.clone(),
            Peer::Program,
        );
        conn.info.proof = proof.or_else(|| match &target.expect {
            Expect::Name(name) => Some(PeerIdentity::Name(name.clone())),
            _ => node.map(PeerIdentity::Node),
        });
        conn.info.renewal = renewal;
        Ok(conn)
    };
    match timeout(QUEUE_FACTOR * settings.handshake, attempt).await {
        Ok(dialled) => dialled,
        Err(_) => Err(unreachable(io::Error::new(io::ErrorKind::TimedOut, "it did not answer"))),
    }
}

async fn connect(
    inner: &Arc<Inner>,
    addr: &Addr,
    host_port: &HostPort,
    config: quinn::ClientConfig,
    verifier: Arc<Verifier>,
    fault: Option<PathFault>,
) -> Result<(Connection, SocketLease)> {
    let remotes = HostPort::resolve_to_dial(addr).await?;
    let inner = inner.clone();
    let addr = addr.clone();
    let name = host_port.certificate_name();
    race(remotes, move |remote: SocketAddr| {
        let inner = inner.clone();
        let addr = addr.clone();
        let name = name.clone();
        let config = config.clone();
        let verifier = verifier.clone();
        async move {
            check_mtu(remote)
                .map_err(|source| Error::Unreachable { addr: addr.clone(), source })?;
            let failed = |source| Error::io(format!("dialling {addr}"), source);
            let open = |at| sockets::open(at, None);
            let lease = inner.sockets.lease(remote, fault, open).map_err(failed)?;
            let connecting = lease.socket().connect_with(config, remote, &name);
            let connecting = connecting.map_err(|error| invalid(&addr, error))?;
            let connection = connecting.await.map_err(|error| {
                verifier.error(&addr).unwrap_or_else(|| handshake_failed(&addr, error))
            })?;
            Ok((connection, lease))
        }
    })
    .await
}

/// Requests a session, and opens its stream if it has one.
async fn open_session(
    connection: Connection,
    request: &ConnectRequest,
    settings: &Settings,
) -> Result<(Session, Option<(quinn::SendStream, quinn::RecvStream)>)> {
    let (control, of_listener) = ControlStreams::open(&connection).await?;
    if of_listener.supports_webtransport() == 0 {
        return Err(Error::protocol("it speaks HTTP/3, but not WebTransport"));
    }
    let (mut send, mut recv) = connection.open_bi().await.map_err(cut)?;
    request.write(&mut send).await.map_err(cut)?;
    let response =
        ConnectResponse::read(&mut recv).await.map_err(|_| match connection.close_reason() {
            Some(lost) => cut(lost),
            None => Error::protocol("it answers a request for WebTransport as HTTP/3 does"),
        })?;
    if !response.status.is_success() {
        return Err(refused(response.status, settings));
    }
    let stream = if settings.datagrams { None } else { Some(open_stream(&connection).await?) };
    Ok((Session::new(connection, control, (send, recv)), stream))
}

fn local_addr(connection: &Connection) -> Result<Addr> {
    // The port is that of a socket for all dials, and of no use to a peer.
    let ip = connection.local_ip().unwrap_or_else(|| Ipv4Addr::UNSPECIFIED.into());
    Addr::new(FACTORY.scheme, &SocketAddr::from((ip, 0)).to_string())
}

fn invalid(addr: &Addr, error: ConnectError) -> Error {
    match error {
        ConnectError::InvalidRemoteAddress(_) | ConnectError::InvalidServerName(_) => {
            addr.malformed("cannot be dialled")
        }
        other => Error::io(format!("dialling {addr}"), io::Error::other(other)),
    }
}

fn handshake_failed(addr: &Addr, error: ConnectionError) -> Error {
    match &error {
        ConnectionError::VersionMismatch => Error::protocol("it speaks another version of QUIC"),
        ConnectionError::ConnectionClosed(close)
            if close.error_code == TransportErrorCode::CONNECTION_REFUSED =>
        {
            Error::Busy { what: "the listener".into() }
        }
        ConnectionError::ConnectionClosed(close) if close.error_code == no_protocol() => {
            Error::protocol("it speaks QUIC, but not HTTP/3")
        }
        _ => refusal(addr, &error)
            .unwrap_or_else(|| Error::Unreachable { addr: addr.clone(), source: error.into() }),
    }
}

/// The peer knows none of our protocols (RFC 7301, section 3.2).
fn no_protocol() -> TransportErrorCode {
    TransportErrorCode::crypto(rustls::AlertDescription::NoApplicationProtocol.into())
}

/// How many times its own timeout a dial waits: a busy listener lets dialers wait for their handshake.
const QUEUE_FACTOR: u32 = 3;

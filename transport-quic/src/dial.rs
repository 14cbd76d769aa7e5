//! Dials a target.

use std::{io, net::SocketAddr, sync::Arc};

use rumormill_quic_socket::check_mtu;
use rumormill_transport_api::{
    Addr, AddrUse, Batch, Error, HostPort, Idempotent, PathFault, Result, Target, Writer,
    interface_error, race::race,
};

use crate::{
    Inner, QuicConn, SYNTAX, closed_port,
    conn_cache::{Attempt, ConnKey},
    early_request::EarlyRequest,
    failure,
    shared_connection::SharedConnection,
    socket::{Socket, addr, source_towards},
    sockets::SocketLease,
    streams::conn,
};

/// Dials `target`. Cancel-safe: connections that were opened for this dial alone are closed.
pub(crate) async fn dial(
    inner: &Arc<Inner>,
    target: &Target,
    fault: Option<PathFault>,
) -> Result<QuicConn> {
    open(inner, target, None, fault).await.map(|(conn, _)| conn)
}

/// Dials `target` and sends `request`, with the first packets if possible. Cancel-safe, as `dial`.
pub(crate) async fn dial_with_request(
    inner: &Arc<Inner>,
    target: &Target,
    request: Idempotent,
) -> Result<QuicConn> {
    let max_message = inner.settings.with_dialled(target.addr.options())?.framing.max_message;
    let early = if target.early { EarlyRequest::new(&request, max_message) } else { None };
    let (mut conn, progress) = open(inner, target, early, None).await?;
    if progress == Progress::Open {
        conn.writer.send(&mut Batch::from_iter([request.into_bytes()])).await?;
    }
    Ok(conn)
}

/// What has become of a dialled conn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Progress {
    Open,
    /// The peer has accepted the early request.
    RequestSent,
}

async fn open(
    inner: &Arc<Inner>,
    target: &Target,
    early: Option<Arc<EarlyRequest>>,
    fault: Option<PathFault>,
) -> Result<(QuicConn, Progress)> {
    let settings = inner.settings.with_dialled(target.addr.options())?;
    SYNTAX.parse(&target.addr, AddrUse::Dial)?;
    let host_port = HostPort::parse_named(&target.addr)?;
    let mut remotes = HostPort::resolve_to_dial(&target.addr).await?;
    let socket = inner.sockets.listener_socket(target, &mut remotes)?;
    let context = Arc::new(DialContext {
        inner: inner.clone(),
        target: target.clone(),
        fault,
        socket,
        host_port,
        early: early.clone(),
    });
    let (connection, server_name) =
        race(remotes, move |remote| connect(context.clone(), remote)).await?;
    let proof = connection
        .proof(|certificates| inner.tls.listener_identity(target, &server_name, certificates))?;
    let (streams, progress) = match early.and_then(|early| early.take_streams(connection.id())) {
        Some(streams) => (Ok(streams), Progress::RequestSent),
        None => {
            let opened = connection.open_bi(settings.handshake).await;
            (opened.ok_or_else(|| busy(&target.addr))?, Progress::Open)
        }
    };
    let streams = streams.map_err(|error| failure::of_dial(&target.addr, &error))?;
    Ok((conn(&connection, streams, target.addr.clone(), Some(proof), &settings), progress))
}

/// The context that the attempts at all addresses of a target share.
struct DialContext {
    inner: Arc<Inner>,
    target: Target,
    socket: Option<Arc<Socket>>,
    fault: Option<PathFault>,
    host_port: HostPort,
    early: Option<Arc<EarlyRequest>>,
}

/// Returns the connection to `remote`, and the server name of the peer in TLS.
async fn connect(
    context: Arc<DialContext>,
    remote: SocketAddr,
) -> Result<(Arc<SharedConnection>, Box<str>)> {
    let target = &context.target;
    let host = context.host_port.certificate_name();
    let server_name = context.inner.tls.server_name(target, &host, remote)?;
    let (socket, lease) = context.socket_for(remote)?;
    let expect = target.expect.clone();
    let key = ConnKey { remote, expect, server_name: server_name.into() };
    // Only a new connection needs a handshake and the certificates.
    if !socket.conn_cache().contains(&key) {
        check_mtu(remote)
            .map_err(|source| Error::Unreachable { addr: target.addr.clone(), source })?;
        context.inner.tls.catch_up().await;
    }
    let outcome = tokio::select! {
        biased;
        outcome = socket.conn_cache().get(&key, || begin(&context, &socket, lease, &key)) => outcome?,
        // An endpoint checks a silent peer from its listener's socket. Other dials send no probes,
        // which would take the few errors that the peer's machine sends.
        source = closed_port::refusal(remote), if context.socket.is_some() => {
            return Err(Error::no_listener(&target.addr, source));
        }
    };
    match outcome {
        Ok(connection) => Ok((connection, key.server_name)),
        Err(error) => Err(failure::of_dial(&target.addr, &error)),
    }
}

fn begin(
    context: &DialContext,
    socket: &Socket,
    lease: Option<SocketLease>,
    key: &ConnKey,
) -> Result<Arc<Attempt>> {
    let local = source_towards(socket.local(), key.remote).map_err(|source| {
        Error::of_dial(&context.target.addr, interface_error(key.remote, source))
    })?;
    let Inner { clients, full_mtu_hosts, settings, .. } = &*context.inner;
    let search = full_mtu_hosts.search(key.remote.ip());
    let client =
        if context.early.is_some() { clients.early(search) } else { clients.usual(search) };
    let watch = context.inner.tls.watch();
    let connecting = socket.endpoint().connect_with(client, key.remote, &key.server_name);
    let connecting =
        connecting.map_err(|error| failure::of_connect(&context.target.addr, &error))?;
    let local = addr(local)?;
    let full_mtu_hosts = full_mtu_hosts.clone();
    let mtu = settings.mtu;
    let share = move |connection| {
        SharedConnection::dialled(connection, local, lease, full_mtu_hosts, mtu, watch)
    };
    Ok(match context.early.clone() {
        Some(early) => Attempt::begin(early.connect(connecting), settings.handshake, share),
        None => Attempt::begin(connecting, settings.handshake, share),
    })
}

impl DialContext {
    fn socket_for(&self, remote: SocketAddr) -> Result<(Arc<Socket>, Option<SocketLease>)> {
        if let Some(socket) = &self.socket {
            return Ok((socket.clone(), None));
        }
        let Inner { settings, resets, sockets, .. } = &*self.inner;
        let open = |at| Socket::open(at, settings, settings.mtu, resets, None);
        let lease = sockets.dialling.lease(remote, self.fault, open);
        let lease = lease.map_err(|source| self.socket_error(source))?;
        Ok((lease.socket().clone(), Some(lease)))
    }

    fn socket_error(&self, source: io::Error) -> Error {
        Error::io(format!("dialling {}", self.target.addr), source)
    }
}

fn busy(addr: &Addr) -> Error {
    Error::Busy { what: format!("the connection to {addr}").into() }
}

//! Accepts QUIC conns.

use std::{
    fmt,
    future::Future,
    io,
    pin::pin,
    sync::Arc,
    task::{Context, Poll, Waker},
};

use rumormill_transport_api::{Addr, AddrUse, Error, Listener, Result, bind_error};
use tokio::{sync::mpsc, task::AbortHandle};

use crate::{
    Inner, QuicConn, QuicReader, QuicWriter, SYNTAX, Settings,
    config::ServerConfigs,
    incoming::{EarlyLimit, IncomingHandshakes},
    socket::{Socket, addr},
};

/// The [`Listener`] of a [`Quic`](crate::Quic) transport.
pub struct QuicListener {
    socket: Arc<Socket>,
    addr: Addr,
    inbox: mpsc::Receiver<QuicConn>,
    incoming_task: AbortHandle,
}

impl QuicListener {
    /// Binds the first address of the host that can be bound.
    pub(crate) async fn bind(
        at: &Addr,
        settings: Settings,
        Inner { settings: dials, tls, resets, counters, extra, early_counters, .. }: &Inner,
    ) -> Result<Self> {
        let extra = extra.with(at.options())?;
        let server = ServerConfigs::new(tls, &settings, extra)?;
        let mut result = Err(io::ErrorKind::NotFound.into());
        let locals = SYNTAX.parse_for_stream(at, AddrUse::Listen)?.resolve().await;
        for local in locals.map_err(|source| Error::io(format!("resolving {at}"), source))? {
            result = Socket::open(local, &settings, dials.mtu, resets, Some(server.listening()))
                .map_err(|source| bind_error(local, source));
            if result.is_ok() {
                break;
            }
        }
        let socket = Arc::new(result.map_err(|source| failure(at, source))?);
        let (sender, inbox) = mpsc::channel(settings.backlog);
        let early = EarlyLimit { bytes: extra.early_bytes, counters: early_counters.clone() };
        let incoming = IncomingHandshakes::new(
            &socket,
            settings,
            early,
            server,
            tls.clone(),
            counters.clone(),
            sender,
        );
        let addr = addr(socket.local())?;
        let incoming_task = tokio::spawn(incoming.run()).abort_handle();
        Ok(Self { socket, addr, inbox, incoming_task })
    }

    pub(crate) fn socket(&self) -> &Arc<Socket> {
        &self.socket
    }
}

impl Listener for QuicListener {
    type Reader = QuicReader;
    type Writer = QuicWriter;

    fn addr(&self) -> &Addr {
        &self.addr
    }

    async fn accept(&mut self) -> Result<QuicConn> {
        // Cancel-safe: a conn leaves the queue in the poll that returns it.
        self.inbox.recv().await.ok_or(Error::Finished)
    }
}

impl Drop for QuicListener {
    fn drop(&mut self) {
        self.incoming_task.abort();
        self.socket.endpoint().set_server_config(None);
        // Refuses dialers that have not been handled. Otherwise they would wait as long as the
        // socket lives.
        let mut context = Context::from_waker(Waker::noop());
        while let Poll::Ready(Some(incoming)) =
            pin!(self.socket.endpoint().accept()).poll(&mut context)
        {
            incoming.refuse();
        }
    }
}

impl fmt::Debug for QuicListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("QuicListener").field("addr", &self.addr).finish_non_exhaustive()
    }
}

fn failure(at: &Addr, source: io::Error) -> Error {
    match source.kind() {
        io::ErrorKind::AddrInUse => Error::InUse { addr: at.clone() },
        _ => Error::io(format!("listening at {at}"), source),
    }
}

//! Accepts TCP conns.

use std::{num::NonZeroUsize, sync::Arc};

use rumormill_tcp_socket::{ListeningSocket, ProxyProtocol, Settings};
use rumormill_transport_api::{Addr, Counters, Listener, Result};

use crate::{FACTORY, TcpConn, TcpReader, TcpWriter, conn::conn};

/// The [`Listener`] of a [`Tcp`](crate::Tcp) transport.
#[derive(Debug)]
pub struct TcpListener {
    socket: ListeningSocket,
    settings: Settings,
}

impl TcpListener {
    pub(crate) async fn bind(
        at: &Addr,
        settings: Settings,
        event_loops: Option<NonZeroUsize>,
        proxies: ProxyProtocol,
        counters: Arc<Counters>,
    ) -> Result<Self> {
        let socket = ListeningSocket::bind(FACTORY.scheme, at, settings, counters)
            .await?
            .with_proxy_protocol(proxies);
        Ok(Self { socket: socket.with_event_loops(event_loops)?, settings })
    }
}

impl Listener for TcpListener {
    type Reader = TcpReader;
    type Writer = TcpWriter;

    fn addr(&self) -> &Addr {
        self.socket.addr()
    }

    async fn accept(&mut self) -> Result<TcpConn> {
        // Cancel-safe: `ListeningSocket::accept` is, and nothing is awaited after it.
        conn(self.socket.accept().await?, &self.settings)
    }
}

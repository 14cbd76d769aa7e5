//! The listener, which accepts conns.

use std::{io, sync::Arc};

use rumormill_transport_api::{AcceptErrors, Addr, AddrUse, Counters, Error, Listener, Result};
use tokio::net::TcpListener;

use crate::{LineConn, LineReader, LineWriter, SYNTAX, Settings, addr, resolve};

/// The listener of [`Line`](crate::Line).
#[derive(Debug)]
pub struct LinePort {
    socket: TcpListener,
    addr: Addr,
    settings: Settings,
    counters: Arc<Counters>,
}

impl LinePort {
    pub(crate) async fn bind(
        at: &Addr,
        settings: Settings,
        counters: Arc<Counters>,
    ) -> Result<Self> {
        let bound = match resolve(SYNTAX.parse(at, AddrUse::Listen)?).await {
            Ok(to) => TcpListener::bind(to).await,
            Err(error) => Err(error),
        };
        let socket = bound.map_err(|source| match source.kind() {
            io::ErrorKind::AddrInUse => Error::InUse { addr: at.clone() },
            _ => Error::io(format!("listening at {at}"), source),
        })?;
        // The local address has the real port if `at` has port 0.
        let local = socket.local_addr().map_err(|e| Error::io(format!("listening at {at}"), e))?;
        Ok(Self { socket, addr: addr(local)?, settings, counters })
    }
}

impl Listener for LinePort {
    type Reader = LineReader;
    type Writer = LineWriter;

    fn addr(&self) -> &Addr {
        &self.addr
    }

    async fn accept(&mut self) -> Result<LineConn> {
        let mut errors = AcceptErrors::default();
        loop {
            // Cancel-safe: tokio's accept is, and nothing is awaited after it.
            let accepted = self.socket.accept().await;
            // Setting up a conn fails only if its peer has closed it.
            let set_up = |(stream, remote)| {
                self.settings.conn(stream, remote).map_err(|_| io::ErrorKind::NotConnected.into())
            };
            match accepted.and_then(set_up) {
                Ok(conn) => return Ok(conn),
                // An error that a peer can cause must not reach or delay the caller.
                Err(error) if errors.concerns_conn(&error) => self.counters.conns_vanished.add(1),
                // This side lacks file descriptors, for example. The caller waits a moment and
                // calls again.
                Err(error) => return Err(Error::io("accepting", error)),
            }
        }
    }
}

//! Accepts Unix conns.

use std::{io, sync::Arc};

use rumormill_socket_file::{Error as FileError, SocketFile};
use rumormill_transport_api::{AcceptErrors, Addr, Counters, Error, Listener, Result};
use tokio::net::{self, UnixStream};

use crate::{
    Settings, UnixConn, UnixReader, UnixWriter, conn, path, peer_identity, prepare, unnamed_addr,
};

/// The [`Listener`] of a [`Unix`](crate::Unix) transport.
#[derive(Debug)]
pub struct UnixListener {
    /// Dropped before the socket is closed, as [`SocketFile`] requires.
    _file: SocketFile,
    socket: net::UnixListener,
    addr: Addr,
    settings: Settings,
    counters: Arc<Counters>,
}

impl UnixListener {
    pub(crate) fn bind(at: &Addr, settings: Settings, counters: Arc<Counters>) -> Result<Self> {
        let backlog = i32::try_from(settings.backlog).unwrap_or(i32::MAX);
        let (file, socket) =
            SocketFile::create_with_directory(path::parse(at)?, settings.permissions(), backlog)
                .map_err(|error| failure(at, error))?;
        let socket = net::UnixListener::from_std(socket)
            .map_err(|source| Error::io(format!("listening at {at}"), source))?;
        let addr = at.clone().without_options();
        Ok(Self { _file: file, socket, addr, settings, counters })
    }

    fn conn(&self, stream: UnixStream) -> io::Result<UnixConn> {
        prepare(&stream, &self.settings);
        let proof = peer_identity(&stream)?;
        let remote = unnamed_addr().map_err(io::Error::other)?;
        Ok(conn(stream, self.addr.clone(), remote, proof, &self.settings))
    }
}

impl Listener for UnixListener {
    type Reader = UnixReader;
    type Writer = UnixWriter;

    fn addr(&self) -> &Addr {
        &self.addr
    }

    async fn accept(&mut self) -> Result<UnixConn> {
        let mut errors = AcceptErrors::default();
        loop {
            // Cancel-safe: tokio's accept is, and nothing is awaited after it.
            let accepted = self.socket.accept().await;
            let set_up = |(stream, _)| self.conn(stream).map_err(map_peer_gone);
            match accepted.and_then(set_up) {
                Ok(conn) => return Ok(conn),
                Err(error) if errors.concerns_conn(&error) => self.counters.conns_vanished.add(1),
                Err(error) => return Err(Error::io(format!("accepting at {}", self.addr), error)),
            }
        }
    }
}

fn failure(addr: &Addr, error: FileError) -> Error {
    match error {
        FileError::InUse => Error::InUse { addr: addr.clone() },
        FileError::Io { doing, source } => Error::io(doing, source),
        FileError::Path { problem } => addr.malformed(problem),
    }
}

/// Maps the error with which some systems (macOS) fail to set up a conn whose peer has left. The
/// same error from `accept` means that the listening socket is unusable, and must be reported.
fn map_peer_gone(error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::InvalidInput => io::ErrorKind::NotConnected.into(),
        _ => error,
    }
}

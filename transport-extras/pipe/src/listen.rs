//! Accepts pipe conns.

use std::{io, sync::Arc};

use rumormill_named_pipe::Error as PipeError;
use rumormill_transport_api::{Addr, Counters, Error, Listener, Result};

use crate::{PipeConn, PipeReader, PipeWriter, Settings, conn, pipe_name, unnamed_addr};

/// The [`Listener`] of a [`Pipe`](crate::Pipe) transport.
#[derive(Debug)]
pub struct PipeListener {
    pipe: rumormill_named_pipe::PipeListener,
    addr: Addr,
    settings: Settings,
    counters: Arc<Counters>,
}

impl PipeListener {
    pub(crate) fn bind(at: &Addr, settings: Settings, counters: Arc<Counters>) -> Result<Self> {
        let pipe = rumormill_named_pipe::PipeListener::bind(&pipe_name(at)?)
            .map_err(|error| failure(at, error))?;
        Ok(Self { pipe, addr: at.clone().without_options(), settings, counters })
    }
}

impl Listener for PipeListener {
    type Reader = PipeReader;
    type Writer = PipeWriter;

    fn addr(&self) -> &Addr {
        &self.addr
    }

    async fn accept(&mut self) -> Result<PipeConn> {
        loop {
            // Cancel-safe: the pipe's accept is, and nothing is awaited after it.
            match self.pipe.accept().await {
                Ok(stream) => {
                    return Ok(conn(stream, self.addr.clone(), unnamed_addr()?, &self.settings));
                }
                Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {
                    self.counters.conns_vanished.add(1);
                }
                Err(error) => return Err(Error::io(format!("accepting at {}", self.addr), error)),
            }
        }
    }
}

fn failure(addr: &Addr, error: PipeError) -> Error {
    match error {
        PipeError::InUse => Error::InUse { addr: addr.clone() },
        PipeError::Io { doing, source } => Error::io(doing, source),
        PipeError::Name { problem } => addr.malformed(problem),
    }
}

//! Listens at standard input and output.

use std::io::{IsTerminal, stdin, stdout};

use rumormill_transport_api::{Addr, Error, Info, Listener, Result};

use crate::{
    Settings, StdioConn, StdioReader, StdioWriter, conn, own_addr,
    standard_streams::StandardStreams,
};

/// The [`Listener`] of a [`Stdio`](crate::Stdio) transport, which returns a single conn.
#[derive(Debug)]
pub struct StdioListener {
    addr: Addr,
    /// Returns standard input and output to the process if it is dropped.
    waiting: Option<(StdioConn, StandardStreams)>,
}

impl StdioListener {
    pub(crate) fn new(addr: &Addr, settings: &Settings) -> Result<Self> {
        check(addr)?;
        if stdin().is_terminal() || stdout().is_terminal() {
            return Err(Error::unsupported(
                "listening at stdio:// in a terminal",
                "let another program start this one, by dialling stdio:///path/to/program",
            ));
        }
        let failure = |source| Error::io("taking standard input and output", source);
        let Some(streams) = StandardStreams::take().map_err(failure)? else {
            return Err(Error::InUse { addr: addr.clone() });
        };
        let (input, output) = streams.open().map_err(failure)?;
        let info = Info::new(own_addr()?, own_addr()?, settings.caps());
        let conn = conn(info, input, output, None, settings);
        Ok(Self { addr: own_addr()?, waiting: Some((conn, streams)) })
    }
}

impl Listener for StdioListener {
    type Reader = StdioReader;
    type Writer = StdioWriter;

    fn addr(&self) -> &Addr {
        &self.addr
    }

    async fn accept(&mut self) -> Result<StdioConn> {
        let (conn, streams) = self.waiting.take().ok_or(Error::Finished)?;
        streams.keep();
        Ok(conn)
    }
}

/// Checks that `addr` can be listened at.
pub(crate) fn check(addr: &Addr) -> Result<()> {
    if addr.rest().is_empty() {
        Ok(())
    } else {
        Err(addr.malformed("is that of a program, which can only be dialled; listen at stdio://"))
    }
}

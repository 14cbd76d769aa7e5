//! The listener, which takes connections from the driver of its socket.

use rumormill_transport_api::{Addr, Conn, Error, Framing, Listener, Result};

use crate::{
    driver::{Accepted, Backlog},
    mode::Mode,
    socket::SocketRef,
};

/// The listener of one mode.
pub(crate) struct IrohListener<M> {
    pub(crate) socket: SocketRef,
    pub(crate) backlog: Backlog<M>,
    pub(crate) framing: Framing,
}

impl<M: Mode> Listener for IrohListener<M> {
    type Reader = M::Reader;
    type Writer = M::Writer;

    fn addr(&self) -> &Addr {
        &self.socket.addr
    }

    async fn accept(&mut self) -> Result<Conn<M::Reader, M::Writer>> {
        // Cancel-safe: `recv` is, and nothing is awaited after it.
        let Accepted { opened, peer, remote } = self.backlog.recv().await.ok_or(Error::Finished)?;
        Ok(self.socket.conn(opened, peer, remote, self.framing))
    }
}

//! Tests that the kit connects a transport of datagrams whose dial waits for a call of `accept`.

use std::sync::Arc;

use rumormill_transport_api::{Addr, Caps, Conn, Listener, Result, Target, Transport};
use rumormill_transport_conformance::{Applicable, Fixture};
use tokio::sync::Notify;

use crate::{
    dial_from::check,
    mutants::{
        halves::{PipeReader, PipeWriter},
        pipe::{Pipe, PipeListener},
    },
};

/// A transport or its listener, with a handshake that only `accept` completes.
struct WithHandshake<T> {
    inner: T,
    accepted: Arc<Notify>,
}

impl Transport for WithHandshake<Pipe> {
    type Reader = PipeReader;
    type Writer = PipeWriter;
    type Listener = WithHandshake<PipeListener>;

    fn caps(&self) -> Caps {
        Caps::DATAGRAM
    }

    async fn dial(&self, target: &Target) -> Result<Conn<PipeReader, PipeWriter>> {
        let mut conn = self.inner.dial(target).await?;
        conn.info.caps = Caps::DATAGRAM;
        self.accepted.notified().await;
        Ok(conn)
    }

    async fn listen(&self, addr: &Addr) -> Result<Self::Listener> {
        Ok(WithHandshake { inner: self.inner.listen(addr).await?, accepted: self.accepted.clone() })
    }
}

impl Listener for WithHandshake<PipeListener> {
    type Reader = PipeReader;
    type Writer = PipeWriter;

    fn addr(&self) -> &Addr {
        self.inner.addr()
    }

    async fn accept(&mut self) -> Result<Conn<PipeReader, PipeWriter>> {
        let mut conn = self.inner.accept().await?;
        conn.info.caps = Caps::DATAGRAM;
        self.accepted.notify_one();
        Ok(conn)
    }
}

#[test]
fn the_kit_accepts_while_a_dial_is_under_way() {
    let transport = WithHandshake { inner: Pipe::new(None), accepted: Arc::default() };
    let fixture = || Fixture::new(transport, "pipe://127.0.0.1:0").paused();
    assert_eq!(check("many_small_messages_stay_apart").run(fixture), Applicable::Yes);
}

//! A node with the `tls` transport, and the steps that tests are made of.

use std::{future::Future, sync::Arc};

use bytes::Bytes;
use rumormill_identity::SecretKey;
use rumormill_testkit::{soon, until};
use rumormill_transport_api::{
    Addr, AnyConn, AnyListener, AnyReader, AnyTransport, AnyWriter, Batch, Context, Counters,
    Credentials, Error, Expect, Listener, NodeId, PeerIdentity, Reader, Result, Target, Transport,
    Writer,
};
use rumormill_transport_tcp::tls::FACTORY;

/// A node with credentials and the transport `tls`.
pub(crate) struct Node {
    pub(crate) transport: AnyTransport,
    pub(crate) credentials: Arc<Credentials>,
    pub(crate) counters: Arc<Counters>,
}

impl Node {
    pub(crate) fn new() -> Self {
        Self::of(SecretKey::generate().credentials())
    }

    pub(crate) fn of(credentials: Credentials) -> Self {
        let (credentials, counters) = (Arc::new(credentials), Arc::<Counters>::default());
        let context = Context {
            credentials: Some(credentials.clone()),
            counters: counters.clone(),
            ..Context::default()
        };
        let transport = (FACTORY.build)(&context).expect("a transport");
        Self { transport, credentials, counters }
    }

    pub(crate) fn id(&self) -> NodeId {
        self.credentials.node
    }

    pub(crate) fn proof(&self) -> Option<PeerIdentity> {
        Some(PeerIdentity::Node(self.id()))
    }

    pub(crate) async fn listen(&self) -> AnyListener {
        self.listen_at("tls://127.0.0.1:0").await
    }

    pub(crate) async fn listen_at(&self, addr: &str) -> AnyListener {
        let addr = addr.parse().expect("an address");
        soon(self.transport.listen(&addr)).await.expect("listening")
    }

    pub(crate) async fn dial(&self, to: &Addr) -> Result<AnyConn> {
        self.dial_expecting(to, Expect::Any).await
    }

    pub(crate) async fn dial_expecting(&self, to: &Addr, expect: Expect) -> Result<AnyConn> {
        let target = Target { expect, ..Target::new(to.clone()) };
        soon(self.transport.dial(&target)).await
    }

    /// Opens a conn. Returns the dialer's end and the accepted end.
    pub(crate) async fn connect(&self, listener: &mut AnyListener) -> (AnyConn, AnyConn) {
        let addr = listener.addr().clone();
        let (dialled, accepted) = tokio::join!(self.dial(&addr), accept(listener));
        (dialled.expect("a conn"), accepted)
    }

    pub(crate) async fn wait_for_failed_handshakes(&self, count: u64) {
        until(|| self.counters.conns_vanished.get() == count).await;
    }
}

pub(crate) async fn accept(listener: &mut AnyListener) -> AnyConn {
    soon(listener.accept()).await.expect("a conn")
}

/// Polls `accept` while `future` runs. No conn may be accepted meanwhile.
pub(crate) async fn while_accepting<T>(
    listener: &mut AnyListener,
    future: impl Future<Output = T>,
) -> T {
    tokio::select! {
        accepted = listener.accept() => panic!("accepted {:?}", accepted.map(|conn| conn.info)),
        result = soon(future) => result,
    }
}

pub(crate) async fn send(writer: &mut AnyWriter, message: impl Into<Bytes>) {
    let mut batch: Batch = [message.into()].into_iter().collect();
    soon(writer.send(&mut batch)).await.expect("sending");
}

pub(crate) async fn close(writer: &mut AnyWriter) {
    soon(writer.close()).await.expect("closing");
}

/// Returns all messages until the conn ends, and the error that ended it.
pub(crate) async fn recv_to_end(reader: &mut AnyReader) -> (Vec<Bytes>, Error) {
    let mut arrived = Vec::new();
    loop {
        if let Err(end) = soon(reader.recv(&mut arrived)).await {
            return (arrived, end);
        }
    }
}

/// Sends a message in each direction and checks that it arrives.
pub(crate) async fn exchange(first: &mut AnyConn, second: &mut AnyConn) {
    for (from, to) in
        [(&mut first.writer, &mut second.reader), (&mut second.writer, &mut first.reader)]
    {
        send(from, "rumor").await;
        let mut arrived = Vec::new();
        soon(to.recv(&mut arrived)).await.expect("a message");
        assert_eq!(arrived, ["rumor"]);
    }
}

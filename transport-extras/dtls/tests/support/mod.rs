//! What several tests need.

pub(crate) mod relay;

use std::sync::Arc;

use rumormill_identity::SecretKey;
use rumormill_testkit::{Authority, KeyType, soon};
use rumormill_transport_api::{
    Batch, Context, Counters, Credentials, Error, Listener, NodeId, Reader, Transport, Writer,
    bytes::Bytes,
};
use rumormill_transport_dtls::{Dtls, DtlsConn, DtlsListener, Settings};

/// Returns a node and its transport.
pub(crate) fn node() -> (NodeId, Dtls) {
    let (node, dtls, _) = counted_node();
    (node, dtls)
}

/// Returns a node, its transport, and what that counts.
pub(crate) fn counted_node() -> (NodeId, Dtls, Arc<Counters>) {
    let key = SecretKey::generate();
    let context = Context { credentials: Some(key.credentials().into()), ..Context::default() };
    let counters = context.counters.clone();
    (key.node(), Dtls::new(Settings::default(), &context).expect("a transport"), counters)
}

pub(crate) async fn listen(dtls: &Dtls) -> DtlsListener {
    dtls.listen(&"dtls://127.0.0.1:0".parse().expect("an address")).await.expect("a free port")
}

pub(crate) async fn accept(listener: &mut DtlsListener) -> DtlsConn {
    soon(listener.accept()).await.expect("accepting")
}

pub(crate) async fn send(writer: &mut impl Writer, message: impl Into<Bytes>) {
    soon(writer.send(&mut Batch::from_iter([message]))).await.expect("sending");
}

pub(crate) async fn recv(reader: &mut impl Reader) -> Result<Vec<Bytes>, Error> {
    let mut into = Vec::new();
    soon(reader.recv(&mut into)).await.map(|()| into)
}

/// Returns the transport of a peer that has this name from an authority.
pub(crate) fn certified(
    authority: &Authority,
    name: &str,
    key_type: KeyType,
) -> Result<Dtls, Error> {
    let certificate = authority.issue(&[name], Authority::FAR_FUTURE, key_type);
    let credentials = Credentials {
        node: SecretKey::generate().node(),
        chain: vec![certificate.der],
        key: certificate.key_der.into(),
        authorities: vec![authority.certificate().der.clone()],
    };
    let context = Context { credentials: Some(credentials.into()), ..Context::default() };
    Dtls::new(Settings::default(), &context)
}

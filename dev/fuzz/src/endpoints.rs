//! Whole endpoints, as a peer without a key reaches them.

use std::{sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use rumormill_endpoint::{Admission, Config, Endpoint};
use rumormill_identity::SecretKey;
use rumormill_registry::Registry;
use rumormill_transport_api::{
    Addr, AnyConn, AnyTransport, Batch, Context, Listener, Reader, Target, Transport, Writer,
};
use rumormill_transport_mem::{FACTORY, Network};
use tokio::{runtime, time::timeout};

use crate::messages;

/// Sends messages to an endpoint. The bits of the first byte choose who dials, whether the conn
/// carries datagrams, and whether the messages repeat the nonce of the endpoint's Hello.
///
/// The peer has no key, so all handshakes have to fail, whatever their messages are.
///
/// # Panics
/// If the endpoint takes the peer for authenticated.
pub fn endpoints(input: &[u8]) {
    let Some((mode, input)) = input.split_first() else { return };
    let runtime = runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    let runtime = runtime.expect("invariant: a runtime without I/O needs nothing");
    let delivery = if mode & DATAGRAMS == 0 { "stream" } else { "datagram" };
    let addr = format!("mem://a?delivery={delivery}").parse().expect("invariant: an address");
    let messages = messages::split(input).map(Bytes::copy_from_slice).collect();
    let with_nonce = mode & WITH_NONCE != 0;
    let exchange = Exchange { addr, messages, with_nonce };
    runtime.block_on(async {
        if mode & ENDPOINT_DIALS == 0 { exchange.dial().await } else { exchange.listen().await }
    });
}

pub(crate) const ENDPOINT_DIALS: u8 = 1;
pub(crate) const DATAGRAMS: u8 = 2;
pub(crate) const WITH_NONCE: u8 = 4;

/// Where the nonce of a Hello and of its reply is.
const NONCE: std::ops::Range<usize> = 54..70;
/// How long the peer waits for a reply before it sends the next message. Time is virtual.
const REPLY_TIMEOUT: Duration = Duration::from_millis(10);

/// The messages of a peer that has proven nothing.
struct Exchange {
    addr: Addr,
    messages: Vec<Bytes>,
    with_nonce: bool,
}

impl Exchange {
    async fn dial(self) {
        let (endpoint, transport) = start();
        endpoint.listen(&self.addr).await.expect("invariant: the network is empty");
        let conn = transport.dial(&Target::new(self.addr.clone())).await;
        self.exchange(conn.expect("invariant: the endpoint listens")).await;
        check(&endpoint);
    }

    async fn listen(self) {
        let (endpoint, transport) = start();
        let listener = transport.listen(&self.addr).await;
        let mut listener = listener.expect("invariant: the network is empty");
        let addr = self.addr.clone();
        let connected = async { endpoint.connect(&addr).await };
        let replies = async {
            let conn = listener.accept().await;
            self.exchange(conn.expect("invariant: the endpoint dials")).await;
            drop(listener);
        };
        let (connected, ()) = tokio::join!(connected, replies);
        assert!(connected.is_err(), "{connected:?}");
        check(&endpoint);
    }

    async fn exchange(&self, mut conn: AnyConn) {
        let (mut received, mut nonce) = (Vec::new(), None);
        for message in &self.messages {
            let _ = timeout(REPLY_TIMEOUT, conn.reader.recv(&mut received)).await;
            nonce = nonce.or_else(|| received.first()?.get(NONCE).map(Bytes::copy_from_slice));
            received.clear();
            let nonce = nonce.as_deref().filter(|_| self.with_nonce);
            let mut batch = Batch::from_iter([with_nonce(message, nonce)]);
            if conn.writer.send(&mut batch).await.is_err() {
                break;
            }
        }
        let _ = timeout(REPLY_TIMEOUT, conn.reader.recv(&mut received)).await;
    }
}

/// Starts an endpoint. The transport is on the same network.
fn start() -> (Endpoint, AnyTransport) {
    let registry = Registry::of([FACTORY]).expect("invariant: there is one transport");
    let mut context = Context::default();
    context.extensions.insert(Network::new(1));
    registry.configure("mem", context).expect("invariant: it is not built yet");
    let transport = registry.transport("mem").expect("invariant: it is registered");
    let config = Config::new("test", Admission::Open);
    let endpoint = Endpoint::start(Arc::new(registry), SecretKey::from_bytes(&[1; 32]), config);
    let (endpoint, _inboxes) = endpoint.expect("invariant: the configuration is valid");
    (endpoint, transport)
}

/// Returns the message with this nonce at the place where replies have it.
fn with_nonce(message: &Bytes, nonce: Option<&[u8]>) -> Bytes {
    let mut message = BytesMut::from(&message[..]);
    if let (Some(place), Some(nonce)) = (message.get_mut(NONCE), nonce) {
        place.copy_from_slice(nonce);
    }
    message.freeze()
}

fn check(endpoint: &Endpoint) {
    let verified = endpoint.snapshot().links.verified;
    assert_eq!((endpoint.peers().len(), verified), (0, 0), "{:?}", endpoint.snapshot());
}

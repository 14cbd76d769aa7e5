//! Tests of hostile peers, senders and networks: an endpoint counts their input, and keeps serving
//! honest peers.

mod features;
mod floods;
mod frames;
mod handshakes;
mod insecure_proofs;
mod post_quantum;
mod raw_peer;
mod refusals;
mod sequence;
mod sessions;
mod signing_peers;

use std::{future::Future, sync::Arc, time::Duration};

use rumormill_endpoint::{Admission, Class, Config, Endpoint, Inboxes, Rejected, Snapshot};
use rumormill_identity::SecretKey;
use rumormill_registry::Registry;
use rumormill_testkit::Wait;
use rumormill_transport_api::{Addr, Context};
use rumormill_transport_mem::Network;

const STREAM: &str = "mem://b";
const DATAGRAM: &str = "mem://b?delivery=datagram";

/// An endpoint under attack, and its registry.
struct Victim {
    registry: Arc<Registry>,
    endpoint: Endpoint,
    inboxes: Inboxes,
}

impl Victim {
    async fn at(addrs: &[&str]) -> Self {
        Self::with(&registry(&Network::new(7)), config(), addrs).await
    }

    async fn with(registry: &Arc<Registry>, config: Config, addrs: &[&str]) -> Self {
        let (endpoint, inboxes) =
            Endpoint::start(registry.clone(), key(2), config).expect("a good config");
        for at in addrs {
            endpoint.listen(&addr(at)).await.expect("listening");
        }
        Self { registry: registry.clone(), endpoint, inboxes }
    }

    /// Returns how many frames and conns were refused.
    fn refused(&self) -> u64 {
        self.endpoint.snapshot().rejected.iter().map(|(_, count)| count).sum()
    }

    fn rejected(&self, why: Rejected) -> u64 {
        self.endpoint.snapshot().rejected(why)
    }

    /// Waits until so many frames or conns were refused for this reason, and checks that there are
    /// no more.
    async fn expect_rejected(&self, why: Rejected, count: u64) {
        until(|| count <= self.rejected(why), || self.endpoint.snapshot()).await;
        assert_eq!(self.rejected(why), count, "{:?}", self.endpoint.snapshot());
    }

    async fn expect_message(&mut self, text: &str) {
        let message = timeout(self.inboxes.gossip.recv()).await.flatten();
        let bytes = message.map(|message| message.bytes);
        assert_eq!(bytes.as_deref(), Some(text.as_bytes()), "{:?}", self.endpoint.snapshot());
    }

    /// Connects an honest peer, and checks that its message arrives and no other.
    async fn serve_honest_peer(&mut self, at: &str) {
        let (honest, _inboxes) =
            Endpoint::start(self.registry.clone(), key(1), config()).expect("a good config");
        honest.set_peer_addrs(self.endpoint.node(), vec![addr(at)]).expect("room");
        honest.send(self.endpoint.node(), Class::Gossip, "honest").expect("room");
        self.expect_message("honest").await;
        honest.close(Duration::from_secs(1)).await;
    }
}

fn key(seed: u8) -> SecretKey {
    SecretKey::from_bytes(&[seed; 32])
}

fn addr(text: &str) -> Addr {
    text.parse().expect("an address")
}

fn config() -> Config {
    Config::new("test", Admission::Open)
}

fn registry(network: &Network) -> Arc<Registry> {
    let registry = Registry::of([
        rumormill_transport_mem::FACTORY,
        rumormill_transport_tcp::FACTORY,
        rumormill_transport_tcp::tls::FACTORY,
        rumormill_transport_udp::FACTORY,
    ])
    .expect("four schemes");
    let mut context = Context::default();
    context.extensions.insert(network.clone());
    registry.configure("mem", context).expect("mem is there");
    Arc::new(registry)
}

async fn timeout<T>(future: impl Future<Output = T>) -> Option<T> {
    tokio::time::timeout(Duration::from_secs(10), future).await.ok()
}

/// Waits until `holds` returns true, and shows a snapshot if it never does.
async fn until(holds: impl Fn() -> bool, snapshot: impl Fn() -> Snapshot) {
    assert!(Wait::within(Duration::from_secs(10)).holds(holds).await, "{:?}", snapshot());
}

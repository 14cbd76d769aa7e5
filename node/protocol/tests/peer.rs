//! An endpoint with protocols, on a simulated network.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_endpoint::{Admission, Clock, Config, Endpoint, Inbox};
use rumormill_identity::SecretKey;
use rumormill_protocol::{Protocol, Protocols};
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, Context, NodeId};
use rumormill_transport_mem::{FACTORY, Link, Network};
use tokio::time::{Instant, sleep_until};

pub(crate) const MS: Duration = Duration::from_millis(1);
pub(crate) const SECOND: Duration = Duration::from_secs(1);

pub(crate) struct Peer {
    pub(crate) id: NodeId,
    pub(crate) endpoint: Arc<Endpoint>,
    pub(crate) protocols: Protocols,
    pub(crate) addr: Addr,
    pub(crate) inbox: Option<Inbox>,
}

impl Peer {
    /// Starts the host `hN`, whose transport delivers a `stream` or each `datagram`.
    pub(crate) async fn start(network: &Network, n: u8, delivery: &str) -> Self {
        Self::start_with(network, n, delivery, "8MiB", None).await
    }

    /// Like [`start`](Self::start), with the window of the transport and the seed of the endpoint.
    pub(crate) async fn start_with(
        network: &Network,
        n: u8,
        delivery: &str,
        window: &str,
        seed: Option<u64>,
    ) -> Self {
        let (registry, mut context) = (Registry::of([FACTORY]).unwrap(), Context::default());
        context.extensions.insert(network.clone());
        context.options.insert("host", format!("h{n}"));
        context.options.insert("delivery", delivery);
        context.options.insert("window", window);
        registry.configure("mem", context).unwrap();
        let key = SecretKey::from_bytes(&[n; 32]);
        let config = Config { clock: Clock::at(0), seed, ..Config::new("test", Admission::Open) };
        let (endpoint, inboxes) = Endpoint::start(registry.into(), key, config).unwrap();
        let (endpoint, inbox) = (Arc::new(endpoint), Some(inboxes.bulk));
        let addr = endpoint.listen(&format!("mem://h{n}:1").parse().unwrap()).await.unwrap();
        Self {
            id: endpoint.node(),
            protocols: Protocols::start(&endpoint, None, None),
            endpoint,
            addr,
            inbox,
        }
    }

    pub(crate) fn add(&self, other: &Self) {
        self.endpoint.set_peer_addrs(other.id, vec![other.addr.clone()]).unwrap();
    }

    pub(crate) fn serve(&self, protocol: Protocol) {
        self.protocols.serve(protocol).unwrap();
    }
}

pub(crate) fn network() -> Network {
    let network = Network::new(7);
    network.set_default_link(Link { latency: 2 * MS, ..Link::default() });
    network
}

/// Returns a client and a server that know each other.
pub(crate) async fn pair(network: &Network, delivery: &str) -> (Peer, Peer) {
    let (a, b) = (Peer::start(network, 1, delivery).await, Peer::start(network, 2, delivery).await);
    a.add(&b);
    b.add(&a);
    (a, b)
}

/// Returns a protocol that replies with the request after some time.
pub(crate) fn echo(name: &str, work: Duration) -> Protocol {
    Protocol::bytes(name, work, async |work, _, bytes: Bytes| {
        if !work.is_zero() {
            pause(work).await;
        }
        Ok(bytes)
    })
}

pub(crate) async fn pause(duration: Duration) {
    sleep_until(Instant::now() + duration).await;
}

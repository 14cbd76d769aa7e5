//! A node of these tests.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_endpoint::{
    Admission, Config as EndpointConfig, DialPolicy, Endpoint, Inboxes, PeerStatus, RequestError,
};
use rumormill_gossip::{Config, Gossip, Profile, pack};
use rumormill_identity::SecretKey;
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, Context, Factory, NodeId};
use rumormill_transport_mem::Network;
use tokio::{task::JoinSet, time::Instant};

/// A node that replies to each request with the same bytes.
pub(crate) struct Node {
    pub(crate) endpoint: Arc<Endpoint>,
    pub(crate) gossip: Gossip,
    pub(crate) addr: Addr,
    _echo: JoinSet<()>,
}

/// What differs between the nodes.
#[derive(Clone)]
pub(crate) struct Setup {
    pub(crate) config: Config,
}

impl Default for Setup {
    fn default() -> Self {
        Self { config: Config::local() }
    }
}

impl Node {
    /// Starts a node on a host of its own in `network`.
    pub(crate) async fn start(network: &Network, number: u8, setup: Setup) -> Self {
        let (registry, addr) = host(network, number);
        Self::start_with(registry, number, &addr, setup).await
    }

    pub(crate) async fn start_with(
        registry: Arc<Registry>,
        number: u8,
        listen: &str,
        setup: Setup,
    ) -> Self {
        let config = EndpointConfig::new("relay", Admission::Open);
        let reach = DialPolicy { loopback: true, local: true, ..DialPolicy::default() };
        let (config, key) =
            (EndpointConfig { reach, ..config }, SecretKey::from_bytes(&[number; 32]));
        let (endpoint, inboxes) = Endpoint::start(registry, key, config).expect("good settings");
        let endpoint = Arc::new(endpoint);
        let addr = endpoint.listen(&listen.parse().expect("an address")).await.expect("listening");
        let Inboxes { control, gossip, mut bulk } = inboxes;
        let profile =
            Profile { addresses: pack(&addr).into_iter().collect(), ..Profile::default() };
        let (config, seed) = (setup.config, Some(u64::from(number)));
        let gossip = Gossip::start(endpoint.clone(), [control, gossip], config, profile, seed)
            .expect("a good profile");
        let (mut echo, cloned) = (JoinSet::new(), endpoint.clone());
        echo.spawn(async move {
            while let Some(message) = bulk.recv().await {
                cloned.reply(&message, message.bytes.clone()).expect("it is short enough");
            }
        });
        Self { endpoint, gossip, addr, _echo: echo }
    }

    pub(crate) fn id(&self) -> NodeId {
        self.endpoint.node()
    }

    pub(crate) fn status(&self, of: &Self) -> PeerStatus {
        self.endpoint.peer_status(of.id()).unwrap_or_default()
    }

    /// Sends a request, and checks the reply.
    pub(crate) async fn asks(
        &self,
        other: &Self,
        request: impl Into<Bytes>,
    ) -> Result<(), RequestError> {
        let request = request.into();
        let reply = self.endpoint.request(other.id(), request.clone(), DEADLINE).await?;
        assert!(reply == request, "{} bytes instead of {}", reply.len(), request.len());
        Ok(())
    }

    /// Waits until requests are replied to again.
    pub(crate) async fn reaches(&self, other: &Self) {
        let start = Instant::now();
        while let Err(error) = self.asks(other, "are you there?").await {
            assert!(start.elapsed() < DEADLINE, "{error}: {:?}", self.status(other));
        }
    }

    /// Waits until the conn to `other` is as it should be.
    pub(crate) async fn sees_status(&self, other: &Self, is_so: impl Fn(&PeerStatus) -> bool) {
        let (start, mut members) = (Instant::now(), tokio::time::interval(INTERVAL));
        while !is_so(&self.status(other)) {
            assert!(start.elapsed() < DEADLINE, "{:?}", self.status(other));
            members.tick().await;
        }
    }
}

/// Returns the transports of a host in `network`, and its address.
pub(crate) fn host(network: &Network, number: u8) -> (Arc<Registry>, String) {
    let (host, registry) = (format!("n{number}"), registry([rumormill_transport_mem::FACTORY]));
    let mut context = Context::default();
    context.extensions.insert(network.clone());
    context.options.insert("host", &host);
    registry.configure("mem", context).expect("mem is there");
    (registry, format!("mem://{host}"))
}

pub(crate) fn registry<const N: usize>(factories: [Factory; N]) -> Arc<Registry> {
    Arc::new(Registry::of(factories).expect("different schemes"))
}

/// Longer than anything here takes on a busy machine.
pub(crate) const DEADLINE: Duration = Duration::from_secs(30);
/// The time between two looks at a state that has no event.
pub(crate) const INTERVAL: Duration = Duration::from_millis(50);

//! A real broker, and clients of it over any transport.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use rumormill_broker::{
    AckPolicy, Broker, Client, ClientConfig, ClientError, Config, OverflowPolicy, Routing,
    SubscribeError, Subscription, TopicConfig, TopicName,
};
use rumormill_registry::Registry;
use rumormill_testkit::soon;
use rumormill_transport_api::{Addr, Context};
use rumormill_transport_mem::Network;
use tempfile::TempDir;

/// A broker with the topics `fan`, `queue` and `block`.
pub(crate) struct TestBroker {
    pub(crate) registry: Arc<Registry>,
    pub(crate) broker: Broker,
    pub(crate) addr: Addr,
    /// The directory of its socket.
    _folder: TempDir,
}

#[cfg(unix)]
pub(crate) const TRANSPORTS: [&str; 3] = ["mem", "tcp", "unix"];
#[cfg(not(unix))]
pub(crate) const TRANSPORTS: [&str; 2] = ["mem", "tcp"];

pub(crate) fn name(name: &str) -> TopicName {
    name.parse().expect("a name")
}

pub(crate) fn topics() -> BTreeMap<TopicName, TopicConfig> {
    let topic = |routing, policy| TopicConfig { routing, policy, ..TopicConfig::default() };
    [
        ("fan", topic(Routing::Fanout, OverflowPolicy::DropOldest)),
        ("queue", topic(Routing::Queue, OverflowPolicy::Block)),
        ("block", topic(Routing::Fanout, OverflowPolicy::Block)),
    ]
    .map(|(text, topic)| (name(text), topic))
    .into()
}

impl TestBroker {
    pub(crate) async fn new(scheme: &str) -> Self {
        Self::with(scheme, Config { topics: topics(), ..Config::default() }).await
    }

    pub(crate) async fn with(scheme: &str, config: Config) -> Self {
        let registry = registry();
        let folder = TempDir::new().expect("a folder");
        let addr = match scheme {
            "mem" => "mem://broker".into(),
            "unix" => format!("unix://{}/b.sock", folder.path().display()),
            other => format!("{other}://127.0.0.1:0"),
        };
        let addr: Addr = addr.parse().expect("an address");
        let broker = Broker::start(Arc::clone(&registry), None, config).expect("it can be used");
        let addr = soon(broker.listen(&addr)).await.expect("it can be bound");
        Self { registry, broker, addr, _folder: folder }
    }

    /// Reloads the broker, so that the topics of an entry keep so many messages.
    pub(crate) fn keep(&self, entry: &str, messages: usize) {
        let mut config = self.broker.config();
        config.topics.get_mut(entry).expect("an entry").retention.messages = messages;
        self.broker.reload(config).expect("a valid change");
    }

    /// Stops the broker, and starts another one at the same address.
    pub(crate) async fn restart(&mut self) {
        let config = self.broker.config();
        let _ = self.broker.stop(Duration::from_secs(1)).await;
        let registry = Arc::clone(&self.registry);
        self.broker = Broker::start(registry, None, config).expect("it could be used before");
        soon(self.broker.listen(&self.addr)).await.expect("it was bound before");
    }

    pub(crate) async fn client(&self) -> Client {
        self.client_with(ClientConfig::default()).await
    }

    pub(crate) async fn client_with(&self, config: ClientConfig) -> Client {
        let registry = Arc::clone(&self.registry);
        soon(Client::connect(registry, [self.addr.clone()], config)).await.expect("a broker")
    }

    pub(crate) async fn subscribe(&self, topic: &str) -> Subscription {
        let client = self.client().await;
        let subscribed = client.subscribe_to(topic).ack_policy(AckPolicy::Auto);
        soon(subscribed).await.expect("it is there")
    }
}

fn registry() -> Arc<Registry> {
    let factories = [
        rumormill_transport_mem::FACTORY,
        rumormill_transport_tcp::FACTORY,
        #[cfg(unix)]
        rumormill_transport_unix::FACTORY,
    ];
    let registry = Registry::of(factories).expect("different schemes");
    let mut context = Context::default();
    context.extensions.insert(Network::new(1));
    registry.configure("mem", context).expect("not built yet");
    Arc::new(registry)
}

/// Returns why a subscription with valid names has failed.
pub(crate) fn subscribe_error(error: ClientError) -> SubscribeError {
    match error {
        ClientError::Subscribe(error) => error,
        other => panic!("no subscription was tried: {other}"),
    }
}

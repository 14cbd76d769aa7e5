//! A client that sends and receives raw frames, and brokers for it.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use rumormill_broker::{
    Broker, Config, TopicConfig,
    wire::{Block, BlockBuilder, BrokerFrame, ClientFrame, Hello, Publish, RefusedWhy, Subscribe},
};
use rumormill_identity::SecretKey;
use rumormill_registry::Registry;
use rumormill_testkit::Wait;
use rumormill_transport_api::{
    Addr, AnyConn, AnyReader, AnyWriter, Batch, Conn, Listener, Reader, Target, Writer,
    bytes::Bytes,
};
use tempfile::TempDir;

/// In virtual time, a condition has to hold before any timer of the broker fires.
pub(crate) const WAIT: Wait = Wait::within(Duration::from_secs(20)).without_pause();

/// A broker, its address, and the registry to reach it.
pub(crate) struct TestBroker {
    pub(crate) broker: Broker,
    pub(crate) addr: Addr,
    pub(crate) registry: Arc<Registry>,
    /// The directory of its socket.
    pub(crate) _dir: Option<TempDir>,
}

impl TestBroker {
    /// Starts a broker on the transport with this scheme.
    pub(crate) async fn on(scheme: &str, config: Config) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let addr = match scheme {
            "unix" => format!("unix://{}", dir.path().join("b.sock").display()),
            "tcp" => "tcp://127.0.0.1:0".into(),
            _ => "mem://broker:0".into(),
        };
        Self { _dir: Some(dir), ..Self::at(&addr, registry(), None, config).await }
    }

    /// Starts a broker on the `mem` transport.
    pub(crate) async fn new(config: Config) -> Self {
        Self::with(registry(), None, config).await
    }

    /// Starts a broker at a `mem` address, with the transports of this registry.
    pub(crate) async fn with(registry: Registry, key: Option<SecretKey>, config: Config) -> Self {
        Self::at("mem://broker:0", registry, key, config).await
    }

    async fn at(addr: &str, registry: Registry, key: Option<SecretKey>, config: Config) -> Self {
        let registry = Arc::new(registry);
        let broker = Broker::start(registry.clone(), key, config).expect("a good config");
        let addr = broker.listen(&addr.parse().expect("an address")).await.expect("listening");
        Self { broker, addr, registry, _dir: None }
    }

    /// Returns a conn before the handshake.
    pub(crate) async fn dial(&self) -> RawClient {
        let target = Target::new(self.addr.clone());
        let conn = WAIT.soon(self.registry.dial(&target)).await.expect("a conn");
        RawClient { reader: conn.reader, writer: conn.writer, received: VecDeque::new() }
    }

    /// Returns a conn after the handshake.
    pub(crate) async fn peer(&self) -> RawClient {
        let mut peer = self.dial().await;
        peer.send(ClientFrame::Hello(Hello { nonce: [7; 32], node: None })).await;
        peer.recv(|frame| assert!(matches!(frame, BrokerFrame::Welcome(_)), "{frame:?}")).await;
        peer
    }
}

/// The transports of these tests.
pub(crate) fn registry() -> Registry {
    Registry::of([
        rumormill_transport_mem::FACTORY,
        rumormill_transport_tcp::FACTORY,
        #[cfg(unix)]
        rumormill_transport_unix::FACTORY,
    ])
    .expect("three schemes")
}

/// Returns a configuration of topics with default settings.
pub(crate) fn topics(names: &[&str]) -> Config {
    with(names.iter().map(|name| (*name, TopicConfig::default())))
}

pub(crate) fn with<'a>(topics: impl IntoIterator<Item = (&'a str, TopicConfig)>) -> Config {
    let topics = topics.into_iter();
    let topics = topics.map(|(name, topic)| (name.parse().expect("a name"), topic));
    Config { topics: topics.collect(), ..Config::default() }
}

/// A client that sends and receives raw frames.
pub(crate) struct RawClient {
    pub(crate) reader: AnyReader,
    pub(crate) writer: AnyWriter,
    pub(crate) received: VecDeque<Bytes>,
}

impl RawClient {
    /// Returns a client and the other end of its conn, which no broker serves yet.
    pub(crate) async fn pair(server: &TestBroker) -> (Self, AnyConn) {
        let at = "mem://aside:0".parse().expect("an address");
        let mut listener = server.registry.listen(&at).await.expect("listening");
        let target = Target::new(listener.addr().clone());
        let (dialed, accepted) = tokio::join!(server.registry.dial(&target), listener.accept());
        let Conn { reader, writer, .. } = dialed.expect("a conn");
        (Self { reader, writer, received: VecDeque::new() }, accepted.expect("a conn"))
    }

    pub(crate) async fn send(&mut self, request: ClientFrame<'_>) {
        self.send_frames([request.encode()]).await;
    }

    pub(crate) async fn send_frames(&mut self, frames: impl IntoIterator<Item = Bytes>) {
        let mut batch = Batch::from_iter(frames);
        WAIT.soon(self.writer.send(&mut batch)).await.expect("the broker takes it");
    }

    /// Returns the next frame, or `None` at the end.
    pub(crate) async fn next_frame(&mut self) -> Option<Bytes> {
        while self.received.is_empty() {
            let mut more = Vec::new();
            let received = WAIT.soon(self.reader.recv(&mut more)).await;
            self.received.extend(more);
            if received.is_err() && self.received.is_empty() {
                return None;
            }
        }
        self.received.pop_front()
    }

    pub(crate) async fn recv<T>(&mut self, read: impl FnOnce(BrokerFrame<'_>) -> T) -> T {
        let frame = self.next_frame().await.expect("another frame");
        read(BrokerFrame::decode(&frame).expect("an answer"))
    }

    /// Checks that the conn ends without another frame.
    pub(crate) async fn expect_end(&mut self) {
        if let Some(frame) = self.next_frame().await {
            panic!("{:?} instead of the end", BrokerFrame::decode(&frame));
        }
    }

    pub(crate) async fn recv_refusal(&mut self) -> RefusedWhy {
        self.recv(|frame| match frame {
            BrokerFrame::Refused { why, .. } => why,
            frame => panic!("{frame:?} instead of a refusal"),
        })
        .await
    }

    /// Sends a Ping and receives the Pong, behind everything that was sent before.
    pub(crate) async fn ping(&mut self) {
        self.send(ClientFrame::Ping { token: 99 }).await;
        self.recv(|frame| assert_eq!(frame, BrokerFrame::Pong { token: 99 })).await;
    }

    pub(crate) async fn publish(&mut self, topic: &str, receipt: Option<u64>, messages: &[&str]) {
        self.send(publish(topic, receipt, messages)).await;
    }

    /// Receives a receipt. Returns the number of the first message.
    pub(crate) async fn recv_receipt(&mut self) -> u64 {
        loop {
            let first = self.recv(|frame| match frame {
                BrokerFrame::Receipt { first, .. } => Some(first),
                BrokerFrame::Credit { .. } => None,
                frame => panic!("{frame:?} instead of a receipt"),
            });
            if let Some(first) = first.await {
                return first;
            }
        }
    }

    /// Subscribes. Returns the number of the next message.
    pub(crate) async fn subscribe(&mut self, topic: &str) -> u64 {
        self.send(subscribe(topic)).await;
        self.recv(|frame| match frame {
            BrokerFrame::Subscribed(subscribed) if subscribed.topic == topic => subscribed.next,
            frame => panic!("{frame:?} instead of a subscription"),
        })
        .await
    }

    /// Receives and acks `count` messages of a fanout topic. Returns them with their numbers.
    pub(crate) async fn recv_messages(&mut self, count: usize) -> Vec<(u64, String)> {
        let mut messages = Vec::new();
        while messages.len() < count {
            let frame = self.next_frame().await.expect("another frame");
            let BrokerFrame::Deliver(deliver) = BrokerFrame::decode(&frame).expect("an answer")
            else {
                panic!("{:?} instead of messages", BrokerFrame::decode(&frame))
            };
            let text = |bytes: Bytes| String::from_utf8_lossy(&bytes).into_owned();
            messages.extend((deliver.first..).zip(deliver.block.iter().map(text)));
            let through = deliver.first + u64::from(deliver.block.count()) - 1;
            self.send(ClientFrame::Seen { topic: deliver.topic, through }).await;
        }
        messages
    }
}

pub(crate) fn block(messages: &[&str]) -> Block {
    let mut blocks = BlockBuilder::default();
    messages.iter().for_each(|message| blocks.push(message.as_bytes()));
    blocks.take()
}

pub(crate) fn publish<'a>(
    topic: &'a str,
    receipt: Option<u64>,
    messages: &[&str],
) -> ClientFrame<'a> {
    ClientFrame::Publish(Publish { topic, receipt, block: block(messages) })
}

pub(crate) fn subscribe(topic: &str) -> ClientFrame<'_> {
    ClientFrame::Subscribe(Subscribe { topic, window: 1 << 20, resume: None })
}

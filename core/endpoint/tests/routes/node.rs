//! A node of these tests: its endpoint, and the tasks that read its inboxes.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, Weak},
    time::Duration,
};

use rumormill_endpoint::{Admission, Class, Clock, Config, Endpoint, Inbox, Snapshot};
use rumormill_identity::SecretKey;
use rumormill_testkit::Wait;
use rumormill_transport_api::{Addr, NodeId};
use rumormill_transport_conformance::Traffic;
use rumormill_transport_mem::Network;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep_until},
};

use crate::routes::transports::{NodeTransports, host};

/// Longer than any test runs.
pub(crate) const LONG: Duration = Duration::from_secs(30);

pub(crate) const CLASSES: [Class; 3] = [Class::Control, Class::Gossip, Class::Bulk];

/// A node that replies to every request with its contents.
pub(crate) struct Node {
    pub(crate) name: &'static str,
    pub(crate) endpoint: Arc<Endpoint>,
    pub(crate) at: Vec<Addr>,
    pub(crate) transports: NodeTransports,
    received: ReceivedMessages,
    reading: JoinSet<()>,
}

/// The received messages, by sender and label.
#[derive(Clone, Default)]
struct ReceivedMessages(Arc<Mutex<BTreeMap<(NodeId, String), Arrival>>>);

/// A received message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Arrival {
    pub(crate) at: Instant,
    pub(crate) scheme: String,
    pub(crate) class: Class,
    pub(crate) len: usize,
}

pub(crate) fn config(seed: u64) -> Config {
    Config { clock: Clock::at(0), seed: Some(seed), ..Config::new("routes", Admission::Open) }
}

pub(crate) async fn pause(duration: Duration) {
    sleep_until(Instant::now() + duration).await;
}

pub(crate) fn millis(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

pub(crate) const WAIT: Wait = Wait::within(LONG);

impl Node {
    /// Starts a node that has these transports, and listens on each of them.
    pub(crate) async fn start(
        network: &Network,
        name: &'static str,
        key: u8,
        schemes: &[&'static str],
    ) -> Self {
        Self::start_with((network, name, schemes), key, key.into()).await
    }

    /// Like [`start`](Self::start), with a seed for all random numbers.
    pub(crate) async fn start_with(
        place: (&Network, &'static str, &[&'static str]),
        key: u8,
        seed: u64,
    ) -> Self {
        Self::start_configured(place, key, config(seed)).await
    }

    /// Like [`start`](Self::start), with any configuration.
    pub(crate) async fn start_configured(
        (network, name, schemes): (&Network, &'static str, &[&'static str]),
        key: u8,
        config: Config,
    ) -> Self {
        let transports = NodeTransports::new(network, name, schemes);
        let (endpoint, inboxes) = transports.start(SecretKey::from_bytes(&[key; 32]), config);
        let endpoint = Arc::new(endpoint);
        let mut at = Vec::new();
        for scheme in schemes {
            let addr = Addr::new(scheme, &host(name, scheme)).expect("an address");
            at.push(listen(&endpoint, &addr).await);
        }
        let (received, mut reading) = (ReceivedMessages::default(), JoinSet::new());
        let inboxes = [inboxes.control, inboxes.gossip, inboxes.bulk];
        for (class, inbox) in CLASSES.into_iter().zip(inboxes) {
            reading.spawn(read_inbox(class, inbox, Arc::downgrade(&endpoint), received.clone()));
        }
        Self { name, endpoint, at, transports, received, reading }
    }

    pub(crate) fn id(&self) -> NodeId {
        self.endpoint.node()
    }

    pub(crate) fn add_peer(&self, other: &Self) {
        self.endpoint.set_peer_addrs(other.id(), other.at.clone()).expect("room");
    }

    pub(crate) fn send(&self, to: &Self, class: Class, label: &str) {
        self.send_long(to, class, label, label.len());
    }

    /// Sends a message of this length that begins with `label`.
    pub(crate) fn send_long(&self, to: &Self, class: Class, label: &str, len: usize) {
        self.endpoint.send(to.id(), class, message_with(label, len)).expect("it is taken");
    }

    /// Sends a request, and returns how long the reply took.
    pub(crate) async fn request(&self, to: &Self, label: &str) -> Duration {
        let since = Instant::now();
        let reply = self.endpoint.request(to.id(), label.to_owned(), LONG).await;
        assert_eq!(reply.as_deref(), Ok(label.as_bytes()), "{} asked {}", self.name, to.name);
        since.elapsed()
    }

    /// Returns a message of `from`, if it has arrived.
    pub(crate) fn find_message(&self, from: &Self, label: &str) -> Option<Arrival> {
        self.received.lock().get(&(from.id(), label.to_owned())).cloned()
    }

    /// Waits for a message of `from`.
    pub(crate) async fn expect_message(&self, from: &Self, label: &str) -> Arrival {
        let has_come = WAIT.holds(|| self.find_message(from, label).is_some()).await;
        assert!(has_come, "{label} never came");
        self.find_message(from, label).expect("it came")
    }

    pub(crate) fn set_traffic(&self, scheme: &str, traffic: Traffic) {
        self.transports.set_traffic(scheme, traffic);
    }

    /// Closes the endpoint, and returns its counters.
    pub(crate) async fn close(self) -> Snapshot {
        self.close_within(LONG).await.0
    }

    /// Like [`close`](Self::close), and also returns the received messages.
    pub(crate) async fn close_within(
        mut self,
        deadline: Duration,
    ) -> (Snapshot, Vec<(String, Arrival)>) {
        let Ok(endpoint) = Arc::try_unwrap(self.endpoint) else {
            panic!("the endpoint is held elsewhere")
        };
        let report = endpoint.close(deadline).await;
        while let Some(joined) = self.reading.join_next().await {
            joined.expect("no message came twice");
        }
        (report.snapshot, self.received.all())
    }

    /// Drops the endpoint, as a crash would. Returns the received messages.
    pub(crate) async fn vanish(mut self) -> Vec<(String, Arrival)> {
        drop(self.endpoint);
        while let Some(joined) = self.reading.join_next().await {
            joined.expect("no message came twice");
        }
        self.received.all()
    }
}

impl ReceivedMessages {
    fn all(&self) -> Vec<(String, Arrival)> {
        let all = self.lock().clone();
        all.into_iter().map(|((_, label), arrival)| (label, arrival)).collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<(NodeId, String), Arrival>> {
        self.0.lock().expect("no test has panicked")
    }
}

/// Listens as soon as the previous listener is closed.
async fn listen(endpoint: &Endpoint, at: &Addr) -> Addr {
    for _ in 0..100 {
        if let Ok(bound) = endpoint.listen(at).await {
            return bound;
        }
        tokio::task::yield_now().await;
    }
    panic!("{at} is in use");
}

/// Returns a message of `len` bytes that begins with `label`.
pub(crate) fn message_with(label: &str, len: usize) -> Vec<u8> {
    let mut bytes = label.as_bytes().to_vec();
    bytes.resize(len.max(label.len()), 0);
    bytes
}

async fn read_inbox(
    class: Class,
    mut inbox: Inbox,
    endpoint: Weak<Endpoint>,
    received: ReceivedMessages,
) {
    while let Some(message) = inbox.recv().await {
        let label = message.bytes.split(|byte| *byte == 0).next().unwrap_or_default();
        let label = String::from_utf8(label.to_vec()).expect("a label");
        assert_eq!(message.bytes, message_with(&label, message.bytes.len()), "it is whole");
        let (at, scheme) = (Instant::now(), message.via.scheme().to_owned());
        let arrival = Arrival { at, scheme, class, len: message.bytes.len() };
        let before = received.lock().insert((message.from, label.clone()), arrival);
        assert_eq!(before, None, "{label} came twice");
        if let Some(endpoint) = endpoint.upgrade() {
            endpoint.reply(&message, message.bytes.clone()).ok();
        }
    }
}

/// Closes both nodes, and compares their counters. Every message must have an outcome, and those
/// that were certainly sent must have arrived.
pub(crate) async fn close_and_check(one: Node, other: Node) {
    pause(Duration::from_secs(10)).await;
    for node in [&one, &other] {
        for class in CLASSES {
            let snapshot = node.endpoint.snapshot();
            assert_eq!(snapshot.class(class).in_flight(), 0, "{}: {snapshot:?}", node.name);
        }
    }
    let (one, other) = tokio::join!(one.close(), other.close());
    for (from, to) in [(&one, &other), (&other, &one)] {
        check_balance(from, to);
    }
}

fn check_balance(from: &Snapshot, to: &Snapshot) {
    for class in CLASSES {
        let (sent, received) = (from.class(class), to.class(class));
        let dropped: u64 = sent.dropped.iter().map(|(_, count)| count).sum();
        assert_eq!(sent.sent, sent.carried + sent.uncertain + dropped, "{class:?}: {sent:?}");
        // Replies are returned by `request`, and not delivered to an inbox.
        let arrived = received.delivered + received.overflowed;
        assert!(arrived <= sent.carried + sent.uncertain, "{class:?}: {sent:?} {received:?}");
        if class != Class::Bulk {
            assert!(sent.carried <= arrived, "{class:?}: {sent:?} {received:?}");
        }
    }
}

//! `rumormill bench --broker`: measures how fast messages go through a topic.

use std::{
    slice,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use rumormill_broker::{
    AckPolicy, Client, ClientConfig, Publisher, Routing, Subscription, SubscriptionEvent, TopicName,
};
use rumormill_primitives::{
    Histogram,
    sync::{Mutex, MutexGuard},
};
use rumormill_transport_api::Addr;
use serde_json::{Value, json};
use tokio::{
    sync::Notify,
    task::JoinSet,
    time::{Instant, sleep_until, timeout_at},
};

use super::Error;
use crate::{
    Result,
    broker::{self, conn::long_message_registry},
    net::{identity::PrintNodeId, peer::Peer, probe},
    output::{columns::Style, quantity::millis},
    signals::Signals,
};

/// A measurement of a topic.
pub(super) struct TopicBench<'a> {
    pub(super) addr: &'a Addr,
    pub(super) topic: &'a TopicName,
    pub(super) subscribers: usize,
    pub(super) size: usize,
    pub(super) seconds: Duration,
}

/// The result of a measurement.
pub(super) struct TopicReport<'a> {
    bench: TopicBench<'a>,
    routing: Routing,
    published: u64,
    delivered: u64,
    lost: u64,
    elapsed: Duration,
    /// From publishing to delivery, with one message at a time.
    latency: Histogram,
}

/// What the subscribers have received so far.
struct ReceiveStats {
    began: Instant,
    routing: Routing,
    size: usize,
    received: Vec<AtomicU64>,
    lost: AtomicU64,
    measures_latency: AtomicBool,
    has_foreign_job: AtomicBool,
    latency: Mutex<Histogram>,
    changed: Notify,
}

impl<'a> TopicBench<'a> {
    pub(super) async fn run(self, peer: &Peer, signals: &mut Signals) -> Result<TopicReport<'a>> {
        tokio::select! {
            biased;
            // Dropping the clients closes their conns.
            () = signals.next() => Err(Error::Interrupted.into()),
            report = self.run_to_end(peer) => report,
        }
    }

    async fn run_to_end(self, peer: &Peer) -> Result<TopicReport<'a>> {
        let began = Instant::now();
        let publisher_client = self.connect(peer).await?;
        let connect_time = began.elapsed();
        let mut clients = Vec::new();
        let mut subscriptions = Vec::new();
        for _ in 0..self.subscribers {
            let client = self.connect(peer).await?;
            subscriptions.push(self.subscribe(&client).await?);
            clients.push(client);
        }
        let routing = subscriptions.first().map_or(Routing::Fanout, Subscription::routing);
        let stats = Arc::new(ReceiveStats::new(self.size, self.subscribers, routing));
        let measured = if routing == Routing::Queue && has_backlog(&clients, connect_time).await {
            drop(subscriptions);
            Err(self.jobs_of_others())
        } else {
            let mut readers = JoinSet::new();
            for (index, subscription) in subscriptions.into_iter().enumerate() {
                readers.spawn(read(subscription, stats.clone(), index));
            }
            let publisher = publisher_client.publisher(self.topic.clone());
            let measured = self.measure(&publisher, &stats, peer.timeouts().read).await;
            readers.shutdown().await;
            measured
        };
        let mut closing = JoinSet::new();
        for client in clients.into_iter().chain([publisher_client]) {
            closing.spawn(async move { client.close(CLOSE_TIMEOUT).await });
        }
        closing.join_all().await;
        let (published, elapsed) = measured?;
        let latency = stats.latency().clone();
        let delivered = stats.delivered();
        let lost = stats.lost.load(Relaxed);
        Ok(TopicReport { bench: self, routing, published, delivered, lost, elapsed, latency })
    }

    /// Connects to the broker, for messages of the measured size.
    async fn connect(&self, peer: &Peer) -> Result<Client> {
        let addrs = slice::from_ref(self.addr);
        let registry = long_message_registry(addrs)?;
        let registry = peer.identity.add_credentials(registry, addrs, PrintNodeId::IfGenerated)?;
        let default = ClientConfig::default();
        let config = ClientConfig {
            key: peer.identity.named_key()?,
            expect: peer.target(self.addr).expect,
            timeouts: peer.timeouts(),
            max_message: self.size.max(default.max_message),
            ..default
        };
        Ok(Client::connect(registry.into(), [self.addr.clone()], config).await?)
    }

    async fn subscribe(&self, client: &Client) -> Result<Subscription> {
        let subscribed =
            client.subscribe_to(self.topic.as_str()).ack_policy(AckPolicy::Manual).await;
        subscribed.map_err(|source| {
            broker::Error::Subscribe { topic: self.topic.clone(), source: source.into() }.into()
        })
    }

    fn jobs_of_others(&self) -> crate::Error {
        Error::JobsOfOthers { topic: self.topic.clone() }.into()
    }

    /// Publishes one message at a time for a fifth of the time, and then as fast as the slowest
    /// subscriber takes them. Returns how many the second part published, and in which time they
    /// arrived.
    async fn measure(
        &self,
        publisher: &Publisher,
        stats: &ReceiveStats,
        timeout: Duration,
    ) -> Result<(u64, Duration)> {
        let mut published = 0;
        let until = Instant::now() + self.seconds / 5;
        while Instant::now() < until {
            publisher.publish_when_room(stats.message()).await?;
            published += 1;
            self.wait_for_subscribers(stats, published, 0, timeout).await?;
        }
        stats.measures_latency.store(false, Relaxed);
        stats.received.iter().for_each(|count| count.store(0, Relaxed));
        let start = Instant::now();
        let mut published = 0;
        let ahead =
            (MAX_IN_FLIGHT_BYTES / self.size.max(1) as u64).clamp(1, MAX_IN_FLIGHT_MESSAGES);
        let until = start + self.seconds * 4 / 5;
        while Instant::now() < until {
            for _ in 0..ahead.min(64) {
                publisher.publish_when_room(stats.message()).await?;
                published += 1;
            }
            self.wait_for_subscribers(stats, published, ahead, timeout).await?;
        }
        self.wait_for_subscribers(stats, published, 0, timeout).await?;
        Ok((published, start.elapsed()))
    }

    /// Waits until the slowest subscriber is at most `ahead` messages behind. After a job of another
    /// program, it waits until the queue has none of this run, and fails.
    async fn wait_for_subscribers(
        &self,
        stats: &ReceiveStats,
        published: u64,
        ahead: u64,
        timeout: Duration,
    ) -> Result<()> {
        let mut deadline = Instant::now() + timeout;
        let mut before = stats.arrived();
        let has_foreign_job = || stats.has_foreign_job.load(Relaxed);
        while before + if has_foreign_job() { 0 } else { ahead } < published {
            let waited = timeout_at(deadline, stats.changed.notified()).await;
            let arrived = stats.arrived();
            if waited.is_err() && arrived == before {
                if has_foreign_job() {
                    break;
                }
                return Err(
                    Error::NothingArrives { topic: self.topic.clone(), after: timeout }.into()
                );
            }
            if before < arrived {
                deadline = Instant::now() + timeout;
            }
            before = arrived;
        }
        if has_foreign_job() { Err(self.jobs_of_others()) } else { Ok(()) }
    }
}

/// Returns whether a queue has sent jobs to consumers that have not read yet. Such jobs go back without
/// counting as delivered. No frame says that a queue is empty, so this waits for a few round trips.
async fn has_backlog(consumers: &[Client], connect_time: Duration) -> bool {
    sleep_until(Instant::now() + MIN_BACKLOG_WAIT + 2 * connect_time).await;
    consumers.iter().any(|client| client.stats().received > 0)
}

async fn read(mut subscription: Subscription, stats: Arc<ReceiveStats>, index: usize) {
    while let Some(first) = subscription.next().await {
        let mut next = Some(first);
        while let Some(incoming) = next {
            if stats.is_foreign_job(&incoming) {
                // It is not acked, and goes back to the queue at the end.
                stats.has_foreign_job.store(true, Relaxed);
            } else {
                stats.record(index, &incoming);
                if let (SubscriptionEvent::Message(job), Routing::Queue) =
                    (&incoming, stats.routing)
                {
                    subscription.ack(job);
                }
            }
            next = subscription.try_next();
        }
        stats.changed.notify_one();
    }
}

impl ReceiveStats {
    fn new(size: usize, subscribers: usize, routing: Routing) -> Self {
        Self {
            began: Instant::now(),
            routing,
            size,
            received: (0..subscribers).map(|_| AtomicU64::new(0)).collect(),
            lost: AtomicU64::new(0),
            measures_latency: AtomicBool::new(true),
            has_foreign_job: AtomicBool::new(false),
            latency: Mutex::default(),
            changed: Notify::new(),
        }
    }

    /// Returns a message that holds the time at which it was made.
    fn message(&self) -> bytes::Bytes {
        probe::message(self.began.elapsed().as_nanos() as u64, self.size)
    }

    /// Whether this is a job of a queue that no [`message`](Self::message) of this run can be.
    fn is_foreign_job(&self, incoming: &SubscriptionEvent) -> bool {
        let is_own = |payload| {
            let sent = probe::number(payload, self.size).map(Duration::from_nanos);
            sent.is_some_and(|sent| sent <= self.began.elapsed())
        };
        self.routing == Routing::Queue
            && matches!(incoming, SubscriptionEvent::Message(job) if !is_own(&job.payload))
    }

    fn record(&self, index: usize, incoming: &SubscriptionEvent) {
        let count = match incoming {
            SubscriptionEvent::Message(delivery) => {
                // Other clients may publish to the topic, too.
                let Some(sent) = probe::number(&delivery.payload, self.size) else { return };
                if self.measures_latency.load(Relaxed) {
                    let now = self.began.elapsed();
                    self.latency().record(now.saturating_sub(Duration::from_nanos(sent)));
                }
                1
            }
            SubscriptionEvent::Gap(gap) => {
                let missing = gap.missing().unwrap_or_default();
                self.lost.fetch_add(missing, Relaxed);
                missing
            }
        };
        if let Some(received) = self.received.get(index) {
            received.fetch_add(count, Relaxed);
        }
    }

    /// Returns how many messages the slowest subscriber has, or all together for a queue.
    fn arrived(&self) -> u64 {
        let counts = self.received.iter().map(|count| count.load(Relaxed));
        match self.routing {
            Routing::Fanout => counts.min().unwrap_or_default(),
            Routing::Queue => counts.sum(),
        }
    }

    fn delivered(&self) -> u64 {
        let all: u64 = self.received.iter().map(|count| count.load(Relaxed)).sum();
        all.saturating_sub(self.lost.load(Relaxed))
    }

    fn latency(&self) -> MutexGuard<'_, Histogram> {
        self.latency.lock()
    }
}

impl TopicReport<'_> {
    pub(super) fn text(&self, style: Style) -> String {
        let TopicBench { addr, topic, subscribers, size, .. } = self.bench;
        let routing = self.routing();
        let head = format!(
            "{addr}: {routing} {topic}, messages of {size} bytes, subscribers: {subscribers}"
        );
        let [published, delivered] =
            [self.published, self.delivered].map(|it| style.rate(self.rate(it), size));
        let lost = match self.lost {
            0 => String::new(),
            lost => format!(
                "\nlost        {} messages, dropped by the topic's policy",
                style.number(lost)
            ),
        };
        let times = &self.latency;
        let shown = [times.quantile(0.5), times.quantile(0.99), times.max()].map(millis).join("/");
        let count = style.number(times.count());
        format!(
            "{head}\npublished   {published}\ndelivered   {delivered}{lost}\nlatency     p50/p99/max = {shown} ms, \
             of {count} one at a time"
        )
    }

    pub(super) fn value(&self) -> Value {
        let TopicBench { addr, topic, subscribers, size, .. } = self.bench;
        let times = &self.latency;
        let seconds = self.elapsed.as_secs_f64();
        json!({
            "addr": addr.to_string(),
            "topic": topic.as_str(),
            "routing": self.routing(),
            "subscribers": subscribers,
            "message_bytes": size,
            "elapsed_seconds": seconds,
            "published_per_second": self.rate(self.published),
            "deliveries_per_second": self.rate(self.delivered),
            "bytes_per_second": self.rate(self.delivered) * size as f64,
            "lost_messages": self.lost,
            "latency": {
                "count": times.count(),
                "p50_seconds": times.quantile(0.5).as_secs_f64(),
                "p99_seconds": times.quantile(0.99).as_secs_f64(),
                "max_seconds": times.max().as_secs_f64(),
            },
        })
    }

    fn routing(&self) -> &'static str {
        match self.routing {
            Routing::Fanout => "fanout",
            Routing::Queue => "queue",
        }
    }

    fn rate(&self, count: u64) -> f64 {
        count as f64 / self.elapsed.as_secs_f64().max(f64::EPSILON)
    }
}

/// How long a client may take to close.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a queue gets at least to show that it has jobs.
const MIN_BACKLOG_WAIT: Duration = Duration::from_millis(200);
/// How far the publisher may be ahead of the slowest subscriber, in bytes and in messages.
const MAX_IN_FLIGHT_BYTES: u64 = 4 << 20;
const MAX_IN_FLIGHT_MESSAGES: u64 = 8_192;

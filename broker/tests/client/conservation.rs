//! A model of what becomes of messages: each one is delivered, waits, or is counted.

use std::{collections::BTreeSet, time::Duration};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use rumormill_broker::{
    AckPolicy, Client, ClientConfig, Config, CutReason, Delivery, Limits, Message, OverflowPolicy,
    PublishAckFuture, Routing, Subscription, SubscriptionEvent, TopicConfig, TopicStats,
};
use rumormill_testkit::{quick_or_full, soon};
use tokio::time::{Instant, sleep_until};

use crate::client::test_broker::{TestBroker, name};

/// A broker with a small topic `t`, and clients that act at random.
struct Model {
    rng: StdRng,
    server: TestBroker,
    topic: TopicConfig,
    publisher: Client,
    consumers: Vec<Subscription>,
    /// The messages of the publisher, by their numbers.
    sent: Vec<PublishAckFuture>,
    /// How many messages others have sent, who left without waiting for receipts.
    sent_by_others: u64,
    /// The numbers of the publisher's messages that consumers have acked.
    done: BTreeSet<usize>,
}

#[tokio::test(start_paused = true)]
async fn every_message_of_a_queue_is_acked_waits_or_is_counted() {
    for seed in 0..quick_or_full(4, 24) {
        Model::new(Routing::Queue, seed).await.run(seed).await;
    }
}

#[tokio::test(start_paused = true)]
async fn every_message_of_a_fanout_topic_is_delivered_waits_or_is_counted() {
    for seed in 0..quick_or_full(4, 16) {
        Model::new(Routing::Fanout, seed).await.run(seed).await;
    }
}

impl Model {
    async fn new(routing: Routing, seed: u64) -> Self {
        use OverflowPolicy::{Block, Disconnect, DropNewest, DropOldest};
        let topic = TopicConfig {
            routing,
            policy: [Block, Disconnect, DropNewest, DropOldest][seed as usize % 4],
            max_messages: 6,
            ack_timeout: Duration::from_secs(2),
            max_deliveries: 2,
            dead_letter: (routing == Routing::Queue && seed % 8 < 4).then(|| name("dead")),
            ..TopicConfig::default()
        };
        let topics = [(name("t"), topic.clone()), (name("dead"), TopicConfig::queue())].into();
        let memory = if seed % 3 == 2 { MAX_LEN * 4 } else { Limits::default().memory };
        let mut config = Config { topics, limits: Limits { memory, ..Limits::default() } };
        config.topics.values_mut().for_each(|it| it.max_message_size = MAX_LEN);
        let server = TestBroker::with("mem", config).await;
        let acknowledge = Duration::from_secs(3_600);
        let publisher =
            server.client_with(ClientConfig { acknowledge, ..Default::default() }).await;
        Self {
            rng: StdRng::seed_from_u64(seed),
            server,
            topic,
            publisher,
            consumers: Vec::new(),
            sent: Vec::new(),
            sent_by_others: 0,
            done: BTreeSet::new(),
        }
    }

    async fn run(mut self, seed: u64) {
        for step in 0..120 {
            self.step().await;
            pass(Duration::from_millis(50)).await;
            self.check_counts(&format!("seed {seed}, step {step}"));
        }
        self.consumers.clear();
        for topic in ["t", "dead"] {
            self.drain(topic).await;
        }
        self.check_counts(&format!("seed {seed}"));
        self.check_receipts(seed).await;
    }

    async fn step(&mut self) {
        let consumer = self.rng.random_range(0..self.consumers.len().max(1));
        match self.rng.random_range(0..20) {
            0..8 => self.publish(),
            8 if self.topic.routing == Routing::Queue => self.publish_and_leave().await,
            9 | 10 if self.consumers.len() < 3 => {
                let subscribe = self.server.client().await.subscribe_to("t");
                let window = self.rng.random_range(1..2_000);
                let subscribed = subscribe.window(window).ack_policy(AckPolicy::Manual).await;
                self.consumers.push(subscribed.expect("it is there"));
            }
            11 if !self.consumers.is_empty() => drop(self.consumers.swap_remove(consumer)),
            12 => pass(Duration::from_secs(3)).await,
            _ if !self.consumers.is_empty() => self.consume(consumer),
            _ => (),
        }
    }

    /// Publishes a message, which may be too long or have no topic.
    fn publish(&mut self) {
        let topic = if self.rng.random_ratio(1, 15) { "unknown" } else { "t" };
        let len = self.rng.random_range(0..MAX_LEN + MAX_LEN / 10);
        let message = Message::new(name(topic), vec![0; len]);
        let message = message.with_header("Number", &self.sent.len().to_string()).expect("valid");
        self.sent.push(self.publisher.publish(&message).expect("room"));
    }

    async fn publish_and_leave(&mut self) {
        let client = self.server.client().await;
        drop(client.publish(&Message::new(name("t"), "x")).expect("room"));
        self.sent_by_others += 1;
        pass(Duration::from_millis(10)).await;
    }

    fn consume(&mut self, consumer: usize) {
        let consumer = &mut self.consumers[consumer];
        let Some(SubscriptionEvent::Message(message)) = consumer.try_next() else { return };
        match self.rng.random_range(0..4) {
            0 => consumer.nack(&message),
            1 => (),
            _ => {
                consumer.ack(&message);
                self.done.extend(number(&message));
            }
        }
    }

    /// Takes and acks all messages of a topic.
    async fn drain(&mut self, topic: &str) {
        let mut subscription = self.server.subscribe(topic).await;
        let quiet = Duration::from_secs(60);
        while let Ok(Some(event)) = tokio::time::timeout(quiet, subscription.next()).await {
            if let SubscriptionEvent::Message(message) = event {
                self.done.extend(number(&message));
            }
        }
    }

    fn check_counts(&self, at: &str) {
        let (stats, discarded) = (self.server.broker.stats(), self.server.broker.discarded());
        let (topic, dead) = (&stats.topics["t"], &stats.topics["dead"]);
        let without_topic: u64 = discarded.without_topic.values().sum();
        let sent = self.sent.len() as u64 + self.sent_by_others;
        assert_eq!(sent, arrived(topic) + without_topic, "{at}: {topic:?}");
        // A job that the dead-letter topic refuses stays in its queue.
        let refused: u64 = dead.refused.values().sum();
        assert_eq!(topic.dead_lettered + refused, arrived(dead), "{at}: {dead:?}");
        assert_eq!(stats.dead_letters_lost, 0, "{at}");
        for queue in [topic, dead].into_iter().filter(|it| it.routing == Routing::Queue) {
            let ended = queue.confirmed + queue.given_up + queue.dead_lettered + dropped(queue);
            assert_eq!(queue.published.messages, ended + queue.queued.messages, "{at}: {queue:?}");
        }
    }

    /// Compares the receipts with what has become of their messages.
    async fn check_receipts(self, seed: u64) {
        let mut receipts = Vec::new();
        for (number, receipt) in self.sent.into_iter().enumerate() {
            match soon(receipt).await {
                Ok(receipt) => receipts.push((number, u64::from(receipt.subscribers))),
                Err(error) => assert!(!self.done.contains(&number), "seed {seed}: {error}"),
            }
        }
        let (stats, discarded) = (self.server.broker.stats(), self.server.broker.discarded());
        let topic = &stats.topics["t"];
        if self.topic.routing == Routing::Fanout {
            let promised: u64 = receipts.iter().map(|(_, subscribers)| subscribers).sum();
            let counted = topic.delivered.messages + topic.queued.messages + dropped(topic);
            // A receipt does not count the subscriber that its message has disconnected.
            let is_cut_by_message = self.topic.policy == OverflowPolicy::Disconnect;
            let cut =
                stats.cut.get(&CutReason::Lagging).filter(|_| is_cut_by_message).unwrap_or(&0);
            assert_eq!(promised + cut, counted, "seed {seed}: {topic:?}");
            let unwanted = receipts.iter().filter(|(_, subscribers)| *subscribers == 0).count();
            let counted = discarded.without_subscribers;
            assert!((counted..=counted + cut).contains(&(unwanted as u64)), "seed {seed}");
            return;
        }
        let missing = receipts.iter().filter(|(number, _)| !self.done.contains(number)).count();
        let counted = dropped(topic) + topic.given_up;
        assert!(missing as u64 <= counted, "seed {seed}: {missing} are missing, {topic:?}");
        if self.topic.policy != OverflowPolicy::DropOldest {
            assert_eq!(dropped(topic), 0, "seed {seed}");
        }
    }
}

/// Returns how many messages have reached a topic.
fn arrived(topic: &TopicStats) -> u64 {
    let refused: u64 = topic.refused.values().sum();
    topic.published.messages + topic.parked.messages + topic.dropped.abandoned + refused
}

/// Returns how many messages were dropped after they were accepted.
fn dropped(topic: &TopicStats) -> u64 {
    topic.dropped.oldest + topic.dropped.newest + topic.dropped.ended
}

fn number(message: &Delivery) -> Option<usize> {
    message.headers().get("Number")?.parse().ok()
}

/// Lets virtual time pass, in which all tasks do what they can.
async fn pass(time: Duration) {
    sleep_until(Instant::now() + time).await;
}

/// The length of the longest message, in bytes.
const MAX_LEN: usize = 1_000;

//! Random subscriptions to patterns and of groups, compared with what they have to get.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use rumormill_broker::{
    Client, ClientError, Config, OverflowPolicy, SubscribeError, Subscription, SubscriptionEvent,
    TopicConfig, TopicName,
};
use rumormill_testkit::{quick_or_full, soon};
use tokio::time::advance;

use crate::client::test_broker::{TestBroker, name};

/// A topic, and the number of a message.
type Message = (TopicName, u64);

/// A subscription, or the current members of a group.
struct Audience {
    pattern: TopicName,
    group: Option<TopicName>,
    members: Vec<Subscription>,
    /// What was published since the first member came.
    expected: BTreeSet<Message>,
    got: BTreeSet<Message>,
}

struct RandomTest {
    rng: StdRng,
    server: TestBroker,
    clients: Vec<Client>,
    audiences: Vec<Audience>,
    published: BTreeMap<TopicName, u64>,
}

#[tokio::test(start_paused = true)]
async fn every_subscriber_gets_each_message_or_a_gap() {
    for seed in 0..quick_or_full(10, 60) {
        let mut test = RandomTest::new(seed).await;
        for _ in 0..120 {
            match test.rng.random_range(0..10) {
                0..6 => test.publish().await,
                6..8 => test.subscribe().await,
                8 => test.read().await,
                _ => test.leave().await,
            }
        }
        test.finish(seed).await;
    }
}

impl RandomTest {
    async fn new(seed: u64) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let policy =
            *[OverflowPolicy::DropOldest, OverflowPolicy::DropNewest, OverflowPolicy::Block]
                .choose(&mut rng)
                .expect("three");
        // A blocked publisher would wait for this test, which reads only now and then.
        let max_messages = if policy == OverflowPolicy::Block { 1_000 } else { 3 };
        let config = TopicConfig { policy, max_messages, ..TopicConfig::default() };
        let topics = [(name(">"), config.clone()), (name("a.b"), config)].into();
        let server = TestBroker::with("mem", Config { topics, ..Config::default() }).await;
        let clients = vec![server.client().await, server.client().await, server.client().await];
        Self { rng, server, clients, audiences: Vec::new(), published: BTreeMap::new() }
    }

    fn random_name(&mut self, levels: &[&str]) -> TopicName {
        loop {
            let count = self.rng.random_range(1..4);
            let levels: Vec<_> =
                (0..count).filter_map(|_| levels.choose(&mut self.rng).copied()).collect();
            if let Ok(name) = levels.join(".").parse() {
                return name;
            }
        }
    }

    async fn publish(&mut self) {
        let topic = self.random_name(&["a", "b"]);
        let client = self.clients.choose(&mut self.rng).expect("clients");
        let receipt = soon(client.publisher(topic.clone()).publish_acknowledged("m")).await;
        let receipt = receipt.expect("accepted");
        let last = self.published.entry(topic.clone()).or_default();
        *last += 1;
        assert_eq!(receipt.seq, *last);
        let mut subscribers = 0;
        for audience in &mut self.audiences {
            if audience.pattern.covers(&topic) {
                subscribers += 1;
                audience.expected.insert((topic.clone(), receipt.seq));
            }
        }
        assert_eq!(receipt.subscribers, subscribers);
    }

    async fn subscribe(&mut self) {
        let pattern = self.random_name(&["a", "b", "*", ">"]);
        let group = self.rng.random_bool(0.5).then(|| name("g"));
        let window = self.rng.random_range(1..200);
        let client = self.clients.choose(&mut self.rng).expect("clients");
        let subscribing = client.subscribe_to(&pattern).window(window);
        let subscribed = match &group {
            Some(group) => soon(subscribing.group(group)).await,
            None => soon(subscribing).await,
        };
        let member = match subscribed {
            Ok(member) => member,
            Err(ClientError::Subscribe(SubscribeError::Already(_))) => return,
            Err(error) => panic!("{error}"),
        };
        let is_it =
            |it: &&mut Audience| it.group.is_some() && it.group == group && it.pattern == pattern;
        match self.audiences.iter_mut().find(is_it) {
            Some(audience) => audience.members.push(member),
            None => self.audiences.push(Audience {
                pattern,
                group,
                members: vec![member],
                expected: BTreeSet::new(),
                got: BTreeSet::new(),
            }),
        }
    }

    /// Reads what has arrived for one of the subscriptions.
    async fn read(&mut self) {
        if self.audiences.is_empty() {
            return;
        }
        let index = self.rng.random_range(0..self.audiences.len());
        self.audiences[index].read();
        advance(Duration::from_millis(5)).await;
    }

    /// Ends a subscription. A group goes on if others are left, without what the member had.
    async fn leave(&mut self) {
        if self.audiences.is_empty() {
            return;
        }
        let index = self.rng.random_range(0..self.audiences.len());
        let audience = self.audiences.swap_remove(index);
        for member in audience.members {
            soon(member.unsubscribe()).await;
        }
    }

    async fn finish(mut self, seed: u64) {
        for audience in &mut self.audiences {
            for _ in 0..10_000 {
                audience.read();
                if audience.got == audience.expected {
                    break;
                }
                // Acks wait for a moment before they are sent.
                advance(Duration::from_millis(5)).await;
            }
            let Audience { pattern, expected, got, .. } = audience;
            let missing: Vec<_> = expected.difference(got).collect();
            assert!(missing.is_empty(), "seed {seed}: {pattern} misses {missing:?}");
            assert_eq!(got.len(), expected.len(), "seed {seed}: {pattern}");
        }
        drop(self.server);
    }
}

impl Audience {
    fn read(&mut self) {
        for member in &mut self.members {
            let mut last = BTreeMap::new();
            while let Some(event) = member.try_next() {
                let topic = member.last_topic().clone();
                let (from, to) = match event {
                    SubscriptionEvent::Message(message) => (message.seq, message.seq),
                    SubscriptionEvent::Gap(gap) => (gap.from, gap.to),
                };
                let before = last.insert(topic.clone(), to).unwrap_or(0);
                assert!(before < from, "{topic}: {from} after {before}");
                for seq in from..=to {
                    assert!(self.got.insert((topic.clone(), seq)), "{topic}: {seq} comes twice");
                }
            }
        }
    }
}

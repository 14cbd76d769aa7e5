//! Tests of the client with a real broker, over each transport.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use rumormill_broker::{
    AckPolicy, Backoff, Client, ClientConfig, Config, Ended, OverflowPolicy, PublishAckFuture,
    PublishError, Publisher, Receipt, SubscribeError, Subscription, SubscriptionEvent, TopicConfig,
    wire::{EndReason, GapReason, RefusedWhy},
};
use rumormill_endpoint::QueueLimits;
use rumormill_testkit::soon;
use tokio::{
    runtime::{Builder, Runtime},
    task::JoinSet,
};

use crate::client::test_broker::subscribe_error;
use crate::client::{
    scripted_broker::message,
    test_broker::{TRANSPORTS, TestBroker, name, topics},
};

#[tokio::test]
async fn published_messages_arrive_over_each_transport() {
    for scheme in TRANSPORTS {
        let server = TestBroker::new(scheme).await;
        let mut subscriptions = Vec::new();
        for _ in 0..3 {
            subscriptions.push(server.subscribe("fan").await);
        }
        let client = server.client().await;
        let publisher = client.publisher(name("fan"));
        for number in 0..1000 {
            publisher.publish_when_room(format!("{number}")).await.unwrap();
        }
        let report = soon(client.close(Duration::from_secs(30))).await;
        assert_eq!((report.unsent, report.uncertain), (0, 0), "{scheme}");
        for subscription in &mut subscriptions {
            for number in 0..1000 {
                let delivery = message(subscription).await;
                assert_eq!(delivery.seq, number + 1);
                assert_eq!(delivery.payload, format!("{number}"));
            }
        }
    }
}

#[test]
fn conns_in_event_loops_go_on_while_the_brokers_runtime_stands_still() {
    // A runtime with one thread stands still outside of `block_on`.
    let own = Builder::new_current_thread().enable_all().build().unwrap();
    let clients = Runtime::new().unwrap();
    let server = own.block_on(TestBroker::new("mem"));
    let at = "tcp://127.0.0.1:0?loops=2".parse().unwrap();
    let addr = own.block_on(server.broker.listen(&at)).expect("an address");
    let registry = Arc::clone(&server.registry);
    let connecting = clients.spawn(async move {
        let client = Client::connect(registry, [addr], ClientConfig::default()).await.unwrap();
        let subscribed = client.subscribe_to("fan").await;
        (client, subscribed.unwrap())
    });
    let (client, mut subscription) = own.block_on(soon(connecting)).unwrap();
    clients.block_on(async {
        let publisher = client.publisher(name("fan"));
        let receipt = soon(publisher.publish_acknowledged("one")).await;
        assert!(matches!(receipt, Ok(Receipt { seq: 1, subscribers: 1, .. })), "{receipt:?}");
        assert_eq!(message(&mut subscription).await.payload, "one");
    });
}

#[tokio::test]
async fn acknowledged_messages_have_numbers() {
    for scheme in TRANSPORTS {
        let server = TestBroker::new(scheme).await;
        let mut subscription = server.subscribe("fan").await;
        let client = server.client().await;
        let publisher = client.publisher(name("fan"));
        let receipt = soon(publisher.publish_acknowledged("one")).await;
        assert!(matches!(receipt, Ok(Receipt { seq: 1, subscribers: 1, .. })), "{receipt:?}");
        let submitted: Vec<_> = (0..500).map(|_| publisher.submit("more").unwrap()).collect();
        for (index, submitted) in submitted.into_iter().enumerate() {
            assert_eq!(soon(submitted).await.unwrap().seq, 2 + index as u64);
        }
        for seq in 1..=501 {
            assert_eq!(message(&mut subscription).await.seq, seq);
        }
    }
}

#[tokio::test]
async fn messages_of_all_lengths_arrive() {
    let server = TestBroker::new(if cfg!(unix) { "unix" } else { "tcp" }).await;
    let mut subscription = server.subscribe("block").await;
    let client = server.client().await;
    let publisher = client.publisher(name("block"));
    let lengths = [0, 1, 1000, 65_531, 65_532, 65_533, 300_000, 600_000, (1 << 20) - 4, 1 << 20, 7];
    let publishing = tokio::spawn(async move {
        for round in 0..20 {
            for len in lengths {
                publisher.publish_when_room(vec![round; len]).await.unwrap();
            }
        }
    });
    for round in 0..20 {
        for len in lengths {
            let delivery = message(&mut subscription).await;
            assert_eq!(
                (delivery.payload.len(), delivery.payload.first()),
                (
                    len,
                    match len {
                        0 => None,
                        _ => Some(&round),
                    }
                )
            );
        }
    }
    soon(publishing).await.unwrap();
    let error = client.publisher(name("block")).publish(vec![0; (1 << 20) + 1]);
    assert!(matches!(error, Err(PublishError::TooLarge { .. })), "{error:?}");
}

#[tokio::test]
async fn refusals_are_typed_and_touch_nothing_else() {
    let mut config = Config { topics: topics(), ..Config::default() };
    config
        .topics
        .insert(name("short"), TopicConfig { max_message_size: 10, ..TopicConfig::default() });
    let server = TestBroker::with("tcp", config).await;
    let (client, mut subscription) = (server.client().await, server.subscribe("short").await);
    let publisher = client.publisher(name("short"));
    let mut submitted = Vec::new();
    for number in 0..300 {
        let text = if number % 3 == 1 { "much too long for it" } else { "ok" };
        submitted.push((number % 3 == 1, publisher.submit(text).unwrap()));
    }
    for (is_long, submitted) in submitted {
        let outcome = soon(submitted).await;
        if is_long {
            assert_eq!(outcome, Err(PublishError::Refused(RefusedWhy::TooLarge)))
        } else {
            assert!(outcome.is_ok(), "{outcome:?}")
        }
    }
    for seq in 1..=200 {
        assert_eq!(message(&mut subscription).await.seq, seq);
    }
    let unknown = soon(client.publisher(name("unknown")).publish_acknowledged("m")).await;
    assert_eq!(unknown, Err(PublishError::Refused(RefusedWhy::UnknownTopic)));
    let unknown = soon(client.subscribe_to("unknown")).await;
    let expected = SubscribeError::Refused(RefusedWhy::UnknownTopic);
    assert_eq!(subscribe_error(unknown.expect_err("there is none")), expected);
    let stats = client.stats();
    assert_eq!((stats.published, stats.acknowledged), (301, 200));
    assert_eq!(stats.refused.values().sum::<u64>(), 101);
}

#[tokio::test]
async fn a_topic_that_blocks_loses_nothing_and_the_buffer_fills() {
    let mut config = Config { topics: topics(), ..Config::default() };
    let block =
        TopicConfig { max_messages: 10, policy: OverflowPolicy::Block, ..TopicConfig::default() };
    config.topics.insert(name("block"), block);
    config.limits.publish_window = 1 << 20;
    let server = TestBroker::with("mem", config).await;
    let buffer = QueueLimits { messages: 50, bytes: 1 << 20 };
    let client = server.client_with(ClientConfig { buffer, ..ClientConfig::default() }).await;
    let reader = server.client().await;
    let mut subscription = soon(reader.subscribe_to("block").window(1)).await.unwrap();
    let publisher = client.publisher(name("block"));
    let publishing = tokio::spawn(async move {
        for number in 0..2000_u32 {
            publisher.publish_when_room(format!("{number:05000}")).await.unwrap();
        }
    });
    for number in 0..2000 {
        assert_eq!(message(&mut subscription).await.payload, format!("{number:05000}"));
    }
    soon(publishing).await.unwrap();
}

#[tokio::test]
async fn a_client_reconnects_to_a_restarted_broker() {
    for scheme in TRANSPORTS {
        let mut server = TestBroker::new(scheme).await;
        let client = server.client().await;
        let mut subscription = soon(client.subscribe_to("fan")).await.unwrap();
        let publisher = client.publisher(name("fan"));
        soon(publisher.publish_acknowledged("before")).await.unwrap();
        assert_eq!(message(&mut subscription).await.payload, "before");
        server.restart().await;
        let gap = soon(subscription.next()).await;
        let Some(SubscriptionEvent::Gap(gap)) = gap else { panic!("{scheme}: {gap:?}") };
        assert_eq!((gap.reason, gap.missing()), (GapReason::Restarted, None));
        soon(publisher.publish_acknowledged("after")).await.unwrap();
        assert_eq!(message(&mut subscription).await.payload, "after");
        assert_eq!(client.stats().reconnects, 1);
    }
}

#[tokio::test]
async fn a_removed_topic_ends_its_subscriptions() {
    let server = TestBroker::new("tcp").await;
    let client = server.client().await;
    let mut subscription = soon(client.subscribe_to("fan")).await.unwrap();
    let mut config = server.broker.config();
    config.topics.remove("fan");
    let _ = server.broker.reload(config).unwrap();
    assert_eq!(soon(subscription.next()).await, None);
    assert_eq!(subscription.ended(), Some(Ended::Broker(EndReason::Removed)));
    assert!(client.stats().is_connected);
}

async fn take_all(mut subscription: Subscription, into: Arc<std::sync::Mutex<BTreeSet<String>>>) {
    while let Some(event) = subscription.next().await {
        if let SubscriptionEvent::Message(delivery) = event {
            let text = String::from_utf8(delivery.payload.to_vec()).expect("a number");
            into.lock().expect("nobody panicked").insert(text);
        }
    }
}

#[tokio::test]
async fn a_queue_shares_and_redelivers() {
    for scheme in TRANSPORTS {
        let server = TestBroker::new(scheme).await;
        let client = server.client().await;
        let publisher = client.publisher(name("queue"));
        // A consumer that acks nothing and then disconnects.
        let bad = server.client().await;
        let mut taken =
            soon(bad.subscribe_to("queue").ack_policy(AckPolicy::Manual)).await.unwrap();
        for number in 0..100 {
            soon(publisher.submit_when_room(format!("{number}"))).await.unwrap().await.unwrap();
        }
        for _ in 0..50 {
            message(&mut taken).await;
        }
        drop((taken, bad));
        let all = Arc::new(std::sync::Mutex::new(BTreeSet::new()));
        let mut consumers = JoinSet::new();
        for _ in 0..2 {
            consumers.spawn(take_all(server.subscribe("queue").await, Arc::clone(&all)));
        }
        soon(async {
            while all.lock().unwrap().len() < 100 {
                tokio::task::yield_now().await;
            }
        })
        .await;
        consumers.shutdown().await;
    }
}

#[tokio::test]
async fn a_nacked_message_is_redelivered() {
    let server = TestBroker::new("mem").await;
    server.broker.set_backoff([(name("queue"), Backoff::off())].into());
    let client = server.client().await;
    let mut subscription =
        soon(client.subscribe_to("queue").ack_policy(AckPolicy::Manual)).await.unwrap();
    let publisher = client.publisher(name("queue"));
    soon(publisher.publish_acknowledged("again")).await.unwrap();
    for redelivered in 0..3 {
        let delivery = message(&mut subscription).await;
        assert_eq!((delivery.redelivered, delivery.seq), (redelivered, 1));
        subscription.nack(&delivery);
    }
    let delivery = message(&mut subscription).await;
    subscription.ack(&delivery);
    soon(subscription.unsubscribe()).await;
    let queued = || server.broker.stats().topics[&name("queue")].queued.messages;
    soon(async {
        while queued() != 0 {
            tokio::task::yield_now().await;
        }
    })
    .await;
}

/// Each remaining subscriber gets every acknowledged message, or a gap in its place.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_messages_survive_subscribers_that_are_killed() {
    const MESSAGES: u64 = 100_000;
    let server = Arc::new(TestBroker::new(if cfg!(unix) { "unix" } else { "tcp" }).await);
    let mut staying = JoinSet::new();
    for _ in 0..3 {
        let subscription = server.subscribe("fan").await;
        staying.spawn(covered(subscription, MESSAGES));
    }
    let killing = tokio::spawn(kill_at_random(Arc::clone(&server)));
    let client = server.client().await;
    let seqs = publish_acknowledged(client.publisher(name("fan")), MESSAGES).await;
    assert!(seqs.iter().copied().eq(1..=MESSAGES), "in order, and each once");
    while let Some(covered) = soon(staying.join_next()).await {
        covered.unwrap();
    }
    killing.abort();
    let stats = client.stats();
    assert_eq!((stats.acknowledged, stats.uncertain), (MESSAGES, 0));
}

async fn publish_acknowledged(publisher: Publisher, messages: u64) -> Vec<u64> {
    let (mut under_way, mut seqs) =
        (std::collections::VecDeque::<PublishAckFuture>::new(), Vec::new());
    for number in 0..messages {
        let submitted = publisher.submit_when_room(number.to_be_bytes()).await;
        under_way.push_back(submitted.expect("it is taken"));
        if 5000 < under_way.len() {
            let submitted = under_way.pop_front().expect("there are some");
            seqs.push(soon(submitted).await.expect("it arrives").seq);
        }
    }
    for submitted in under_way {
        seqs.push(soon(submitted).await.expect("it arrives").seq);
    }
    seqs
}

/// Reads until the last message, or a gap that contains it.
async fn covered(mut subscription: Subscription, messages: u64) {
    let mut next = 1;
    while next <= messages {
        match soon(subscription.next()).await {
            Some(SubscriptionEvent::Message(delivery)) => {
                assert_eq!(delivery.seq, next);
                assert_eq!(*delivery.payload, (next - 1).to_be_bytes());
                next += 1;
            }
            Some(SubscriptionEvent::Gap(gap)) => {
                assert_eq!(gap.from, next);
                next = gap.to + 1;
            }
            None => panic!("it ended: {:?}", subscription.ended()),
        }
    }
}

/// Creates subscribers that read some messages and are dropped.
async fn kill_at_random(server: Arc<TestBroker>) {
    let mut rng = StdRng::seed_from_u64(9);
    loop {
        let client: Client = server.client().await;
        let mut subscription = client.subscribe_to("fan").await.expect("it is there");
        for _ in 0..rng.random_range(0..2000) {
            let next = subscription.next();
            if tokio::time::timeout(Duration::from_millis(20), next).await.is_err() {
                break;
            }
        }
    }
}

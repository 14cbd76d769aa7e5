//! A broker that is stopped while messages go through it.

use std::{collections::BTreeSet, ops::RangeInclusive, sync::Arc, time::Duration};

use rumormill::{
    Addr,
    broker::{Client, ClientConfig, Subscription, SubscriptionEvent, TopicName},
};
use rustix::process::Signal;
use tokio::time::timeout;

use super::Folder;
use crate::program::process::DEADLINE;

/// What a subscriber received.
#[derive(Default)]
struct Received {
    messages: BTreeSet<u64>,
    gaps: Vec<RangeInclusive<u64>>,
}

async fn connect(addr: &str) -> Client {
    let addr: Addr = addr.parse().expect("an address");
    let registry = Arc::new(rumormill::registry().expect("transports"));
    Client::connect(registry, [addr], ClientConfig::default()).await.expect("a broker")
}

async fn receive(mut subscription: Subscription) -> Received {
    let mut received = Received::default();
    while let Some(incoming) = subscription.next().await {
        match incoming {
            SubscriptionEvent::Message(delivery) => drop(received.messages.insert(delivery.seq)),
            SubscriptionEvent::Gap(gap) => received.gaps.push(gap.from..=gap.to),
        }
    }
    received
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_acked_message_is_delivered_or_reported_at_shutdown() {
    let folder = Folder::new();
    let listen = format!("unix://{}", folder.path("broker.sock"));
    let (broker, addr) = folder.broker(&["--listen", &listen, "--topic", "events"]);
    let topic: TopicName = "events".parse().expect("a name");
    let (mut receiving, mut subscribers) = (Vec::new(), Vec::new());
    for _ in 0..3 {
        let client = connect(&addr).await;
        let subscribed = client.subscribe_to(&topic).await;
        receiving.push(tokio::spawn(receive(subscribed.expect("a subscription"))));
        subscribers.push(client);
    }
    let client = connect(&addr).await;
    let publisher = client.publisher(topic);
    // On a busy machine, the signal may come before the broker has read any of the others.
    let first = publisher.publish_acknowledged("first").await.expect("a receipt");
    let mut acks = Vec::new();
    for number in 0..MESSAGES {
        match publisher.submit_when_room(format!("{number:0100}")).await {
            Ok(ack) => acks.push(ack),
            Err(_) => break,
        }
        if number == MESSAGES / 4 {
            broker.signal(Signal::TERM);
        }
    }
    let mut acked = vec![first.seq];
    let closing = client.close(Duration::from_secs(2));
    let _ = timeout(DEADLINE, closing).await.expect("the client closes");
    for ack in acks {
        acked.extend(ack.await.ok().map(|ack| ack.seq));
    }
    let stopped = broker.finish();
    let left: Vec<RangeInclusive<u64>> = stopped
        .stderr
        .lines()
        .filter(|line| line.starts_with("left in events: "))
        .filter_map(range)
        .collect();
    assert_eq!(stopped.code, Some(i32::from(!left.is_empty())), "{stopped:?}");
    // Otherwise the clients wait for the broker to come back.
    for client in subscribers {
        let _ = client.close(Duration::ZERO).await;
    }
    for received in receiving {
        let received = timeout(DEADLINE, received).await.expect("it ends").expect("no panic");
        let contains =
            |ranges: &[RangeInclusive<u64>], seq| ranges.iter().any(|it| it.contains(seq));
        let lost = acked.iter().find(|seq| {
            !received.messages.contains(seq)
                && !contains(&received.gaps, seq)
                && !contains(&left, seq)
        });
        assert_eq!(lost, None, "{left:?}");
    }
}

/// Parses the range of a line such as `left in events: 3 messages, numbers 7 to 9, …`.
fn range(line: &str) -> Option<RangeInclusive<u64>> {
    let (_, numbers) = line.split_once("numbers ")?;
    let (from, rest) = numbers.split_once(" to ")?;
    let (to, _) = rest.split_once(',')?;
    Some(from.parse().ok()?..=to.parse().ok()?)
}

const MESSAGES: u64 = 20_000;

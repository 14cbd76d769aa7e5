//! What a member gets of the broadcasts of an origin that has restarted while the member was cut off.
#![cfg(feature = "testing")]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::time::Duration;

use rumormill::{
    Node, Preset, RumorEvent, TopicEvent,
    gossip::{RumorId, RumorReceiver},
    testing::{Cluster, Transports},
};
use rumormill_testkit::rows;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::seeds::shifted;

const SECOND: Duration = Duration::from_secs(1);

/// How a start of the origin ends.
#[derive(Clone, Copy, Debug)]
enum End {
    Crash,
    Leave,
}

/// The rumors that were sent, and those that a member has received or missed.
#[derive(Debug, Default)]
struct Outcome {
    sent: Vec<RumorId>,
    received: Vec<RumorId>,
    in_gaps: Vec<RumorId>,
    topic_messages: usize,
    topic_gaps: usize,
}

#[tokio::test(start_paused = true)]
async fn a_member_that_was_cut_off_gets_the_rumors_of_all_starts() {
    let quick = [(&[End::Leave][..], 10), (&[End::Crash, End::Leave], 40)];
    let further = [(&[End::Leave][..], 2), (&[End::Crash], 10), (&[End::Leave, End::Crash], 90)];
    for (ends, seconds) in rows(quick, further) {
        let outcome = cut_off_during(ends, seconds * SECOND).await;
        assert_eq!(outcome.received, outcome.sent, "{ends:?}, {seconds} s");
        assert_eq!(outcome.in_gaps, [], "{ends:?}, {seconds} s");
        assert!(outcome.topic_messages == outcome.sent.len() || outcome.topic_gaps > 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_was_cut_off_for_longer_than_rumors_are_kept_gets_gaps() {
    for ends in rows([&[End::Crash, End::Leave][..]], [&[End::Leave][..]]) {
        let outcome = cut_off_during(ends, 300 * SECOND).await;
        let mut settled = [&*outcome.received, &*outcome.in_gaps].concat();
        settled.sort_unstable();
        assert_eq!(settled, outcome.sent, "{ends:?}");
        assert!(!outcome.in_gaps.is_empty() && outcome.topic_gaps > 0, "{outcome:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn restarts_give_members_no_gap_and_a_later_joiner_no_old_rumor() {
    let mut cluster = start_cluster().await;
    let mut rumors = cluster.node("reader").rumors();
    let mut sent = Vec::new();
    for end in [End::Leave, End::Crash] {
        send(cluster.node("origin"), 3, &mut sent).await;
        restart_origin(&mut cluster, end).await;
    }
    let mut of_joiner = start(&mut cluster, "joiner").await.rumors();
    // Its return makes the members name old rumors, too.
    cluster.partition(&["joiner"]);
    pause(40 * SECOND).await;
    cluster.heal();
    pause(300 * SECOND).await;
    assert_eq!(drain(&mut rumors).await, (sent, Vec::new()));
    assert_eq!(drain(&mut of_joiner).await, (Vec::new(), Vec::new()));
}

/// Cuts the reader off while the origin restarts. Each start broadcasts and publishes.
async fn cut_off_during(ends: &[End], outage: Duration) -> Outcome {
    let mut cluster = start_cluster().await;
    let mut rumors = cluster.node("reader").rumors();
    let mut topic = cluster.node("reader").topic("t").unwrap().subscribe();
    let mut outcome = Outcome::default();
    send(cluster.node("origin"), 1, &mut outcome.sent).await;

    let end_of_outage = Instant::now() + outage;
    cluster.partition(&["reader"]);
    for end in ends {
        send(cluster.node("origin"), 5, &mut outcome.sent).await;
        restart_origin(&mut cluster, *end).await;
    }
    send(cluster.node("origin"), 1, &mut outcome.sent).await;
    sleep_until(end_of_outage).await;
    cluster.heal();
    pause(200 * SECOND).await;

    (outcome.received, outcome.in_gaps) = drain(&mut rumors).await;
    while let Ok(Some(event)) = timeout_at(Instant::now(), topic.recv()).await {
        match event {
            TopicEvent::Message(_) => outcome.topic_messages += 1,
            TopicEvent::Gap(_) => outcome.topic_gaps += 1,
        }
    }
    outcome
}

async fn start_cluster() -> Cluster {
    let mut cluster = Cluster::new(shifted(1)).with_transports(Transports::Both);
    for name in ["a", "b", "origin", "reader"] {
        start(&mut cluster, name).await;
    }
    pause(15 * SECOND).await;
    cluster
}

async fn start(cluster: &mut Cluster, name: &str) -> Node {
    let node = cluster.start_with(name, |builder| builder.preset(Preset::Lan)).await.unwrap();
    node.ready().await;
    node
}

async fn restart_origin(cluster: &mut Cluster, end: End) {
    match end {
        End::Crash => cluster.crash("origin").await,
        End::Leave => cluster.leave("origin").await,
    }
    start(cluster, "origin").await;
}

/// Sends rumors and topic messages, each in a batch of its own.
async fn send(origin: &Node, count: usize, sent: &mut Vec<RumorId>) {
    for _ in 0..count {
        sent.push(origin.broadcast("x").await.unwrap());
        origin.topic("t").unwrap().publish("x").await.unwrap();
        pause(SECOND / 10).await;
    }
}

/// Returns the rumors that have arrived, in order, and those in gaps.
async fn drain(rumors: &mut RumorReceiver) -> (Vec<RumorId>, Vec<RumorId>) {
    let mut received = Vec::new();
    let mut in_gaps = Vec::new();
    while let Ok(Some(event)) = timeout_at(Instant::now() + SECOND, rumors.recv()).await {
        match event {
            RumorEvent::Rumor(rumor) => received.push(rumor.id()),
            RumorEvent::Gap(gap) => {
                let id = |number| RumorId { origin: gap.origin, epoch: gap.epoch, number };
                in_gaps.extend((gap.from..=gap.to).map(id));
            }
            RumorEvent::Missed(count) => panic!("{count} events were missed"),
        }
    }
    received.sort_unstable();
    (received, in_gaps)
}

async fn pause(time: Duration) {
    sleep_until(Instant::now() + time).await;
}

//! A burst of topic messages reaches distant members, and waits only briefly for slow ones. Time is virtual.
#![cfg(feature = "testing")]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::{num::NonZeroU64, time::Duration};

use rumormill::{
    NodeBuilder, Preset, TopicEvent,
    gossip::GapCause,
    testing::{Cluster, Link, Transports},
};
use rumormill_testkit::rows;
use tokio::{
    task::JoinHandle,
    time::{Instant, sleep_until, timeout},
};

use crate::seeds::shifted;

#[tokio::test(start_paused = true)]
async fn distant_members_get_the_whole_burst() {
    for (millis, names) in rows([(30, vec!["far"])], [(150, vec!["far", "far-2"])]) {
        let cluster = start(millis * MILLI, &names).await;
        let readers: Vec<_> = names.iter().map(|name| read_gaps(&cluster, name, 160)).collect();
        publish(&cluster, 160).await;
        for reader in readers {
            assert_eq!(reader.await.unwrap(), [], "at {millis} ms");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_or_dead_member_delays_a_burst_by_16_round_trips_at_most() {
    let usual = publish(&start(2 * MILLI, &["far"]).await, 64).await;
    for (millis, mbit) in rows([(150, 100)], [(30, 0), (2, 10)]) {
        let mut cluster = start(millis * MILLI, &["far"]).await;
        match NonZeroU64::new(mbit * MBIT) {
            None => cluster.power_off("far").await,
            bandwidth => cluster.set_bandwidth("far", bandwidth),
        }
        let delay = publish(&cluster, 64).await.saturating_sub(usual);
        assert!(delay <= 16 * millis * MILLI, "{delay:?} at {millis} ms and {mbit} Mbit/s");
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_member_with_outages_gets_its_16_round_trips_only_once() {
    let round_trip = 150 * MILLI;
    let cluster = start(round_trip, &["far"]).await;
    cluster.set_bandwidth("far", NonZeroU64::new(5 * MBIT));
    let mut waited = Duration::ZERO;
    for _ in 0..4 {
        for tenth in 0..200 {
            match tenth {
                0 => cluster.heal(),
                140 => cluster.partition(&["far"]),
                _ => (),
            }
            let next = Instant::now() + 100 * MILLI;
            let topic = cluster.node("origin").topic("steady").unwrap();
            topic.publish(vec![0; 200_000]).await.unwrap();
            waited += Instant::now().saturating_duration_since(next);
            sleep_until(next).await;
        }
    }
    assert!(waited > Duration::ZERO && waited <= 16 * round_trip, "{waited:?}");
}

#[tokio::test(start_paused = true)]
async fn a_fast_member_is_waited_for_again_after_its_outage() {
    for pause in rows([6], [30]) {
        check_burst_after_outage(pause).await;
    }
}

/// The member returns `pause` seconds before the burst.
async fn check_burst_after_outage(pause: u64) {
    let cluster = start(300 * MILLI, &["far"]).await;
    publish(&cluster, 100).await;
    cluster.partition(&["far"]);
    let trickle = async |seconds| {
        for _ in 0..2 * seconds {
            cluster.node("origin").topic("status").unwrap().publish("up").await.unwrap();
            sleep_until(Instant::now() + 500 * MILLI).await;
        }
    };
    trickle(15).await;
    cluster.heal();
    trickle(pause).await;
    let mut events = cluster.node("far").topic("burst").unwrap().subscribe();
    let reader = tokio::spawn(async move {
        let mut count = 0;
        while let Ok(Some(event)) = timeout(Duration::from_secs(30), events.recv()).await {
            count += u64::from(
                matches!(event, TopicEvent::Message(it) if it.number > 100 * MESSAGES_PER_MB),
            );
        }
        count
    });
    publish(&cluster, 160).await;
    assert_eq!(reader.await.unwrap(), 160 * MESSAGES_PER_MB);
}

#[tokio::test(start_paused = true)]
async fn what_waited_behind_lost_messages_is_no_gap_of_the_subscriber() {
    let cluster = start(2 * MILLI, &["far"]).await;
    cluster.set_bandwidth("far", NonZeroU64::new(280 * MBIT));
    let reader = read_gaps(&cluster, "far", 220);
    publish(&cluster, 220).await;
    let mut gaps = reader.await.unwrap();
    gaps.dedup();
    assert_eq!(gaps, [GapCause::Lost]);
}

/// Starts two nodes in one zone, and these in another. Each has 1 Gbit/s.
async fn start(round_trip: Duration, distant: &[&str]) -> Cluster {
    let mut cluster = Cluster::new(shifted(1)).with_transports(Transports::Both);
    let link = Link { latency: round_trip / 2, ..Link::default() };
    let local = ["origin", "near"];
    for near in local {
        for far in distant {
            cluster.network().set_link(near, far, link);
            cluster.network().set_link(far, near, link);
        }
    }
    for name in local.iter().chain(distant) {
        let zone = if local.contains(name) { "west" } else { "east" };
        // TCP on Linux has a buffer of that size.
        let configure = |node: NodeBuilder| {
            node.preset(Preset::Lan).tag("zone", zone).set("transports.mem.window", "4MiB")
        };
        cluster.set_bandwidth(name, NonZeroU64::new(1000 * MBIT));
        cluster.start_with(name, configure).await.unwrap().ready().await;
    }
    sleep_until(Instant::now() + Duration::from_secs(20)).await;
    cluster
}

/// Publishes in a loop, and returns how long that takes.
async fn publish(cluster: &Cluster, megabytes: u64) -> Duration {
    let topic = cluster.node("origin").topic("burst").unwrap();
    let start = Instant::now();
    for _ in 0..megabytes * MESSAGES_PER_MB {
        topic.publish(vec![0; 1_000_000 / MESSAGES_PER_MB as usize]).await.unwrap();
    }
    start.elapsed()
}

/// Reads up to the last message of a burst, and returns the causes of the gaps.
fn read_gaps(cluster: &Cluster, name: &str, megabytes: u64) -> JoinHandle<Vec<GapCause>> {
    let mut events = cluster.node(name).topic("burst").unwrap().subscribe();
    tokio::spawn(async move {
        let mut gaps = Vec::new();
        loop {
            match timeout(Duration::from_secs(60), events.recv()).await.unwrap().unwrap() {
                TopicEvent::Gap(gap) => gaps.push(gap.cause),
                TopicEvent::Message(last) if last.number == megabytes * MESSAGES_PER_MB => {
                    return gaps;
                }
                TopicEvent::Message(_) => (),
            }
        }
    })
}

const MESSAGES_PER_MB: u64 = 20;
const MBIT: u64 = 125_000;
const MILLI: Duration = Duration::from_millis(1);

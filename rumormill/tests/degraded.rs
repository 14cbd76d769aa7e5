//! A member that half works, among whole nodes with the preset `lan`, in virtual time.
#![cfg(feature = "testing")]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::{future::pending, time::Duration};

use rumormill::{
    MemberChange, Node, NodeBuilder, Owners, Placement, Preset, Protocol, Readiness,
    gossip::Event,
    node::NotReady,
    testing::{Cluster, Link, Transports},
};
use rumormill_testkit::quick_or_full;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep_until},
};

use crate::seeds::shifted;

#[derive(Clone, Copy, Debug)]
enum Fault {
    None,
    /// The first node loses 80 % of what it sends.
    Sends,
    /// The first node loses 80 % of what it gets.
    Gets,
    /// The first node is cut off for 3 s in every 10.
    Cuts,
    /// The first two nodes reach only each other.
    Partition,
    /// Each link loses this share.
    Everywhere(f64),
    /// Each link is cut for 3 s in every 10.
    CutsEverywhere,
    /// Each link delays by up to so long, and the nodes are paused in turns for a second.
    Starved(Duration),
}

struct Service {
    cluster: Cluster,
    nodes: Vec<(Node, Owners)>,
}

impl Service {
    async fn start(size: usize) -> Self {
        Self::start_with(size, 1, |builder| builder).await
    }

    async fn start_with(size: usize, seed: u64, configure: fn(NodeBuilder) -> NodeBuilder) -> Self {
        let mut cluster = Cluster::new(shifted(seed)).with_transports(Transports::Both);
        let mut nodes = Vec::new();
        for name in &NAMES[..size] {
            let start = cluster.start_with(name, |builder| configure(builder.preset(Preset::Lan)));
            let node = start.await.unwrap();
            let owners = node.state().owners(Placement::new("work"));
            nodes.push((node, owners));
        }
        let service = Self { cluster, nodes };
        assert_eq!(service.run(Fault::None, 12).await.last(), Some(&size));
        service
    }

    /// Lets seconds pass under a fault. Returns after each in how many tables of owners the first node is.
    async fn run(&self, fault: Fault, seconds: usize) -> Vec<usize> {
        let mut tables = Vec::new();
        for second in 0..seconds {
            self.apply(fault, second);
            sleep_until(Instant::now() + SECOND).await;
            let has_first =
                |owners: &Owners| owners.current().members().any(|id| id == self.first().id());
            tables.push(self.nodes.iter().filter(|(_, owners)| has_first(owners)).count());
            let is_at_fault =
                matches!(fault, Fault::None | Fault::Sends | Fault::Gets | Fault::Cuts);
            for (node, _) in &self.nodes[usize::from(is_at_fault)..] {
                let readiness = node.state().local().readiness();
                assert_eq!(
                    readiness,
                    Readiness::Ready,
                    "{} after {second} s of {fault:?}",
                    node.name()
                );
            }
        }
        tables
    }

    /// Cuts the first node off until it owns nothing. That takes two cuts, and seldom a third one.
    async fn degrade_first(&self) {
        if self.run(Fault::Cuts, 20).await.last() != Some(&0) {
            assert_eq!(self.run(Fault::Cuts, 10).await.last(), Some(&0));
        }
    }

    fn apply(&self, fault: Fault, second: usize) {
        let good = Link { latency: Duration::from_millis(1), ..Link::default() };
        let is_cut = second % 10 < 3;
        let names = || NAMES.into_iter().take(self.nodes.len());
        for (index, from) in names().enumerate() {
            for to in names() {
                let link = match fault {
                    Fault::Sends if from == FIRST => Link { loss: 0.8, ..good },
                    Fault::Gets if to == FIRST => Link { loss: 0.8, ..good },
                    Fault::Cuts if is_cut && [from, to].contains(&FIRST) => {
                        Link { loss: 1.0, ..good }
                    }
                    Fault::Partition if NAMES[..2].contains(&from) != NAMES[..2].contains(&to) => {
                        Link { loss: 1.0, ..good }
                    }
                    Fault::Everywhere(loss) => Link { loss, ..good },
                    Fault::CutsEverywhere if is_cut => Link { loss: 1.0, ..good },
                    Fault::Starved(jitter) => Link { jitter, ..good },
                    _ => good,
                };
                self.cluster.network().set_link(from, to, link);
            }
            if matches!(fault, Fault::Starved(_)) && (second + index).is_multiple_of(12) {
                self.cluster.pause(from);
            } else {
                self.cluster.resume(from);
            }
        }
    }

    fn first(&self) -> &Node {
        &self.nodes[0].0
    }

    /// Returns the most events, or changes of a view, that one observer has about the first node during `work`.
    async fn count_events<T>(&self, work: impl Future<Output = T>) -> (usize, T) {
        let id = self.first().id();
        let end = tokio::sync::watch::Sender::new(false);
        let mut observers = JoinSet::new();
        for (node, _) in &self.nodes[1..] {
            let mut events = node.gossip().events();
            let (_, mut changes) = node.watch_members();
            let mut end = end.subscribe();
            observers.spawn(async move {
                let (mut of_gossip, mut of_view) = (0, 0);
                let is_about_first = |change: MemberChange| change.member().id() == id;
                loop {
                    tokio::select! {
                        biased;
                        event = events.recv() => of_gossip += usize::from(event.unwrap().member() == Some(id)),
                        change = changes.next() => of_view += usize::from(change.is_some_and(is_about_first)),
                        _ = end.changed() => return of_gossip.max(of_view),
                    }
                }
            });
        }
        let result = work.await;
        end.send_replace(true);
        (observers.join_all().await.into_iter().max().unwrap(), result)
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_loses_what_it_sends_owns_nothing_until_it_heals() {
    assert_taken_out(Fault::Sends).await;
}

#[tokio::test(start_paused = true)]
async fn a_member_that_loses_what_it_gets_owns_nothing_until_it_heals() {
    assert_taken_out(Fault::Gets).await;
}

#[tokio::test(start_paused = true)]
async fn a_member_that_is_cut_off_again_and_again_owns_nothing_until_it_heals() {
    assert_taken_out(Fault::Cuts).await;
}

async fn assert_taken_out(fault: Fault) {
    let size = quick_or_full(FEW, ALL);
    let service = Service::start(size).await;
    let (events, tables) = service.count_events(service.run(fault, 60)).await;
    // The member needs a failed probe, a severe sample and three votes, and random loss decides when each comes. That
    // takes 14 s in the median, and over 20 s with 3 % of the seeds.
    let seconds = 1 + tables.iter().take_while(|count| **count > 0).count();
    assert!(seconds <= 25 && tables[seconds..].iter().all(|count| *count == 0), "{tables:?}");
    assert!(events <= 4, "{events}");
    let (first, observer) = (service.first(), &service.nodes[1].0);
    assert_eq!(first.operator().why_not_ready(), Some(NotReady::Degraded));
    assert_eq!(observer.gossip().degraded_members(), [first.id()]);
    let since = observer.gossip().status_since(first.id());
    // Its record may reach the observer a few seconds after its state.
    let degraded_for = SECOND * (tables.len() - seconds - 5) as u32;
    assert!(since >= Some(degraded_for), "its refutations change nothing: {since:?}");
    assert_eq!(observer.state().of(first.id()).unwrap().readiness(), Readiness::Degraded);
    assert!(first.prometheus().contains("\nrumormill_degraded 1\n"));
    assert!(observer.prometheus().contains("\nrumormill_members_degraded 1\n"));

    let tables = service.run(Fault::None, 45).await;
    assert_eq!((tables[15], tables[44]), (0, size), "{tables:?}");
    assert!(first.operator().is_ready());
}

#[tokio::test(start_paused = true)]
async fn a_member_that_half_works_usually_owns_nothing_after_20_seconds() {
    for fault in [Fault::Sends, Fault::Gets, Fault::Cuts] {
        let mut in_time = 0;
        for seed in 1..=5 {
            let service = Service::start_with(quick_or_full(FEW, ALL), seed, |node| node).await;
            in_time += usize::from(service.run(fault, 20).await.last() == Some(&0));
            if in_time == 3 {
                break;
            }
        }
        assert_eq!(in_time, 3, "most of five runs are late with {fault:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn what_the_program_sets_outlasts_a_degradation() {
    let service = Service::start(FEW).await;
    service.degrade_first().await;
    let state = service.first().state();
    let set = |readiness| {
        state.set_readiness(readiness).unwrap();
        state.local().readiness()
    };
    assert_eq!(set(Readiness::Starting), Readiness::Starting);
    assert_eq!(set(Readiness::Ready), Readiness::Degraded);
    assert_eq!(set(Readiness::Draining), Readiness::Draining);
    service.run(Fault::None, 35).await;
    assert_eq!(service.first().gossip().degraded_members(), []);
    assert_eq!(state.local().readiness(), Readiness::Draining);
}

#[tokio::test(start_paused = true)]
async fn a_large_state_and_a_zone_outlast_a_degradation() {
    let service = Service::start(FEW).await;
    let state = service.first().state();
    state.set_tag("zone", "west").unwrap();
    state.set("large", vec![7; 100_000]).unwrap();
    service.degrade_first().await;
    state.set("changed", "meanwhile").unwrap();
    for (seconds, readiness) in [(5, Readiness::Degraded), (30, Readiness::Ready)] {
        service.run(Fault::None, seconds).await;
        assert_eq!(state.local().readiness(), readiness);
        for (node, _) in &service.nodes[1..] {
            assert!(node.state().of(service.first().id()) == Some(state.local()), "{readiness}");
            assert_eq!(node.state().stats().forged, 0);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_crash_of_a_degraded_member_is_known_at_once() {
    let mut service = Service::start(FEW).await;
    service.degrade_first().await;
    service.cluster.crash(FIRST).await;
    sleep_until(Instant::now() + 2 * SECOND).await;
    for (node, _) in &service.nodes[1..] {
        assert_eq!(node.gossip().live_members().len(), FEW - 2);
        assert_eq!(node.gossip().degraded_members(), []);
    }
}

#[tokio::test(start_paused = true)]
async fn a_degraded_member_gets_calls_only_while_the_others_fail_them() {
    let service = Service::start(FEW).await;
    for (node, _) in &service.nodes[..2] {
        let is_first = node.id() == service.first().id();
        let ask = Protocol::bytes("ask/1", is_first, async |is_first, _, request| {
            if !is_first && request == "hangs" {
                pending::<()>().await;
            }
            Ok(if is_first { "degraded" } else { "ready" }.into())
        });
        node.serve(ask).unwrap();
        node.state().set_tag("role", "db").unwrap();
    }
    service.degrade_first().await;
    let client = service.nodes[2].0.service("role=db".parse().unwrap());
    let count_degraded = async |request: &'static str| {
        let mut count = 0;
        for _ in 0..20 {
            let reply = client.call_bytes("ask/1", request).timeout(SECOND).await;
            count += usize::from(reply.is_ok_and(|reply| reply == "degraded"));
        }
        count
    };
    assert_eq!(count_degraded("works").await, 0);
    for _ in 0..2 {
        client.call_bytes("ask/1", "hangs").timeout(SECOND).await.unwrap_err();
    }
    // Until the degraded member has replied, only one call of a burst is at stake.
    let burst: JoinSet<_> =
        (0..10).map(|_| client.call_bytes("ask/1", "works").into_future()).collect();
    let replies = burst.join_all().await;
    assert_eq!(replies.iter().flatten().filter(|reply| **reply == "ready").count(), 9);
    assert!(count_degraded("hangs").await >= 15);
    // The ready member has had no chance to show that it works.
    sleep_until(Instant::now() + 2 * SECOND).await;
    assert_eq!(count_degraded("works").await, 0);
    assert_eq!(service.first().state().local().readiness(), Readiness::Degraded);
}

#[tokio::test(start_paused = true)]
async fn a_key_turns_it_off() {
    let off = |builder: NodeBuilder| builder.set("gossip.degradation", false);
    let service = Service::start_with(FEW, 1, off).await;
    assert_eq!(service.run(Fault::Cuts, 30).await.last(), Some(&FEW));
}

#[tokio::test(start_paused = true)]
async fn no_member_is_degraded_if_all_have_the_same_trouble() {
    for fault in [Fault::Everywhere(0.6), Fault::CutsEverywhere] {
        Service::start(FEW).await.run(fault, 35).await;
    }
}

#[tokio::test(start_paused = true)]
async fn no_member_is_dropped_or_degraded_if_all_lose_a_tenth_or_are_starved() {
    for fault in [Fault::Everywhere(0.1), Fault::Starved(3 * SECOND)] {
        let service = Service::start(FEW).await;
        let events = service.nodes.iter().map(|(node, _)| node.gossip().events());
        let events: Vec<_> = events.collect();
        service.run(fault, 35).await;
        for mut events in events {
            while !events.is_empty() {
                let event = events.try_recv().unwrap();
                assert!(!matches!(event, Event::Failed { .. }), "{event:?} with {fault:?}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn one_outage_degrades_no_member() {
    let service = Service::start(FEW).await;
    service.run(Fault::Cuts, 10).await;
    assert_eq!(service.run(Fault::None, 25).await, [FEW; 25]);
}

#[tokio::test(start_paused = true)]
async fn one_partition_degrades_no_member_of_its_smaller_side() {
    let service = Service::start(ALL).await;
    service.run(Fault::Partition, 12).await;
    assert_eq!(service.run(Fault::None, 15).await.last(), Some(&ALL));
}

const NAMES: [&str; ALL] = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j"];
const FIRST: &str = NAMES[0];
const ALL: usize = 10;
/// Enough nodes for all checks and votes. The time of a test grows with the square of its nodes.
const FEW: usize = 5;
const SECOND: Duration = Duration::from_secs(1);

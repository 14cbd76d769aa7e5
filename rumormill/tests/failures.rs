//! How soon failures are detected, and that this does no harm, among whole nodes with the preset `lan`.
#![cfg(feature = "testing")]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod cost;
mod firewall;
mod former_members;
mod long_paths;
mod mixes;
mod successors;

use std::{collections::BTreeSet, ops::Range, time::Duration};

use rumormill::{
    Node, NodeBuilder, NodeId, Owners, Placement, Preset, Protocol, Readiness,
    gossip::Event,
    identity::SecretKey,
    testing::{Cluster, Link, Transports},
};
use tokio::{
    sync::broadcast::Receiver,
    task::JoinSet,
    time::{Instant, sleep_until},
};

use self::firewall::{Firewall, Rule};
use crate::seeds::shifted;

const ECHO: &str = "echo/1";
const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);

/// Nodes on hosts that are named after their numbers. Each serves [`ECHO`].
struct Hosts {
    cluster: Cluster,
    /// The configuration key that is switched off.
    off: Option<&'static str>,
    /// One for each host, if the nodes have only streams.
    firewalls: Vec<Firewall>,
    events: Vec<Receiver<Event>>,
    killed: BTreeSet<NodeId>,
}

impl Hosts {
    async fn start(size: usize, transports: Transports) -> Self {
        Self::start_with(shifted(1), size, transports, None).await
    }

    async fn start_with(
        seed: u64,
        size: usize,
        transports: Transports,
        off: Option<&'static str>,
    ) -> Self {
        let cluster = Cluster::new(seed).with_transports(transports);
        let has_firewall = |_: &usize| transports == Transports::Stream;
        let firewalls =
            (0..size).filter(has_firewall).map(|at| Firewall::start(&cluster, &name(at)));
        let firewalls = firewalls.collect();
        let mut hosts =
            Self { cluster, off, firewalls, events: Vec::new(), killed: BTreeSet::new() };
        for at in 0..size {
            hosts.start_node(at, |builder| builder).await;
        }
        hosts.cluster.converged().await;
        pass(6 * SECOND).await;
        hosts
    }

    async fn start_node(&mut self, at: usize, configure: impl FnOnce(NodeBuilder) -> NodeBuilder) {
        let firewall = self.firewalls.get(at);
        firewall.iter().for_each(|firewall| firewall.set(Rule::Accept));
        let off = self.off;
        // The cluster would give the node addresses behind the firewalls.
        let others = self.firewalls.iter().enumerate().filter(|(other, _)| *other != at);
        let seeds: Vec<_> =
            others.take(self.events.len()).map(|(_, it)| it.addr().clone()).collect();
        let configure = |builder: NodeBuilder| {
            let echo = Protocol::bytes(ECHO, (), async |(), _, bytes| Ok(bytes));
            let builder = builder.preset(Preset::Lan).tag(&name(at), "").serve(echo);
            let builder = builder.tag("role", if at < 2 { "db" } else { "web" });
            let builder = builder.settings(move |settings| {
                if !seeds.is_empty() {
                    settings.join = seeds.clone();
                }
            });
            let builder = off.into_iter().fold(builder, |builder, key| builder.set(key, false));
            configure(
                firewall.map(Firewall::addr).into_iter().fold(builder, NodeBuilder::advertise),
            )
        };
        let node = self.cluster.start_with(&name(at), configure).await.unwrap();
        self.events.push(node.gossip().events());
    }

    fn node(&self, at: usize) -> &Node {
        self.cluster.node(&name(at))
    }

    async fn kill(&mut self, at: usize) {
        self.killed.insert(self.node(at).id());
        self.cluster.crash(&name(at)).await;
        self.firewalls.get(at).iter().for_each(|firewall| firewall.set(Rule::Reject));
    }

    /// Starts a process with a new key on the host of a killed one.
    async fn replace(&mut self, at: usize) {
        let key = SecretKey::from_bytes(&[self.events.len() as u8; 32]);
        self.start_node(at, |builder| builder.identity(key)).await;
    }

    fn cut_off(&self, side: Range<usize>) {
        let names: Vec<_> = side.map(name).collect();
        self.cluster.partition(&names.iter().map(String::as_str).collect::<Vec<_>>());
    }

    /// Whether these nodes have dropped all killed ones.
    fn have_dropped(&self, observers: Range<usize>) -> bool {
        let mut live = observers.flat_map(|at| self.node(at).gossip().live_members());
        live.all(|member| !self.killed.contains(&member.node))
    }

    /// Returns how often a node that was never killed was reported as failed, since the last call.
    fn false_reports(&mut self) -> usize {
        self.false_reports_without(None)
    }

    /// The same, without the reports by and about one node.
    fn false_reports_without(&mut self, except: Option<NodeId>) -> usize {
        let events =
            self.events.iter_mut().flat_map(|it| std::iter::from_fn(|| it.try_recv().ok()));
        let is_false = |event: &Event| match event {
            Event::Failed { node, by } => {
                !self.killed.contains(node) && except.is_none_or(|it| it != *node && it != *by)
            }
            _ => false,
        };
        events.filter(is_false).count()
    }
}

fn name(at: usize) -> String {
    format!("n{at}")
}

/// Lets time pass, which is virtual.
async fn pass(time: Duration) {
    sleep_until(Instant::now() + time).await;
}

/// Returns how long it takes until a condition holds; a minute if it does not by then.
async fn time_until(holds: impl Fn() -> bool) -> Duration {
    let since = Instant::now();
    while !holds() && since.elapsed() < 60 * SECOND {
        pass(50 * MS).await;
    }
    since.elapsed()
}

#[tokio::test(start_paused = true)]
async fn no_member_is_dropped_if_all_firewalls_reject_for_a_while() {
    for (size, rejects, stagger) in [(6, 2000, 0), (6, 2000, 100), (2, 2000, 0)] {
        let mut hosts = Hosts::start(size, Transports::Stream).await;
        for (rule, time) in [(Rule::Reject, rejects * MS), (Rule::Accept, 8 * SECOND)] {
            for firewall in &hosts.firewalls {
                firewall.set(rule);
                pass(stagger * MS).await;
            }
            pass(time).await;
        }
        assert_eq!(hosts.false_reports(), 0, "among {size}, {rejects} ms, {stagger} ms apart");
    }
}

#[tokio::test(start_paused = true)]
async fn a_killed_process_is_dropped_within_a_second_even_if_another_takes_its_address() {
    for transports in [Transports::Both, Transports::Stream] {
        let mut hosts = Hosts::start(5, transports).await;
        for (at, delay) in [(4, Duration::ZERO), (3, 200 * MS)] {
            hosts.kill(at).await;
            pass(delay).await;
            hosts.replace(at).await;
            pass(SECOND - delay).await;
            assert!(hosts.have_dropped(0..3), "restarted after {delay:?} with {transports:?}");
            pass(4 * SECOND).await;
        }
        assert_eq!(hosts.false_reports(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn members_that_are_killed_together_are_dropped_within_ten_seconds() {
    for (size, survivors) in [(3, 1), (6, 1), (7, 2)] {
        let mut hosts = Hosts::start(size, Transports::Both).await;
        for at in survivors..size {
            hosts.kill(at).await;
        }
        let time = time_until(|| hosts.have_dropped(0..survivors)).await;
        eprintln!("{survivors} of {size} survive: {time:?}");
        assert!(time <= 10 * SECOND, "{survivors} of {size} survive: {time:?}");
        assert_eq!(hosts.false_reports(), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_host_is_dropped_within_ten_seconds_on_a_long_path() {
    for transports in [Transports::Both, Transports::Datagram] {
        let mut hosts = Hosts::start(1, transports).await;
        hosts.cluster.network().set_default_link(Link { latency: 75 * MS, ..Link::default() });
        for at in 1..4 {
            hosts.start_node(at, |builder| builder).await;
        }
        // A node counts as slow for 30 s after the handshakes have delayed its first probes.
        pass(60 * SECOND).await;
        hosts.killed.insert(hosts.node(3).id());
        hosts.cut_off(3..4);
        let time = time_until(|| hosts.have_dropped(0..3)).await;
        eprintln!("{transports:?}: {time:?}");
        assert!(time <= 10 * SECOND, "with {transports:?}: {time:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_minority_gives_its_keys_up_within_ten_seconds() {
    for (size, side) in [(4, 1), (7, 3)] {
        let hosts = Hosts::start(size, Transports::Both).await;
        let placement = Placement::new("jobs").partitions(256).min_members(size / 2 + 1);
        let owners: Vec<_> =
            (0..=side).map(|at| hosts.node(at).owners(placement.clone())).collect();
        let has_keys = |owners: &Owners| owners.current().my_partitions().count() > 0;
        time_until(|| owners.iter().all(has_keys)).await;

        hosts.cut_off(0..side);
        let time = time_until(|| !owners[..side].iter().any(has_keys)).await;
        eprintln!("{side} of {size} are cut off: {time:?}");
        assert!(time <= 10 * SECOND, "{side} of {size} are cut off: {time:?}");
        let (_, located) = hosts.node(0).state().internals().locate(&placement, b"key");
        assert!(located.is_empty(), "`rumormill owners` agrees with the program: {located:?}");
        for _ in 0..8 {
            pass(SECOND).await;
            assert!(!owners[..side].iter().any(has_keys) && has_keys(&owners[side]));
        }
        hosts.cluster.heal();
        let time = time_until(|| owners.iter().all(has_keys)).await;
        assert!(time <= 10 * SECOND, "{side} of {size} are back: {time:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_outage_of_three_seconds_moves_no_keys() {
    let hosts = Hosts::start(5, Transports::Both).await;
    let mut owners = hosts.node(0).owners(Placement::new("jobs").partitions(16).min_members(3));
    owners.changed().await;
    (0..5).for_each(|at| hosts.cut_off(at..at + 1));
    pass(3 * SECOND).await;
    hosts.cluster.heal();
    let change = tokio::time::timeout(10 * SECOND, owners.changed()).await;
    assert!(change.is_err(), "{change:?}");
}

#[tokio::test(start_paused = true)]
async fn a_member_that_stalls_again_and_again_stays_without_keys_until_it_runs_steadily() {
    let hosts = Hosts::start(5, Transports::Both).await;
    let owners = hosts.node(0).owners(Placement::new("keys").partitions(16));
    let is_owner = || owners.current().members().any(|id| id == hosts.node(4).id());
    time_until(is_owner).await;
    let mut history = vec![true];
    for tenth in 0..400 {
        match tenth % 100 {
            0 => hosts.cluster.pause("n4"),
            70 => hosts.cluster.resume("n4"),
            _ => (),
        }
        pass(100 * MS).await;
        history.push(is_owner());
    }
    assert!(!history[200..].contains(&true));
    history.dedup();
    assert!(history.len() <= 4, "the keys have moved {} times", history.len() - 1);
    assert!(time_until(is_owner).await < 35 * SECOND);
}

#[tokio::test(start_paused = true)]
async fn no_member_is_degraded_for_one_stall_or_for_those_of_all() {
    let hosts = Hosts::start(5, Transports::Both).await;
    for (stalled, seconds) in [(0..1, 7), (0..5, 3), (0..5, 3), (0..5, 3)] {
        stalled.clone().for_each(|at| hosts.cluster.pause(&name(at)));
        pass(seconds * SECOND).await;
        stalled.for_each(|at| hosts.cluster.resume(&name(at)));
        pass(4 * SECOND).await;
        assert_eq!(hosts.node(4).gossip().degraded_members(), []);
    }
}

#[tokio::test(start_paused = true)]
async fn degraded_members_serve_only_if_no_other_can() {
    let hosts = Hosts::start(6, Transports::Both).await;
    let caller = hosts.node(5);
    let placement = Placement::new("keys").partitions(16).among("n0".parse().unwrap());
    let client = hosts.cluster.client("client").await.unwrap();
    let of_client = client.owners(placement.clone());
    let owners = caller.owners(placement);
    for _ in 0..2 {
        hosts.cluster.pause("n0");
        pass(5 * SECOND).await;
        hosts.cluster.resume("n0");
        pass(4 * SECOND).await;
    }
    let degraded = hosts.node(0).id();
    assert_eq!(caller.gossip().degraded_members(), [degraded]);
    assert_eq!(owners.current().owner("key"), Some(degraded));
    assert_eq!(of_client.current().owner("key"), Some(degraded));
    caller.service("n0".parse().unwrap()).call_bytes(ECHO, "x").await.unwrap();

    hosts.cluster.pause("n0");
    let service = caller.service("role=db".parse().unwrap());
    for _ in 0..20 {
        service.call_bytes(ECHO, "x").timeout(100 * MS).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_its_program_has_degraded_owns_keys_only_if_the_placement_says_so() {
    let hosts = Hosts::start(2, Transports::Both).await;
    let placement = Placement::new("keys").partitions(16).among("n0".parse().unwrap());
    let strict = hosts.node(1).owners(placement.clone());
    let client = hosts.cluster.client("client").await.unwrap();
    let of_client = client.owners(placement.clone());
    let lenient = hosts.node(1).owners(placement.fall_back_to_degraded());
    hosts.node(0).state().set_readiness(Readiness::Degraded).unwrap();
    pass(3 * SECOND).await;
    assert_eq!(strict.current().owner("key"), None);
    assert_eq!(of_client.current().owner("key"), None);
    assert_eq!(lenient.current().owner("key"), Some(hosts.node(0).id()));
}

#[tokio::test(start_paused = true)]
async fn a_member_that_no_other_can_replace_serves_on_after_two_stalls() {
    let hosts = Hosts::start(5, Transports::Stream).await;
    let caller = hosts.node(4);
    let placement = Placement::new("keys").partitions(16);
    let only = caller.owners(placement.clone().among("n0".parse().unwrap()));
    let just_enough = caller.owners(placement.min_members(5));
    let service = caller.service("n0".parse().unwrap());
    let mut calls = JoinSet::new();
    for second in 0..45_u8 {
        match second {
            1 | 19 => hosts.cluster.pause("n0"),
            4 | 22 => hosts.cluster.resume("n0"),
            _ => (),
        }
        calls.spawn(only.call_bytes([second], ECHO, "x").into_future());
        calls.spawn(just_enough.call_bytes([second], ECHO, "x").into_future());
        calls.spawn(service.call_bytes(ECHO, "x").into_future());
        pass(SECOND).await;
    }
    for outcome in calls.join_all().await {
        outcome.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_transfer_outlasts_a_reset_beside_datagrams() {
    let mut cluster = Cluster::new(1).with_transports(Transports::Both);
    let bandwidth = std::num::NonZeroU64::new(12_500_000);
    cluster.network().set_default_link(Link { latency: MS, bandwidth, ..Link::default() });
    let mut nodes = Vec::new();
    for host in ["10.0.0.1", "10.0.0.2"] {
        nodes.push(cluster.start_with(host, |node| node.preset(Preset::Lan)).await.unwrap());
    }
    let builder = cluster.builder("10.0.0.3", rumormill::Admission::Open).unwrap();
    let builder = builder.preset(Preset::Lan).join_all(nodes[0].addresses());
    let (receiver, _inbox) = builder.start_with_inbox().await.unwrap();
    nodes.push(receiver);
    pass(8 * SECOND).await;
    let chunks = vec![vec![0; 60_000]; 40];
    let refused = nodes[1].endpoint().transfer(nodes[0].id(), None, ["chunk"], SECOND).await;
    assert!(matches!(refused, Err(rumormill::endpoint::TransferError::NoInbox)), "{refused:?}");
    let transfer = nodes[1].endpoint().transfer(nodes[2].id(), None, chunks, 60 * SECOND);
    let reset = async {
        pass(100 * MS).await;
        nodes[2].endpoint().internals().close_conns_at(&["10.0.0.3".parse().unwrap()]);
    };
    tokio::join!(transfer, reset).0.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_path_that_drops_long_packets_is_found() {
    let hosts = Hosts::start(2, Transports::Stream).await;
    let caller = hosts.node(1);
    let far = hosts.node(0).id();
    let is_found = || caller.endpoint().peer_status(far).unwrap().drops_long_packets;
    let call = || caller.call_bytes(far, ECHO, [0; 4000]);
    call().await.unwrap();
    hosts.firewalls.iter().for_each(|firewall| firewall.set(Rule::DropLong));
    let since = Instant::now();
    while !is_found() {
        assert!(since.elapsed() < 30 * SECOND);
        drop(call().timeout(2 * SECOND).await);
        pass(100 * MS).await;
    }
    hosts.firewalls.iter().for_each(|firewall| firewall.set(Rule::Accept));
    while call().await.is_err() {
        assert!(since.elapsed() < 60 * SECOND);
        pass(SECOND).await;
    }
    // The ack of the request may wait for 250 ms, if the reply has taken another conn.
    assert!(time_until(|| !is_found()).await <= 500 * MS);
}

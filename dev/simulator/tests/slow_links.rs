//! States and shared values behind a link of 1 Mbit/s: they arrive about as fast as the link allows,
//! cost no more than on a quick link, and get no member dropped.
//!
//! `SEEDS=n` runs each case with `n` seeds, and `--nocapture` shows the figures.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::{collections::BTreeMap, num::NonZeroU64, time::Duration};

use rumormill::{
    MemberChange, Node, NodeBuilder, Preset,
    protocol::ErrorKind,
    state::{Merge, Shared},
    testing::{Cluster, Link, Transports},
};
use rumormill_simulator::{requested_seeds, seed_factor};
use rumormill_testkit::quick_or_full;
use serde::{Deserialize, Serialize};
use tokio::{
    runtime::Builder,
    task::JoinSet,
    time::{Instant, sleep_until},
};

#[test]
fn a_joiner_gets_each_state_once() {
    check(Work::Join, &[(11, 57_000), (8, 9000), (4, 200_000)]);
}

#[test]
fn a_joiner_gets_each_state_once_while_keys_change() {
    check(Work::JoinDuringChanges, &[(6, 50_000)]);
}

#[test]
fn a_changed_state_reaches_each_member_once() {
    check(Work::States, &[(7, 40_000), (7, 12_000), (4, 300_000)]);
}

#[test]
fn a_state_that_changes_faster_than_the_link_skips_versions() {
    check(Work::Rewrites, &[(4, 30_000)]);
}

#[test]
fn a_joiner_gets_a_shared_value_once() {
    check(Work::SharedJoin, &[(4, 100_000)]);
}

#[test]
fn a_change_of_a_shared_value_reaches_each_holder_once() {
    check(Work::SharedChanges, &[(7, 3000), (4, 14_000), (7, 40_000)]);
}

/// Members of 0.3 and 0.4 repeat a call whose reply is late, but use a stream after this error.
#[tokio::test(start_paused = true)]
async fn a_call_for_long_states_is_referred_to_a_stream() {
    let mut cluster = Cluster::new(1);
    let old = cluster.start("old").await.unwrap();
    let new = cluster.start("new").await.unwrap();
    new.state().set("key", [0; 50_000]).unwrap();
    pause(REST).await;
    let fetch = [&[4][..], &new.id().0].concat();
    let error = old.call_bytes(new.id(), "rumormill/state/1", fetch).await.unwrap_err();
    assert_eq!(error.kind(), Some(ErrorKind::InvalidReply));
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Work {
    /// The slow node joins, and all nodes have a state.
    Join,
    /// The same, while each of the others changes a short key.
    JoinDuringChanges,
    /// All nodes replace their state at once.
    States,
    /// The slow node replaces its state ten times a second.
    Rewrites,
    /// The slow node joins, and each of the others has added to a shared value.
    SharedJoin,
    /// All nodes add to a shared value several times.
    SharedChanges,
}

#[derive(Clone, Copy, Debug)]
struct Case {
    work: Work,
    nodes: usize,
    /// The bytes of each state or change.
    len: usize,
    seed: u64,
}

#[derive(Debug)]
struct Cost {
    time: Duration,
    /// What all nodes have sent.
    total_bytes: u64,
    /// What the slow node has sent and received.
    own_bytes: u64,
    has_dropped: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Texts(BTreeMap<usize, String>);

impl Merge for Texts {
    fn merge(&mut self, other: Self) -> bool {
        let before = self.0.len();
        self.0.extend(other.0);
        self.0.len() > before
    }
}

/// Each row has the number of nodes and a length. A quick run takes only the last one.
fn check(work: Work, rows: &[(usize, usize)]) {
    let mut failed = Vec::new();
    for (row, &(nodes, len)) in (1..).zip(rows).skip(quick_or_full(rows.len() - 1, 0)) {
        for seed in requested_seeds().unwrap_or_else(|| (row..row + seed_factor()).collect()) {
            let case = Case { work, nodes, len, seed };
            let slow = case.run(NonZeroU64::new(RATE), Duration::ZERO);
            let quick = case.run(None, slow.time);
            let total = slow.total_bytes as f64 / quick.total_bytes as f64;
            let own = slow.own_bytes as f64 / quick.own_bytes as f64;
            let copies = (nodes - 1) * if work == Work::SharedChanges { CHANGES } else { 1 };
            let needed = Duration::from_secs_f64((copies * len) as f64 / RATE as f64);
            let line = format!(
                "{case:?}: {:?} for {needed:.1?}, quick {:?}; bytes {total:.2} of {}, own {own:.2}, dropped {}",
                slow.time, quick.time, quick.total_bytes, slow.has_dropped
            );
            eprintln!("{line}");
            if total > 1.2 || slow.has_dropped || slow.time > 3 * needed + 5 * SECOND {
                failed.push(line);
            }
        }
    }
    assert!(failed.is_empty(), "{failed:#?}");
}

impl Case {
    /// Does the work. Bytes are counted for at least `min_time`, since probes cost the same in any case.
    fn run(self, rate: Option<NonZeroU64>, min_time: Duration) -> Cost {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
        runtime.unwrap().block_on(Box::pin(self.measure(rate, min_time)))
    }

    async fn measure(self, rate: Option<NonZeroU64>, min_time: Duration) -> Cost {
        let transports = [Transports::Both, Transports::Stream][self.seed as usize % 2];
        let mut cluster = Cluster::new(self.seed).with_transports(transports);
        cluster.network().set_default_link(Link { latency: LATENCY, ..Link::default() });
        let mut service = Service::default();
        let is_join = matches!(self.work, Work::Join | Work::JoinDuringChanges | Work::SharedJoin);
        for _ in 0..self.nodes - usize::from(is_join) {
            service.add(&mut cluster, self).await;
        }
        cluster.converged().await;
        if self.work == Work::SharedJoin {
            service.merge(0, self.len);
        }
        pause(REST).await;

        cluster.set_bandwidth(&format!("n{}", self.nodes - 1), rate);
        let (total_before, own_before) = service.bytes(self.nodes - 1);
        let start = Instant::now();
        if is_join {
            service.add(&mut cluster, self).await;
        }
        self.change(&service).await;
        while !service.agrees() && start.elapsed() < TIMEOUT {
            pause(LATENCY.max(start.elapsed() / 20)).await;
        }
        let time = start.elapsed();
        sleep_until(start + time.max(min_time) + REST).await;
        let (total, own) = service.bytes(self.nodes - 1);
        let has_dropped = service.removals.try_join_next().is_some();
        Cost { time, total_bytes: total - total_before, own_bytes: own - own_before, has_dropped }
    }

    async fn change(self, service: &Service) {
        let (slow, others) = service.nodes.split_last().unwrap();
        let set = |node: &Node, byte| node.state().set("key", vec![byte; self.len]).unwrap();
        match self.work {
            Work::Join | Work::SharedJoin => (),
            Work::JoinDuringChanges => {
                for step in 0..12 {
                    others.iter().for_each(|node| node.state().set("step", [step]).unwrap());
                    pause(SECOND / 2).await;
                }
            }
            Work::States => service.nodes.iter().for_each(|node| set(node, 1)),
            Work::Rewrites => {
                for step in 0..30 {
                    set(slow, step);
                    pause(SECOND / 10).await;
                }
            }
            Work::SharedChanges => {
                for step in 0..CHANGES {
                    service.merge(step, self.len);
                    pause(SECOND / 4).await;
                }
            }
        }
    }
}

#[derive(Default)]
struct Service {
    nodes: Vec<Node>,
    values: Vec<Shared<Texts>>,
    /// Each of these tasks ends when its node removes a member.
    removals: JoinSet<()>,
}

impl Service {
    async fn add(&mut self, cluster: &mut Cluster, case: Case) {
        let has_state = matches!(case.work, Work::Join | Work::JoinDuringChanges);
        let state = vec![7; if has_state { case.len } else { 1 }];
        let configure =
            |node: NodeBuilder| node.preset(Preset::Lan).state(|edit| _ = edit.set("key", state));
        let node = cluster.start_with(&format!("n{}", self.nodes.len()), configure).await.unwrap();
        let (_, mut changes) = node.watch_members();
        self.removals.spawn(async move {
            while !matches!(changes.next().await, None | Some(MemberChange::Removed { .. })) {}
        });
        if matches!(case.work, Work::SharedJoin | Work::SharedChanges) {
            self.values.push(node.state().shared("texts/1").unwrap());
        }
        self.nodes.push(node);
    }

    fn merge(&self, step: usize, len: usize) {
        for (index, value) in self.values.iter().enumerate() {
            value.merge(Texts([(index * CHANGES + step, "x".repeat(len))].into())).unwrap();
        }
    }

    fn agrees(&self) -> bool {
        let has = |at: &Node, of: &Node| at.state().of(of.id()) == Some(of.state().local());
        let keys = |value: &Shared<Texts>| value.read(|all| Vec::from_iter(all.0.keys().copied()));
        self.values.iter().all(|value| keys(value) == keys(&self.values[0]))
            && self.nodes.iter().rev().all(|at| self.nodes.iter().all(|of| has(at, of)))
    }

    /// Returns what all nodes have sent, and what one has sent and received.
    fn bytes(&self, own: usize) -> (u64, u64) {
        let transports = |node: &Node| node.endpoint().snapshot().transports;
        let total = self.nodes.iter().flat_map(transports).map(|transport| transport.bytes_out);
        let own = self.nodes.get(own).into_iter().flat_map(transports);
        (total.sum(), own.map(|transport| transport.bytes_out + transport.bytes_in).sum())
    }
}

async fn pause(duration: Duration) {
    sleep_until(Instant::now() + duration).await;
}

/// The bytes per second of the slow node.
const RATE: u64 = 125_000;
const SECOND: Duration = Duration::from_secs(1);
const LATENCY: Duration = Duration::from_millis(15);
/// How often each node adds to the shared value.
const CHANGES: usize = 5;
/// The time before the work, and after it, in which late copies still count.
const REST: Duration = Duration::from_secs(6);
const TIMEOUT: Duration = Duration::from_secs(180);

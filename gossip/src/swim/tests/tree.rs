//! Tests of the tree and of topics, in a cluster whose messages take a millisecond.

use super::*;
use crate::{
    BroadcastError, Gap,
    broadcast::{
        topics::Delivery,
        tree::wire::{TreeMessage, is_tree_message},
    },
    pack_features,
    signed::batch::{Batch, BatchId, Entry, Sequence},
};

struct TestCluster {
    nodes: Vec<ClusterNode>,
    config: Config,
    now: Time,
    rng: StdRng,
    in_flight: Vec<(u8, u8, Bytes)>,
    /// The share of the messages of the tree that is lost.
    loss: f64,
    forwards: usize,
}

struct ClusterNode {
    swim: Swim<TestSigner>,
    /// Whether no message about rumors or topics reaches it.
    is_deaf: bool,
    rumors: Vec<u64>,
    gaps: Vec<Gap>,
    /// The numbers of topic messages, and those of gaps as errors.
    topics: Vec<Result<u64, (u64, u64)>>,
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Older,
    Tree,
}

impl TestCluster {
    fn new(kinds: &[Kind], rumors: Dissemination) -> Self {
        let mut cluster = Self {
            nodes: Vec::new(),
            config: Config { rumors, ..Config::lan() },
            now: Time(Duration::from_secs(1_000_000)),
            rng: StdRng::seed_from_u64(7),
            in_flight: Vec::new(),
            loss: 0.0,
            forwards: 0,
        };
        for (at, kind) in kinds.iter().enumerate() {
            cluster.start(at, *kind, 1);
            cluster.pass(20);
        }
        cluster.pass(5000);
        assert!(cluster.nodes.iter().all(|node| node.swim.live() + 1 == kinds.len()));
        cluster
    }

    fn with_tree(size: usize) -> Self {
        Self::new(&vec![Kind::Tree; size], Dissemination::default())
    }

    /// Adds a node or replaces it. It joins another one.
    fn start(&mut self, at: usize, kind: Kind, epoch: u64) {
        let features = pack_features(rumormill_endpoint::Features::TREE);
        let addresses = (kind == Kind::Tree).then_some(features).into_iter().collect();
        let profile = Profile { addresses, ..Profile::default() };
        let start = Start { cluster: "test".into(), session: epoch, epoch, profile };
        let signer = TestSigner(node(at as u8));
        let mut swim =
            Swim::new(self.config.clone(), signer, start, self.now, &mut self.rng).unwrap();
        assert_eq!(swim.poll_topics(), None);
        if !self.nodes.is_empty() {
            swim.handle(self.now, Input::Contact(node(u8::from(at == 0))), &mut self.rng);
        }
        let (rumors, gaps, topics) = Default::default();
        let node = ClusterNode { swim, is_deaf: false, rumors, gaps, topics };
        if at < self.nodes.len() { self.nodes[at] = node } else { self.nodes.push(node) }
    }

    fn pass(&mut self, millis: u64) {
        for _ in 0..millis {
            self.take_outputs();
            self.now = self.now + Duration::from_millis(1);
            for (from, to, bytes) in std::mem::take(&mut self.in_flight) {
                let to = &mut self.nodes[usize::from(to)];
                let is_tree = is_tree_message(&bytes);
                assert!(
                    !is_tree || to.swim.has_tree(to.swim.node()),
                    "an older member got {bytes:?}"
                );
                let is_lost = is_tree && self.rng.random_bool(self.loss);
                let is_ignored = to.is_deaf && bytes[1] >= 13;
                if !is_lost && !is_ignored {
                    to.swim.handle(
                        self.now,
                        Input::Received { from: node(from), bytes },
                        &mut self.rng,
                    );
                }
            }
            for node in &mut self.nodes {
                if node.swim.deadline().is_some_and(|due| due <= self.now) {
                    node.swim.wake(self.now, &mut self.rng);
                }
            }
        }
        self.take_outputs();
    }

    fn take_outputs(&mut self) {
        for (at, node) in (0..).zip(&mut self.nodes) {
            while let Some(output) = node.swim.poll() {
                match output {
                    Output::Rumor(rumor) => node.rumors.push(rumor.number),
                    Output::Gap(gap) => node.gaps.push(gap),
                    Output::Send { to, bytes, .. } => {
                        self.forwards += usize::from(bytes[1] == 48);
                        self.in_flight.push((at, to.0[0], bytes));
                    }
                    _ => (),
                }
            }
            while let Some(delivery) = node.swim.poll_topics() {
                match delivery {
                    Delivery::Batch { batch, after } => {
                        node.topics.extend((batch.id.first.max(after + 1)..=batch.last).map(Ok))
                    }
                    Delivery::Gap(gap) => node.topics.push(Err((gap.from, gap.to))),
                }
            }
        }
    }

    fn broadcast(&mut self, count: usize, len: usize) {
        for _ in 0..count {
            self.nodes[0].swim.broadcast(self.now, vec![7; len].into()).unwrap();
        }
    }

    fn publish(&mut self, count: usize) {
        for _ in 0..count {
            self.nodes[0].swim.publish(self.now, entry()).unwrap();
        }
    }

    /// Sends 5,000 rumors and as many topic messages a second.
    fn load(&mut self, millis: u64) {
        for _ in 0..millis {
            self.broadcast(5, 256);
            self.publish(5);
            self.pass(1);
        }
    }

    /// Checks that all others have the rumors of the first node once, and no gap.
    #[track_caller]
    fn check_rumors(&mut self, last: u64) {
        for (at, node) in self.nodes.iter_mut().enumerate().skip(1) {
            node.rumors.sort_unstable();
            let (count, gaps) = (node.rumors.len(), &node.gaps);
            assert!(node.rumors.iter().copied().eq(1..=last), "{at} has {count}, and {gaps:?}");
            assert_eq!(node.gaps, []);
        }
    }

    #[track_caller]
    fn check_topics(&self, last: u64) {
        for (at, node) in self.nodes.iter().enumerate() {
            let gap = node.topics.iter().find(|it| it.is_err());
            let is_whole = node.topics.iter().copied().eq((1..=last).map(Ok));
            assert!(is_whole, "{at} has {}, and {gap:?}", node.topics.len());
        }
    }
}

fn entry() -> Entry {
    Entry { topic: "topic".into(), payload: vec![7; 256].into() }
}

#[test]
fn a_rumor_is_sent_at_once_and_once_to_each_member() {
    let mut cluster = TestCluster::with_tree(20);
    for (number, len) in (1..).zip([0, 256, 70_000]) {
        cluster.broadcast(1, len);
        cluster.pass(3);
        cluster.check_rumors(number);
    }
    cluster.pass(5000);
    assert_eq!(cluster.forwards, 3 * 19);
    assert!(cluster.nodes.iter().all(|node| node.swim.counters().rumors_stale == 0));
    cluster.broadcast(1, crate::MAX_RUMOR);
    cluster.pass(3000);
    cluster.check_rumors(4);
}

#[test]
fn the_default_quota_passes_in_batches_and_an_outage_is_repaired() {
    let mut cluster = TestCluster::with_tree(6);
    cluster.load(1000);
    cluster.nodes[4].is_deaf = true;
    cluster.load(2000);
    cluster.nodes[4].is_deaf = false;
    cluster.load(3000);
    cluster.pass(5000);
    cluster.check_rumors(30_000);
    cluster.check_topics(30_000);
    let signed = cluster.nodes[0].swim.broadcast_counters().batches_signed;
    assert!(signed <= 2 * (600 + 17), "{signed}");
}

#[test]
fn topic_messages_arrive_in_order_despite_loss() {
    let mut cluster = TestCluster::with_tree(12);
    cluster.loss = 0.2;
    for _ in 0..100 {
        cluster.publish(2);
        cluster.pass(20);
    }
    cluster.pass(15_000);
    cluster.check_topics(200);
}

#[test]
fn topic_messages_that_no_member_keeps_are_a_gap_in_their_place() {
    let rumors = Dissemination { kept: Duration::from_secs(2), ..Dissemination::default() };
    let mut cluster = TestCluster::new(&[Kind::Tree; 3], rumors);
    for (is_deaf, count, millis) in [(false, 1, 100), (true, 3, 4000), (false, 2, 11_000)] {
        cluster.nodes[2].is_deaf = is_deaf;
        cluster.publish(count);
        cluster.pass(millis);
    }
    assert_eq!(cluster.nodes[2].topics, [Ok(1), Err((2, 4)), Ok(5), Ok(6)]);
    assert_eq!(cluster.nodes[2].swim.broadcast_counters().topic_lost, 3);
}

#[test]
fn a_joiner_gets_topic_messages_from_its_join_on_and_a_restart_counts_from_one() {
    let mut cluster = TestCluster::with_tree(3);
    cluster.publish(5);
    cluster.pass(100);
    cluster.start(3, Kind::Tree, 1);
    cluster.pass(3000);
    // The first message that is promised to it arrives only by repair.
    for is_deaf in [true, false] {
        cluster.nodes[3].is_deaf = is_deaf;
        cluster.publish(1);
        cluster.pass(10);
    }
    cluster.pass(3000);
    cluster.start(0, Kind::Tree, 2);
    cluster.publish(2);
    cluster.pass(10_000);
    assert_eq!(cluster.nodes[3].topics, [Ok(6), Ok(7), Ok(1), Ok(2)]);
}

#[test]
fn older_members_get_all_rumors_and_nothing_of_the_tree() {
    let kinds = [Kind::Tree, Kind::Older, Kind::Tree, Kind::Older, Kind::Tree];
    let mut cluster = TestCluster::new(&kinds, Dissemination::default());
    cluster.broadcast(200, 100);
    let refused = cluster.nodes[0].swim.broadcast(cluster.now, Bytes::new());
    assert_eq!(refused, Err(BroadcastError::Full { wait: Duration::from_millis(10) }));
    cluster.publish(1000);
    cluster.pass(10_000);
    cluster.check_rumors(200);
    let counts: Vec<_> = cluster.nodes.iter().map(|node| node.topics.len()).collect();
    assert_eq!(counts, [1000, 0, 1000, 0, 1000]);
}

#[test]
fn an_older_member_gets_the_batches_from_before_the_origin_knew_it() {
    let mut cluster = TestCluster::with_tree(3);
    cluster.broadcast(100, 10);
    cluster.pass(20);
    assert!(cluster.nodes[0].swim.legacy.batched_at.is_some());
    // Its watermarks are lost, so it is promised all rumors.
    cluster.start(3, Kind::Older, 1);
    cluster.nodes[3].is_deaf = true;
    cluster.pass(6000);
    cluster.nodes[3].is_deaf = false;
    cluster.pass(30_000);
    cluster.check_rumors(100);
}

#[test]
fn a_member_bounds_the_messages_and_signatures_of_an_origin_that_floods() {
    for (per_batch, expected) in [(1, 900..=950), (100, 10_000..=10_100)] {
        let mut cluster = TestCluster::with_tree(2);
        for number in 0..2000 {
            let first = 1 + number * per_batch as u64;
            let id = BatchId { sequence: Sequence::Topics, origin: node(0), epoch: 1, first };
            let batch = Batch::sign(id, &vec![entry(); per_batch], &signer(0)).whole;
            let bytes = TreeMessage::Forward { token: 0, bound: 0, batch }.encode();
            let input = Input::Received { from: node(0), bytes };
            cluster.nodes[1].swim.handle(cluster.now, input, &mut cluster.rng);
        }
        cluster.take_outputs();
        let member = &cluster.nodes[1];
        assert!(expected.contains(&member.topics.len()), "{}", member.topics.len());
        assert!(member.swim.counters().rumors_excessive > 1000);
    }
}

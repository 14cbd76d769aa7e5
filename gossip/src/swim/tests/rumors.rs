//! Tests of rumors in a cluster of a few nodes without a real network.

use std::collections::VecDeque;

use super::*;
use crate::{
    broadcast::wire::{DigestEntry, Watermark},
    signed::{
        record::tests::header,
        rumor::{BroadcastError, Gap, MAX_RUMOR, Rumor},
    },
    swim::{legacy::wire::WantedNumbers, message::MAX_PAGE},
};

/// A cluster of nodes, and the network between them.
struct TestCluster {
    nodes: Vec<ClusterNode>,
    now: Time,
    rng: StdRng,
    /// The share of packets that is lost.
    loss: f64,
    config: Config,
    /// Sent messages by kind, since this was last cleared.
    sent: BTreeMap<u8, usize>,
    /// Rumors that were sent on request.
    pulled: usize,
}

struct ClusterNode {
    swim: Swim<TestSigner>,
    is_cut_off: bool,
    received: Vec<Rumor>,
    gaps: Vec<Gap>,
}

const SECOND: Duration = Duration::from_secs(1);

impl TestCluster {
    fn new(size: u8, config: Config) -> Self {
        let (now, rng) = (Time(Duration::from_secs(1_000_000)), StdRng::seed_from_u64(7));
        let (nodes, sent) = (Vec::new(), BTreeMap::new());
        let mut cluster = Self { nodes, now, rng, loss: 0.0, config, sent, pulled: 0 };
        (0..size).for_each(|_| cluster.join());
        cluster.pass(5 * SECOND);
        assert!(cluster.nodes.iter().all(|node| node.swim.live() + 1 == usize::from(size)));
        cluster
    }

    fn new_node(&mut self, byte: u8, epoch: u64) -> ClusterNode {
        let start =
            Start { cluster: "test".into(), session: epoch, epoch, profile: Profile::default() };
        let signer = TestSigner(node(byte));
        let swim = Swim::new(self.config.clone(), signer, start, self.now, &mut self.rng).unwrap();
        ClusterNode { swim, is_cut_off: false, received: Vec::new(), gaps: Vec::new() }
    }

    /// Adds a node, which joins the first one.
    fn join(&mut self) {
        let node = self.new_node(self.nodes.len() as u8, 1);
        self.nodes.push(node);
        if 1 < self.nodes.len() {
            self.contact(self.nodes.len() - 1, 0);
        }
    }

    fn contact(&mut self, at: usize, to: u8) {
        self.nodes[at].swim.handle(self.now, Input::Contact(node(to)), &mut self.rng);
        self.deliver();
    }

    fn restart(&mut self, at: usize, epoch: u64) {
        self.nodes[at] = self.new_node(at as u8, epoch);
        self.contact(at, if at == 0 { 1 } else { 0 });
    }

    /// Delivers messages until there are none.
    fn deliver(&mut self) {
        let mut wire = VecDeque::new();
        loop {
            for (at, node) in self.nodes.iter_mut().enumerate() {
                while let Some(output) = node.swim.poll() {
                    match output {
                        Output::Rumor(rumor) => node.received.push(rumor),
                        Output::Gap(gap) => node.gaps.push(gap),
                        Output::Send { to, via, bytes } => wire.push_back((at, to, via, bytes)),
                        _ => (),
                    }
                }
            }
            let Some((from, to, via, bytes)) = wire.pop_front() else { return };
            *self.sent.entry(bytes[1]).or_default() += 1;
            let is_lost = via == Via::Packet && self.rng.random_bool(self.loss);
            let (at, from_cut) = (usize::from(to.0[0]), self.nodes[from].is_cut_off);
            if is_lost || from_cut || self.nodes.get(at).is_none_or(|node| node.is_cut_off) {
                continue;
            }
            assert!(via != Via::Packet || bytes.len() <= 1200 - 128, "{}", bytes.len());
            if bytes[1] == 16 {
                self.pulled += Message::read(&bytes).unwrap().updates.len();
            }
            let input = Input::Received { from: node(from as u8), bytes };
            self.nodes[at].swim.handle(self.now, input, &mut self.rng);
        }
    }

    fn pass(&mut self, time: Duration) {
        let end = self.now + time;
        loop {
            let due = self.nodes.iter().enumerate();
            let due = due.filter_map(|(at, node)| Some((node.swim.deadline()?, at))).min();
            let Some((due, at)) = due.filter(|(due, _)| *due <= end) else { break };
            self.now = self.now.max(due);
            self.nodes[at].swim.wake(self.now, &mut self.rng);
            self.deliver();
        }
        self.now = end;
    }

    fn broadcast(&mut self, at: usize, len: usize) -> u64 {
        let bytes = vec![at as u8; len];
        let id = self.nodes[at].swim.broadcast(self.now, bytes.into()).unwrap();
        id.number
    }

    fn receive(&mut self, at: usize, from: u8, body: &Body, updates: &[Bytes]) {
        let mut bytes = encode_body(body);
        updates.iter().for_each(|update| bytes.extend_from_slice(update));
        let input = Input::Received { from: node(from), bytes: bytes.freeze() };
        self.nodes[at].swim.handle(self.now, input, &mut self.rng);
        self.deliver();
    }

    /// The numbers of an origin's rumors that a node has received, in order.
    fn received(&self, at: usize, of: u8) -> Vec<u64> {
        let rumors = self.nodes[at].received.iter().filter(|rumor| rumor.origin == node(of));
        let mut numbers: Vec<u64> = rumors.map(|rumor| rumor.number).collect();
        numbers.sort_unstable();
        numbers
    }

    fn gaps(&self, at: usize) -> Vec<(u8, u64, u64, u64)> {
        let gaps = self.nodes[at].gaps.iter();
        gaps.map(|gap| (gap.origin.0[0], gap.epoch, gap.from, gap.to)).collect()
    }

    /// Checks that each node has received the others' rumors up to a number once, without gaps.
    fn check_all_received(&self, up_to: u64) {
        for at in 0..self.nodes.len() {
            for of in (0..self.nodes.len()).filter(|of| *of != at) {
                let expected: Vec<u64> = (1..=up_to).collect();
                assert_eq!(self.received(at, of as u8), expected, "{at} of {of}");
            }
            assert_eq!((self.received(at, at as u8).len(), self.gaps(at)), (0, vec![]), "{at}");
        }
    }

    fn count(&self, at: usize, count: fn(&Counters) -> u64) -> u64 {
        count(&self.nodes[at].swim.counters())
    }

    fn rumor_messages(&self) -> usize {
        self.sent.range(13..).map(|(_, count)| count).sum()
    }
}

fn rumors(rumors: Dissemination) -> Config {
    Config { rumors, ..Config::lan() }
}

/// A config without repair.
fn pushed() -> Config {
    rumors(Dissemination { repair_interval: None, ..Dissemination::default() })
}

fn entry(by: u8, highest: u64) -> DigestEntry {
    DigestEntry { by: [by; 8], epoch: 1, prefix: highest, highest }
}

#[test]
fn short_rumors_are_pushed_and_long_ones_pulled_once() {
    let mut cluster = TestCluster::new(6, pushed());
    for (number, len) in [0, 1, 512, 513, 70_000, MAX_RUMOR].into_iter().enumerate() {
        assert_eq!(cluster.broadcast(2, len), number as u64 + 1);
    }
    cluster.pass(10 * SECOND);
    for at in [0, 1, 3, 4, 5] {
        assert_eq!(
            (cluster.received(at, 2), cluster.gaps(at)),
            (vec![1, 2, 3, 4, 5, 6], vec![]),
            "{at}"
        );
        let mut lens: Vec<usize> =
            cluster.nodes[at].received.iter().map(|rumor| rumor.bytes.len()).collect();
        lens.sort_unstable();
        assert_eq!(lens, [0, 1, 512, 513, 70_000, MAX_RUMOR]);
    }
    assert_eq!((cluster.received(2, 2), cluster.pulled), (vec![], 3 * 5));
}

#[test]
fn short_rumors_share_pages_that_fit_a_udp_datagram() {
    let mut local = TestNode::new(1, probes());
    let lens = [9000; 7].into_iter().chain([500; 3]);
    let ids = lens.map(|len| local.swim.broadcast(local.now, vec![0; len].into()).unwrap());
    let wanted = WantedNumbers::of(&ids.collect::<Vec<_>>());
    local.outputs();
    local.receive(1, &Body::RumorRequest(wanted), &[]);
    let pages = local.outputs().into_iter().filter_map(|output| match output {
        Output::Send { bytes, .. } => Some(bytes),
        _ => None,
    });
    let pages: Vec<Bytes> = pages.collect();
    let rumors = pages.iter().map(|page| Message::read(page).unwrap().updates.len());
    assert_eq!(rumors.collect::<Vec<_>>(), [6, 4]);
    assert!(pages.iter().all(|page| page.len() <= MAX_PAGE && MAX_PAGE + 1024 < 65_507));
}

#[test]
fn broadcasts_that_are_too_long_too_many_or_too_late_are_errors() {
    let mut cluster = TestCluster::new(2, Config::lan());
    let (now, swim) = (cluster.now, &mut cluster.nodes[0].swim);
    let long = swim.broadcast(now, vec![0; MAX_RUMOR + 1].into());
    assert_eq!(long, Err(BroadcastError::TooLong { len: MAX_RUMOR + 1, most: MAX_RUMOR }));
    let full = (0..1000).map(|_| swim.broadcast(now, Bytes::new())).find_map(Result::err);
    let Some(BroadcastError::Full { wait }) = full else { panic!("{full:?}") };
    assert!(swim.broadcast(now + wait, Bytes::new()).is_ok());
    swim.handle(now + wait, Input::Leave(SECOND), &mut cluster.rng);
    assert_eq!(swim.broadcast(now + 5 * SECOND, Bytes::new()), Err(BroadcastError::Over));
}

#[test]
fn repair_delivers_rumors_that_were_lost() {
    for loss in [0.1, 0.3, 0.6] {
        let mut cluster = TestCluster::new(6, Config::lan());
        cluster.loss = loss;
        for number in 0..20 {
            for at in 0..6 {
                cluster.broadcast(at, 300 * number);
            }
            cluster.pass(SECOND / 10);
        }
        cluster.pass(100 * SECOND);
        cluster.check_all_received(20);
    }
}

#[test]
fn repair_alone_delivers_every_rumor() {
    let mut cluster = TestCluster::new(5, Config { gossip_interval: None, ..Config::lan() });
    cluster.nodes[4].is_cut_off = true;
    for _ in 0..100 {
        cluster.broadcast(1, 100);
    }
    // The member is suspected, fails and returns meanwhile.
    cluster.pass(40 * SECOND);
    assert_eq!((cluster.received(3, 1).len(), cluster.received(4, 1).len()), (100, 0));
    cluster.nodes[4].is_cut_off = false;
    cluster.nodes[1].is_cut_off = true;
    cluster.pass(60 * SECOND);
    assert_eq!(
        (cluster.received(4, 1).len(), cluster.gaps(4)),
        (100, vec![]),
        "the origin was not there"
    );
}

#[test]
fn a_member_that_was_cut_off_for_too_long_gets_one_gap() {
    let mut cluster = TestCluster::new(4, Config::lan());
    (1..=3).for_each(|number| assert_eq!(cluster.broadcast(0, 10), number));
    cluster.pass(5 * SECOND);
    cluster.nodes[3].is_cut_off = true;
    (4..=9).for_each(|number| assert_eq!(cluster.broadcast(0, 10), number));
    cluster.pass(200 * SECOND);
    cluster.nodes[3].is_cut_off = false;
    cluster.pass(30 * SECOND);
    assert_eq!((cluster.received(3, 0), cluster.gaps(3)), (vec![1, 2, 3], vec![]));
    assert_eq!(cluster.broadcast(0, 10), 10);
    cluster.pass(300 * SECOND);
    assert_eq!((cluster.received(3, 0), cluster.gaps(3)), (vec![1, 2, 3, 10], vec![(0, 1, 4, 9)]));
    assert_eq!((cluster.gaps(1), cluster.gaps(2)), (vec![], vec![]));
}

#[test]
fn a_restarted_origin_starts_at_one_and_closes_its_old_gaps() {
    let mut cluster = TestCluster::new(4, Config::lan());
    cluster.receive(1, 0, &Body::Gossip, &[rumor(0, 1, 3, b"third").whole().clone()]);
    cluster.nodes[0].is_cut_off = true;
    cluster.pass(SECOND);
    cluster.restart(0, 2);
    cluster.pass(5 * SECOND);
    assert_eq!(cluster.broadcast(0, 10), 1);
    cluster.pass(5 * SECOND);
    for at in 1..4 {
        assert_eq!(
            (cluster.received(at, 0), cluster.gaps(at)),
            (vec![1, 3], vec![(0, 1, 1, 2)]),
            "{at}"
        );
    }
    cluster.receive(1, 2, &Body::Gossip, &[rumor(0, 1, 2, b"second").whole().clone()]);
    assert_eq!(cluster.received(1, 0), [1, 3], "of the start before");
    cluster.pass(300 * SECOND);
    assert_eq!((cluster.received(1, 0), cluster.gaps(1).len()), (vec![1, 3], 1));
}

#[test]
fn joiners_start_after_the_watermarks() {
    let mut cluster = TestCluster::new(4, Config::lan());
    (0..30).for_each(|_| _ = cluster.broadcast(0, 10));
    (0..30).for_each(|_| _ = cluster.broadcast(1, 2000));
    cluster.pass(10 * SECOND);
    cluster.join();
    cluster.pass(10 * SECOND);
    assert_eq!(
        (cluster.received(4, 0), cluster.received(4, 1), cluster.gaps(4)),
        (vec![], vec![], vec![])
    );
    // It gets all rumors from then on, also after losses.
    cluster.nodes[4].is_cut_off = true;
    cluster.broadcast(0, 10);
    cluster.broadcast(1, 2000);
    cluster.pass(3 * SECOND);
    cluster.nodes[4].is_cut_off = false;
    cluster.broadcast(0, 10);
    cluster.broadcast(2, 10);
    cluster.pass(300 * SECOND);
    let received = [0, 1, 2].map(|of| cluster.received(4, of));
    assert_eq!((received, cluster.gaps(4)), ([vec![31, 32], vec![31], vec![1]], vec![]));
    // A node that joins through the joiner starts there, too.
    cluster.join();
    cluster.pass(SECOND);
    cluster.broadcast(1, 10);
    cluster.pass(300 * SECOND);
    assert_eq!(
        (cluster.received(5, 0), cluster.received(5, 1), cluster.gaps(5)),
        (vec![], vec![32], vec![])
    );
}

#[test]
fn two_new_nodes_that_contact_each_other_at_once_miss_no_rumor() {
    let mut cluster = TestCluster { loss: 0.3, ..TestCluster::new(0, Config::lan()) };
    for byte in 0..2 {
        let node = cluster.new_node(byte, 1);
        cluster.nodes.push(node);
    }
    for at in 0..2 {
        let other = node(1 - at as u8);
        cluster.nodes[at].swim.handle(cluster.now, Input::Contact(other), &mut cluster.rng);
    }
    cluster.deliver();
    (0..50).for_each(|_| _ = cluster.broadcast(0, 400));
    cluster.pass(60 * SECOND);
    assert_eq!((cluster.received(1, 0), cluster.gaps(1)), ((1..=50).collect(), vec![]));
}

#[test]
fn false_watermarks_hide_no_later_rumors() {
    for highest in [0, 5, u64::MAX] {
        let mut cluster = TestCluster::new(3, Config::lan());
        (0..10).for_each(|_| _ = cluster.broadcast(0, 10));
        cluster.pass(200 * SECOND);
        let node = cluster.new_node(3, 1);
        cluster.nodes.push(node);
        let watermarks = vec![Watermark { by: [0; 8], epoch: 1, highest }];
        cluster.receive(3, 2, &Body::Watermarks { watermarks, pages_left: 0 }, &[]);
        cluster.contact(3, 1);
        cluster.pass(5 * SECOND);
        cluster.broadcast(0, 10);
        cluster.pass(200 * SECOND);
        cluster.nodes[3].is_cut_off = true;
        cluster.broadcast(0, 10);
        cluster.pass(2 * SECOND);
        cluster.nodes[3].is_cut_off = false;
        cluster.broadcast(0, 10);
        cluster.pass(5 * SECOND);
        cluster.broadcast(0, 10);
        cluster.pass(300 * SECOND);
        let received = cluster.received(3, 0);
        assert!([11, 13, 14].iter().all(|number| received.contains(number)), "{received:?}");
        assert!(cluster.gaps(3).iter().all(|(.., to)| *to <= 10), "{:?}", cluster.gaps(3));
    }
}

#[test]
fn rumors_above_the_quota_are_dropped_and_accepted_later() {
    let limits = Dissemination { per_second: 10, burst: 10, ..Dissemination::default() };
    let mut cluster = TestCluster::new(3, rumors(limits));
    let flood: Vec<Bytes> =
        (1..=100).map(|number| rumor(2, 1, number, b"flood").whole().clone()).collect();
    cluster.nodes[0].is_cut_off = true;
    for chunk in flood.chunks(10) {
        cluster.receive(1, 2, &Body::Gossip, chunk);
    }
    assert_eq!(
        (cluster.received(1, 2).len(), cluster.count(1, |it| it.rumors_excessive)),
        (20, 80)
    );
    cluster.pass(SECOND);
    flood.chunks(10).for_each(|chunk| cluster.receive(1, 2, &Body::Rumors, chunk));
    assert_eq!(cluster.received(1, 2).len(), 40);
}

#[test]
fn rumors_of_unknown_origins_arrive_once_the_origin_has_joined() {
    let mut cluster = TestCluster::new(3, Config::lan());
    let (whole, id) =
        (rumor(3, 1, 1, b"early").whole().clone(), rumor(3, 1, 1, b"").announcement());
    cluster.receive(1, 2, &Body::Gossip, &[whole, id]);
    assert_eq!(cluster.count(1, |it| it.rumors_unknown), 2);
    cluster.join();
    cluster.broadcast(3, 10);
    cluster.pass(5 * SECOND);
    (0..3).for_each(|at| assert_eq!(cluster.received(at, 3), [1], "{at}"));
}

#[test]
fn false_messages_of_a_member_suppress_no_rumor() {
    let mut cluster = TestCluster::new(4, Config::lan());
    (0..5).for_each(|_| _ = cluster.broadcast(0, 10));
    cluster.pass(5 * SECOND);
    let old = rumor(0, 1, 3, &[0; 10]);
    for round in 0..300 {
        let high = u64::MAX - round;
        let entries =
            (0..64).map(|of| entry(of % 8, if of < 32 { u64::MAX } else { high })).collect();
        cluster.receive(1, 3, &Body::RumorDigest(entries), &[]);
        cluster.receive(1, 3, &Body::RumorDigestReply(vec![entry(0, high); 64]), &[]);
        let ids: Vec<Bytes> = (0..40)
            .map(|number| rumor(0, 1, 1000 * round + number + 9, b"").announcement())
            .collect();
        cluster.receive(1, 3, &Body::Gossip, &ids);
        let wanted = WantedNumbers { by: [0; 8], epoch: 1, first: 0, map: u64::MAX };
        cluster.receive(1, 3, &Body::RumorRequest(vec![wanted; 64]), &[]);
        let mut forged = rumor(0, 1, 900, b"forged").whole().to_vec();
        forged[40] ^= 1;
        cluster.receive(1, 3, &Body::Rumors, &[old.whole().clone(), forged.into()]);
        let watermarks = vec![Watermark { by: [0; 8], epoch: 1, highest: u64::MAX }];
        cluster.receive(1, 3, &Body::Watermarks { watermarks, pages_left: 0 }, &[]);
    }
    let counts: [fn(&Counters) -> u64; 6] = [
        |it| it.rumors_unasked,
        |it| it.rumors_unserved,
        |it| it.rumors_unknown,
        |it| it.rumors_stale,
        |it| it.forged,
        |it| 1 - it.rumors_lost.min(1),
    ];
    assert!(
        counts.iter().all(|count| 0 < cluster.count(1, *count)),
        "{:?}",
        cluster.nodes[1].swim.counters()
    );
    (0..5).for_each(|_| _ = cluster.broadcast(0, 1000));
    cluster.pass(300 * SECOND);
    assert_eq!((cluster.received(1, 0), cluster.gaps(1)), ((1..=10).collect(), vec![]));
    cluster.receive(1, 3, &Body::Gossip, &[old.whole().clone()]);
    assert_eq!(cluster.received(1, 0).len(), 10, "a replay");
}

#[test]
fn a_rumor_is_pulled_elsewhere_if_its_announcer_does_not_send_it() {
    let mut cluster = TestCluster::new(4, pushed());
    cluster.nodes[0].is_cut_off = true;
    let long = rumor(0, 1, 1, &[7; 5000]);
    cluster.receive(2, 0, &Body::Rumors, &[long.whole().clone()]);
    // The false announcement comes first.
    cluster.nodes[2].is_cut_off = true;
    cluster.receive(1, 3, &Body::Gossip, &[long.announcement()]);
    cluster.receive(1, 2, &Body::Gossip, &[long.announcement()]);
    cluster.nodes[2].is_cut_off = false;
    assert_eq!(cluster.received(1, 0), []);
    cluster.pass(3 * SECOND);
    assert_eq!((cluster.received(1, 0), cluster.count(1, |it| it.rumors_unanswered)), (vec![1], 0));
}

#[test]
fn rumors_of_a_leaving_member_still_arrive() {
    for loss in [0.0, 0.2] {
        let mut cluster = TestCluster { loss, ..TestCluster::new(6, Config::lan()) };
        (0..40).for_each(|number| _ = cluster.broadcast(0, 30 * number));
        let leave = Input::Leave(10 * SECOND);
        cluster.nodes[0].swim.handle(cluster.now, leave, &mut cluster.rng);
        cluster.pass(60 * SECOND);
        assert!(cluster.nodes[0].swim.is_over());
        (1..6).for_each(|at| {
            assert_eq!(cluster.received(at, 0), (1..=40).collect::<Vec<_>>(), "{at}")
        });
    }
}

#[test]
fn an_idle_cluster_sends_no_messages_about_rumors() {
    let mut cluster = TestCluster::new(5, Config::lan());
    cluster.sent.clear();
    cluster.pass(100 * SECOND);
    assert_eq!(cluster.rumor_messages(), 0);
    (0..3).for_each(|number| _ = cluster.broadcast(0, 400 * number));
    cluster.pass(100 * SECOND);
    assert!(5 * 90 <= cluster.sent[&13], "{:?}", cluster.sent);
    cluster.pass(60 * SECOND);
    cluster.sent.clear();
    cluster.pass(100 * SECOND);
    assert_eq!((cluster.rumor_messages(), cluster.sent.get(&5)), (0, None), "{:?}", cluster.sent);
    let rest = [cluster.nodes[0].swim.rumors_due(), cluster.nodes[1].swim.rumors_due()];
    assert_eq!(rest, [None, None]);
    (1..5).for_each(|at| assert_eq!(cluster.received(at, 0), [1, 2, 3], "{at}"));
}

#[test]
fn neither_member_updates_nor_rumors_starve() {
    let mut local = TestNode::new(60, Config { gossip_interval: None, ..Config::lan() });
    let accusations: Vec<_> =
        (2..60).map(|byte| accusation(AccusationKind::Suspect, byte, FIRST, 1)).collect();
    local.learn(1, &accusations);
    (0..100).for_each(|_| _ = local.swim.broadcast(local.now, vec![0; 512].into()).unwrap());
    local.outputs();
    let (mut members, mut rumors) = (0_usize, 0_usize);
    for number in 0..20 {
        local.receive(1, &Body::Ping { number, via: Via::Packet }, &[]);
        for (_, _, message) in local.sent() {
            let is_rumor = |update: &&Update| matches!(update, Update::Rumor(_));
            let count = message.updates.iter().filter(is_rumor).count();
            rumors += 605 * count;
            members += 102 * (message.updates.len() - count);
        }
    }
    assert!(rumors.abs_diff(members) < 3000 && 15_000 < rumors + members, "{rumors} and {members}");
}

#[test]
fn origins_whose_short_ids_are_equal_are_told_apart() {
    let mut local = TestNode::new(2, probes());
    let mut twin = node(1);
    twin.0[31] ^= 1;
    let signer = ClusterSigner::new(TestSigner(twin), "test");
    let record = Record::sign(header(1, 1), Profile::default(), &signer);
    let twins = Rumor::sign(1, 1, b"twin", &signer);
    local.learn(
        2,
        &[encode_record(&record), rumor(1, 1, 1, b"one").whole().clone(), twins.whole().clone()],
    );
    local.learn(2, &[twins.whole().clone(), rumor(1, 1, 1, b"one").whole().clone()]);
    let received = |output| match output {
        Output::Rumor(rumor) => Some((rumor.origin, rumor.bytes)),
        _ => None,
    };
    let received: Vec<_> = local.outputs().into_iter().filter_map(received).collect();
    assert_eq!(received, [(node(1), Bytes::from("one")), (twin, Bytes::from("twin"))]);
    let Counters { forged, rumors_stale, .. } = local.swim.counters();
    assert_eq!((forged, rumors_stale), (0, 2));
}

/// Checks that faults let no number be delivered twice, or be both delivered and missed.
fn check_random_faults(seed: u64) {
    let limits = Dissemination { kept: 8 * SECOND, kept_bytes: 60_000, ..Dissemination::default() };
    let mut cluster = TestCluster::new(5, rumors(limits));
    let mut rng = StdRng::seed_from_u64(seed);
    cluster.rng = StdRng::seed_from_u64(seed);
    let mut settled: [BTreeMap<(NodeId, u64, u64), &str>; 5] = Default::default();
    for step in 0..150 {
        cluster.loss = [0.0, 0.2, 0.5, 0.9][rng.random_range(0..4)];
        let at = rng.random_range(0..5);
        match rng.random_range(0..40) {
            0 => {
                cluster.restart(at, 2 + step);
                settled[at].clear();
            }
            1..6 => cluster.nodes[at].is_cut_off ^= true,
            6..10 => cluster.pass(3 * SECOND),
            _ => {
                let bytes = vec![0; [0, 10, 500, 3000][rng.random_range(0..4)]];
                (0..rng.random_range(1..40)).for_each(|_| {
                    cluster.nodes[at].swim.broadcast(cluster.now, bytes.clone().into()).ok();
                });
                cluster.pass(SECOND / 5);
            }
        }
        for (node, settled) in cluster.nodes.iter_mut().zip(&mut settled) {
            for gap in node.gaps.drain(..) {
                for number in gap.from..=gap.to {
                    let previous = settled.insert((gap.origin, gap.epoch, number), "missed");
                    assert_eq!(previous, None, "seed {seed}: {number} of {gap:?}");
                }
            }
            for rumor in node.received.drain(..) {
                let id = (rumor.origin, rumor.epoch, rumor.number);
                assert_eq!(settled.insert(id, "heard"), None, "seed {seed}: {:?}", rumor.id());
            }
        }
    }
}

#[test]
fn no_number_is_delivered_twice_or_both_delivered_and_missed() {
    (0..30).for_each(check_random_faults);
}

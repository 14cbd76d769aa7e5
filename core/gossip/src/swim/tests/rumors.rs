//! Tests of rumors in a cluster of a few nodes without a real network.

use rumormill_endpoint::Features;
use rumormill_testkit::quick_or_full;

use super::network::{GOSSIP, RUMOR_DIGEST};
use super::*;
use crate::{
    broadcast::tree::wire::WantedRange,
    message::lists::{DigestEntry, Watermark},
    signed::{
        batch::Sequence,
        record::tests::header,
        rumor::{BroadcastError, MAX_RUMOR, tests::sign},
    },
};

impl World {
    /// Adds a node, which joins the first one.
    fn add(&mut self) {
        self.join(self.processes.len(), 1, Features::SUPPORTED);
        self.deliver_all();
    }

    fn set_loss(&mut self, loss: f64) {
        self.packet_loss = loss;
        self.tree_loss = loss;
    }

    fn broadcast(&mut self, at: usize, len: usize) -> u64 {
        let bytes = vec![at as u8; len];
        self.call(at, |swim, now| swim.broadcast(now, bytes.into())).unwrap().number
    }

    fn receive(&mut self, at: usize, from: u8, body: &Body, updates: &[Bytes]) {
        self.inject(at, node(from), body, updates);
        self.deliver_all();
    }

    fn receive_batches(&mut self, at: usize, from: u8, batches: &[Bytes]) {
        let bytes = TreeMessage::Batches(batches.to_vec()).encode();
        self.handle(at, Input::Received { from: node(from), bytes });
        self.deliver_all();
    }

    /// The numbers of an origin's rumors that a node has received, in order.
    fn received(&self, at: usize, of: u8) -> Vec<u64> {
        let rumors = self.processes[at].rumors.iter().filter(|rumor| rumor.origin == node(of));
        let mut numbers: Vec<u64> = rumors.map(|rumor| rumor.number).collect();
        numbers.sort_unstable();
        numbers
    }

    fn gaps(&self, at: usize) -> Vec<(u8, u64, u64, u64)> {
        let gaps = self.processes[at].gaps.iter();
        gaps.map(|gap| (gap.origin.0[0], gap.epoch, gap.from, gap.to)).collect()
    }

    /// Checks that each node has received the others' rumors up to a number once, without gaps.
    fn check_all_received(&self, up_to: u64) {
        for at in 0..self.processes.len() {
            for of in (0..self.processes.len()).filter(|of| *of != at) {
                let expected: Vec<u64> = (1..=up_to).collect();
                assert_eq!(self.received(at, of as u8), expected, "{at} of {of}");
            }
            assert_eq!((self.received(at, at as u8).len(), self.gaps(at)), (0, vec![]), "{at}");
        }
    }

    fn count(&self, at: usize, count: fn(&Counters) -> u64) -> u64 {
        count(&self.processes[at].swim.counters())
    }

    fn rumor_messages(&self) -> usize {
        self.sent_kinds.range(RUMOR_DIGEST..).map(|(_, count)| count).sum()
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
fn rumors_of_any_length_arrive_without_repair() {
    let mut world = World::instant(6, pushed());
    for (number, len) in [0, 1, 512, 513, 70_000, MAX_RUMOR].into_iter().enumerate() {
        assert_eq!(world.broadcast(2, len), number as u64 + 1);
    }
    world.pass(10 * SECOND);
    for at in [0, 1, 3, 4, 5] {
        assert_eq!(
            (world.received(at, 2), world.gaps(at)),
            (vec![1, 2, 3, 4, 5, 6], vec![]),
            "{at}"
        );
        let mut lens: Vec<usize> =
            world.processes[at].rumors.iter().map(|rumor| rumor.bytes.len()).collect();
        lens.sort_unstable();
        assert_eq!(lens, [0, 1, 512, 513, 70_000, MAX_RUMOR]);
    }
    assert_eq!(world.received(2, 2), [0_u64; 0]);
}

#[test]
fn broadcasts_that_are_too_long_too_many_or_too_late_are_errors() {
    let mut world = World::instant(2, Config::lan());
    let now = world.time_of(0);
    let swim = &mut world.processes[0].swim;
    let long = swim.broadcast(now, vec![0; MAX_RUMOR + 1].into());
    assert_eq!(long, Err(BroadcastError::TooLong { len: MAX_RUMOR + 1, most: MAX_RUMOR }));
    let full = (0..10_000).map(|_| swim.broadcast(now, Bytes::new())).find_map(Result::err);
    let Some(BroadcastError::Full { wait }) = full else { panic!("{full:?}") };
    assert!(swim.broadcast(now + wait, Bytes::new()).is_ok());
    swim.handle(now + wait, Input::Leave(SECOND), &mut world.rng);
    assert_eq!(swim.broadcast(now + 5 * SECOND, Bytes::new()), Err(BroadcastError::Over));
}

#[test]
fn repair_delivers_rumors_that_were_lost() {
    for loss in [0.1, 0.3, 0.6] {
        let mut world = World::instant(6, Config::lan());
        world.set_loss(loss);
        for number in 0..20 {
            for at in 0..6 {
                world.broadcast(at, 300 * number);
            }
            world.pass(SECOND / 10);
        }
        world.pass(100 * SECOND);
        world.check_all_received(20);
    }
}

#[test]
fn repair_alone_delivers_every_rumor() {
    let mut world = World::instant(5, Config { gossip_interval: None, ..Config::lan() });
    world.processes[4].is_cut_off = true;
    for _ in 0..100 {
        world.broadcast(1, 100);
    }
    // The member is suspected, fails and returns meanwhile.
    world.pass(40 * SECOND);
    assert_eq!((world.received(3, 1).len(), world.received(4, 1).len()), (100, 0));
    world.processes[4].is_cut_off = false;
    world.processes[1].is_cut_off = true;
    world.pass(60 * SECOND);
    assert_eq!(
        (world.received(4, 1).len(), world.gaps(4)),
        (100, vec![]),
        "the origin was not there"
    );
}

#[test]
fn a_member_that_was_cut_off_for_too_long_gets_one_gap() {
    let mut world = World::instant(4, Config::lan());
    (1..=3).for_each(|number| assert_eq!(world.broadcast(0, 10), number));
    world.pass(5 * SECOND);
    world.processes[3].is_cut_off = true;
    (4..=9).for_each(|number| assert_eq!(world.broadcast(0, 10), number));
    world.pass(200 * SECOND);
    world.processes[3].is_cut_off = false;
    world.pass(30 * SECOND);
    assert_eq!((world.received(3, 0), world.gaps(3)), (vec![1, 2, 3, 9], vec![]));
    assert_eq!(world.broadcast(0, 10), 10);
    world.pass(300 * SECOND);
    assert_eq!((world.received(3, 0), world.gaps(3)), (vec![1, 2, 3, 9, 10], vec![(0, 1, 4, 8)]));
    assert_eq!((world.gaps(1), world.gaps(2)), (vec![], vec![]));
}

#[test]
fn last_batches_that_have_no_room_are_counted() {
    let limits = Dissemination { kept_bytes: 5000, ..Dissemination::default() };
    let mut world = World::instant(3, rumors(limits));
    for at in 0..2 {
        world.broadcast(at, 3000);
    }
    world.pass(SECOND);
    assert_eq!(world.count(2, |it| it.last_batches_dropped), 1, "of rumors");
    for at in 0..2 {
        let entry = crate::Entry::new("topic".into(), vec![0; 3000].into());
        world.call(at, |swim, now| swim.publish(now, [entry])).unwrap();
    }
    world.pass(SECOND);
    assert_eq!(world.count(2, |it| it.last_batches_dropped), 2, "and of topics");
}

#[test]
fn a_restarted_origin_starts_at_one_and_its_old_gaps_are_reported() {
    let mut world = World::instant(4, Config::lan());
    world.receive_batches(1, 0, &[rumor(0, 1, 3, b"third").whole]);
    world.processes[0].is_cut_off = true;
    world.pass(SECOND);
    world.join(0, 2, Features::SUPPORTED);
    world.pass(5 * SECOND);
    assert_eq!(world.broadcast(0, 10), 1);
    world.pass(125 * SECOND);
    for at in 1..4 {
        assert_eq!(
            (world.received(at, 0), world.gaps(at)),
            (vec![1, 3], vec![(0, 1, 1, 2)]),
            "{at}"
        );
    }
    world.receive_batches(1, 2, &[rumor(0, 1, 2, b"second").whole]);
    assert_eq!(world.received(1, 0), [1, 3], "of the start before");
    world.pass(300 * SECOND);
    assert_eq!((world.received(1, 0), world.gaps(1).len()), (vec![1, 3], 1));
}

#[test]
fn joiners_start_after_the_watermarks() {
    let mut world = World::instant(4, Config::lan());
    (0..30).for_each(|_| _ = world.broadcast(0, 10));
    (0..30).for_each(|_| _ = world.broadcast(1, 2000));
    world.pass(10 * SECOND);
    world.add();
    world.pass(10 * SECOND);
    assert_eq!(
        (world.received(4, 0), world.received(4, 1), world.gaps(4)),
        (vec![], vec![], vec![])
    );
    // It gets all rumors from then on, also after losses.
    world.processes[4].is_cut_off = true;
    world.broadcast(0, 10);
    world.broadcast(1, 2000);
    world.pass(3 * SECOND);
    world.processes[4].is_cut_off = false;
    world.broadcast(0, 10);
    world.broadcast(2, 10);
    world.pass(300 * SECOND);
    let received = [0, 1, 2].map(|of| world.received(4, of));
    assert_eq!((received, world.gaps(4)), ([vec![31, 32], vec![31], vec![1]], vec![]));
    // A node that joins through the joiner starts there, too.
    world.add();
    world.pass(SECOND);
    world.broadcast(1, 10);
    world.pass(300 * SECOND);
    assert_eq!(
        (world.received(5, 0), world.received(5, 1), world.gaps(5)),
        (vec![], vec![32], vec![])
    );
}

#[test]
fn two_new_nodes_that_contact_each_other_at_once_miss_no_rumor() {
    let mut world = World::instant(0, Config::lan());
    world.packet_loss = 0.3;
    (0..2).for_each(|at| world.start_at(at, 1, Features::SUPPORTED));
    (0..2).for_each(|at| world.contact(at, 1 - at));
    world.deliver_all();
    world.set_loss(0.3);
    (0..50).for_each(|_| _ = world.broadcast(0, 400));
    world.pass(60 * SECOND);
    assert_eq!((world.received(1, 0), world.gaps(1)), ((1..=50).collect(), vec![]));
}

#[test]
fn false_watermarks_hide_no_later_rumors() {
    for highest in [0, 5, u64::MAX] {
        let mut world = World::instant(3, Config::lan());
        (0..10).for_each(|_| _ = world.broadcast(0, 10));
        world.pass(200 * SECOND);
        world.start_at(3, 1, Features::SUPPORTED);
        let watermarks = vec![Watermark { by: [0; 8], epoch: 1, highest }];
        world.receive(3, 2, &Body::Watermarks { watermarks, pages_left: 0 }, &[]);
        world.contact(3, 1);
        world.pass(5 * SECOND);
        world.broadcast(0, 10);
        world.pass(200 * SECOND);
        world.processes[3].is_cut_off = true;
        world.broadcast(0, 10);
        world.pass(2 * SECOND);
        world.processes[3].is_cut_off = false;
        world.broadcast(0, 10);
        world.pass(5 * SECOND);
        world.broadcast(0, 10);
        world.pass(300 * SECOND);
        let received = world.received(3, 0);
        assert!([11, 13, 14].iter().all(|number| received.contains(number)), "{received:?}");
        assert!(world.gaps(3).iter().all(|(.., to)| *to <= 10), "{:?}", world.gaps(3));
    }
}

#[test]
fn rumors_above_the_quota_are_dropped_and_accepted_later() {
    let limits =
        Dissemination { per_second: Some(10), burst: Some(10), ..Dissemination::default() };
    let mut world = World::instant(3, rumors(limits));
    let flood: Vec<Bytes> = (1..=100).map(|number| rumor(2, 1, number, b"flood").whole).collect();
    world.processes[0].is_cut_off = true;
    for chunk in flood.chunks(10) {
        world.receive_batches(1, 2, chunk);
    }
    assert_eq!((world.received(1, 2).len(), world.count(1, |it| it.rumors_excessive)), (20, 80));
    world.pass(SECOND);
    flood.chunks(10).for_each(|chunk| world.receive_batches(1, 2, chunk));
    assert_eq!(world.received(1, 2).len(), 40);
}

#[test]
fn rumors_of_unknown_origins_arrive_once_the_origin_has_joined() {
    let mut world = World::instant(3, Config::lan());
    world.receive_batches(1, 2, &[rumor(3, 1, 1, b"early").whole]);
    assert_eq!(world.count(1, |it| it.rumors_unknown), 1);
    world.add();
    world.broadcast(3, 10);
    world.pass(5 * SECOND);
    (0..3).for_each(|at| assert_eq!(world.received(at, 3), [1], "{at}"));
}

#[test]
fn false_messages_of_a_member_suppress_no_rumor() {
    let mut world = World::instant(4, Config::lan());
    (0..5).for_each(|_| _ = world.broadcast(0, 10));
    world.pass(5 * SECOND);
    let old = rumor(0, 1, 3, &[0; 10]);
    for round in 0..300 {
        let high = u64::MAX - round;
        let entries =
            (0..64).map(|of| entry(of % 8, if of < 32 { u64::MAX } else { high })).collect();
        world.receive(1, 3, &Body::RumorDigest(entries), &[]);
        world.receive(1, 3, &Body::RumorDigestReply(vec![entry(0, high); 64]), &[]);
        let wanted =
            WantedRange { sequence: Sequence::Rumors, by: [0; 8], epoch: 1, from: 1, to: 64 };
        let bytes = TreeMessage::<Bytes>::Request(vec![wanted; 32]).encode();
        world.handle(1, Input::Received { from: node(3), bytes });
        let mut forged = rumor(0, 1, 900, b"forged").whole.to_vec();
        forged[40] ^= 1;
        world.receive_batches(1, 3, &[old.whole.clone(), forged.into()]);
        let watermarks = vec![Watermark { by: [0; 8], epoch: 1, highest: u64::MAX }];
        world.receive(1, 3, &Body::Watermarks { watermarks, pages_left: 0 }, &[]);
    }
    let counts: [fn(&Counters) -> u64; 5] = [
        |it| it.rumors_unserved,
        |it| it.rumors_unknown,
        |it| it.rumors_stale,
        |it| it.forged,
        |it| 1 - it.rumors_lost.min(1),
    ];
    assert!(
        counts.iter().all(|count| 0 < world.count(1, *count)),
        "{:?}",
        world.processes[1].swim.counters()
    );
    (0..5).for_each(|_| _ = world.broadcast(0, 1000));
    world.pass(300 * SECOND);
    assert_eq!((world.received(1, 0), world.gaps(1)), ((1..=10).collect(), vec![]));
    world.receive_batches(1, 3, std::slice::from_ref(&old.whole));
    assert_eq!(world.received(1, 0).len(), 10, "a replay");
}

#[test]
fn rumors_of_a_leaving_member_still_arrive() {
    for loss in [0.0, 0.2] {
        let mut world = World::instant(6, Config::lan());
        world.set_loss(loss);
        (0..40).for_each(|number| _ = world.broadcast(0, 30 * number));
        world.handle(0, Input::Leave(10 * SECOND));
        world.pass(60 * SECOND);
        assert!(world.processes[0].swim.is_over());
        (1..6)
            .for_each(|at| assert_eq!(world.received(at, 0), (1..=40).collect::<Vec<_>>(), "{at}"));
    }
}

#[test]
fn an_idle_cluster_sends_no_messages_about_rumors() {
    let mut world = World::instant(5, Config::lan());
    world.sent_kinds.clear();
    world.pass(100 * SECOND);
    assert_eq!(world.rumor_messages(), 0);
    (0..3).for_each(|number| _ = world.broadcast(0, 400 * number));
    world.pass(100 * SECOND);
    assert!(5 * 90 <= world.sent_kinds[&RUMOR_DIGEST], "{:?}", world.sent_kinds);
    world.pass(60 * SECOND);
    world.sent_kinds.clear();
    world.pass(100 * SECOND);
    assert_eq!(
        (world.rumor_messages(), world.sent_kinds.get(&GOSSIP)),
        (0, None),
        "{:?}",
        world.sent_kinds
    );
    let rest = [0, 1]
        .map(|at| &world.processes[at].swim)
        .map(|swim| swim.broadcaster.next_due(&swim.config, true));
    assert_eq!(rest, [None, None]);
    (1..5).for_each(|at| assert_eq!(world.received(at, 0), [1, 2, 3], "{at}"));
}

#[test]
fn origins_whose_short_ids_are_equal_are_told_apart() {
    let mut local = TestNode::new(2, probes());
    let mut twin = node(1);
    twin.0[31] ^= 1;
    let signer = ClusterSigner::new(TestSigner(twin), "test");
    let record = Record::sign(header(1, 1), Profile::default(), &signer);
    let twins = sign(1, 1, b"twin", &signer);
    local.learn(2, &[encode_record(&record)]);
    local.receive_batches(2, &[rumor(1, 1, 1, b"one").whole, twins.whole.clone()]);
    local.receive_batches(2, &[twins.whole.clone(), rumor(1, 1, 1, b"one").whole]);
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
    let mut world = World::instant(5, rumors(limits));
    let mut rng = StdRng::seed_from_u64(seed);
    world.rng = StdRng::seed_from_u64(seed);
    let mut settled: [BTreeMap<(NodeId, u64, u64), &str>; 5] = Default::default();
    for step in 0..150 {
        world.set_loss([0.0, 0.2, 0.5, 0.9][rng.random_range(0..4)]);
        let at = rng.random_range(0..5);
        match rng.random_range(0..40) {
            0 => {
                world.join(at, 2 + step, Features::SUPPORTED);
                world.deliver_all();
                settled[at].clear();
            }
            1..6 => world.processes[at].is_cut_off ^= true,
            6..10 => world.pass(3 * SECOND),
            _ => {
                let bytes = vec![0; [0, 10, 500, 3000][rng.random_range(0..4)]];
                (0..rng.random_range(1..40)).for_each(|_| {
                    world.call(at, |swim, now| swim.broadcast(now, bytes.clone().into())).ok();
                });
                world.pass(SECOND / 5);
            }
        }
        for (node, settled) in world.processes.iter_mut().zip(&mut settled) {
            for gap in node.gaps.drain(..) {
                for number in gap.from..=gap.to {
                    let previous = settled.insert((gap.origin, gap.epoch, number), "missed");
                    assert_eq!(previous, None, "seed {seed}: {number} of {gap:?}");
                }
            }
            for rumor in node.rumors.drain(..) {
                let id = (rumor.origin, rumor.epoch, rumor.number);
                assert_eq!(settled.insert(id, "heard"), None, "seed {seed}: {:?}", rumor.id());
            }
        }
    }
}

#[test]
fn no_number_is_delivered_twice_or_both_delivered_and_missed() {
    (0..quick_or_full(3, 30)).for_each(check_random_faults);
}

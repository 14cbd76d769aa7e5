//! Tests of a single node: its outputs for given inputs. Tests of several nodes use [`network`].

mod network;

#[cfg(feature = "compression")]
mod compression;
mod crashes;
mod degradation;
mod fan_out;
mod forget;
mod former_members;
mod identity;
mod incidents;
mod joins;
mod large;
mod restraint;
mod rumors;
mod summaries;
mod sweeps;
mod topics;
mod tree;

use bytes::Bytes;
use rand::{SeedableRng, rngs::StdRng};
use rumormill_identity::{Purpose, SIGNATURE_LEN};

use self::network::{ProcessState, SECOND, TestProcess, World};
use super::*;
use crate::{
    broadcast::tree::wire::TreeMessage,
    config::{Dissemination, Lifeguard},
    members::member::MemberStatus,
    message::{Body, Message, Update, encode_accusation, encode_body},
    outbox::MAX_OUTPUTS,
    signed::{
        accusation::{Accusation, AccusationKind},
        record::tests::{header, record},
        rumor::tests::rumor,
        signer::{Grant, TestSigner},
    },
};

/// A node with its clock and random numbers.
struct TestNode {
    swim: Swim<TestSigner>,
    rng: StdRng,
    now: Time,
}

fn node(byte: u8) -> NodeId {
    NodeId([byte; 32])
}

fn signer(byte: u8) -> ClusterSigner<TestSigner> {
    ClusterSigner::new(TestSigner(node(byte)), "test")
}

fn accusation(kind: AccusationKind, about: u8, version: Version, by: u8) -> Bytes {
    encode_accusation(&Accusation::sign(kind, node(about), version, &signer(by)))
}

fn message(body: &Body, updates: &[Bytes]) -> Bytes {
    let mut bytes = encode_body(body);
    updates.iter().for_each(|update| bytes.extend_from_slice(update));
    bytes.freeze()
}

const FIRST: Version = Version { epoch: 1, n: 1 };

impl TestNode {
    /// Creates node 0, which knows the nodes from 1 to `others`.
    fn new(others: u8, config: Config) -> Self {
        let (mut rng, now) = (StdRng::seed_from_u64(7), Time(Duration::from_secs(1_000_000)));
        let profile = Profile::default();
        let start = Start { cluster: "test".into(), session: 1, epoch: 1, profile };
        let mut swim = Swim::new(config, TestSigner(node(0)), start, now, &mut rng).unwrap();
        // The tests of joins have a network.
        swim.broadcaster.tree_mut().joins.on_announced(None, Duration::ZERO, now);
        let mut local = Self { swim, rng, now };
        (1..=others).for_each(|byte| local.learn(1, &[encode_record(&record(byte, 1, 1))]));
        local.outputs();
        local
    }

    fn receive(&mut self, from: u8, body: &Body, updates: &[Bytes]) {
        let input = Input::Received { from: node(from), bytes: message(body, updates) };
        self.swim.handle(self.now, input, &mut self.rng);
    }

    fn receive_batches(&mut self, from: u8, batches: &[Bytes]) {
        let bytes = TreeMessage::Batches(batches.to_vec()).encode();
        self.swim.handle(self.now, Input::Received { from: node(from), bytes }, &mut self.rng);
    }

    fn learn(&mut self, from: u8, updates: &[Bytes]) {
        self.receive(from, &Body::Gossip, updates);
    }

    /// Lets time pass, and wakes the node at each deadline.
    fn pass(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some(deadline) = self.swim.deadline().filter(|deadline| *deadline <= end) {
            self.now = self.now.max(deadline);
            self.swim.wake(self.now, &mut self.rng);
        }
        self.now = end;
    }

    fn outputs(&mut self) -> Vec<Output> {
        std::iter::from_fn(|| self.swim.poll()).collect()
    }

    fn events(&mut self) -> Vec<Event> {
        let event = |output| match output {
            Output::Event(event) => Some(event),
            _ => None,
        };
        self.outputs().into_iter().filter_map(event).collect()
    }

    /// The messages that it sends, each with its target and route.
    fn sent(&mut self) -> Vec<(u8, Via, Message)> {
        let sent = |output| match output {
            Output::Send { to, via, bytes } => Some((to.0[0], via, Message::read(&bytes).unwrap())),
            _ => None,
        };
        self.outputs().into_iter().filter_map(sent).collect()
    }

    fn standing(&self, byte: u8) -> MemberStatus {
        self.swim.member(node(byte)).unwrap().status()
    }
}

/// A config with probes alone.
fn probes() -> Config {
    Config { gossip_interval: None, exchange_interval: None, heal_interval: None, ..Config::lan() }
}

fn is_about(update: &Update, byte: u8) -> bool {
    match update {
        Update::Record(record) => record.node == node(byte),
        Update::Accusation(accusation) => accusation.about == [byte; 8],
        Update::Forgotten(forgotten) => forgotten.node == node(byte),
    }
}

#[test]
fn each_ack_to_a_suspected_member_has_the_suspicion_even_after_its_gossip_has_ended() {
    let mut local = TestNode::new(3, probes());
    local.learn(1, &[accusation(AccusationKind::Suspect, 2, FIRST, 1)]);
    for number in 0..20 {
        local.receive(2, &Body::Ping { number, via: Via::Packet }, &[]);
        let (_, _, ack) = local.sent().pop().unwrap();
        assert!(
            matches!(&ack.updates[..], [first @ Update::Accusation(_), ..] if is_about(first, 2))
        );
    }
}

#[test]
fn a_probe_without_an_ack_is_repeated_by_helpers_and_over_a_stream() {
    let mut local = TestNode::new(9, probes());
    local.pass(Duration::from_secs(1));
    let sent = local.sent();
    let [(target, Via::Packet, first), rest @ ..] = &sent[..] else { panic!("{sent:?}") };
    let Body::Ping { number, .. } = first.body else { panic!("{first:?}") };
    let helpers: Vec<_> = rest
        .iter()
        .filter(|(_, _, message)| {
            message.body == Body::PingRequest { number, target: node(*target) }
        })
        .map(|(to, via, _)| (*to, *via))
        .collect();
    assert_eq!(helpers.len(), 3);
    assert!(helpers.iter().all(|(to, via)| to != target && *via == Via::Packet));
    let over_stream = Body::Ping { number, via: Via::Stream };
    assert!(rest.iter().any(|(to, via, message)| {
        (to, *via, &message.body) == (target, Via::Stream, &over_stream)
    }));
    local.pass(Duration::from_secs(1));
    assert_eq!(local.standing(*target), MemberStatus::Suspected);
}

#[test]
fn a_probe_acked_in_time_causes_no_event() {
    let mut local = TestNode::new(9, probes());
    for _ in 0..20 {
        local.pass(Duration::from_millis(100));
        for (to, _, message) in local.sent() {
            let Body::Ping { number, .. } = message.body else { panic!("{message:?}") };
            local.receive(to, &Body::Ack { number, digest: 0 }, &[]);
        }
    }
    assert_eq!((local.events(), local.swim.health()), (vec![], 0));
}

#[test]
fn silent_helpers_raise_the_local_health_score() {
    let mut local = TestNode::new(9, probes());
    local.pass(Duration::from_secs(20));
    assert_eq!(local.swim.health(), 8);
}

#[test]
fn a_suspected_member_learns_of_it_with_the_probe() {
    let mut local = TestNode::new(2, probes());
    local.learn(1, &[accusation(AccusationKind::Suspect, 2, FIRST, 1)]);
    assert_eq!(local.events(), [Event::Suspected { node: node(2), by: node(1) }]);
    for _ in 0..30 {
        local.pass(Duration::from_millis(100));
        for (to, _, message) in local.sent() {
            let is_ping = matches!(message.body, Body::Ping { .. });
            if is_ping && to == 2 && local.standing(2) == MemberStatus::Suspected {
                assert!(message.updates.first().is_some_and(|update| is_about(update, 2)));
            }
        }
    }
}

#[test]
fn an_accused_node_refutes_the_accusation() {
    let mut local = TestNode::new(3, probes());
    local.learn(1, &[accusation(AccusationKind::Suspect, 0, FIRST, 1)]);
    assert_eq!(local.swim.own().version, Version { epoch: 1, n: 2 });
    assert_eq!(local.swim.health(), 1);
    let sent: Vec<_> = local.sent().into_iter().map(|(to, _, message)| (to, message)).collect();
    assert!(sent.iter().any(|(to, message)| *to == 1 && is_about(&message.updates[0], 0)));
    // A node that does not know the new record yet gets it, and nothing else changes.
    local.learn(2, &[accusation(AccusationKind::Failed, 0, FIRST, 2)]);
    assert_eq!(local.swim.own().version, Version { epoch: 1, n: 2 });
    assert!(
        local.sent().iter().any(|(to, _, message)| *to == 2 && is_about(&message.updates[0], 0))
    );
    local.learn(2, &[accusation(AccusationKind::Suspect, 0, Version { epoch: 1, n: 9 }, 2)]);
    assert_eq!(local.swim.own().version, Version { epoch: 1, n: 2 }, "of no version of its own");
}

#[test]
fn one_accuser_cannot_fail_a_member_before_it_can_refute() {
    let mut local = TestNode::new(9, probes());
    local.learn(1, &[accusation(AccusationKind::Failed, 2, FIRST, 1)]);
    assert_eq!(local.standing(2), MemberStatus::Suspected);
    local.learn(2, &[encode_record(&record(2, 1, 2))]);
    assert_eq!(local.standing(2), MemberStatus::Alive);
    local.learn(1, &[accusation(AccusationKind::Failed, 2, FIRST, 1)]);
    assert_eq!(local.standing(2), MemberStatus::Alive, "refuted is refuted");
    local.learn(1, &[accusation(AccusationKind::Failed, 3, FIRST, 1)]);
    local.pass(Duration::from_secs(5));
    assert_eq!(local.standing(3), MemberStatus::Failed, "who does not object has failed");

    let mut local = TestNode::new(9, Config { second_opinion: false, ..probes() });
    local.learn(1, &[accusation(AccusationKind::Failed, 2, FIRST, 1)]);
    assert_eq!(local.standing(2), MemberStatus::Failed);
}

#[test]
fn a_live_member_that_was_declared_failed_learns_of_it_when_it_probes() {
    let mut local = TestNode::new(9, Config { second_opinion: false, ..probes() });
    local.learn(1, &[accusation(AccusationKind::Failed, 2, FIRST, 1)]);
    local.outputs();
    local.receive(2, &Body::Ping { number: 5, via: Via::Stream }, &[]);
    let sent = local.sent();
    let [(2, Via::Stream, ack)] = &sent[..] else { panic!("{sent:?}") };
    assert!(matches!(ack.body, Body::Ack { number: 5, .. }));
    assert!(is_about(&ack.updates[0], 2), "{ack:?}");
}

#[test]
fn a_ping_request_causes_a_ping_and_its_ack_is_passed_on() {
    let mut local = TestNode::new(3, probes());
    local.receive(1, &Body::PingRequest { number: 70, target: node(2) }, &[]);
    let sent = local.sent();
    let [(2, Via::Packet, ping)] = &sent[..] else { panic!("{sent:?}") };
    let Body::Ping { number, .. } = ping.body else { panic!("{ping:?}") };
    local.receive(2, &Body::Ack { number, digest: 0 }, &[]);
    let sent = local.sent();
    let is_ack = |body: &Body| matches!(body, Body::Ack { number: 70, .. });
    assert!(sent.iter().any(|(to, _, message)| *to == 1 && is_ack(&message.body)));

    local.receive(1, &Body::PingRequest { number: 71, target: node(3) }, &[]);
    local.pass(Duration::from_millis(400));
    let is_nack = |(to, _, message): &(u8, Via, Message)| {
        *to == 1 && message.body == Body::Nack { number: 71 }
    };
    assert!(local.sent().iter().any(is_nack));
    local.receive(1, &Body::PingRequest { number: 72, target: node(77) }, &[]);
    local.receive(77, &Body::PingRequest { number: 73, target: node(1) }, &[]);
    assert_eq!(local.swim.counters().unserved, 2, "only among members");
}

#[test]
fn outputs_that_are_not_polled_are_bounded() {
    let mut local = TestNode::new(1, probes());
    local.swim.outbox.outputs.resize_with(MAX_OUTPUTS, || (Output::Noted(node(1)), None));
    local.learn(1, &[encode_record(&record(2, 1, 1))]);
    assert_eq!((local.swim.outbox.outputs.len(), local.swim.counters().unsent), (MAX_OUTPUTS, 2));
    assert_eq!(local.standing(2), MemberStatus::Alive);
}

#[test]
fn rejected_updates_are_counted_by_reason() {
    let mut local = TestNode::new(2, Config { members_max: 3, ..probes() });
    let mut check = |updates: &[Bytes], count: fn(&Counters) -> u64, what: &str| {
        let before = count(&local.swim.counters());
        local.learn(1, updates);
        assert_eq!(count(&local.swim.counters()), before + 1, "{what}");
    };
    let mut forged = encode_record(&record(3, 1, 1)).to_vec();
    forged[90] ^= 1;
    check(&[forged.into()], |counters| counters.forged, "a forged record");
    let mut forged = accusation(AccusationKind::Suspect, 2, FIRST, 1).to_vec();
    forged[90] ^= 1;
    check(&[forged.into()], |counters| counters.forged, "a forged accusation");
    check(&[encode_record(&record(2, 1, 1))], |counters| counters.stale, "an old record");
    check(
        &[accusation(AccusationKind::Suspect, 9, FIRST, 1)],
        |counters| counters.unknown,
        "about an unknown member",
    );
    check(
        &[accusation(AccusationKind::Suspect, 2, FIRST, 9)],
        |counters| counters.unknown,
        "by an unknown member",
    );
    check(&[Bytes::from_static(b"?")], |counters| counters.malformed, "no update");
    local.learn(1, &[encode_record(&record(3, 1, 1)), encode_record(&record(4, 1, 1))]);
    assert_eq!(local.swim.counters().full, 1, "one too many");
    assert!(local.sent().iter().all(|(to, ..)| *to != 4), "and it is not dialled for that");
    local.now = local.now + Duration::from_secs(25 * 3600);
    let mut local = TestNode { now: local.now, ..TestNode::new(2, probes()) };
    local.learn(1, &[encode_record(&record(5, 1, 1))]);
    assert_eq!(local.swim.counters().undated, 1, "an old record of an unknown node");
    assert!(local.sent().iter().any(|(to, ..)| *to == 5), "it may authenticate itself");
}

#[test]
fn accusations_of_one_node_are_limited() {
    let mut local = TestNode::new(2, probes());
    for n in 1..200 {
        local.learn(2, &[accusation(AccusationKind::Suspect, 1, Version { epoch: 1, n }, 2)]);
        local.learn(1, &[encode_record(&record(1, 1, n + 1))]);
    }
    assert_eq!(local.swim.counters().excessive, 199 - 70);
    local.now = local.now + Duration::from_secs(60);
    local.learn(2, &[accusation(AccusationKind::Suspect, 1, Version { epoch: 1, n: 200 }, 2)]);
    assert_eq!(local.standing(1), MemberStatus::Suspected);
}

#[test]
fn members_that_failed_before_the_join_are_known_without_an_event() {
    let mut local = TestNode::new(2, probes());
    let state = Body::State { wanted: vec![] };
    let failed = [encode_record(&record(5, 1, 1)), accusation(AccusationKind::Failed, 5, FIRST, 2)];
    local.receive(1, &state, &failed);
    assert_eq!((local.events(), local.standing(5)), (vec![], MemberStatus::Failed));
    // For a live member it is a reason to suspect it with an event, so that it can refute that.
    local.receive(
        1,
        &state,
        &[encode_record(&record(2, 1, 1)), accusation(AccusationKind::Failed, 2, FIRST, 1)],
    );
    assert_eq!(local.events(), [Event::Suspected { node: node(2), by: node(0) }]);
    local.receive(1, &state, &[encode_record(&record(5, 1, 2))]);
    assert_eq!(local.events(), [Event::Joined(node(5))]);
    // A member that leaves before it was announced changes its status without an event.
    let failed = [encode_record(&record(6, 1, 1)), accusation(AccusationKind::Failed, 6, FIRST, 2)];
    local.receive(1, &state, &failed);
    local.outputs();
    let leaving = RecordHeader { state: RecordState::Leaving, ..header(1, 2) };
    local.learn(1, &[encode_record(&Record::sign(leaving, Profile::default(), &signer(6)))]);
    assert_eq!(
        (local.outputs(), local.standing(6)),
        (vec![Output::Noted(node(6))], MemberStatus::Left)
    );
}

#[test]
fn a_node_that_was_paused_declares_no_failures() {
    let mut local = TestNode::new(2, probes());
    local.learn(1, &[accusation(AccusationKind::Suspect, 2, FIRST, 1)]);
    local.outputs();
    let mut number = None;
    while number.is_none() {
        local.pass(Duration::from_millis(100));
        number = local.sent().into_iter().find(|(to, ..)| *to == 1);
    }
    local.now = local.now + Duration::from_secs(100);
    local.swim.wake(local.now, &mut local.rng);
    assert_eq!(local.events(), [], "neither the probe nor the suspicion ended");
    assert!(0 < local.swim.health());
}

#[test]
fn a_record_is_signed_again_long_before_it_is_too_old() {
    let mut local = TestNode::new(0, Config::lan());
    local.pass(Duration::from_secs(7 * 3600));
    let own = local.swim.own();
    assert_eq!((own.version.n, own.issued), (2, 1_000_000 + 6 * 3600));
}

#[test]
fn a_profile_that_no_record_holds_is_an_error() {
    let profile = Profile { name: "a".repeat(65).into(), ..Profile::default() };
    let start = Start { cluster: "test".into(), session: 1, epoch: 1, profile };
    let mut rng = StdRng::seed_from_u64(7);
    let swim = Swim::new(Config::lan(), TestSigner(node(0)), start, Time::default(), &mut rng);
    assert_eq!(swim.err(), Some(ProfileError::Name(65)));
}

#[test]
fn packets_never_exceed_their_size() {
    let mut local = TestNode::new(60, Config::lan());
    let accusations: Vec<_> =
        (2..60).map(|byte| accusation(AccusationKind::Suspect, byte, FIRST, 1)).collect();
    local.learn(1, &accusations);
    local.pass(Duration::from_millis(300));
    let mut full = 0;
    for output in local.outputs() {
        let Output::Send { bytes, via, .. } = output else { continue };
        assert!(via != Via::Packet || bytes.len() <= 1200 - 128, "{}", bytes.len());
        full += usize::from(900 < bytes.len());
    }
    assert!(3 <= full, "nothing was put to the test");
}

/// A signer that admits all nodes but one.
struct RejectingSigner(TestSigner, NodeId);

impl Signer for RejectingSigner {
    fn node(&self) -> NodeId {
        self.0.node()
    }

    fn sign(&self, purpose: Purpose, digest: &[u8; 32]) -> [u8; SIGNATURE_LEN] {
        self.0.sign(purpose, digest)
    }

    fn verifies(
        &self,
        node: NodeId,
        purpose: Purpose,
        digest: &[u8; 32],
        signature: &[u8; SIGNATURE_LEN],
    ) -> bool {
        self.0.verifies(node, purpose, digest, signature)
    }

    fn admits(&self, node: NodeId, _: &[u8]) -> Grant {
        if node == self.1 { Grant::None } else { Grant::Member }
    }
}

#[test]
fn a_node_that_is_not_admitted_never_becomes_a_member() {
    let (mut rng, now) = (StdRng::seed_from_u64(7), Time(Duration::from_secs(1_000_000)));
    let start = Start { cluster: "test".into(), session: 1, epoch: 1, profile: Profile::default() };
    let signer = RejectingSigner(TestSigner(node(0)), node(2));
    let mut swim = Swim::new(Config::lan(), signer, start, now, &mut rng).unwrap();
    let mut bytes = encode_body(&Body::Gossip);
    (1..4).for_each(|byte| bytes.extend_from_slice(&encode_record(&record(byte, 1, 1))));
    swim.handle(now, Input::Received { from: node(1), bytes: bytes.freeze() }, &mut rng);
    assert!(swim.members().map(|member| member.record().node).eq([node(1), node(3)]));
    assert_eq!(swim.counters().denied, 1);
}

#[test]
fn only_requested_metadata_are_accepted_and_any_member_serves_them() {
    let mut local = TestNode::new(2, Config::lan());
    let profile = Profile { metadata: "blue".into(), ..Profile::default() };
    let record = Record::sign(header(1, 2), profile, &signer(2));
    let (about, hash) = (node(2), record.metadata);
    local.learn(1, &[encode_record(&record)]);
    local.pass(Duration::from_millis(1));
    let request = encode_body(&Body::MetadataRequest { about, hash }).freeze();
    let is_request = |output: &Output| matches!(output, Output::Send { to, bytes, .. } if *to == node(1) && *bytes == request);
    assert!(local.outputs().iter().any(is_request), "the reporting member is asked");

    local.receive(1, &Body::Metadata { about, bytes: "red".into() }, &[]);
    let former = Some(Bytes::new());
    assert_eq!((local.swim.metadata(about), local.swim.counters().unwanted), (former, 1));
    local.receive(1, &Body::Metadata { about, bytes: "blue".into() }, &[]);
    assert_eq!(local.swim.metadata(about), Some("blue".into()));
    assert!(local.outputs().contains(&Output::Event(Event::Described(about))));

    local.receive(1, &Body::MetadataRequest { about, hash }, &[]);
    let reply = encode_body(&Body::Metadata { about, bytes: "blue".into() }).freeze();
    let outputs = local.outputs();
    let is_reply =
        |output: &Output| matches!(output, Output::Send { bytes, .. } if *bytes == reply);
    assert!(outputs.iter().any(is_reply), "{outputs:?}");
    local.receive(1, &Body::MetadataRequest { about, hash: [9; 16] }, &[]);
    assert!(!local.outputs().iter().any(is_reply), "those of another record");
}

/// A config with the same extreme value everywhere.
fn senseless(time: Duration, factor: f64, count: usize) -> Config {
    Config {
        probe_interval: time,
        probe_timeout: time,
        indirect_probes: count,
        suspicion_mult: factor,
        suspicion_max_mult: factor,
        retransmit_mult: u32::try_from(count).unwrap_or(u32::MAX),
        gossip_interval: Some(time),
        gossip_fanout: count,
        gossip_to_failed: time,
        exchange_interval: Some(time),
        heal_interval: Some(time),
        packet: count,
        failed_kept: time,
        tombstones_kept: time,
        tombstones_max: count,
        resign_interval: time.max(Duration::from_secs(1)),
        leave_asked: count,
        rumors: Dissemination {
            longest: count,
            per_second: Some(count),
            burst: Some(count),
            bytes_per_second: Some(count),
            kept: time,
            kept_bytes: count,
            repair_interval: Some(time),
            pull_timeout: time,
        },
        ..Config::lan()
    }
}

#[test]
fn extreme_settings_do_not_panic() {
    let times = [Duration::ZERO, Duration::from_nanos(1), Duration::MAX];
    for (time, factor) in times.into_iter().zip([f64::NAN, -1.0, f64::INFINITY]) {
        for count in [0, 1, usize::MAX] {
            let mut local = TestNode::new(5, senseless(time, factor, count));
            local.learn(1, &[accusation(AccusationKind::Suspect, 2, FIRST, 1)]);
            local.receive(1, &Body::PingRequest { number: 1, target: node(3) }, &[]);
            local.swim.broadcast(local.now, Bytes::new()).ok();
            local.receive_batches(2, &[rumor(1, 1, 9, b"").whole]);
            local.pass(Duration::from_millis(200));
            local.learn(1, &[accusation(AccusationKind::Failed, 4, FIRST, 1)]);
            let leave = Input::Leave(Duration::from_millis(100));
            local.swim.handle(local.now, leave, &mut local.rng);
            local.pass(Duration::from_millis(200));
            assert!(local.swim.is_over(), "{time:?} {factor} {count}");
        }
    }
}

#[test]
fn a_member_that_others_suspect_is_probed_next_by_some() {
    let probed = |seed: u64, haste: bool| {
        let lifeguard = Lifeguard { haste, ..Lifeguard::ON };
        let mut local = TestNode::new(9, Config { lifeguard, ..Config::lan() });
        local.rng = StdRng::seed_from_u64(seed);
        local.learn(3, &[accusation(AccusationKind::Suspect, 5, FIRST, 3)]);
        local.outputs();
        local.pass(Duration::from_secs(1));
        let is_ping = |output: &Output| match output {
            Output::Send { to, bytes, .. } => *to == node(5) && bytes[1] == 1,
            _ => false,
        };
        local.outputs().iter().any(is_ping)
    };
    let count = |haste| (0..100).filter(|seed| probed(*seed, haste)).count();
    // It is the turn of another member.
    assert_eq!(count(false), 0);
    let hasty = count(true);
    assert!((35..=65).contains(&hasty), "{hasty} of 100, where half of them should");
}

#[test]
fn a_name_conflict_that_arises_during_a_suspicion_is_reported_once() {
    let mut local = TestNode::new(3, probes());
    let named = |n| {
        Record::sign(header(1, n), Profile { name: "n1".into(), ..Profile::default() }, &signer(2))
    };
    local.learn(3, &[accusation(AccusationKind::Suspect, 2, FIRST, 3)]);
    local.learn(3, &[encode_record(&named(2))]);
    let conflict = Event::NameConflict { name: "n1".into(), holder: node(1), rival: node(2) };
    let suspected = Event::Suspected { node: node(2), by: node(3) };
    assert_eq!(local.events(), [suspected.clone(), Event::Cleared(node(2)), conflict]);

    local.learn(3, &[accusation(AccusationKind::Suspect, 2, named(2).version, 3)]);
    local.learn(3, &[encode_record(&named(3))]);
    assert_eq!(local.events(), [suspected, Event::Cleared(node(2))], "it has had it before");
}

#[test]
fn a_name_claimed_by_several_members_reports_each_rival() {
    let mut local = TestNode::new(4, probes());
    let profile = Profile { name: "n2".into(), ..Profile::default() };
    let claim = |byte, epoch| {
        encode_record(&Record::sign(header(epoch, 2), profile.clone(), &signer(byte)))
    };
    let conflicts = |local: &mut TestNode| -> Vec<(u8, u8)> {
        let pair = |event| match event {
            Event::NameConflict { name, holder, rival } if &*name == "n2" => {
                Some((holder.0[0], rival.0[0]))
            }
            _ => None,
        };
        local.events().into_iter().filter_map(pair).collect()
    };
    local.learn(3, &[claim(3, 1)]);
    assert_eq!(conflicts(&mut local), [(2, 3)]);
    local.learn(4, &[claim(4, 1)]);
    assert_eq!(conflicts(&mut local), [(2, 4)]);
    local.learn(1, &[claim(1, 1)]);
    assert_eq!(conflicts(&mut local), [(1, 2), (1, 3), (1, 4)], "it has been there longest");
    local.swim.handle(local.now, Input::Changed(profile.clone()), &mut local.rng);
    assert_eq!(conflicts(&mut local), [(0, 1), (0, 2), (0, 3), (0, 4)]);

    local.learn(1, &[claim(5, 3)]);
    assert_eq!(conflicts(&mut local), [(0, 5)], "the holder is the same at all members");
    (6..30).for_each(|byte| local.learn(1, &[claim(byte, 3)]));
    conflicts(&mut local);
    local.learn(1, &[claim(30, 0)]);
    let reported = conflicts(&mut local);
    assert_eq!(
        (reported.len(), reported[0], reported[1]),
        (16, (30, 0), (30, 1)),
        "no more, and itself first"
    );
}

//! Tests of forgetting members on request.

use rumormill_endpoint::Features;

use super::*;
use crate::members::forget::{ForgetError, Forgotten};

impl World {
    /// Cuts off these nodes, and no others.
    fn cut_off(&mut self, nodes: &[usize]) {
        for (at, process) in self.processes.iter_mut().enumerate() {
            process.is_cut_off = nodes.contains(&at);
        }
    }

    fn forget(&mut self, at: usize, byte: u8) -> Result<(), ForgetError> {
        self.call(at, |swim, now| swim.forget(now, node(byte)))
    }

    fn standing(&self, at: usize, byte: u8) -> Option<MemberStatus> {
        self.processes[at].swim.member(node(byte)).map(Member::status)
    }

    /// Checks that each connected node knows all others but this one.
    fn check_forgotten(&self, forgotten: u8) {
        let count = self.processes.len();
        for at in (0..count).filter(|at| !self.processes[*at].is_cut_off) {
            for byte in (0..count as u8).filter(|byte| usize::from(*byte) != at) {
                let standing = self.standing(at, byte);
                assert_eq!(
                    standing.is_none(),
                    byte == forgotten,
                    "{at} has {standing:?} for {byte}"
                );
            }
        }
    }
}

#[test]
fn a_forgotten_member_is_contacted_by_no_member_any_more() {
    check_forget(MemberStatus::Failed);
    check_forget(MemberStatus::Left);
}

fn check_forget(status: MemberStatus) {
    let mut world = World::instant(9, Config::lan());
    if status == MemberStatus::Left {
        world.handle(8, Input::Leave(SECOND));
        world.pass(5 * SECOND);
    }
    world.cut_off(&[8]);
    world.pass(60 * SECOND);
    assert_eq!(world.standing(3, 8), Some(status));
    assert_eq!(world.forget(1, 8), Ok(()));
    world.pass(3 * SECOND);
    world.check_forgotten(8);

    world.sent_to.clear();
    world.pass(120 * SECOND);
    world.check_forgotten(8);
    assert_eq!(world.sent_to.get(&8), None, "nothing is sent to it");
    assert!(world.processes.iter().all(|node| node.swim.forget_queue.is_empty()));
    assert_eq!(world.forget(1, 8), Ok(()), "again changes nothing");
    world.pass(3 * SECOND);
    world.check_forgotten(8);
}

#[test]
fn a_member_that_was_away_learns_who_was_forgotten() {
    for away_knows_it_alive in [false, true] {
        let mut world = World::instant(6, Config::lan());
        world.cut_off(if away_knows_it_alive { &[4, 5] } else { &[5] });
        world.pass(60 * SECOND);
        world.cut_off(&[4, 5]);
        world.pass(60 * SECOND);
        assert_eq!(world.forget(0, 5), Ok(()));
        world.pass(5 * SECOND);
        assert!(world.standing(4, 5).is_some());

        world.cut_off(&[5]);
        world.pass(120 * SECOND);
        world.check_forgotten(5);
    }
}

#[test]
fn a_node_that_starts_again_or_was_unreachable_is_no_longer_forgotten() {
    for restarts in [true, false] {
        let mut world = World::instant(6, Config::lan());
        world.cut_off(&[5]);
        world.pass(60 * SECOND);
        assert_eq!(world.forget(0, 5), Ok(()));
        world.pass(5 * SECOND);
        world.check_forgotten(5);

        world.cut_off(&[]);
        if restarts {
            world.join(5, 2, Features::SUPPORTED);
        }
        world.pass(60 * SECOND);
        world.assert_agreement();
        assert_eq!(world.running().count(), 6);
    }
}

#[test]
fn a_node_that_is_forgotten_while_it_leaves_does_not_send_its_record_without_end() {
    let mut world = World::instant(2, Config::lan());
    world.handle(1, Input::Leave(SECOND));
    let record = world.processes[1].swim.own().clone();
    world.deliver_all();
    assert_eq!(world.forget(0, 1), Ok(()));
    world.deliver_all();

    world.sent_to.clear();
    world.connect(0, 1);
    world.replay(0, node(1), &[record]);
    (0..100).for_each(|_| world.deliver_next());
    assert_eq!(world.sent_to, [(1, 1)].into(), "it is informed once, and does not reply");
}

#[test]
fn a_forgotten_node_replies_only_with_a_newer_record() {
    let mut local = TestNode::new(3, probes());
    let mut replies = |version| {
        local.receive(1, &Body::Forget, &[Forgotten { node: node(0), version }.encode()]);
        local.sent().len()
    };
    assert_eq!(replies(FIRST), 1, "it signs one");
    assert_eq!(replies(FIRST), 1, "it has one");
    let count: usize = (2..200).map(|n| replies(Version { epoch: 1, n })).sum();
    let own = local.swim.own().version;
    assert_eq!(count, own.n as usize - 2, "one for each record that it has signed");
    local.receive(1, &Body::Forget, &[Forgotten { node: node(0), version: own }.encode()]);
    assert!(local.sent().is_empty(), "it signs no more for this member");
}

#[test]
fn members_that_may_be_alive_cannot_be_forgotten() {
    let mut local = TestNode::new(3, probes());
    let forget = |local: &mut TestNode, byte| local.swim.forget(local.now, node(byte));
    let live = |status| Err(ForgetError::Live { status });
    assert_eq!(forget(&mut local, 1), live(MemberStatus::Alive));
    assert_eq!(forget(&mut local, 0), live(MemberStatus::Alive), "not itself either");
    assert_eq!(forget(&mut local, 9), Err(ForgetError::Unknown));
    local.learn(1, &[accusation(AccusationKind::Suspect, 2, FIRST, 1)]);
    assert_eq!(forget(&mut local, 2), live(MemberStatus::Suspected));
    local.swim.handle(local.now, Input::Leave(SECOND), &mut local.rng);
    assert_eq!(forget(&mut local, 2), Err(ForgetError::Over));
}

#[test]
fn a_false_statement_harms_no_live_member() {
    let mut local = TestNode::new(3, probes());
    let forgotten = |byte, version| Forgotten { node: node(byte), version }.encode();
    local.receive(1, &Body::Forget, &[forgotten(2, FIRST)]);
    assert_eq!(local.standing(2), MemberStatus::Alive);
    let sent = local.sent();
    assert!(sent.iter().all(|(to, ..)| *to == 2), "it is asked, and no other member: {sent:?}");

    local.receive(1, &Body::Forget, &[forgotten(0, FIRST)]);
    assert_eq!(local.swim.own().version.n, 2, "it refutes that");
    for _ in 0..200 {
        let own = local.swim.own().version;
        local.receive(1, &Body::Forget, &[forgotten(0, own)]);
    }
    assert!(local.swim.own().version.n < 100, "not without end");
    assert!(100 < local.swim.counters().excessive);

    let ban = Version { epoch: u64::MAX, n: u32::MAX };
    local.learn(3, &[accusation(AccusationKind::Failed, 2, FIRST, 3)]);
    local.pass(60 * SECOND);
    assert_eq!(local.standing(2), MemberStatus::Failed);
    local.receive(77, &Body::Forget, &[forgotten(2, ban)]);
    assert_eq!(local.standing(2), MemberStatus::Failed, "a stranger is not believed");
}

#[test]
fn a_false_version_is_no_ban() {
    let mut local = TestNode::new(3, Config { second_opinion: false, ..probes() });
    local.learn(3, &[accusation(AccusationKind::Failed, 2, FIRST, 3)]);
    let ban = Forgotten { node: node(2), version: Version { epoch: u64::MAX, n: u32::MAX } };
    local.receive(1, &Body::Forget, &[ban.encode()]);
    assert!(local.swim.member(node(2)).is_none());
    local.learn(1, &[encode_record(&record(2, 1, 1))]);
    assert!(local.swim.member(node(2)).is_none(), "its old record does not count");
    local.learn(1, &[encode_record(&record(2, 2, 1))]);
    assert_eq!(local.standing(2), MemberStatus::Alive);
}

//! Tests of forgetting members on request.

use super::*;
use crate::swim::members::forget::{ForgetError, Forgotten};

/// Members without rumors and real conns, and the messages between them.
struct Cluster {
    nodes: Vec<TestNode>,
    /// Nodes that neither send nor receive.
    cut_off: Vec<u8>,
    /// How many messages were sent to each node, whether or not they arrived.
    sent: BTreeMap<u8, usize>,
}

const SECOND: Duration = Duration::from_secs(1);
const BEGIN: Time = Time(Duration::from_secs(1_000_000));

impl Cluster {
    /// Creates members that know each other.
    fn new(count: u8) -> Self {
        let mut cluster = Self { nodes: Vec::new(), cut_off: Vec::new(), sent: BTreeMap::new() };
        (0..count).for_each(|byte| cluster.start(byte, 1));
        cluster.run(5 * SECOND);
        cluster.check("all are members", |_, standing| standing == Some(MemberStatus::Alive));
        cluster
    }

    /// Starts a node, in place of an earlier one with its key, and lets it contact node 0.
    fn start(&mut self, byte: u8, epoch: u64) {
        let now = self.nodes.first().map_or(BEGIN, |first| first.now);
        let mut rng = StdRng::seed_from_u64(u64::from(byte) + 100 * epoch);
        let profile = Profile { name: format!("n{byte}").into(), ..Profile::default() };
        let start = Start { cluster: "test".into(), session: epoch, epoch, profile };
        let swim = Swim::new(Config::lan(), TestSigner(node(byte)), start, now, &mut rng).unwrap();
        let mut local = TestNode { swim, rng, now };
        if byte != 0 {
            local.swim.handle(now, Input::Contact(node(0)), &mut local.rng);
        }
        let index = usize::from(byte);
        match self.nodes.get_mut(index) {
            Some(former) => *former = local,
            None => self.nodes.push(local),
        }
    }

    fn run(&mut self, time: Duration) {
        let step = Duration::from_millis(20);
        for _ in 0..time.as_millis() / step.as_millis() {
            self.nodes.iter_mut().for_each(|node| node.pass(step));
            self.deliver();
        }
    }

    fn deliver(&mut self) {
        for from in 0..self.nodes.len() {
            let is_cut = |byte: u8| self.cut_off.contains(&byte);
            for output in self.nodes[from].outputs() {
                let Output::Send { to, bytes, .. } = output else { continue };
                let (from, to) = (from as u8, to.0[0]);
                *self.sent.entry(to).or_default() += usize::from(!is_cut(from));
                if is_cut(from) || is_cut(to) {
                    continue;
                }
                let receiver = &mut self.nodes[usize::from(to)];
                let input = Input::Received { from: node(from), bytes };
                receiver.swim.handle(receiver.now, input, &mut receiver.rng);
            }
        }
    }

    fn forget(&mut self, at: usize, byte: u8) -> Result<(), ForgetError> {
        let local = &mut self.nodes[at];
        local.swim.forget(local.now, node(byte))
    }

    fn standing(&self, at: usize, byte: u8) -> Option<MemberStatus> {
        self.nodes[at].swim.member(node(byte)).map(Member::status)
    }

    /// Checks what each connected node thinks of each other node.
    fn check(&self, what: &str, is_fine: impl Fn(u8, Option<MemberStatus>) -> bool) {
        for at in (0..self.nodes.len()).filter(|at| !self.cut_off.contains(&(*at as u8))) {
            for byte in (0..self.nodes.len() as u8).filter(|byte| usize::from(*byte) != at) {
                let standing = self.standing(at, byte);
                assert!(is_fine(byte, standing), "{what}: {at} has {standing:?} for {byte}");
            }
        }
    }

    fn check_forgotten(&self, forgotten: u8) {
        self.check("it is forgotten", |byte, standing| (byte == forgotten) == standing.is_none());
    }
}

#[test]
fn a_forgotten_member_is_contacted_by_no_member_any_more() {
    check_forget(MemberStatus::Failed);
    check_forget(MemberStatus::Left);
}

fn check_forget(status: MemberStatus) {
    let mut cluster = Cluster::new(9);
    if status == MemberStatus::Left {
        let leaver = &mut cluster.nodes[8];
        leaver.swim.handle(leaver.now, Input::Leave(SECOND), &mut leaver.rng);
        cluster.run(5 * SECOND);
    }
    cluster.cut_off = vec![8];
    cluster.run(60 * SECOND);
    assert_eq!(cluster.standing(3, 8), Some(status));
    assert_eq!(cluster.forget(1, 8), Ok(()));
    cluster.run(3 * SECOND);
    cluster.check_forgotten(8);

    cluster.sent.clear();
    cluster.run(120 * SECOND);
    cluster.check_forgotten(8);
    assert_eq!(cluster.sent.get(&8), None, "nothing is sent to it");
    assert!(cluster.nodes.iter().all(|node| node.swim.forget_queue.is_empty()));
    assert_eq!(cluster.forget(1, 8), Ok(()), "again changes nothing");
    cluster.run(3 * SECOND);
    cluster.check_forgotten(8);
}

#[test]
fn a_member_that_was_away_learns_who_was_forgotten() {
    for away_knows_it_alive in [false, true] {
        let mut cluster = Cluster::new(6);
        cluster.cut_off = if away_knows_it_alive { vec![4, 5] } else { vec![5] };
        cluster.run(60 * SECOND);
        cluster.cut_off = vec![4, 5];
        cluster.run(60 * SECOND);
        assert_eq!(cluster.forget(0, 5), Ok(()));
        cluster.run(5 * SECOND);
        assert!(cluster.standing(4, 5).is_some());

        cluster.cut_off = vec![5];
        cluster.run(120 * SECOND);
        cluster.check_forgotten(5);
    }
}

#[test]
fn a_node_that_starts_again_or_was_unreachable_is_no_longer_forgotten() {
    for restarts in [true, false] {
        let mut cluster = Cluster::new(6);
        cluster.cut_off = vec![5];
        cluster.run(60 * SECOND);
        assert_eq!(cluster.forget(0, 5), Ok(()));
        cluster.run(5 * SECOND);
        cluster.check_forgotten(5);

        cluster.cut_off.clear();
        if restarts {
            cluster.start(5, 2);
        }
        cluster.run(60 * SECOND);
        cluster.check("it is back", |_, standing| standing == Some(MemberStatus::Alive));
    }
}

#[test]
fn a_node_that_is_forgotten_while_it_leaves_does_not_send_its_record_without_end() {
    let mut cluster = Cluster::new(2);
    let leaver = &mut cluster.nodes[1];
    leaver.swim.handle(leaver.now, Input::Leave(SECOND), &mut leaver.rng);
    let record = encode_record(leaver.swim.own());
    cluster.deliver();
    assert_eq!(cluster.forget(0, 1), Ok(()));
    cluster.deliver();

    cluster.sent.clear();
    cluster.nodes[0].learn(1, &[record]);
    (0..100).for_each(|_| cluster.deliver());
    assert_eq!(cluster.sent, [(1, 1)].into(), "it is informed once, and does not reply");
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

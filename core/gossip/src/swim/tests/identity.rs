//! Tests of restarts and wrong clocks.

mod key_conflicts;

use super::*;

const HOUR: i64 = 3600;
const DAY: i64 = 24 * HOUR;

#[test]
fn a_node_whose_clock_was_set_back_is_a_member_again_after_a_restart() {
    for (first, second) in
        [(0, -3), (0, -10), (0, -2 * HOUR), (10, 0), (5 * HOUR, 0), (20 * HOUR, -HOUR)]
    {
        let mut world = World::new(4, Config::lan(), 1);
        let at = world.start(7, 7, first, Some(0));
        world.pass(20 * SECOND);
        world.assert_agreement();
        let at = world.restart(at, second);
        world.pass(5 * SECOND);
        assert!(world.processes[at].is_running(), "{first} {second}");
        assert!(!world.processes.iter().any(TestProcess::reports_conflict), "{first} {second}");
        world.assert_stable();
    }
}

#[test]
fn starts_that_find_the_same_former_record_continue_in_different_epochs() {
    let mut world = World::new(2, Config::lan(), 1);
    let former = [world.processes[1].swim.own().clone()];
    let mut at = 1;
    let epochs = [(); 2].map(|()| {
        at = world.restart(at, -2 * HOUR);
        world.replay(at, node(0), &former);
        world.processes[at].swim.own().version.epoch
    });
    assert!(epochs.iter().all(|epoch| *epoch > former[0].version.epoch));
    assert_ne!(epochs[0], epochs[1]);
}

#[test]
fn a_node_whose_clock_was_set_back_returns_after_it_was_declared_failed() {
    let mut world = World::new(4, Config::lan(), 1);
    world.stop(3, ProcessState::Ended);
    world.pass(60 * SECOND);
    assert!(world.processes[0].events.iter().any(|event| matches!(event, Event::Failed { .. })));
    world.restart(3, -2 * HOUR);
    world.pass(5 * SECOND);
    world.assert_stable();
}

#[test]
fn a_node_that_all_others_forgot_while_it_slept_returns() {
    let config = Config {
        probe_interval: 30 * SECOND,
        probe_timeout: 10 * SECOND,
        exchange_interval: Some(600 * SECOND),
        heal_interval: Some(60 * SECOND),
        ..Config::lan()
    };
    let mut world = World::new(4, config, 1);
    world.sleep(3, 25 * 3600 * SECOND);
    for other in &world.processes[..3] {
        assert!(other.swim.member(node(3)).is_none(), "it was forgotten");
    }
    world.pass(180 * SECOND);
    world.assert_agreement();
    world.pass(3600 * SECOND);
    world.assert_agreement();
}

#[test]
fn a_node_whose_clock_is_off_by_days_is_accepted_once_it_has_authenticated_itself() {
    for ahead in [-3 * DAY, 3 * DAY] {
        let mut world = World::new(4, Config::lan(), 1);
        let at = world.start(7, 7, ahead, Some(0));
        world.pass(10 * SECOND);
        world.assert_stable();

        // Without a conn its record may be a replay.
        let (node, record) = (world.processes[at].node(), world.processes[at].swim.own().clone());
        world.stop(at, ProcessState::Ended);
        let newcomer = world.start(8, 8, 0, None);
        world.replay(newcomer, self::node(0), &[record]);
        assert!(world.processes[newcomer].swim.member(node).is_none());
    }
}

#[test]
fn a_clock_that_is_set_while_a_node_runs_changes_nothing_for_the_others() {
    let mut world = World::new(4, Config::lan(), 1);
    for by in [-2 * HOUR, 5 * DAY, -3 * DAY] {
        world.set_clock(2, by);
        world.pass(5 * SECOND);
        world.assert_stable();
    }
}

#[test]
fn a_rumor_from_before_the_first_contact_arrives_although_its_epoch_was_replaced() {
    let mut world = World::new(4, Config::lan(), 1);
    let at = world.restart(3, -2 * HOUR);
    let now = world.time_of(at);
    let rumors: [&[u8]; 3] = [b"a short one", &[1; 5000], b"another short one"];
    for rumor in rumors {
        world.processes[at].swim.broadcast(now, Bytes::copy_from_slice(rumor)).unwrap();
    }
    let epoch = world.processes[at].swim.own().version.epoch;
    world.pass(10 * SECOND);
    assert!(epoch < world.processes[at].swim.own().version.epoch, "it was replaced");
    for process in &world.processes[..3] {
        let mut received: Vec<_> = process.rumors.iter().map(|rumor| rumor.number).collect();
        received.sort_unstable();
        assert_eq!(received, [1, 2, 3]);
        for rumor in &process.rumors {
            assert_eq!(rumor.bytes, rumors[rumor.number as usize - 1]);
        }
    }
    // It goes on counting.
    let now = world.time_of(at);
    let id = world.processes[at].swim.broadcast(now, Bytes::new()).unwrap();
    world.pass(5 * SECOND);
    assert_eq!(id.number, 4);
    assert!(world.processes[..3].iter().all(|process| process.rumors.len() == 4));
}

#[test]
fn the_first_node_of_a_cluster_is_found_again_after_it_has_left() {
    for (away, ahead) in [(5, 0), (480, 0), (5, -2 * HOUR)] {
        let mut world = World::new(4, Config::lan(), 1);
        world.handle(0, Input::Leave(5 * SECOND));
        world.pass(away * SECOND);
        assert!(!world.processes[0].is_running());
        assert_eq!(world.processes[0].join, None, "it has no address to join");
        world.restart(0, ahead);
        world.pass(30 * SECOND);
        world.assert_stable();
    }
}

#[test]
fn two_restarted_nodes_do_not_send_each_other_their_former_records_without_end() {
    let mut world = World::new(2, Config::lan(), 1);
    let former = [0, 1].map(|at| world.processes[at].swim.own().clone());
    let [one, other] = [0, 1].map(|at| world.restart(at, 0));
    // Each learns of the other's former start from a third member, and then they meet.
    world.replay(one, node(2), &former[1..]);
    world.replay(other, node(2), &former[..1]);
    world.connect(one, other);
    world.in_flight.clear();
    world.sent_kinds.clear();
    // The announcement of a join would bring the new record, and so end the exchange.
    world.processes.iter_mut().for_each(|process| process.is_deaf = true);
    world.send(one, node(1), Via::Packet, encode_body(&Body::Gossip).freeze());
    (0..100).for_each(|_| world.deliver_next());
    let sent = world.sent_kinds[&network::GOSSIP];
    assert_eq!(sent, 2, "the first message, and one former record in reply");
    world.processes.iter_mut().for_each(|process| process.is_deaf = false);
    world.pass(5 * SECOND);
    world.assert_stable();
}

#[test]
fn two_nodes_whose_clocks_were_set_back_learn_their_former_records_from_each_other() {
    let mut world = World::new(2, Config::lan(), 1);
    let former = [0, 1].map(|at| world.processes[at].swim.own().clone());
    let [one, other] = [0, 1].map(|at| world.restart(at, -2 * HOUR));
    world.replay(one, node(2), &former[1..]);
    world.replay(other, node(2), &former[..1]);
    world.pass(5 * SECOND);
    world.assert_stable();
}

//! Leaves: members report them, and the leaving node knows how many confirmed.

use rumormill_gossip::{Config, Event, Input, LeaveReport};
use rumormill_testkit::quick_or_full;

use rumormill_simulator::network::{Net, SECOND, id};

fn has_left(net: &Net, at: usize) -> bool {
    net.hosts[at].left.is_some() && net.is_gone(at)
}

#[test]
fn a_leave_is_confirmed_and_reported_by_all() {
    for seed in 0..quick_or_full(6, 50) {
        let mut net = Net::settled(seed, 30, Config::lan());
        net.link.loss = if seed % 2 == 0 { 0.0 } else { 0.2 };
        let leavers = [3, 7, 11];
        leavers.iter().for_each(|at| net.input(*at, Input::Leave(10 * SECOND)));
        let all_left = |net: &Net| leavers.iter().all(|at| has_left(net, *at));
        assert!(net.run_until(12 * SECOND, all_left).is_some(), "seed {seed}");
        net.run(30 * SECOND);
        assert!(net.is_converged(), "seed {seed}");
        for at in leavers {
            let report = net.hosts[at].left.unwrap();
            let LeaveReport { asked, confirmed, live, .. } = report;
            // Members that were asked and leave themselves do not count.
            let is_true = confirmed <= asked && (14..=16).contains(&asked) && 27 <= live;
            assert!(report.is_success() && is_true, "seed {seed}: {report:?}");
            let left = net.count(|event| *event == Event::Left(id(at)));
            let failed =
                net.count(|event| matches!(event, Event::Failed { node, .. } if *node == id(at)));
            assert!(27 <= left && failed == 0, "seed {seed}: {left} left, {failed} failed");
        }
    }
}

#[test]
fn a_node_without_members_leaves_at_once() {
    let mut net = Net::new(1, 1, Config::lan());
    net.input(0, Input::Leave(SECOND));
    let report = net.hosts[0].left.unwrap();
    assert_eq!((report.asked, report.confirmed, report.live), (0, 0, 0));
    assert!(report.is_success() && net.hosts[0].swim.is_over());
}

#[test]
fn an_unconfirmed_leave_ends_at_its_timeout() {
    let mut net = Net::settled(1, 5, Config::lan());
    net.hosts[2].partition = 1;
    net.input(2, Input::Leave(3 * SECOND));
    let time = net.run_until(9 * SECOND, |net| net.hosts[2].left.is_some());
    assert_eq!(time, Some(3 * SECOND));
    let report = net.hosts[2].left.unwrap();
    assert_eq!(
        (report.asked, report.confirmed, report.live, report.is_success()),
        (4, 0, 4, false)
    );
}

#[test]
fn a_member_that_left_can_join_again() {
    let mut net = Net::settled(1, 5, Config::lan());
    net.input(2, Input::Leave(3 * SECOND));
    assert!(net.run_until(9 * SECOND, |net| has_left(net, 2)).is_some());
    net.restart(2);
    net.join(2, 0);
    assert!(net.run_until(5 * SECOND, Net::is_converged).is_some());
    assert_eq!(net.count(|event| *event == Event::Returned(id(2))), 4);
}

#[test]
fn leaving_during_a_suspicion_beats_the_failure() {
    for seed in 0..20 {
        let mut net = Net::settled(seed, 10, Config::lan());
        net.pause(4);
        net.run(3 * SECOND);
        net.resume(4);
        net.input(4, Input::Leave(5 * SECOND));
        assert!(net.run_until(9 * SECOND, |net| has_left(net, 4)).is_some(), "seed {seed}");
        net.run(30 * SECOND);
        assert_eq!(net.count(|event| *event == Event::Left(id(4))), 9, "seed {seed}");
    }
}

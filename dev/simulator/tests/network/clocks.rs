//! Clocks that are wrong, are set, or stand still while a machine sleeps.

use std::time::Duration;

use rumormill_gossip::{Config, Event};
use rumormill_testkit::quick_or_full;

use rumormill_simulator::network::{Asleep, Net, SECOND, id};

const HOUR: i64 = 3600;

fn check(net: &mut Net, what: &str) {
    let time = net.run_until(10 * SECOND, Net::is_converged);
    assert!(time.is_some(), "not all are members: {what}");
}

#[test]
fn a_node_that_restarts_with_a_wrong_clock_is_a_member_within_seconds() {
    for by_seconds in [-3, -10, -2 * HOUR, -25 * HOUR, 3, 2 * HOUR, 25 * HOUR, 720 * HOUR] {
        let mut net = Net::settled(1, 6, Config::lan());
        net.set_clock(3, by_seconds);
        net.crash(3);
        net.run(SECOND);
        net.restart(3);
        net.join(3, 0);
        check(&mut net, &format!("one clock is off by {by_seconds} s"));
        // The clock is put right, first while the node runs, and then it restarts.
        net.set_clock(3, -by_seconds);
        net.run(2 * SECOND);
        net.crash(3);
        net.restart(3);
        net.join(3, 0);
        check(&mut net, &format!("after {by_seconds} s, the clock was put right"));
    }
}

#[test]
fn clocks_that_drift_apart_make_no_member_fail() {
    let mut net = Net::settled(1, 8, Config::lan());
    (0..8).for_each(|at| net.set_drift(at, 1000 * (at as i32 - 4)));
    net.run(600 * SECOND);
    assert_eq!(net.count(|event| matches!(event, Event::Suspected { .. })), 0);
    assert!(net.is_converged());
}

#[test]
fn a_machine_that_slept_for_longer_than_members_are_kept_returns() {
    for monotonic in [Asleep::StandsStill, Asleep::GoesOn] {
        // Few probes, since the others are awake all the time.
        let mut net = Net::settled(1, 3, Config { probe_interval: 20 * SECOND, ..Config::wan() });
        net.sleep(2, monotonic);
        net.run(Duration::from_secs(25 * 3600));
        assert!(net.hosts[0].swim.member(id(2)).is_none(), "it is forgotten");
        net.resume(2);
        let time = net.run_until(60 * SECOND, Net::is_converged);
        assert!(time.is_some(), "{monotonic:?}");
    }
}

#[test]
fn replayed_records_of_a_forgotten_node_do_not_bring_it_back() {
    let mut forgotten = 0;
    for seed in 0..10 {
        let mut net = Net::settled(seed, 6, Config::lan());
        (0..3).for_each(|_| {
            net.crash(3);
            net.restart(3);
            net.join(3, 0);
            net.run(SECOND);
        });
        net.crash(3);
        net.run(60 * SECOND);
        net.sleep_all(Duration::from_secs(25 * 3600));
        net.run(120 * SECOND);
        let mut others = net.hosts.iter().filter(|host| host.is_up);
        // Now and then the clocks of all machines stand still while they sleep.
        forgotten += usize::from(others.any(|host| host.swim.member(id(3)).is_none()));
        // A new node has never known it. Its clock has to show the time that the others have slept.
        let joiner = net.add();
        net.crash(joiner);
        net.set_clock(joiner, 25 * 3600);
        net.restart(joiner);
        net.join(joiner, 0);
        net.run(5 * SECOND);
        let newest = net.hosts[3].swim.own().version;
        net.log.clear();
        net.replay_records(3, 1, newest, SECOND / 2);
        net.run(10 * SECOND);
        assert!(net.is_gone(3) && 0 < net.coverage.get("replayed"), "seed {seed}");
        assert_eq!(net.count(|event| *event == Event::Joined(id(3))), 0, "seed {seed}");
    }
    assert!(forgotten >= 7, "some members have forgotten it in only {forgotten} runs");
}

#[test]
fn a_cluster_returns_whose_machines_all_slept() {
    for seed in 0..quick_or_full(2, 10) {
        let mut net = Net::settled(seed, 6, Config::lan());
        net.sleep_all(Duration::from_secs(25 * 3600));
        net.run(SECOND);
        check(&mut net, "all machines slept");
        net.run(60 * SECOND);
        assert!(net.is_converged(), "seed {seed}");
    }
}

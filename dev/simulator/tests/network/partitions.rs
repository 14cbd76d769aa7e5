//! Clusters merge again after a partition.

use rumormill_gossip::{Config, Event};
use rumormill_testkit::quick_or_full;

use rumormill_simulator::network::{Net, SECOND};

fn partition(net: &mut Net, size: usize) {
    net.hosts.iter_mut().skip(size).for_each(|host| host.partition = 1);
}

fn heal(net: &mut Net) {
    net.hosts.iter_mut().for_each(|host| host.partition = 0);
}

fn check(seed: u64, size: usize, minority: usize, seconds: u32) {
    let mut net = Net::settled(seed, size, Config::lan());
    partition(&mut net, size - minority);
    net.run(seconds * SECOND);
    assert!(0 < net.count(|event| matches!(event, Event::Failed { .. })), "they were not parted");
    heal(&mut net);
    let time = net.run_until(30 * SECOND, Net::is_converged);
    assert!(time.is_some(), "seed {seed}: {size} are not one again");
    net.run(60 * SECOND);
    assert!(net.is_converged(), "seed {seed}: not for long");
}

#[test]
fn halves_find_each_other_again() {
    (0..quick_or_full(4, 20)).for_each(|seed| check(seed, 10, 5, 120));
    (0..quick_or_full(0, 2)).for_each(|seed| check(seed, 60, 30, 240));
}

#[test]
fn a_member_that_was_alone_finds_the_others_again() {
    (0..quick_or_full(4, 20)).for_each(|seed| check(seed, 10, 1, 120));
}

#[test]
fn a_node_that_joins_one_half_is_known_to_both() {
    for seed in 0..10 {
        let mut net = Net::settled(seed, 10, Config::lan());
        partition(&mut net, 5);
        net.run(60 * SECOND);
        let joiner = net.add();
        net.join(joiner, 0);
        net.run(90 * SECOND);
        heal(&mut net);
        assert!(net.run_until(30 * SECOND, Net::is_converged).is_some(), "seed {seed}");
    }
}

//! The tree of rumors: how fast it is despite faults, and what a malicious member can do to it.

use std::time::Duration;

use bytes::Bytes;
use rumormill_gossip::{Config, RumorId};
use rumormill_simulator::network::{Net, SECOND, id};

const SIZE: usize = 64;
const MILLISECOND: Duration = Duration::from_millis(1);
/// The kind of a forward, and where its bound is: docs/reference/wire.md, "The tree".
const FORWARD: u8 = 48;
const BOUND: std::ops::Range<usize> = 6..14;

fn cluster(seed: u64) -> Net {
    let mut net = Net::settled(seed, SIZE, Config::lan());
    net.link.delay = MILLISECOND;
    net.captured.clear();
    net
}

/// Lets the first eight hosts broadcast, and checks that all running ones have the rumors in time.
#[track_caller]
fn check_reach(net: &mut Net, timeout: Duration) {
    let ids: Vec<RumorId> =
        (0..8).map(|at| net.broadcast(at, vec![7; 256]).expect("within the quota")).collect();
    net.run(timeout);
    assert!(ids.iter().all(|id| net.reached_all(*id).is_some()));
    assert!(net.hosts.iter().all(|host| host.gaps.is_empty()));
}

fn forwarded(net: &Net) -> usize {
    net.hosts.iter().map(|host| host.swim.counters().forwarded as usize).sum()
}

/// Lets the first host broadcast a rumor that no other host gets. Returns one of its forwards.
fn intercept(net: &mut Net) -> (RumorId, Bytes) {
    (net.hosts[0].partition, net.captured) = (1, Vec::new());
    let rumor = net.broadcast(0, vec![7; 256]).expect("within the quota");
    net.run(2 * MILLISECOND);
    net.hosts[0].partition = 0;
    let (_, forward) =
        net.captured.iter().find(|(_, bytes)| bytes[1] == FORWARD).expect("a forward");
    (rumor, forward.clone())
}

/// Returns a forward whose bound is the position of a host.
fn with_bound(forward: &[u8], host: usize) -> Bytes {
    let mut forward = forward.to_vec();
    forward[BOUND].copy_from_slice(&id(host).0[..8]);
    forward.into()
}

#[test]
fn each_member_gets_one_copy_within_a_few_hops() {
    for seed in 1..=4 {
        let mut net = cluster(seed);
        // Three hops, each of at most 1.5 times the mean delay.
        check_reach(&mut net, 9 * MILLISECOND / 2);
        net.run(5 * SECOND);
        assert_eq!(forwarded(&net), 8 * (SIZE - 1));
    }
}

#[test]
fn lost_forwards_are_sent_again() {
    let mut net = cluster(2);
    (net.link.loss, net.stream_loss) = (0.1, 0.1);
    net.run(20 * SECOND);
    check_reach(&mut net, SECOND);
}

#[test]
fn the_next_member_takes_over_for_a_forwarder_that_has_crashed_or_is_paused() {
    let mut net = cluster(3);
    (50..57).for_each(|at| net.crash(at));
    (57..60).for_each(|at| net.pause(at));
    check_reach(&mut net, 500 * MILLISECOND);
    assert!(net.hosts.iter().any(|host| host.swim.counters().takeovers > 0));
    // Forwarders that are known to be silent cost no time again.
    check_reach(&mut net, 8 * MILLISECOND);
    (57..60).for_each(|at| net.resume(at));
    net.run(10 * SECOND);
    assert!((57..60).all(|at| net.hosts[at].rumors.len() == 16));
}

#[test]
fn forwarders_that_ack_and_drop_cost_time_and_no_rumor() {
    let mut net = cluster(4);
    (44..SIZE).for_each(|at| net.hosts[at].withholds = true);
    check_reach(&mut net, 15 * SECOND);
    assert!(net.hosts.iter().any(|host| host.swim.counters().repair_requests > 0));
}

#[test]
fn a_narrow_bound_does_not_keep_a_forwarder_from_serving_its_range() {
    let mut net = cluster(5);
    let rumor = net.broadcast(0, vec![7; 256]).expect("within the quota");
    let (_, forward) = net.captured[0].clone();
    // The attacker is faster than the tree, and gives half of the members an empty range.
    for at in (2..SIZE).step_by(2) {
        net.receive(at, 1, with_bound(&forward, at));
    }
    net.run(5 * MILLISECOND);
    assert!(net.reached_all(rumor).is_some());
}

#[test]
fn wide_bounds_and_replays_deliver_nothing_twice_and_cause_bounded_traffic() {
    let mut net = cluster(6);
    let (rumor, forward) = intercept(&mut net);
    let mut by_position: Vec<usize> = (0..SIZE).collect();
    by_position.sort_by_key(|at| id(*at));
    // Each member is made responsible for the whole ring. The network panics at a second delivery.
    let mut attack = |net: &mut Net, forward: &[u8]| {
        let before = forwarded(net);
        for _ in 0..SIZE {
            by_position.rotate_left(1);
            let (at, last) = (by_position[0], by_position[SIZE - 1]);
            if at != 1 {
                net.receive(at, 1, with_bound(forward, last));
            }
        }
        net.run(SECOND);
        forwarded(net) - before
    };
    let copies = attack(&mut net, &forward);
    assert!(copies <= 16 * SIZE, "{copies}");
    assert!(net.reached_all(rumor).is_some());
    assert_eq!(attack(&mut net, &forward), 0, "each part of the ring is served once");

    net.captured.clear();
    net.broadcast(0, vec![8; 256]).unwrap();
    let (_, later) = net.captured[0].clone();
    net.run(11 * SECOND);
    assert_eq!(
        attack(&mut net, &later),
        0,
        "a batch that is kept is passed on only while it is new"
    );
    net.run(200 * SECOND);
    assert_eq!(attack(&mut net, &later), 0, "its number is remembered longer than the batch");
}

#[test]
fn an_altered_forward_is_neither_delivered_nor_passed_on() {
    let mut net = cluster(7);
    let (_, forward) = intercept(&mut net);
    let (mut altered, before) = (with_bound(&forward, 0).to_vec(), forwarded(&net));
    altered[100] ^= 1;
    net.receive(2, 1, altered.into());
    let host = &net.hosts[2];
    assert_eq!((host.swim.counters().forged, host.rumors.len(), forwarded(&net)), (1, 0, before));
}

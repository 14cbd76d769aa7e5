//! Tests of the dials and packets that a node spares in a large cluster, or while it is starved.

use std::collections::BTreeSet;

use rumormill_endpoint::{Features, flow::FlowStatus};

use super::large::with_features;
use super::*;
use crate::{
    detector::neighbors::{MAX_NEIGHBORS, closest},
    signed::batch::Entry,
};

/// Conns in a local network, to the members up to this one.
struct UpTo(u8);

impl Conns for UpTo {
    fn is_responsive(&self, peer: NodeId) -> bool {
        peer <= node(self.0)
    }

    fn forwards_to(&self, peer: NodeId) -> Option<FlowStatus> {
        let mut status = FlowStatus::default();
        status.has_progress = true;
        self.is_responsive(peer).then_some(status)
    }
}

type Sent = Vec<(u8, Via, Message)>;

/// Returns a node that is not new any more, and has conns to the members up to `connected`.
fn settled(others: u8, connected: u8) -> TestNode {
    let mut local = TestNode::new(others, Config::lan());
    run(&mut local, 40, others);
    local.swim.conns = Arc::new(UpTo(connected));
    local
}

/// Lets seconds pass, in which the members up to `running` ack pings.
fn run(local: &mut TestNode, seconds: usize, running: u8) -> Sent {
    let mut all = Vec::new();
    for _ in 0..10 * seconds {
        local.pass(SECOND / 10);
        for (to, via, message) in local.sent() {
            if let (Body::Ping { number, .. }, true) = (&message.body, to <= running) {
                local.receive(to, &Body::Ack { number: *number, digest: local.swim.digest() }, &[]);
            }
            all.push((to, via, message));
        }
    }
    all
}

fn starve(local: &mut TestNode) {
    for _ in 0..3 {
        local.now = local.swim.deadline().unwrap().max(local.now) + SECOND;
        local.swim.wake(local.now, &mut local.rng);
    }
    local.outputs();
}

/// Gives the node a reason for a sweep.
fn doubt(local: &mut TestNode) {
    local.swim.sweeper.probe_failed(3, 1);
    local.swim.wake(local.now, &mut local.rng);
}

fn receivers(sent: &Sent, is_wanted: impl Fn(&Body) -> bool) -> Vec<u8> {
    sent.iter().filter(|(.., message)| is_wanted(&message.body)).map(|(to, ..)| *to).collect()
}

fn pinged(sent: &Sent) -> BTreeSet<u8> {
    receivers(sent, |body| matches!(body, Body::Ping { .. })).into_iter().collect()
}

#[test]
fn from_18_members_on_neither_gossip_nor_a_helper_dials() {
    for (others, dials) in [(16, true), (17, false)] {
        let mut local = settled(others, 3);
        local.learn(1, &[accusation(AccusationKind::Suspect, 9, FIRST, 1)]);
        local.receive(1, &Body::PingRequest { number: 1, target: node(9) }, &[]);
        assert_eq!(pinged(&local.sent()).contains(&9), dials);
        let gossiped = receivers(&run(&mut local, 2, others), |body| *body == Body::Gossip);
        assert_eq!(*gossiped.iter().max().unwrap() > 3, dials);
    }
}

#[test]
fn from_34_members_on_a_backlog_of_updates_wakes_one_member_in_a_turn() {
    for (others, woken) in [(32, 3), (33, 1)] {
        let mut local = settled(others, others);
        let records: Vec<_> = (1..=others).map(|byte| encode_record(&record(byte, 1, 2))).collect();
        local.learn(1, &records);
        local.swim.gossip(local.now, &mut local.rng);
        let packets = receivers(&local.sent(), |body| *body == Body::Gossip);
        assert_eq!((packets.len(), BTreeSet::from_iter(packets).len()), (3, woken));
    }
}

#[test]
fn a_joiner_gossips_with_members_that_probe_it_but_not_with_its_seed() {
    let mut local = TestNode::new(0, Config::lan());
    let by_distance = closest((1..=100).map(node).collect(), node(0), 100);
    // Neither is a neighbor.
    let [seed, prober] = [98, 99].map(|place| by_distance[place].0[0]);
    let records = |n| Vec::from_iter((1..=100).map(|byte| encode_record(&record(byte, 1, n))));
    local.receive(seed, &Body::State { wanted: Vec::new() }, &records(1));
    local.receive(prober, &Body::Ping { number: 1, via: Via::Packet }, &records(2));
    let gossiped = receivers(&run(&mut local, 10, 100), |body| *body == Body::Gossip);
    assert_eq!([seed, prober].map(|member| gossiped.contains(&member)), [false, true]);
}

#[test]
fn only_a_starved_node_exchanges_state_once_after_a_series_of_joins() {
    for is_starved in [false, true] {
        let mut local = settled(20, 30);
        local.swim.timers.exchange = None;
        if is_starved {
            starve(&mut local);
        }
        for joiner in 21..=25 {
            local.pass(SECOND / 2);
            local.learn(1, &[encode_record(&record(joiner, 1, 1))]);
        }
        let asked =
            receivers(&run(&mut local, 3, 30), |body| matches!(body, Body::StateRequest(_)));
        assert_eq!(asked.len(), usize::from(is_starved));
    }
}

#[test]
fn most_helpers_have_their_target_as_a_neighbor() {
    let mut local = settled(100, 100);
    let all: Vec<_> = (0..=100).map(node).collect();
    let mut dials = 0;
    for target in &all[1..] {
        let neighbors = closest(all.clone(), *target, MAX_NEIGHBORS + 1);
        let helpers = local.swim.membership().helpers(3, *target, &mut local.rng);
        dials += 3 - helpers.iter().filter(|helper| neighbors.contains(helper)).count();
    }
    assert!(dials < 30, "{dials} of 300");
}

#[test]
fn exchanges_in_turn_reach_beyond_the_neighbors() {
    let mut local = settled(100, 100);
    (0..20).for_each(|_| local.swim.exchange_in_turn(&mut local.rng));
    let sent = local.sent();
    assert!(sent.iter().any(|(to, ..)| !local.swim.prober.neighbors().contains(&node(*to))));
}

#[test]
fn only_a_node_with_few_members_joins_an_unknown_prober() {
    for (others, requests) in [(0, 1), (7, 1), (8, 0)] {
        let mut local = TestNode::new(others, Config::lan());
        local.receive(99, &Body::Ping { number: 1, via: Via::Packet }, &[]);
        assert_eq!(
            receivers(&local.sent(), |body| matches!(body, Body::StateRequest(_))).len(),
            requests
        );
    }
}

#[test]
fn a_new_member_of_many_sends_no_checks_that_would_wait_for_dials() {
    for (others, age, checks) in [(16, 0, true), (17, 0, false), (17, 40, true)] {
        let mut local = TestNode::new(others, Config::lan());
        local.swim.set_degradation(true, local.now);
        run(&mut local, age, others);
        local.learn(1, &[accusation(AccusationKind::Suspect, 0, FIRST, 1)]);
        let sent = run(&mut local, 2, others);
        let checked = receivers(&sent, |body| matches!(body, Body::Check { .. }));
        assert_eq!(!checked.is_empty(), checks, "{others} {age}");
    }
}

#[test]
fn a_wide_sweep_leaves_its_dials_to_witnesses_and_asks_them_twice() {
    let mut local = settled(100, 40);
    doubt(&mut local);
    let sent = run(&mut local, 6, 40);
    let is_far = |to: &u8| *to > 40 && !local.swim.prober.neighbors().contains(&node(*to));
    assert_eq!(pinged(&sent).into_iter().filter(is_far).count(), 0);
    let far = (1..=100).find(is_far).unwrap();
    let is_about_it =
        |body: &Body| matches!(body, Body::PingRequest { target, .. } if *target == node(far));
    assert_eq!(receivers(&sent, is_about_it).len(), 2);
    assert_eq!(local.standing(far), MemberStatus::Suspected);
}

#[test]
fn a_doubt_causes_no_sweep_right_after_a_join() {
    for (seconds, sweeps) in [(1, false), (40, true)] {
        let mut local = TestNode::new(20, Config::lan());
        run(&mut local, seconds, 20);
        doubt(&mut local);
        assert_eq!(local.swim.sweeper.current.is_some(), sweeps, "{seconds}");
    }
}

#[test]
fn a_starved_node_with_few_witnesses_sweeps_only_its_neighbors() {
    for (is_starved, members) in [(false, 100), (true, MAX_NEIGHBORS)] {
        let mut local = settled(100, 5);
        if is_starved {
            starve(&mut local);
        }
        doubt(&mut local);
        assert_eq!(pinged(&run(&mut local, 3, 5)).len(), members);
    }
}

#[test]
fn only_a_starved_node_resumes_its_sweep_after_a_pause() {
    for is_starved in [false, true] {
        let mut local = settled(20, 20);
        if is_starved {
            starve(&mut local);
        }
        doubt(&mut local);
        assert!(local.swim.sweeper.current.is_some());
        local.swim.handle_pause(local.now + 2 * SECOND);
        assert_eq!(local.swim.sweeper.current.is_some(), is_starved);
    }
}

#[test]
fn from_18_members_on_joins_are_left_to_an_exchange_that_is_ahead() {
    for (others, is_gossiped) in [(16, true), (17, false)] {
        let mut local = settled(others - 2, others);
        let joins = [others - 1, others].map(|joiner| encode_record(&record(joiner, 1, 1)));
        local.receive(1, &Body::State { wanted: Vec::new() }, &joins);
        let sent = run(&mut local, 2, others);
        let mut updates = sent.iter().flat_map(|(.., message)| &message.updates);
        assert_eq!(updates.any(|update| is_about(update, others)), is_gossiped);
    }
}

#[test]
fn from_18_members_on_a_starved_node_gossips_slowly_and_neither_dials_streams_nor_warns() {
    for (others, holds_back) in [(16, false), (17, true)] {
        let mut local = settled(others, others);
        starve(&mut local);
        assert_eq!(local.swim.is_cut_off_or_slow(local.now), holds_back);
        let records: Vec<_> = (1..=others).map(|byte| encode_record(&record(byte, 1, 2))).collect();
        local.learn(1, &records);
        let packets = receivers(&run(&mut local, 1, 0), |body| *body == Body::Gossip).len();
        assert_eq!(packets <= 9, holds_back, "{packets}");
        let is_over_stream = |body: &Body| matches!(body, Body::Ping { via: Via::Stream, .. });
        assert_eq!(receivers(&run(&mut local, 8, 0), is_over_stream).is_empty(), holds_back);
    }
}

#[test]
fn from_97_members_on_an_origin_sends_few_copies_even_in_a_local_network() {
    for (others, copies) in [(95, 95), (96, 10)] {
        let mut local = with_features(others, Features::SUPPORTED, Config::lan());
        local.swim.conns = Arc::new(UpTo(others));
        local.swim.publish(local.now, [Entry::new("topic".into(), Bytes::new())]).unwrap();
        assert_eq!(local.swim.counters().forwarded, copies);
    }
}

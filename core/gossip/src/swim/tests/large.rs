//! Tests of what keeps the cost of a node from growing with its cluster.

use std::collections::BTreeSet;

use rumormill_endpoint::Features;

use super::*;
use crate::{
    detector::neighbors::MAX_NEIGHBORS, members::ranges::RangeSums, message::StateRequest,
    pack_features,
};

/// Returns node 0 with the members from 1 to `others`, which have these features.
pub(super) fn with_features(others: u8, features: Features, config: Config) -> TestNode {
    let mut local = TestNode::new(0, config);
    for byte in 1..=others {
        let profile = Profile { addresses: vec![pack_features(features)], ..Profile::default() };
        local.learn(1, &[encode_record(&Record::sign(header(1, 1), profile, &signer(byte)))]);
    }
    local.outputs();
    local
}

/// Lets so many seconds pass, in which each ping over packets gets an ack with a wrong digest after
/// `delay` tenths of a second, and each one over a stream at once. Returns what was sent.
fn run(local: &mut TestNode, seconds: usize, delay: usize) -> Vec<(u8, Via, Message)> {
    let (mut all, mut acks) = (Vec::new(), Vec::new());
    for tenth in 0..10 * seconds {
        local.pass(Duration::from_millis(100));
        for (to, via, message) in local.sent() {
            if let Body::Ping { number, via } = message.body {
                acks.push((tenth + if via == Via::Packet { delay } else { 0 }, to, number));
            }
            all.push((to, via, message));
        }
        for (_, from, number) in acks.iter().filter(|(due, ..)| *due == tenth) {
            local.receive(*from, &Body::Ack { number: *number, digest: 0 }, &[]);
        }
    }
    all
}

fn targets(sent: &[(u8, Via, Message)], over: Via) -> BTreeSet<u8> {
    sent.iter().filter(|(_, via, _)| *via == over).map(|(to, ..)| *to).collect()
}

#[test]
fn packets_go_to_neighbors_and_exchanges_out_of_turn_to_few_members() {
    let config = Config { exchange_interval: Some(Duration::from_secs(1 << 30)), ..Config::lan() };
    let sent = run(&mut TestNode::new(200, config), 50, 0);
    // A new node also gossips with the member from which it has its members.
    assert_eq!((&targets(&sent, Via::Packet) - &BTreeSet::from([1])).len(), MAX_NEIGHBORS);
    let exchanges = sent.iter().filter(|(.., it)| matches!(it.body, Body::RangeSums(_))).count();
    assert!(exchanges > 20, "{exchanges}");
    assert_eq!(targets(&sent, Via::Stream).len(), 4);
}

#[test]
fn a_new_node_gossips_with_few_members_until_it_has_probed_the_others() {
    let mut local = TestNode::new(30, Config::lan());
    let sent = run(&mut local, 3, 0);
    assert!(sent.iter().filter(|(.., it)| matches!(it.body, Body::Gossip)).count() >= 16);
    assert!(targets(&sent, Via::Packet).len() <= 8, "{:?}", targets(&sent, Via::Packet));
    assert_eq!(targets(&run(&mut local, 60, 0), Via::Packet).len(), 30);
}

#[test]
fn probes_are_repeated_over_streams_if_packets_are_lost_and_not_if_they_are_late() {
    let streams = |delay| targets(&run(&mut TestNode::new(30, probes()), 30, delay), Via::Stream);
    assert_eq!(streams(7).len(), 1);
    assert!(streams(1000).len() > 25);
}

#[test]
fn only_a_large_table_is_compared_by_sums() {
    for (others, gets_sums) in [(200, true), (99, false)] {
        let sent = run(&mut with_features(others, Features::SUPPORTED, Config::lan()), 5, 0);
        let has = |is: fn(&Body) -> bool| sent.iter().any(|(.., message)| is(&message.body));
        assert_eq!(has(|body| matches!(body, Body::RangeSums(_))), gets_sums, "{others}");
        assert_eq!(has(|body| matches!(body, Body::StateRequest(_))), !gets_sums);
    }
}

#[test]
fn sums_are_answered_with_the_fingerprints_of_the_ranges_that_differ() {
    let mut local = TestNode::new(255, probes());
    local.learn(1, &[encode_record(&record(7, 1, 2))]);
    let fingerprints = |local: &TestNode| -> Vec<_> {
        local.swim.members().map(|member| (member.record.node, member.fingerprint)).collect()
    };
    let mut own = RangeSums::of(local.swim.local_state());
    fingerprints(&local).into_iter().for_each(|(node, fingerprint)| own.remove(node, fingerprint));
    assert_eq!(own, RangeSums::of(TestNode::new(0, probes()).swim.local_state()));
    let mut requested = |differing: &[u8]| -> Vec<_> {
        let mut sums = RangeSums::of(local.swim.local_state());
        differing.iter().for_each(|byte| sums.add(node(*byte), 1));
        local.outputs();
        local.receive(1, &Body::RangeSums(sums), &[]);
        let range = |(.., message): (u8, Via, Message)| match message.body {
            Body::StateRequest(it) => (it.first.0[0], it.last.0[0], it.fingerprints.len()),
            other => panic!("{other:?}"),
        };
        local.sent().into_iter().map(range).collect()
    };
    assert_eq!(requested(&[]), []);
    assert_eq!(requested(&[0, 101, 104, 255]), [(0, 3, 4), (100, 107, 8), (252, 255, 4)]);
    assert_eq!(requested(&(0..=255).step_by(6).collect::<Vec<_>>()), [(0, 255, 256)]);
}

#[test]
fn the_sums_of_ranges_are_these_bytes() {
    let mut sums = RangeSums::default();
    sums.add(node(4), 0x0102);
    let expected = [&[1, 30][..], &[0; 14], &[1, 2], &[0; 62 * 8]].concat();
    assert_eq!(encode_body(&Body::RangeSums(sums)), expected);
}

#[test]
fn only_the_latest_joins_are_gossiped() {
    let sent = run(&mut TestNode::new(200, Config::lan()), 20, 0);
    let is_gossiped =
        |byte: &u8| sent.iter().any(|(.., it)| it.updates.iter().any(|it| is_about(it, *byte)));
    assert!((1..=200).filter(is_gossiped).eq(137..=200));
}

#[test]
fn a_member_that_is_no_neighbor_is_probed_once_peers_have_long_lacked_it() {
    let pinged = |sent: &[(u8, Via, Message)]| -> BTreeSet<u8> {
        let pings = sent.iter().filter(|(.., it)| matches!(it.body, Body::Ping { .. }));
        pings.map(|(to, ..)| *to).collect()
    };
    for asks_for_it in [true, false] {
        let mut local = TestNode::new(60, Config::lan());
        let neighbors = local.swim.prober.random_members(MAX_NEIGHBORS, node(0), &mut local.rng);
        let ghost = (2..=60).find(|byte| !neighbors.contains(&node(*byte))).unwrap();
        let members =
            local.swim.members().map(|it| (it.record.node == node(ghost), it.fingerprint));
        let listed = members.filter(|(is_ghost, _)| *is_ghost == asks_for_it);
        let fingerprints = listed.map(|(_, fingerprint)| fingerprint).collect();
        let body = if asks_for_it {
            Body::State { wanted: fingerprints }
        } else {
            Body::StateRequest(StateRequest { first: node(0), last: node(255), fingerprints })
        };
        local.receive(1, &body, &[]);
        assert!(!pinged(&run(&mut local, 40, 0)).contains(&ghost), "its join may be under way");
        local.receive(1, &body, &[]);
        assert!(pinged(&run(&mut local, 3, 0)).contains(&ghost));
    }
}

#[test]
fn only_a_new_node_needs_no_confirmations_of_a_failure_that_an_exchange_shows() {
    for (age, status) in [(5, MemberStatus::Failed), (40, MemberStatus::Suspected)] {
        let mut local = TestNode::new(99, probes());
        run(&mut local, age, 0);
        let failure = accusation(AccusationKind::Failed, 7, FIRST, 2);
        let state = Body::State { wanted: vec![] };
        local.receive(1, &state, &[encode_record(&record(7, 1, 1)), failure]);
        run(&mut local, 7, 0);
        assert_eq!(local.standing(7), MemberStatus::Suspected);
        run(&mut local, 2, 0);
        assert_eq!(local.standing(7), status, "{age}");
    }
}

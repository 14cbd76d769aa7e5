//! The rules of the search, for the node 5 among older and younger members.

use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn node(age: u8) -> NodeId {
    NodeId([age; 32])
}

fn members(ages: &[u8]) -> Vec<Member> {
    ages.iter()
        .map(|age| Member { node: node(*age), epoch: (*age).into(), has_search: true })
        .collect()
}

/// Returns the rules of a node that has joined, has tried all addresses and needs no wait of its own.
fn among(ages: &[u8]) -> (Rules, Instant) {
    let now = Instant::now();
    let mut rules = Rules::new(node(5), 5, false, now);
    rules.set_members(members(ages));
    rules.on_joined();
    rules.on_round_ended();
    (rules, now)
}

#[test]
fn a_node_asks_only_the_oldest_member_that_replies_and_leaves_the_founding_to_it() {
    let (mut rules, now) = among(&[1, 2, 3, 8]);
    assert_eq!(rules.take_due(now).asks, [node(1)]);
    assert_eq!(rules.take_due(now + SECOND).asks, [node(1), node(2)]);
    let later = now + 2 * SILENCE_TIMEOUT;
    rules.on_looking(node(2), Duration::ZERO, later);
    assert_eq!(rules.success(later), None);
}

#[test]
fn a_node_asks_an_older_member_that_is_looking_twice_a_second() {
    let (mut rules, now) = among(&[1, 8]);
    assert_eq!(rules.take_due(now).asks, [node(1)]);
    rules.on_looking(node(1), Duration::ZERO, now);
    assert_eq!(rules.take_due(now + SECOND * 49 / 100).asks, []);
    assert_eq!(rules.take_due(now + SECOND / 2).asks, [node(1)]);
}

#[test]
fn only_live_members_that_have_asked_and_lack_the_cluster_are_notified() {
    let (mut rules, now) = among(&[1, 6, 7, 8]);
    for asker in [1, 6, 7, 9] {
        rules.on_question(node(asker));
    }
    rules.set_members(members(&[1, 7, 8]));
    rules.on_cluster(node(1), Vec::new(), now);
    assert_eq!(rules.members_to_notify(), [node(7)]);
}

#[test]
fn the_oldest_node_founds_the_cluster_once_each_member_agrees() {
    let (mut rules, now) = among(&[7, 8]);
    assert_eq!(rules.take_due(now).asks, [node(7), node(8)]);
    rules.on_looking(node(7), Duration::ZERO, now);
    rules.on_looking(node(8), 3 * SECOND, now);
    assert_eq!(rules.take_due(now + 2 * SECOND).asks, []);
    assert_eq!(rules.take_due(now + 3 * SECOND).asks, [node(8)]);
    assert_eq!(rules.success(now + 3 * SECOND), None);
    rules.on_looking(node(8), Duration::ZERO, now + 3 * SECOND);
    assert_eq!(rules.success(now + 3 * SECOND), Some(Success::Founded));

    let mut restarted = members(&[7, 8]);
    restarted[1].epoch += 1;
    rules.set_members(restarted);
    assert_eq!(rules.success(now + 3 * SECOND), None);
}

#[test]
fn a_silent_member_delays_the_founding_for_a_limited_time() {
    let (mut rules, now) = among(&[1]);
    rules.take_due(now);
    assert_eq!(rules.obstacle(now + SILENCE_TIMEOUT / 2), Obstacle::Silent(node(1)));
    assert_eq!(rules.success(now + SILENCE_TIMEOUT), Some(Success::Founded));
}

#[test]
fn a_node_that_is_still_dialling_lets_no_one_found_the_cluster() {
    let now = Instant::now();
    let mut rules = Rules::new(node(5), 5, true, now);
    rules.on_joined();
    let later = now + 2 * DISCOVERY_WAIT;
    assert!(rules.success(later).is_none() && !rules.own_wait(later).is_zero());
    rules.on_round_ended();
    assert_eq!(rules.success(later), Some(Success::Founded));
}

#[test]
fn a_node_has_the_cluster_once_it_knows_the_members_of_its_witness() {
    let (mut rules, now) = among(&[7]);
    rules.on_cluster(node(7), [1, 5].map(node).map(short_id).into(), now);
    assert_eq!(rules.success(now + SECOND), None);
    assert_eq!(rules.take_due(now + SECOND).exchange, Some(node(7)));
    assert_eq!(rules.success(now + LIST_TIMEOUT), Some(Success::Found(node(7))));
    rules.set_members(members(&[1, 7]));
    assert_eq!(rules.success(now + SECOND), Some(Success::Found(node(7))));
}

#[test]
fn a_reply_that_arrives_after_the_notification_lets_no_one_found_the_cluster() {
    let (mut rules, now) = among(&[7]);
    assert_eq!(rules.take_due(now).asks, [node(7)]);
    rules.on_cluster(node(7), vec![short_id(node(1))], now);
    rules.on_looking(node(7), Duration::ZERO, now);
    assert_eq!(rules.success(now), None);
    assert_eq!(rules.take_due(now).asks, [node(7)]);
}

#[test]
fn a_witness_that_never_becomes_a_member_proves_nothing() {
    let (mut rules, now) = among(&[1]);
    rules.on_cluster(node(2), Vec::new(), now);
    assert_eq!(rules.success(now + LIST_TIMEOUT), None);
    assert_eq!(rules.take_due(now + LIST_TIMEOUT).asks, [node(1)]);
}

#[test]
fn a_member_of_the_last_release_counts_as_having_the_cluster() {
    let (mut rules, now) = among(&[]);
    rules.set_members(vec![Member { node: node(9), epoch: 9, has_search: false }]);
    assert_eq!(rules.success(now), Some(Success::Found(node(9))));
}

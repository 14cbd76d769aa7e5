//! The rules of the search, for the node 5 among older and younger members.

use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn node(age: u8) -> NodeId {
    NodeId([age; 32])
}

fn members(ages: &[u8]) -> Vec<Member> {
    ages.iter().map(|age| Member { node: node(*age), epoch: (*age).into() }).collect()
}

fn among(ages: &[u8]) -> (Rules, Instant) {
    let now = Instant::now();
    let mut rules = Rules::new(members(&[5])[0]);
    rules.set_members(members(ages), now);
    (rules, now)
}

#[test]
fn a_node_asks_only_the_oldest_member_that_replies_and_leaves_the_founding_to_it() {
    let (mut rules, now) = among(&[1, 2, 3, 8]);
    assert_eq!(rules.take_due(now).asks, [node(1)]);
    assert_eq!(rules.take_due(now + SECOND).asks, [node(1), node(2)]);
    let later = now + 2 * SILENCE_TIMEOUT;
    rules.on_looking(node(2), Duration::ZERO, later);
    assert_eq!(rules.obstacle(later), Some(Obstacle::Newcomers));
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
    rules.set_members(members(&[1, 7, 8]), now);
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
    assert_eq!(rules.obstacle(now + 3 * SECOND), Some(Obstacle::Newcomers));
    rules.on_looking(node(8), Duration::ZERO, now + 3 * SECOND);
    assert_eq!(rules.obstacle(now + 3 * SECOND), None);

    let mut restarted = members(&[7, 8]);
    restarted[1].epoch += 1;
    rules.set_members(restarted, now);
    assert_eq!(rules.obstacle(now + 3 * SECOND), Some(Obstacle::Newcomers));
}

#[test]
fn a_silent_member_delays_the_founding_for_a_limited_time() {
    let (mut rules, now) = among(&[1]);
    rules.take_due(now);
    assert_eq!(rules.obstacle(now + SILENCE_TIMEOUT / 2), Some(Obstacle::Silent(node(1))));
    assert_eq!(rules.obstacle(now + SILENCE_TIMEOUT), None);
}

#[test]
fn a_newcomer_that_falls_silent_is_given_up_sooner() {
    let (mut rules, now) = among(&[7]);
    rules.take_due(now);
    rules.on_looking(node(7), SECOND, now);
    assert_eq!(rules.take_due(now + SECOND).asks, [node(7)]);
    assert_eq!(rules.obstacle(now + 4 * SECOND), Some(Obstacle::Silent(node(7))));
    assert_eq!(rules.obstacle(now + 5 * SECOND), None);
}

#[test]
fn a_process_that_is_met_late_is_asked_but_not_waited_for() {
    let (mut rules, now) = among(&[7]);
    rules.take_due(now);
    rules.on_looking(node(7), Duration::ZERO, now);
    rules.set_members(members(&[7, 8]), now + 3 * SECOND);
    assert_eq!(rules.obstacle(now + 3 * SECOND), Some(Obstacle::Newcomers));
    let late = now + 4 * SECOND;
    rules.set_members(members(&[7, 9]), late);
    assert_eq!(rules.take_due(late).asks, [node(9)]);
    assert_eq!(rules.obstacle(late), None);
    // A node that has been alone knows nothing of those that it meets then.
    rules.set_members(Vec::new(), late);
    rules.set_members(members(&[10]), late);
    assert_eq!(rules.obstacle(late), Some(Obstacle::Newcomers));
}

#[test]
fn a_node_has_the_cluster_once_it_knows_the_members_of_its_witness() {
    let (mut rules, now) = among(&[7]);
    rules.on_cluster(node(7), [1, 5].map(node).map(short_id).into(), now);
    assert_eq!(rules.found(now + SECOND), None);
    assert_eq!(rules.take_due(now + SECOND).exchange, Some(node(7)));
    assert_eq!(rules.found(now + LIST_TIMEOUT), Some(node(7)));
    rules.set_members(members(&[1, 7]), now);
    assert_eq!(rules.found(now + SECOND), Some(node(7)));
}

#[test]
fn a_reply_that_arrives_after_the_notification_lets_no_one_found_the_cluster() {
    let (mut rules, now) = among(&[7]);
    assert_eq!(rules.take_due(now).asks, [node(7)]);
    rules.on_cluster(node(7), vec![short_id(node(1))], now);
    rules.on_looking(node(7), Duration::ZERO, now);
    assert_eq!(rules.obstacle(now), Some(Obstacle::Newcomers));
    assert_eq!(rules.take_due(now).asks, [node(7)]);
}

#[test]
fn a_witness_that_never_becomes_a_member_proves_nothing() {
    let (mut rules, now) = among(&[1]);
    rules.on_cluster(node(2), Vec::new(), now);
    assert_eq!(rules.found(now + LIST_TIMEOUT), None);
    assert_eq!(rules.take_due(now + LIST_TIMEOUT).asks, [node(1)]);
}

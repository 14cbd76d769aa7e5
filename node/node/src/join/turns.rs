//! Lets the members take turns at looking for a missing seed, so that a large cluster dials it no more often than a
//! small one.
//!
//! The clock numbers the turns, and the order of the ids says whose each one is. Members whose clocks differ look just
//! as often, only less evenly.

use std::time::Duration;

use rumormill_endpoint::Endpoint;
use rumormill_gossip::Gossip;
use tokio::time::{Instant, sleep_until};

/// Waits for the next turn of this node among the live members. Cancel-safe.
pub(super) async fn next_turn(endpoint: &Endpoint, gossip: &Gossip) {
    while !is_own_turn(any_turn(endpoint).await, endpoint, gossip) {}
}

/// Waits for the next turn of any member, and returns its number. Cancel-safe.
pub(super) async fn any_turn(endpoint: &Endpoint) -> u64 {
    let now = endpoint.internals().clock().millis();
    sleep_until(Instant::now() + Duration::from_millis(TURN_MS - now % TURN_MS)).await;
    now / TURN_MS + 1
}

pub(super) fn is_own_turn(turn: u64, endpoint: &Endpoint, gossip: &Gossip) -> bool {
    let own = endpoint.node();
    gossip.read_members(|all| {
        let live = || all.iter().filter(|member| member.status().is_live());
        let rank = live().filter(|member| member.node < own).count();
        turn % (live().count() as u64 + 1) == rank as u64
    })
}

/// A seed that restarts is dialled several times while it waits to be found.
const TURN_MS: u64 = 500;

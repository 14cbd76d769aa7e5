//! Decides how long a node waits before it may found a cluster. Pure.
//!
//! A node with seeds founds nothing alone, so a short wait is enough for it. A *first node* has no seed but itself,
//! and its cluster may be running. It waits for the members that it remembers. Without any, it has to guess: it waits
//! for as long as the members need to [find it](crate::join::watched_seed) across a short fault.

use std::time::Duration;

use tokio::time::Instant;

use super::obstacle::Obstacle;

/// The wait of one node.
#[derive(Debug)]
pub(super) struct Wait {
    began: Instant,
    /// Whether members may know an address of this node from an earlier start.
    can_be_found: bool,
    /// The longest round-trip time that the settings allow for.
    round_trip: Duration,
    /// `None` if the node has seeds.
    first: Option<FirstNode>,
}

#[derive(Debug)]
struct FirstNode {
    /// Since when the node knows that it has no seed. Its own name may be resolved late.
    since: Instant,
    /// When its machine last had no network.
    offline_at: Option<Instant>,
    is_offline: bool,
}

/// What a node has seen of a cluster that may be running.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Signs {
    /// The remembered members that it has not reached, if it is a first node and alone.
    pub(super) silent_members: usize,
    /// When a peer that may be such a member was last in a handshake with it.
    pub(super) dialled_at: Option<Instant>,
}

impl Wait {
    pub(super) fn new(can_be_found: bool, round_trip: Duration, now: Instant) -> Self {
        Self { began: now, can_be_found, round_trip, first: None }
    }

    pub(super) fn is_first(&self) -> bool {
        self.first.is_some()
    }

    /// Notes that the node has no seed but itself.
    pub(super) fn set_first(&mut self, now: Instant) {
        self.first.get_or_insert(FirstNode { since: now, offline_at: None, is_offline: false });
    }

    /// Notes whether the machine of a first node is known to have no network.
    pub(super) fn set_offline(&mut self, is_offline: bool, now: Instant) {
        let Some(first) = &mut self.first else { return };
        first.is_offline = is_offline && now < first.since + MAX_OFFLINE_WAIT;
        if first.is_offline {
            first.offline_at = Some(now);
        }
    }

    /// Returns until when the node waits as things are now, and for what. That time may have passed.
    pub(super) fn end(&self, signs: Signs) -> (Instant, Obstacle) {
        let (since, wait) = match &self.first {
            // Silence is no evidence that they have ended, since the network of this node may not work yet.
            Some(first) if signs.silent_members > 0 => {
                let obstacle = Obstacle::Remembered { members: signs.silent_members };
                return (first.since + REMEMBERED_WAIT, obstacle);
            }
            _ if !self.can_be_found => return (self.began, Obstacle::OwnWait(Duration::ZERO)),
            Some(first) => (first.offline_at.unwrap_or(first.since), self.first_wait()),
            None => (self.began, DISCOVERY_WAIT),
        };
        let end = since + wait;
        // A member sends its records a round trip after its handshake. Anything may dial, so the delay is bounded.
        let latest = end + MAX_HANDSHAKE_ROUND_TRIPS * self.round_trip;
        let end = signs.dialled_at.map_or(end, |at| (at + self.round_trip).clamp(end, latest));
        let is_offline = self.first.as_ref().is_some_and(|first| first.is_offline);
        (end, if is_offline { Obstacle::NoNetwork } else { Obstacle::OwnWait(wait) })
    }

    /// Returns how long it takes to found a cluster, if no member and no network is missing.
    pub(super) fn usual_limit(&self) -> Duration {
        self.first_wait() + Duration::from_secs(1)
    }

    /// A member has to notice the silence, and its dial has to arrive. Both take longer on long paths.
    fn first_wait(&self) -> Duration {
        DISCOVERY_WAIT.max(Duration::from_secs(1) + 2 * self.round_trip)
    }
}

/// How long a node waits for a running cluster to dial it. Members dial a missing seed twice a second.
pub(super) const DISCOVERY_WAIT: Duration = Duration::from_secs(4);
/// How long a first node waits for remembered members that are silent.
pub(super) const REMEMBERED_WAIT: Duration = Duration::from_secs(120);
/// How long a first node waits for the network of its machine.
const MAX_OFFLINE_WAIT: Duration = Duration::from_secs(30);
/// The round trips from the arrival of a dial to the first records of members, over datagrams.
const MAX_HANDSHAKE_ROUND_TRIPS: u32 = 4;

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const ALONE: Signs = Signs { silent_members: 0, dialled_at: None };
    const LAN: Duration = Duration::from_millis(500);
    const WAN: Duration = Duration::from_secs(3);

    fn first(round_trip: Duration) -> (Wait, Instant) {
        let now = Instant::now();
        let mut wait = Wait::new(true, round_trip, now);
        wait.set_first(now);
        (wait, now)
    }

    #[test]
    fn only_a_first_node_waits_longer_on_long_paths() {
        for (round_trip, seconds) in [(LAN, 4), (WAN, 7)] {
            let (wait, now) = first(round_trip);
            assert_eq!(wait.end(ALONE).0, now + seconds * SECOND);
            let seeded = Wait::new(true, round_trip, now);
            assert_eq!(seeded.end(Signs { silent_members: 1, ..ALONE }).0, now + 4 * SECOND);
        }
    }

    #[test]
    fn the_wait_begins_when_the_network_is_there_or_after_half_a_minute() {
        for (offline, expected) in [(10, 13), (100, 33)] {
            let (mut wait, now) = first(LAN);
            for second in 0..100 {
                wait.set_offline(second < offline, now + second * SECOND);
                let is_paused = wait.end(ALONE).1 == Obstacle::NoNetwork;
                assert_eq!(is_paused, second < offline.min(30), "{second}");
            }
            assert_eq!(wait.end(ALONE).0, now + expected * SECOND);
        }
    }

    #[test]
    fn a_late_handshake_extends_the_wait_by_four_round_trips_at_most() {
        let (wait, now) = first(WAN);
        for (second, expected) in [(0, 7), (6, 9), (12, 15), (18, 19)] {
            let signs = Signs { dialled_at: Some(now + second * SECOND), ..ALONE };
            assert_eq!(wait.end(signs).0, now + expected * SECOND);
        }
    }
}

//! Notices that members depend on relays for good.
//!
//! A member can only relay to those that it has a conn with, and in a large cluster these are its
//! neighbors. Where not all members reach each other, the few that could relay would seldom have both
//! conns. So the nodes that take part in relayed conns probe all members, at the cost of handshakes.

use std::time::Duration;

use crate::Time;

/// Since when this node takes part in relayed conns, as an end or as their relay.
#[derive(Debug, Default)]
pub(super) struct RelayUse {
    /// The first and the last time at which it did.
    span: Option<(Time, Time)>,
    relayed_bytes: u64,
}

/// How long relays have to be in use. A shorter use bridges a slow dial.
const MIN_USE: Duration = Duration::from_secs(30);

/// After how long a pause the use has ended.
const USE_TIMEOUT: Duration = Duration::from_secs(90);

impl RelayUse {
    /// Notes whether a member is reached through a relay, and the bytes that this node has relayed so
    /// far. Returns whether the use lasts.
    pub(super) fn update(&mut self, is_relayed: bool, relayed_bytes: u64, now: Time) -> bool {
        let has_relayed = std::mem::replace(&mut self.relayed_bytes, relayed_bytes) < relayed_bytes;
        if is_relayed || has_relayed {
            self.span.get_or_insert((now, now)).1 = now;
        }
        self.span.take_if(|(_, last)| now.since(*last) >= USE_TIMEOUT);
        self.span.is_some_and(|(first, last)| last.since(first) >= MIN_USE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_use_that_lasts_counts() {
        let mut usage = RelayUse::default();
        let steps = [(0, 9), (5, 9), (100, 9), (105, 20), (140, 30), (225, 30), (230, 30)];
        let lasts =
            steps.map(|(at, bytes)| usage.update(false, bytes, Time(Duration::from_secs(at))));
        assert_eq!(lasts, [false, false, false, false, true, true, false]);
    }
}

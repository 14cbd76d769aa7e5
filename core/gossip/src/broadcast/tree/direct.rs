//! How much an origin sends to all members itself, instead of over the tree.
//!
//! That saves the hops, and the members verify no signature. But the origin pays for every copy, so it
//! is for small clusters, and for as many packets and bytes as one node easily sends. A slow uplink needs the tree
//! most, so a higher burst applies only while the uplink is idle, or to messages that the pace has held
//! back. The higher number of members applies only in a local network, and only while the copies arrive in time.

use std::time::Duration;

use rumormill_primitives::{Rate, RateUsage};

use crate::time::Time;

/// What this node has sent to all members directly.
#[derive(Debug, Default)]
pub(crate) struct Direct {
    batches: RateUsage<Time>,
    bytes: RateUsage<Time>,
    /// Whether the last batch had to take the tree.
    was_refused: bool,
    /// The bytes of all copies of this node's batches, on either path: in the period before, and in this one.
    sent: [usize; 2],
    period_start: Time,
    /// Since when each batch has found the copies for most members late.
    late_since: Option<Time>,
    /// Until when the higher number of members does not apply, because copies were late.
    lowered_until: Time,
}

/// How many bytes of copies may leave at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Burst {
    Least,
    /// As many as the uplink has lately carried in one [`PERIOD`].
    Proven,
    Full,
}

/// The other members that an origin sends to directly, at most.
pub(crate) const MAX_MEMBERS: usize = 47;
/// The same if the round trip to a member is shorter than [`MAX_LOCAL_ROUND_TRIP`]. Few slow uplinks are so quick.
const MAX_LOCAL_MEMBERS: usize = 95;
pub(crate) const MAX_LOCAL_ROUND_TRIP: Duration = Duration::from_millis(1);
/// The age from which an unacked copy is late: twice the time for which a member delays its ack.
pub(crate) const MAX_LAG: Duration = Duration::from_millis(500);
const MAX_LATE_TIME: Duration = Duration::from_secs(2);
/// How long late copies lower the number of members. Each new attempt delays messages on a slow uplink.
pub(crate) const LOWERED_TIME: Duration = Duration::from_secs(300);
/// Beyond this many batches, messages wait for a common one. Repair has to outrun them: a member gets about
/// 900 batches of an origin a second from other members. Each one also takes a place in the queues of the
/// endpoint, and room in the stores.
const BATCHES: Rate = Rate::per_second(500, 256);
/// Beyond this many bytes of all copies, batches take the tree. It is a quarter of 1 Gbit/s.
const MAX_BYTES_PER_SECOND: u64 = 32 << 20;
/// The bounds of a [`Burst`]. The upper one is four full batches.
pub(crate) const MIN_BURST: usize = 256 << 10;
const MAX_BURST_PER_MEMBER: usize = 128 << 10;
const PERIOD: Duration = Duration::from_millis(500);

impl Direct {
    /// Returns the other members that an origin in a local network sends to directly, at most.
    pub(crate) fn max_local_members(&self, now: Time) -> usize {
        if now < self.lowered_until { MAX_MEMBERS } else { MAX_LOCAL_MEMBERS }
    }

    pub(crate) fn was_refused(&self) -> bool {
        self.was_refused
    }

    pub(crate) fn has_late_copies(&self) -> bool {
        self.late_since.is_some()
    }

    /// Notes whether the copies for most members are late. Returns whether that lowers the number of members.
    pub(crate) fn observe(&mut self, are_late: bool, now: Time) -> bool {
        self.late_since = are_late.then(|| self.late_since.unwrap_or(now));
        // The first copies wait for their dials, which says nothing of the uplink.
        let is_slow = self.late_since.take_if(|since| now.since(*since) >= MAX_LATE_TIME).is_some();
        if is_slow {
            self.lowered_until = now + LOWERED_TIME;
        }
        is_slow
    }

    /// How long the next batch for so many members has to wait; `None` if the last one took the tree.
    pub(crate) fn wait(&self, members: usize, now: Time) -> Option<Duration> {
        (!self.was_refused).then(|| self.batches.wait(batch_cost(members), BATCHES, now))
    }

    /// Whether the rate of bytes lets a batch of `len` bytes go to so many members directly.
    pub(crate) fn allows(&self, len: usize, members: usize, burst: Burst, now: Time) -> bool {
        let bytes = match burst {
            Burst::Least => 0,
            Burst::Proven => self.sent_at(now).into_iter().fold(0, usize::max),
            Burst::Full => usize::MAX,
        };
        let burst = bytes.min(MAX_BURST_PER_MEMBER * members).max(MIN_BURST);
        let rate = Rate::per_second(MAX_BYTES_PER_SECOND, burst as u64);
        self.bytes.wait((len * members) as u64, rate, now).is_zero()
    }

    /// Counts a batch of `len` bytes that went to all of so many members.
    pub(crate) fn on_sent_directly(&mut self, len: usize, members: usize, now: Time) {
        let bytes = len * members;
        self.bytes.take(bytes as u64, Rate::per_second(MAX_BYTES_PER_SECOND, 1), now);
        // A full batch may exceed the rate, and must not delay the next one.
        self.batches.try_take(batch_cost(members), BATCHES, now);
        self.was_refused = false;
        self.count(bytes, now);
    }

    /// Counts a batch that took the tree, with the bytes of this node's copies.
    pub(crate) fn on_sent_over_tree(&mut self, bytes: usize, now: Time) {
        self.was_refused = true;
        self.count(bytes, now);
    }

    fn count(&mut self, bytes: usize, now: Time) {
        self.sent = self.sent_at(now);
        if now.since(self.period_start) >= PERIOD {
            self.period_start = now;
        }
        self.sent[1] = self.sent[1].saturating_add(bytes);
    }

    fn sent_at(&self, now: Time) -> [usize; 2] {
        match now.since(self.period_start) {
            age if age < PERIOD => self.sent,
            age if age < 2 * PERIOD => [self.sent[1], 0],
            _ => [0; 2],
        }
    }
}

/// A batch for a larger cluster counts twice, so that its origin sends no more packets than one in a small cluster.
fn batch_cost(members: usize) -> u64 {
    if members > MAX_MEMBERS { 2 } else { 1 }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the copies that an origin sends in ten seconds, if it always has a short message.
    fn copies(members: usize) -> usize {
        let mut direct = Direct::default();
        let mut copies = 0;
        for millis in 0..10_000 {
            let now = Time(Duration::from_millis(1_000_000 + millis));
            if direct.wait(members, now) == Some(Duration::ZERO) {
                direct.on_sent_directly(100, members, now);
                copies += members;
            }
        }
        copies
    }

    #[test]
    fn only_copies_that_stay_late_lower_the_limit_for_a_while() {
        let at = |seconds| Time(Duration::from_secs(seconds));
        let mut direct = Direct::default();
        for (seconds, are_late) in [(1, true), (2, true), (3, false), (4, true), (5, true)] {
            assert!(!direct.observe(are_late, at(seconds)));
            assert_eq!(direct.max_local_members(at(seconds)), MAX_LOCAL_MEMBERS);
        }
        assert!(direct.observe(true, at(6)));
        assert_eq!(direct.max_local_members(at(300)), MAX_MEMBERS);
        assert_eq!(direct.max_local_members(at(306)), MAX_LOCAL_MEMBERS);
    }

    #[test]
    fn an_origin_sends_about_as_many_copies_in_the_largest_local_cluster_as_in_a_small_one() {
        let ratio = copies(MAX_LOCAL_MEMBERS) as f64 / copies(MAX_MEMBERS) as f64;
        assert!((0.9..1.1).contains(&ratio), "{ratio}");
    }
}

//! How much an origin sends to all members itself, instead of over the tree.
//!
//! That saves the hops, and the members verify no signature. But the origin pays for every copy, so it
//! is for small clusters, and for as many packets and bytes as one node easily sends.

use std::time::Duration;

use rumormill_transport_api::{Rate, RateUsage};

use crate::time::Time;

/// What this node has sent to all members directly.
#[derive(Debug, Default)]
pub(crate) struct Direct {
    batches: RateUsage<Time>,
    bytes: RateUsage<Time>,
    /// Whether the last batch had to take the tree.
    was_refused: bool,
}

/// The other members that an origin sends to directly, at most.
const MAX_MEMBERS: usize = 47;
/// Beyond this many batches, messages wait for a common one. Repair has to outrun them: a member gets about
/// 900 batches of an origin a second from other members. Each one also takes a place in the queues of the
/// endpoint, and room in the stores.
const BATCHES: Rate = Rate::per_second(500, 256);
/// Beyond this many bytes of all copies, batches take the tree. The rate is a quarter of 1 Gbit/s.
const BYTES: Rate = Rate::per_second(32 << 20, 256 << 10);

impl Direct {
    /// How long the next batch for so many members has to wait; `None` if it is likely to take the tree.
    pub(crate) fn wait(&self, members: usize, now: Time) -> Option<Duration> {
        let is_likely = members <= MAX_MEMBERS && !self.was_refused;
        is_likely.then(|| self.batches.wait(1, BATCHES, now))
    }

    /// Whether a batch of `len` bytes goes to so many members directly. If so, it is counted.
    pub(crate) fn try_take(&mut self, len: usize, members: usize, now: Time) -> bool {
        let passes =
            members <= MAX_MEMBERS && self.bytes.try_take((len * members) as u64, BYTES, now);
        if passes {
            // A full batch may exceed the rate, and must not delay the next one.
            self.batches.try_take(1, BATCHES, now);
        }
        self.was_refused = !passes;
        passes
    }
}

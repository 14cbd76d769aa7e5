//! The order in which the calls of one peer get their turn, for a handler or for the link. Pure.
//!
//! That is the order of their arrival, unless callers give up before their deadlines, as under a timeout layer. In
//! an overload, the queue then grows until each call begins just before it is dropped, and none succeeds. So the
//! queue notes how long such callers wait, and defers the calls that come close to that time. Younger ones pass them.
//!
//! It refuses none, since it cannot know which callers will give up, or whether a hedge has only lost. A deferred
//! call that outlasts the others has a caller that waits longer, and is next. A queue that shrinks defers nothing.

use std::{collections::BTreeMap, ops::Range, time::Duration};

use tokio::time::Instant;
use tracing::debug;

/// Calls by keys that rise with their arrival.
#[derive(Debug)]
pub(crate) struct CallQueue<K, T> {
    /// Each with the time from which it is next. They are older than those in `waiting`.
    deferred: BTreeMap<K, (Instant, T)>,
    waiting: BTreeMap<K, T>,
    given_up: Option<GivenUp>,
}

/// A call in a queue.
pub(crate) trait Timed {
    /// Returns its arrival and its deadline.
    fn lifetime(&self) -> Range<Instant>;
}

/// The recent calls that were given up at about the time of their turn.
#[derive(Clone, Copy, Debug)]
struct GivenUp {
    count: usize,
    /// The lowest sum of that count and the length of the queue at any turn. The sum grows only while more calls
    /// arrive than succeed.
    min_unserved: usize,
    /// How long the last of them has waited, and the longest such time.
    after: Duration,
    longest: Duration,
    expires: Instant,
}

impl<K: Copy + Ord, T: Timed> CallQueue<K, T> {
    pub(crate) fn len(&self) -> usize {
        self.deferred.len() + self.waiting.len()
    }

    /// Returns the calls, the oldest first.
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = (&K, &T)> {
        self.deferred.iter().map(|(key, (_, call))| (key, call)).chain(&self.waiting)
    }

    /// Returns a key within a range.
    pub(crate) fn find(&self, range: Range<K>) -> Option<K> {
        let deferred = self.deferred.range(range.clone()).map(|(key, _)| *key);
        deferred.chain(self.waiting.range(range).map(|(key, _)| *key)).next()
    }

    /// Returns the call whose turn it is.
    pub(crate) fn first(&self, now: Instant) -> Option<(&K, &T)> {
        match self.deferred.first_key_value() {
            Some((key, (due, call))) if *due <= now || self.waiting.is_empty() => Some((key, call)),
            _ => self.waiting.first_key_value(),
        }
    }

    pub(crate) fn insert(&mut self, key: K, call: T) {
        self.waiting.insert(key, call);
    }

    pub(crate) fn remove(&mut self, key: K) -> Option<T> {
        self.waiting.remove(&key).or_else(|| Some(self.deferred.remove(&key)?.1))
    }

    /// Notes that the caller of a call has given up, before or after its turn.
    pub(crate) fn on_given_up(&mut self, call: Range<Instant>, now: Instant) {
        let wait_of = |(_, call): (&K, &T)| now - call.lifetime().start;
        let longest_wait = self.iter().next().map_or(Duration::ZERO, wait_of);
        let usual_wait = self.waiting.first_key_value().map_or(longest_wait, wait_of);
        let after = now - call.start;
        // A call that is dropped long before its turn wastes no work. Long after it, its handler is the cause.
        if !(usual_wait * 3 / 4..longest_wait * 2).contains(&after)
            || after >= max_wait_of(&call, Duration::ZERO)
        {
            return;
        }
        let earlier = self.given_up.filter(|earlier| now < earlier.expires);
        self.given_up = Some(GivenUp {
            count: earlier.map_or(0, |earlier| earlier.count).saturating_add(1),
            min_unserved: earlier.map_or(usize::MAX, |earlier| earlier.min_unserved),
            after,
            longest: earlier.map_or(after, |earlier| earlier.longest.max(after)),
            expires: now + 2 * after,
        });
    }

    /// Defers the first calls, if their callers would probably give up within the time that `remaining` returns.
    pub(crate) fn defer(&mut self, remaining: impl Fn(&T) -> Duration, now: Instant) {
        self.given_up.take_if(|given_up| given_up.expires <= now);
        let len = self.len();
        let Some(given_up) = &mut self.given_up else { return };
        let GivenUp { count, after, longest, .. } = *given_up;
        let unserved = len.saturating_add(count);
        given_up.min_unserved = given_up.min_unserved.min(unserved);
        // The margin is for chance: calls arrive and end in bunches, even while the queue of a burst shrinks.
        if count.min(unserved - given_up.min_unserved) < MIN_GIVEN_UP + len / 16 {
            return;
        }
        // The youngest call has the best chance, however small.
        while self.waiting.len() > 1
            && let Some(first) = self.waiting.first_entry()
        {
            let call = first.get().lifetime();
            let remaining = remaining(first.get());
            let max_wait = max_wait_of(&call, remaining);
            // With less, workers that always wait this long would be deferred for good after one stall.
            let safe_wait = after.saturating_sub(remaining) * 3 / 4;
            if now - call.start <= safe_wait || after >= max_wait {
                return;
            }
            if self.deferred.is_empty() {
                debug!(
                    ?after,
                    len, "callers give up at about their turn, so younger calls pass them"
                );
            }
            let due = call.start + max_wait.min(longest * 5 / 4);
            let (key, first) = first.remove_entry();
            self.deferred.insert(key, (due, first));
        }
    }
}

impl<K, T> Default for CallQueue<K, T> {
    fn default() -> Self {
        Self { deferred: BTreeMap::new(), waiting: BTreeMap::new(), given_up: None }
    }
}

/// Beyond this wait, a call is [late](crate::overload) by its own deadline.
fn max_wait_of(call: &Range<Instant>, remaining: Duration) -> Duration {
    (call.end - call.start).saturating_sub(remaining) * 4 / 5
}

/// Fewer calls that are given up do not change the order.
const MIN_GIVEN_UP: usize = 8;

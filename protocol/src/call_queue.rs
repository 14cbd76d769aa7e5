//! The order in which the calls of one peer get their turn, for a handler or for the link. Pure.
//!
//! That is the order of their arrival, unless callers give up before their deadlines, as under a timeout layer. In
//! an overload, the queue then grows until each call begins just before it is dropped, and none succeeds. So the
//! queue notes how long such callers wait, and defers the calls that come close to that time. Younger ones pass them.
//!
//! It refuses none, since it cannot know which callers will give up, or whether a hedge has only lost. A deferred
//! call that outlasts the others has a caller that waits longer, and is next.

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
    count: u32,
    /// How long the last of them has waited.
    after: Duration,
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
        let Some((_, oldest)) = self.iter().next() else { return };
        let after = now - call.start;
        // A call that is dropped long before its turn wastes no work.
        if after < (now - oldest.lifetime().start) * 3 / 4 || !is_early(after, &call) {
            return;
        }
        let earlier = self.given_up.filter(|earlier| now < earlier.expires);
        let count = earlier.map_or(0, |earlier| earlier.count).saturating_add(1);
        if count == MIN_GIVEN_UP {
            debug!(?after, "callers give up at about their turn, so younger calls pass them");
        }
        self.given_up = Some(GivenUp { count, after, expires: now + 2 * after });
    }

    /// Defers the first calls, if their callers would probably give up within the time that `remaining` returns.
    pub(crate) fn defer(&mut self, remaining: impl Fn(&T) -> Duration, now: Instant) {
        self.given_up.take_if(|given_up| given_up.expires <= now);
        let Some(GivenUp { count: MIN_GIVEN_UP.., after, .. }) = self.given_up else { return };
        // The youngest call has the best chance, however small.
        while self.waiting.len() > 1
            && let Some(first) = self.waiting.first_entry()
        {
            let call = first.get().lifetime();
            // With less, workers that always wait this long would be deferred for good after one stall.
            let max_wait = after.saturating_sub(remaining(first.get())) * 3 / 4;
            if now - call.start <= max_wait || !is_early(after, &call) {
                return;
            }
            let due = call.start + (after * 5 / 4).min(max_early_wait(&call));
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

fn is_early(wait: Duration, call: &Range<Instant>) -> bool {
    wait < max_early_wait(call)
}

/// Beyond this wait, a call is [late](crate::overload) by its own deadline.
fn max_early_wait(call: &Range<Instant>) -> Duration {
    (call.end - call.start) * 4 / 5
}

/// Fewer calls that are given up do not change the order.
const MIN_GIVEN_UP: u32 = 4;

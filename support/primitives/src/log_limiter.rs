//! Decides which of many similar events are logged.

use std::{collections::BTreeMap, fmt, time::Duration};

use tokio::time::Instant;

use crate::{EventLimiter, Rate};

/// Decides which of many similar events are logged: the first of each kind at once, and later ones
/// summed up after pauses that grow from a minute to an hour.
///
/// It is pure, and bounded whatever causes the events: it remembers a limited number of kinds, and
/// admits at most 32 events at once and six a minute after that.
#[derive(Debug)]
pub struct LogLimiter<K> {
    kinds: BTreeMap<K, Kind>,
    max_kinds: usize,
    /// Events of forgotten kinds that were not logged.
    forgotten: u64,
    /// The limit of all kinds together.
    limiter: EventLimiter,
}

/// The events before an admitted one that were not logged. As text it continues a sentence, and is
/// empty if there were none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Unlogged {
    /// Events of the same kind since the last one that was logged.
    pub same: u64,
    /// Events of other kinds for which there was no room, or that are not remembered any more.
    pub others: u64,
}

#[derive(Debug)]
struct Kind {
    unlogged: u64,
    last: Instant,
    next: Instant,
    pause: Duration,
}

impl<K: Ord + Clone> LogLimiter<K> {
    /// Creates a limiter that remembers at most `max_kinds` kinds of events, and forgets the one
    /// that has not happened for longest.
    pub fn new(max_kinds: usize) -> Self {
        Self {
            kinds: BTreeMap::new(),
            max_kinds,
            forgotten: 0,
            limiter: EventLimiter::new(MAX_LINES),
        }
    }

    /// Notes an event. Returns the events that were not logged before it, or `None` if this one is
    /// not to be logged either.
    pub fn admit(&mut self, kind: K, now: Instant) -> Option<Unlogged> {
        self.make_room_for(&kind);
        let entry = self.kinds.entry(kind).or_insert_with(|| Kind::new(now));
        if entry.last + 2 * entry.pause < now {
            // It was over, and has begun again.
            (entry.next, entry.pause) = (now, MIN_PAUSE);
        }
        entry.last = now;
        if now < entry.next {
            entry.unlogged += 1;
            return None;
        }
        let others = self.limiter.admit(now)?;
        entry.next = now + entry.pause;
        entry.pause = (2 * entry.pause).min(MAX_PAUSE);
        let same = std::mem::take(&mut entry.unlogged);
        Some(Unlogged { same, others: others + std::mem::take(&mut self.forgotten) })
    }

    fn make_room_for(&mut self, kind: &K) {
        if self.kinds.len() < self.max_kinds || self.kinds.contains_key(kind) {
            return;
        }
        let oldest = self.kinds.iter().min_by_key(|(_, entry)| entry.last);
        if let Some(oldest) = oldest.map(|(kind, _)| kind.clone()) {
            let entry = self.kinds.remove(&oldest);
            self.forgotten += entry.map_or(0, |entry| entry.unlogged);
        }
    }
}

impl Kind {
    fn new(now: Instant) -> Self {
        Self { unlogged: 0, last: now, next: now, pause: MIN_PAUSE }
    }
}

impl fmt::Display for Unlogged {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.same {
            0 => (),
            1 => f.write_str("; once more since the last report")?,
            same => write!(f, "; {same} times more since the last report")?,
        }
        match self.others {
            0 => Ok(()),
            others => write!(f, "; {others} others were not reported"),
        }
    }
}

/// The pause after the first event of a kind; it doubles with each that is logged.
const MIN_PAUSE: Duration = Duration::from_secs(60);
const MAX_PAUSE: Duration = Duration::from_secs(3600);
/// How many events of all kinds are logged.
const MAX_LINES: Rate = Rate::new(6, Duration::from_secs(60), 32);

#[cfg(test)]
mod tests {
    use super::*;

    fn unlogged(same: u64, others: u64) -> Option<Unlogged> {
        Some(Unlogged { same, others })
    }

    #[tokio::test(start_paused = true)]
    async fn the_first_event_is_logged_and_later_ones_are_summed_up() {
        let (mut limiter, start) = (LogLimiter::new(8), Instant::now());
        let logged: Vec<_> = (0..=7200)
            .step_by(10)
            .filter_map(|second| {
                let admitted = limiter.admit("a", start + Duration::from_secs(second));
                admitted.map(|unlogged| (second, unlogged.same))
            })
            .collect();
        let expected = [(0, 0), (60, 5), (180, 11), (420, 23), (900, 47), (1860, 95), (3780, 191)];
        assert_eq!(logged, expected);
        let end = start + Duration::from_secs(7200);
        assert_eq!(limiter.admit("b", end), unlogged(0, 0), "another kind");
        let much_later = end + 2 * MAX_PAUSE + Duration::from_secs(1);
        assert_eq!(limiter.admit("a", much_later), unlogged(342, 0), "it has begun again");
        assert_eq!(limiter.admit("a", much_later + MIN_PAUSE), unlogged(0, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn floods_of_new_kinds_are_bounded_in_memory_and_lines() {
        let (mut limiter, start) = (LogLimiter::new(8), Instant::now());
        let mut logged = Vec::new();
        for kind in 0..100_000_u64 {
            // All within 100 seconds.
            logged.extend(limiter.admit(kind, start + Duration::from_millis(kind)));
            assert!(limiter.kinds.len() <= 8);
        }
        assert_eq!(logged.len(), 32 + 9);
        assert_eq!(logged.iter().map(|unlogged| unlogged.same).sum::<u64>(), 0);
        let others: u64 = logged.iter().map(|unlogged| unlogged.others).sum();
        assert!((89_000..=99_959).contains(&others), "{others}");
    }

    #[test]
    fn what_was_not_logged_is_told_in_words() {
        let text = |same, others| Unlogged { same, others }.to_string();
        assert_eq!(text(0, 0), "");
        assert_eq!(text(1, 0), "; once more since the last report");
        assert_eq!(text(5, 2), "; 5 times more since the last report; 2 others were not reported");
    }
}

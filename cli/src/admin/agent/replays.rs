//! Recognizes the messages of a topic that a restarted node delivers again. Pure.
//!
//! If no member confirms how far an origin had come, a joiner reports a gap, and takes that origin's last messages
//! right after it. For a handler that deploys, that would be a rollback. Messages have no ids, so this compares
//! their bytes, and only behind such a gap: an origin may well publish the same bytes twice.

use std::{
    collections::VecDeque,
    hash::{DefaultHasher, Hash, Hasher},
    time::Duration,
};

use tokio::time::Instant;

/// The last messages that have run.
#[derive(Debug, Default)]
pub(super) struct Replays {
    /// The hashes of their origins and bytes, each with the number of its stream. The oldest is first.
    taken: VecDeque<(u64, u64)>,
    stream: u64,
    /// The origin of the last gap, and when that came.
    gap: Option<(String, Instant)>,
}

impl Replays {
    pub(super) fn on_new_stream(&mut self) {
        self.stream += 1;
    }

    pub(super) fn on_gap(&mut self, origin: &str, now: Instant) {
        self.gap = Some((origin.into(), now));
    }

    /// Returns whether a message is new, and then remembers it.
    pub(super) fn take(&mut self, origin: &str, bytes: &[u8], now: Instant) -> bool {
        let mut hasher = DefaultHasher::new();
        (origin, bytes).hash(&mut hasher);
        let hash = hasher.finish();
        let follows_gap =
            self.gap.as_ref().is_some_and(|(of, at)| of == origin && now - *at < MAX_DELAY);
        if follows_gap && self.taken.iter().any(|&(it, stream)| it == hash && stream < self.stream)
        {
            return false;
        }
        if self.taken.len() == MAX_REMEMBERED {
            self.taken.pop_front();
        }
        self.taken.push_back((hash, self.stream));
        true
    }
}

/// How long after a gap a message may be one of its replay.
const MAX_DELAY: Duration = Duration::from_secs(2);
/// Beyond it, the oldest message is forgotten.
const MAX_REMEMBERED: usize = 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_message_of_an_earlier_stream_right_behind_a_gap_is_a_replay() {
        let now = Instant::now();
        let mut replays = Replays::default();
        assert!(replays.take("a", b"v1", now));
        replays.on_gap("a", now);
        assert!(replays.take("a", b"v1", now), "one stream has no message twice");
        replays.on_new_stream();
        let now = now + MAX_DELAY;
        assert!(replays.take("a", b"v1", now));
        replays.on_gap("a", now);
        assert!(!replays.take("a", b"v1", now));
        assert!(replays.take("a", b"v2", now) && replays.take("b", b"v1", now));
        assert!(replays.take("a", b"v1", now + MAX_DELAY));
    }
}

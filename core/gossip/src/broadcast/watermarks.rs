//! From which number on a joiner is promised the rumors of each origin.
//!
//! A joining node receives how far each origin has come. This is not signed, so it moves no
//! window: it only decides which rumors the joiner requests and which it reports as a gap.

use std::{collections::BTreeMap, time::Duration};

use crate::{message::lists::Watermark, signed::accusation::ShortId, time::Time};

/// How far each origin had come when this node joined.
#[derive(Debug)]
pub(crate) struct Watermarks {
    received: BTreeMap<ShortId, Watermark>,
    request: Option<WatermarkRequest>,
    capacity: usize,
    /// A time by which all rumors up to the watermarks were broadcast.
    pub(crate) set_at: Option<Time>,
    /// Whether they have arrived after the join, and so may hide owed rumors. Dated ones replace them.
    pub(crate) is_provisional: bool,
}

#[derive(Clone, Copy, Debug)]
struct WatermarkRequest {
    deadline: Time,
    attempts_left: u32,
}

/// How long a node may take to reply.
const REPLY_TIMEOUT: Duration = Duration::from_secs(1);
/// How many nodes are asked before this one assumes that it started the cluster.
const MAX_ATTEMPTS: u32 = 4;

impl Watermarks {
    /// Creates the watermarks of a node that starts a cluster: all rumors are promised. At most
    /// `capacity` of them are stored; other origins count as new.
    pub(crate) fn new(capacity: usize) -> Self {
        Self {
            received: BTreeMap::new(),
            request: None,
            capacity,
            set_at: None,
            is_provisional: false,
        }
    }

    /// Starts to request watermarks, because this node has joined others.
    pub(crate) fn begin(&mut self, now: Time) {
        self.request.get_or_insert(WatermarkRequest {
            deadline: now + REPLY_TIMEOUT,
            attempts_left: MAX_ATTEMPTS,
        });
    }

    /// Whether watermarks are still being requested.
    pub(crate) fn is_requesting(&self) -> bool {
        self.request.is_some()
    }

    /// When the next node is asked.
    pub(crate) fn next_due(&self) -> Option<Time> {
        self.request.map(|request| request.deadline)
    }

    /// Whether the next node is to be asked now. If so, it counts as an attempt.
    pub(crate) fn is_due(&mut self, now: Time) -> bool {
        let Some(request) = self.request.as_mut().filter(|request| request.deadline <= now) else {
            return false;
        };
        *request = WatermarkRequest {
            deadline: now + REPLY_TIMEOUT,
            attempts_left: request.attempts_left.saturating_sub(1),
        };
        true
    }

    /// Whether all attempts were in vain.
    pub(crate) fn is_exhausted(&self) -> bool {
        self.request.is_some_and(|request| request.attempts_left == 0)
    }

    pub(crate) fn insert(&mut self, watermark: Watermark) {
        if self.received.len() < self.capacity || self.received.contains_key(&watermark.by) {
            self.received.insert(watermark.by, watermark);
        }
    }

    /// Takes the watermarks of the time `date`.
    pub(crate) fn raise(&mut self, dated: impl Iterator<Item = Watermark>, date: Time) {
        if self.is_provisional {
            *self = Self::new(self.capacity);
        }
        self.set_at = self.set_at.max(Some(date));
        for watermark in dated {
            if watermark.highest > 0
                && self.get(watermark.by) < (watermark.epoch, watermark.highest)
            {
                self.insert(watermark);
            }
        }
    }

    /// The epoch and the number of an origin's watermark, or zeros.
    pub(crate) fn get(&self, by: ShortId) -> (u64, u64) {
        self.received.get(&by).map_or((0, 0), |watermark| (watermark.epoch, watermark.highest))
    }

    /// Ends the requests for watermarks.
    pub(crate) fn finish(&mut self) {
        self.request = None;
    }

    /// Returns from which number on an origin's rumors are promised, if `number` is the first one
    /// that was received; at least 1.
    pub(crate) fn promised(&self, by: ShortId, epoch: u64, number: u64) -> u64 {
        match self.received.get(&by) {
            Some(watermark) if watermark.epoch == epoch => watermark.highest.saturating_add(1),
            Some(watermark) if epoch < watermark.epoch => number.max(1),
            None if self.is_requesting() => number.max(1),
            Some(_) | None => 1,
        }
    }

    pub(crate) fn received(&self) -> impl Iterator<Item = &Watermark> {
        self.received.values()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BY: ShortId = [1; 8];

    fn at(seconds: u64) -> Time {
        Time(Duration::from_secs(seconds))
    }

    fn watermark(epoch: u64, highest: u64) -> Watermark {
        Watermark { by: BY, epoch, highest }
    }

    #[test]
    fn a_joiner_starts_after_the_watermarks_it_received() {
        let mut watermarks = Watermarks::new(1);
        assert_eq!(watermarks.promised(BY, 5, 77), 1, "it was there first");
        watermarks.begin(at(0));
        assert_eq!(watermarks.promised(BY, 5, 77), 77, "it knows nothing yet");
        watermarks.insert(watermark(5, 40));
        watermarks.insert(Watermark { by: [2; 8], ..watermark(5, 40) });
        assert_eq!((watermarks.promised(BY, 5, 77), watermarks.promised(BY, 6, 77)), (41, 1));
        assert_eq!(watermarks.promised(BY, 4, 77), 77, "of an earlier start");
        assert_eq!(watermarks.received().count(), 1, "there was room for one");
        watermarks.insert(watermark(5, u64::MAX));
        watermarks.finish();
        assert_eq!((watermarks.promised(BY, 5, 77), watermarks.next_due()), (u64::MAX, None));
        assert_eq!(watermarks.promised([2; 8], 5, 77), 1, "it has come since");
    }

    #[test]
    fn requests_end_after_four_attempts_without_a_reply() {
        let mut watermarks = Watermarks::new(1);
        assert!(!watermarks.is_due(at(0)) && !watermarks.is_exhausted());
        watermarks.begin(at(0));
        watermarks.begin(at(9));
        assert!(!watermarks.is_due(at(0)));
        for second in 1..=4 {
            assert!(
                !watermarks.is_exhausted()
                    && watermarks.is_due(at(second))
                    && !watermarks.is_due(at(second))
            );
        }
        assert!(watermarks.is_exhausted());
    }
}

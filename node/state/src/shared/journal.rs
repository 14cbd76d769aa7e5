//! Which changes a shared value includes, and the latest of them. Pure.
//!
//! A *source* is a holder for as long as it keeps writing. It numbers its changes, so two holders can tell
//! which of them the other one lacks without looking at the value. The journal only saves work: what it
//! has dropped is still in the value, and the hashes of values show any difference that remains.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use bytes::Bytes;

/// The sources and the latest changes of one value. Its times count from any fixed moment.
#[derive(Debug)]
pub(super) struct Journal {
    own_source: u64,
    sources: BTreeMap<u64, Source>,
    changes: BTreeMap<ChangeId, Bytes>,
    /// The changes with the time of their arrival, the oldest first.
    arrivals: VecDeque<(ChangeId, Duration)>,
    bytes: usize,
}

/// The source of a change, and its number, which counts from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ChangeId {
    pub(super) source: u64,
    pub(super) number: u64,
}

/// An encoded change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Change {
    pub(super) id: ChangeId,
    pub(super) bytes: Bytes,
}

/// How far a holder has come with each source, by source.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Summary(pub(super) Vec<Progress>);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Progress {
    /// The value includes this change, and all earlier ones of its source.
    pub(super) last: ChangeId,
    /// When the source is forgotten, unless it writes again.
    pub(super) seconds_left: u16,
}

/// The changes that another holder lacks.
#[derive(Debug)]
pub(super) struct Missing {
    pub(super) changes: Vec<Change>,
    /// Whether these are all. If not, only the whole value has the others.
    pub(super) is_complete: bool,
}

#[derive(Debug, Default)]
struct Source {
    through: u64,
    expiry: Duration,
}

impl Journal {
    /// `own_source` is random.
    pub(super) fn new(own_source: u64) -> Self {
        Self {
            own_source,
            sources: BTreeMap::new(),
            changes: BTreeMap::new(),
            arrivals: VecDeque::new(),
            bytes: 0,
        }
    }

    /// Whether the value includes a change.
    pub(super) fn has(&self, id: ChangeId) -> bool {
        self.changes.contains_key(&id)
            || self.sources.get(&id.source).is_some_and(|source| id.number <= source.through)
    }

    pub(super) fn get(&self, id: ChangeId) -> Option<Change> {
        Some(Change { id, bytes: self.changes.get(&id)?.clone() })
    }

    /// Returns the id for the next change of this node. After a long pause it is a new source, since the
    /// other holders may have forgotten the former one.
    pub(super) fn next_id(&mut self, now: Duration) -> ChangeId {
        let own = self.sources.get(&self.own_source).filter(|own| own.expiry > now + RECENT);
        let number = own.and_then(|own| own.through.checked_add(1)).unwrap_or_else(|| {
            self.own_source = self.own_source.wrapping_add(1);
            1
        });
        ChangeId { source: self.own_source, number }
    }

    /// Adds a change that was merged. Older ones are dropped beyond `value_len`, since the whole value is
    /// cheaper to send then.
    pub(super) fn add(&mut self, now: Duration, id: ChangeId, bytes: Bytes, value_len: usize) {
        if self.has(id) {
            return;
        }
        self.bytes += bytes.len() + CHANGE_OVERHEAD;
        self.changes.insert(id, bytes);
        self.arrivals.push_back((id, now));
        self.advance(ChangeId { number: 0, ..id }, now + SOURCE_TIMEOUT);
        while self.bytes > value_len.clamp(MIN_BYTES, MAX_BYTES) && self.arrivals.len() > 1 {
            self.drop_oldest();
        }
    }

    /// Notes that a whole value with this summary was merged.
    pub(super) fn adopt(&mut self, now: Duration, summary: &Summary) {
        for progress in &summary.0 {
            self.advance(progress.last, now + progress.time_left().min(SOURCE_TIMEOUT));
        }
    }

    pub(super) fn summary(&mut self, now: Duration) -> Summary {
        self.sources.retain(|_, source| source.expiry > now);
        while self.arrivals.front().is_some_and(|(_, arrival)| *arrival + CHANGE_TIMEOUT <= now) {
            self.drop_oldest();
        }
        let sources = self.sources.iter().map(|(id, source)| Progress {
            last: ChangeId { source: *id, number: source.through },
            seconds_left: (source.expiry - now).as_secs() as u16,
        });
        Summary(sources.collect())
    }

    /// Returns the changes that a holder with the summary `theirs` lacks.
    pub(super) fn missing(&mut self, now: Duration, theirs: &Summary) -> Missing {
        let mut missing = Missing { changes: Vec::new(), is_complete: true };
        for (first, last) in theirs.gaps(&self.summary(now)) {
            let kept = self.changes.range(first..=last);
            if kept.clone().count() as u64 > last.number - first.number {
                missing.changes.extend(kept.filter_map(|(id, _)| self.get(*id)));
            } else {
                missing.is_complete = false;
            }
        }
        missing
    }

    /// Notes that the value includes the changes up to `last`, and those that follow it in the journal.
    fn advance(&mut self, last: ChangeId, expiry: Duration) {
        let known = self.sources.get(&last.source).map_or(0, |source| source.through);
        let mut through = known.max(last.number);
        while let Some(number) = through.checked_add(1)
            && self.changes.contains_key(&ChangeId { number, ..last })
        {
            through = number;
        }
        if through > known {
            let source = self.sources.entry(last.source).or_default();
            *source = Source { through, expiry: expiry.max(source.expiry) };
        }
        if self.sources.len() > MAX_SOURCES
            && let Some((&oldest, _)) = self.sources.iter().min_by_key(|(_, source)| source.expiry)
        {
            self.sources.remove(&oldest);
        }
    }

    fn drop_oldest(&mut self) {
        let bytes = self.arrivals.pop_front().and_then(|(id, _)| self.changes.remove(&id));
        self.bytes -= bytes.map_or(0, |bytes| bytes.len() + CHANGE_OVERHEAD);
    }
}

impl Summary {
    /// Returns a hash of the sources that have written recently.
    pub(super) fn digest(&self) -> [u8; 32] {
        let mut hasher = blake3::Hasher::new();
        for Progress { last, .. } in self.0.iter().filter(|progress| progress.is_recent()) {
            hasher.update(&last.source.to_be_bytes()).update(&last.number.to_be_bytes());
        }
        hasher.finalize().into()
    }

    /// Whether `other` has changes that this one lacks.
    pub(super) fn is_behind(&self, other: &Self) -> bool {
        self.gaps(other).next().is_some()
    }

    pub(super) fn has(&self, id: ChangeId) -> bool {
        self.get(id.source).is_some_and(|own| id.number <= own.last.number)
    }

    /// Returns the sources of `other` of which this one lacks changes, unless the first of those is on its
    /// way.
    pub(super) fn lost(
        &self,
        other: &Self,
        mut is_on_its_way: impl FnMut(ChangeId) -> bool,
    ) -> Self {
        let gaps = self.gaps(other).filter(|(first, _)| !is_on_its_way(*first));
        Self(gaps.filter_map(|(first, _)| other.get(first.source)).collect())
    }

    /// Returns the summary with which to pull only the sources of `lost`, from a holder that has `theirs`.
    pub(super) fn only(&self, lost: &Self, theirs: &Self) -> Self {
        let claim = |theirs: &Progress| match lost.get(theirs.last.source) {
            Some(_) => self.get(theirs.last.source),
            None => {
                Some(Progress { last: ChangeId { number: u64::MAX, ..theirs.last }, ..*theirs })
            }
        };
        Self(theirs.0.iter().filter_map(claim).collect())
    }

    fn get(&self, source: u64) -> Option<Progress> {
        let index = self.0.binary_search_by_key(&source, |own| own.last.source).ok()?;
        Some(self.0[index])
    }

    /// Returns the first and the last change of each source that only `other` has. A source that this
    /// holder may have forgotten does not count.
    fn gaps(&self, other: &Self) -> impl Iterator<Item = (ChangeId, ChangeId)> {
        other.0.iter().filter_map(|theirs| {
            let through = match self.get(theirs.last.source) {
                Some(own) => own.last.number,
                None if theirs.is_recent() && self.0.len() < MAX_SOURCES => 0,
                None => return None,
            };
            let last = theirs.last;
            (through < last.number).then(|| (ChangeId { number: through + 1, ..last }, last))
        })
    }
}

impl Progress {
    fn time_left(&self) -> Duration {
        Duration::from_secs(self.seconds_left.into())
    }

    fn is_recent(&self) -> bool {
        self.time_left() > RECENT
    }
}

/// The sources that are remembered. Beyond that, the one that has been silent for longest is forgotten.
pub(super) const MAX_SOURCES: usize = 4096;
/// The changes that are kept at most.
pub(super) const MAX_CHANGES: usize = MAX_BYTES / CHANGE_OVERHEAD;
/// What a change costs beside its bytes, in memory and on the wire.
pub(super) const CHANGE_OVERHEAD: usize = 128;
/// How long a source is remembered after its last change.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(3600);
/// While a source has more time left than this, no other holder has forgotten it.
const RECENT: Duration = Duration::from_secs(1800);
const CHANGE_TIMEOUT: Duration = Duration::from_secs(600);
/// The bytes of the changes that are kept for the shortest value, and for the longest.
const MIN_BYTES: usize = 1 << 20;
const MAX_BYTES: usize = super::MAX_SHARED;

#[cfg(test)]
mod tests {
    use super::*;

    const START: Duration = Duration::ZERO;

    fn journal(numbers: &[u64], len: usize) -> Journal {
        let mut journal = Journal::new(0);
        for &number in numbers {
            journal.add(START, ChangeId { source: 7, number }, vec![0; len].into(), 0);
        }
        journal
    }

    fn numbers(missing: &Missing) -> Vec<u64> {
        missing.changes.iter().map(|change| change.id.number).collect()
    }

    #[test]
    fn a_holder_gets_the_changes_from_its_first_gap_on() {
        let mut ahead = journal(&[2, 1, 4, 3], 1);
        let mut behind = journal(&[1, 2, 4], 1);
        let missing = ahead.missing(START, &behind.summary(START));
        assert_eq!((numbers(&missing), missing.is_complete), (vec![3, 4], true));
        assert!(!ahead.summary(START).is_behind(&behind.summary(START)));

        behind.add(START, ChangeId { source: 7, number: 3 }, Bytes::new(), 0);
        assert_eq!(behind.summary(START).digest(), ahead.summary(START).digest());
    }

    #[test]
    fn a_pull_leaves_out_the_sources_whose_next_change_is_on_its_way() {
        let mut ahead = journal(&[1, 2, 3], 1);
        ahead.add(START, ChangeId { source: 8, number: 1 }, Bytes::new(), 0);
        let theirs = ahead.summary(START);
        let ours = journal(&[1], 1).summary(START);
        for (on_its_way, pulled) in [(1, vec![2, 3]), (2, vec![1]), (3, vec![2, 3, 1])] {
            let lost = ours.lost(&theirs, |id| id.number == on_its_way);
            assert_eq!(numbers(&ahead.missing(START, &ours.only(&lost, &theirs))), pulled);
        }
    }

    #[test]
    fn only_the_whole_value_replaces_dropped_changes() {
        let mut ahead = journal(&[1, 2, 3], MIN_BYTES / 3);
        let mut joiner = journal(&[], 0);
        let missing = ahead.missing(START, &joiner.summary(START));
        assert!(missing.changes.is_empty() && !missing.is_complete);
        assert_eq!(numbers(&ahead.missing(START, &journal(&[1], 0).summary(START))), [2, 3]);

        joiner.adopt(START, &ahead.summary(START));
        assert!(ahead.missing(START, &joiner.summary(START)).is_complete);
        assert!(joiner.has(ChangeId { source: 7, number: 3 }));
    }

    #[test]
    fn a_silent_source_is_forgotten_and_does_not_return_through_joiners() {
        let mut writer = journal(&[], 0);
        let first = writer.next_id(START);
        writer.add(START, first, Bytes::new(), 0);
        assert_eq!(writer.next_id(START), ChangeId { number: 2, ..first });

        let later = SOURCE_TIMEOUT - RECENT / 2;
        let mut joiner = journal(&[], 0);
        assert!(!joiner.summary(later).is_behind(&writer.summary(later)));
        joiner.adopt(later, &writer.summary(later));
        assert!(joiner.summary(SOURCE_TIMEOUT).0.is_empty() && writer.bytes == 0);
        let next = writer.next_id(later);
        assert!(next.source != first.source && next.number == 1);
    }

    #[test]
    fn sources_are_bounded() {
        let mut journal = journal(&[], 0);
        for source in 0..MAX_SOURCES as u64 + 10 {
            journal.add(START, ChangeId { source, number: 1 }, Bytes::new(), 0);
        }
        assert_eq!(journal.summary(START).0.len(), MAX_SOURCES);
    }
}

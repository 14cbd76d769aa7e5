//! One node's copy of a shared value: merges within its limits, and when to compare it with others. Pure.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    time::Duration,
};

use bytes::Bytes;
use rumormill_codec::LimitedCodec;
use tokio::sync::watch;

use super::{
    MAX_SHARED, Merge, SharedError,
    journal::{CHANGE_OVERHEAD, Change, Journal, Summary},
};

/// A value with its journal. Its times count from any fixed moment.
pub(super) struct Value<T> {
    pub(super) journal: Journal,
    current: watch::Sender<T>,
    /// The changes of this node that have no id yet, merged.
    unsent: Option<T>,
    /// The length of the encoding when it was last measured, and that of the changes since.
    measured_len: usize,
    growth: usize,
    hash: Option<[u8; 32]>,
    changed_at: Option<Duration>,
    /// Until when a difference is likely that no summary shows.
    doubted_until: Duration,
    checked_at: Duration,
    /// When the value was last known to equal that of another holder, and the cost of the changes since.
    verified_at: Duration,
    unverified_bytes: usize,
}

/// Why a value or a change of another holder was not merged, or this one was not encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub(super) enum Fault {
    #[error(
        "a member holds the value with another codec; name the same one on all holders, or use a new name"
    )]
    OtherCodec,
    #[error("a member holds another type under this name; a changed type needs a new name")]
    OtherType,
    #[error("the program's code has panicked while it merged, encoded or decoded the value")]
    Panicked,
    #[error(
        "the value nests too deeply, so the holders differ; raise MAX_CODEC_DEPTH on all of them"
    )]
    TooDeep,
    #[error("the value has outgrown its limit, so the holders differ; remove entries from it")]
    TooLarge,
    #[error("the codec cannot encode the value")]
    Unencodable,
}

impl<T: Merge> Value<T> {
    pub(super) fn new(now: Duration, current: watch::Sender<T>, journal: Journal) -> Self {
        let measured_len = encoded_len(&*current.borrow()).unwrap_or_default();
        Self {
            journal,
            current,
            unsent: None,
            measured_len,
            growth: 0,
            hash: None,
            changed_at: None,
            doubted_until: now,
            checked_at: now,
            verified_at: now,
            unverified_bytes: 0,
        }
    }

    /// Whether the value is still its default.
    pub(super) fn is_default(&self) -> bool {
        self.changed_at.is_none()
    }

    pub(super) fn has_unsent(&self) -> bool {
        self.unsent.is_some()
    }

    /// Merges a change of this node. A panic of the program's code reaches the caller.
    pub(super) fn merge_local(&mut self, now: Duration, change: T) -> Result<(), SharedError> {
        let len = match codec::<T>().encoded_len(&change) {
            Ok(len) if len <= MAX_SHARED => len,
            Err(reason) if reason.is_too_deep() || reason.is_of_omitted_field() => {
                return Err(SharedError::Undecodable { reason });
            }
            _ => return Err(SharedError::Unencodable),
        };
        if self.merge(now, change.clone(), len, MAX_SHARED)? {
            match &mut self.unsent {
                Some(unsent) => _ = unsent.merge(change),
                None => self.unsent = Some(change),
            }
        }
        Ok(())
    }

    /// Gives the unsent changes of this node an id, and returns them as one.
    pub(super) fn take_unsent(&mut self, now: Duration) -> Result<Option<Change>, Fault> {
        let Some(unsent) = self.unsent.take() else { return Ok(None) };
        let bytes = encode(&unsent)?;
        let id = self.journal.next_id(now);
        self.journal.add(now, id, bytes.clone(), self.max_len());
        Ok(Some(Change { id, bytes }))
    }

    /// Merges a change of another holder, unless the value includes it.
    pub(super) fn merge_change(&mut self, now: Duration, change: &Change) -> Result<(), Fault> {
        if !self.journal.has(change.id) {
            self.merge_encoded(now, &change.bytes)?;
            // Copied, or the change would keep the whole message in which it arrived.
            self.journal.add(now, change.id, Bytes::copy_from_slice(&change.bytes), self.max_len());
        }
        Ok(())
    }

    /// Merges the value of another holder. Returns whether that has changed this one.
    pub(super) fn merge_whole(
        &mut self,
        now: Duration,
        bytes: &[u8],
        summary: &Summary,
    ) -> Result<bool, Fault> {
        let has_changed = self.merge_encoded(now, bytes)?;
        if has_changed {
            self.doubt(now);
        }
        self.journal.adopt(now, summary);
        self.verify(now);
        Ok(has_changed)
    }

    pub(super) fn encode(&mut self) -> Result<Bytes, Fault> {
        let bytes = encode(&*self.current.borrow())?;
        self.measured_len = bytes.len();
        self.growth = 0;
        Ok(bytes)
    }

    pub(super) fn hash(&mut self) -> Result<[u8; 32], Fault> {
        let hash = match self.hash {
            Some(hash) => hash,
            None => blake3::hash(&self.encode()?).into(),
        };
        Ok(*self.hash.insert(hash))
    }

    /// Whether the value has not changed for a moment.
    fn is_quiet(&self, now: Duration) -> bool {
        self.changed_at.is_none_or(|changed_at| changed_at + QUIET <= now)
    }

    /// Notes that other holders may differ in a way that no summary shows.
    pub(super) fn doubt(&mut self, now: Duration) {
        self.doubted_until = now + CHECK_INTERVAL;
    }

    /// Notes that the value has all that another holder has.
    pub(super) fn verify(&mut self, now: Duration) {
        self.verified_at = now;
        self.unverified_bytes = 0;
    }

    /// Returns whether hashes should be compared now, which costs both holders an encoding of the value.
    pub(super) fn take_check(&mut self, now: Duration) -> bool {
        let is_cheap = self.hash.is_some() || now < self.doubted_until;
        let is_due = (is_cheap && self.is_quiet(now)) || self.checked_at + CHECK_INTERVAL <= now;
        if is_due {
            self.checked_at = now;
        }
        is_due
    }

    /// Whether the whole value should be fetched because changes never pause for a comparison of hashes.
    /// That adds a fraction to what those changes have cost.
    pub(super) fn is_overdue(&mut self, now: Duration) -> bool {
        let has_paid = |value: &Self| value.unverified_bytes / MIN_COST_RATIO > value.measured_len;
        self.verified_at + MIN_UNVERIFIED <= now
            && has_paid(self)
            && guarded(|| self.measure()).is_ok_and(|()| has_paid(self))
    }

    fn merge_encoded(&mut self, now: Duration, bytes: &[u8]) -> Result<bool, Fault> {
        let merged = guarded(|| {
            let other = codec::<T>().decode(bytes).map_err(|error| {
                if error.is_too_deep() {
                    Fault::TooDeep
                } else if error.is_of_other_codec() {
                    Fault::OtherCodec
                } else {
                    Fault::OtherType
                }
            })?;
            self.merge(now, other, bytes.len(), MAX_MERGED).map_err(|_| Fault::TooLarge)
        });
        // The program may have left the value half merged.
        merged.inspect_err(|_| self.doubt(now))?
    }

    /// Merges a change of `len` bytes, unless that makes the value grow beyond `limit`. Returns whether the
    /// value has changed. Only near the limit does this cost more than the change.
    fn merge(
        &mut self,
        now: Duration,
        change: T,
        len: usize,
        limit: usize,
    ) -> Result<bool, SharedError> {
        if self.max_len() + len > limit {
            self.measure();
        }
        let hash = self.hash.take();
        let has_changed = if self.max_len() + len <= limit {
            let has_changed = self.current.send_if_modified(|value| value.merge(change));
            self.growth += if has_changed { len } else { 0 };
            has_changed
        } else {
            self.merge_into_copy(change, limit)?
        };
        if has_changed {
            self.changed_at = Some(now);
            self.unverified_bytes = self.unverified_bytes.saturating_add(len + CHANGE_OVERHEAD);
        } else {
            self.hash = hash;
        }
        Ok(has_changed)
    }

    fn merge_into_copy(&mut self, change: T, limit: usize) -> Result<bool, SharedError> {
        let mut merged = self.current.borrow().clone();
        if !merged.merge(change) {
            return Ok(false);
        }
        let len = encoded_len(&merged).ok_or(SharedError::Unencodable)?;
        if len > limit.max(self.measured_len) {
            return Err(SharedError::TooLarge { len });
        }
        self.measured_len = len;
        self.current.send_replace(merged);
        Ok(true)
    }

    fn measure(&mut self) {
        if self.growth > 0 {
            self.measured_len =
                encoded_len(&*self.current.borrow()).unwrap_or_else(|| self.max_len());
            self.growth = 0;
        }
    }

    /// The length of the encoding at most, if no merge adds more than its change.
    fn max_len(&self) -> usize {
        self.measured_len + self.growth
    }
}

fn codec<T: Merge>() -> LimitedCodec {
    T::CODEC.with_max_depth(T::MAX_CODEC_DEPTH)
}

fn encode<T: Merge>(value: &T) -> Result<Bytes, Fault> {
    let bytes = guarded(|| codec::<T>().encode(value, Vec::new()))?;
    let bytes = bytes
        .map_err(|error| if error.is_too_deep() { Fault::TooDeep } else { Fault::Unencodable })?;
    if bytes.len() > MAX_MERGED { Err(Fault::TooLarge) } else { Ok(bytes.into()) }
}

fn encoded_len<T: Merge>(value: &T) -> Option<usize> {
    codec::<T>().encoded_len(value).ok()
}

/// Runs code of the program, whose panic must not end a task of the node.
fn guarded<R>(run: impl FnOnce() -> R) -> Result<R, Fault> {
    catch_unwind(AssertUnwindSafe(run)).map_err(|_| Fault::Panicked)
}

/// The longest value that changes of other holders may lead to; further ones are refused and logged.
/// Holders that write at the same time each keep to [`MAX_SHARED`], and still have to converge.
pub(super) const MAX_MERGED: usize = 4 * MAX_SHARED;
/// How long a value has to be unchanged before its changes count as delivered.
const QUIET: Duration = Duration::from_millis(900);
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// A value that cannot be compared is fetched after this time, once its changes have cost so many times
/// its length.
const MIN_UNVERIFIED: Duration = Duration::from_secs(60);
const MIN_COST_RATIO: usize = 4;

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    /// Each key has a version and a text.
    #[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
    struct Texts(BTreeMap<u8, (u32, String)>);

    impl Merge for Texts {
        const CODEC: rumormill_codec::Codec = rumormill_codec::Codec::Postcard;

        fn merge(&mut self, mut other: Self) -> bool {
            other.0.retain(|key, new| self.0.get(key).is_none_or(|old| old.0 < new.0));
            let has_changed = !other.0.is_empty();
            self.0.extend(other.0);
            has_changed
        }
    }

    const START: Duration = Duration::ZERO;

    fn value() -> Value<Texts> {
        Value::new(START, watch::Sender::default(), Journal::new(0))
    }

    fn text(key: u8, version: u32, len: usize) -> Texts {
        Texts([(key, (version, "x".repeat(len)))].into())
    }

    #[test]
    fn a_full_value_refuses_only_the_changes_that_make_it_grow() {
        let mut value = value();
        value.merge_local(START, text(1, 1, MAX_SHARED - 7)).unwrap();
        let refused = value.merge_local(START, text(2, 1, 0));
        assert_eq!(refused, Err(SharedError::TooLarge { len: MAX_SHARED + 3 }));
        assert_eq!(value.encode().unwrap().len(), MAX_SHARED);

        value.merge_whole(START, &encode(&text(2, 1, 100)).unwrap(), &Summary::default()).unwrap();
        assert_eq!(value.merge_local(START, text(2, 2, 50)), Ok(()));
        assert!(value.merge_local(START, text(2, 3, 51)).is_err());
    }

    #[test]
    fn changes_of_other_holders_have_a_limit_too() {
        let mut value = value();
        let mut merge = |key| {
            value.merge_whole(START, &encode(&text(key, 1, MAX_MERGED / 2))?, &Summary::default())
        };
        assert_eq!([merge(1), merge(2)], [Ok(true), Err(Fault::TooLarge)]);
    }

    #[test]
    fn a_value_that_never_pauses_is_fetched_once_its_changes_have_cost_more() {
        let mut value = value();
        value.merge_local(START, text(1, 1, 100_000)).unwrap();
        value.verify(START);
        let is_overdue = |version: &u32| {
            value.merge_local(MIN_UNVERIFIED, text(2, *version, 1000)).unwrap();
            value.is_overdue(MIN_UNVERIFIED)
        };
        assert!((350..400).contains(&(1..1000).find(is_overdue).unwrap()));
    }
}

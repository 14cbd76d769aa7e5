//! The keys and values of one member, and the differences between two versions of them. Pure.

use std::{cmp::Ordering, fmt, iter};

use bytes::BufMut;

use crate::{
    pages::{Action, Change, Pages, Size},
    wire::DIGEST_KEY,
};

/// The most bytes of a member's state by default: all keys and values, and three more for each key. Tags
/// and the [`Readiness`] have 56 KiB beside that, so they can change in a full state.
pub const MAX_STATE: usize = 4 << 20;
/// The longest key, in bytes.
pub const MAX_KEY: usize = 255;
/// The longest name of a tag, in characters.
pub const MAX_TAG_NAME: usize = 64;
/// The longest value of a tag, in bytes.
pub const MAX_TAG_VALUE: usize = 255;

/// The keys and values of one member, as it had them at one moment. Cheap to clone.
///
/// Tags are the keys that begin with `tag/`. A tag is what a member says about itself, so it is no
/// permission.
#[derive(Clone, Default)]
pub struct MemberState(Pages);

/// Whether a member wants work. The owners of keys and `/readyz` follow it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Readiness {
    /// It takes no work yet, for example while it loads its data.
    Starting,
    /// It takes work.
    #[default]
    Ready,
    /// It takes no new work, and hands over what it has before it leaves.
    Draining,
    /// It loses most of its traffic or stalls often, and leaves its work to others meanwhile. A ready node finds that out,
    /// and recovers, by itself. If the program sets it, it lasts until the program sets another readiness.
    Degraded,
}

/// A key with its value, or with `None` if a delta removes it.
pub(crate) type Entry<'a> = (&'a str, Option<&'a [u8]>);

impl MemberState {
    /// Returns the value of a key.
    pub fn get(&self, key: &str) -> Option<&[u8]> {
        self.0.entries_from(key).next().filter(|(found, _)| *found == key).map(|(_, value)| value)
    }

    /// Returns the value of a key, if it is UTF-8.
    pub fn text(&self, key: &str) -> Option<&str> {
        str::from_utf8(self.get(key)?).ok()
    }

    /// Returns all keys with their values, in the order of the keys.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &[u8])> {
        self.0.entries_from("")
    }

    /// Returns the keys that begin with `prefix`, with their values, in the order of the keys.
    pub fn with_prefix<'a>(&'a self, prefix: &str) -> impl Iterator<Item = (&'a str, &'a [u8])> {
        self.0.entries_from(prefix).take_while(move |(key, _)| key.starts_with(prefix))
    }

    /// Returns the value of a tag.
    pub fn tag(&self, name: &str) -> Option<&str> {
        self.tags().find(|(found, _)| *found == name).map(|(_, value)| value)
    }

    /// Returns the names and values of all tags, in the order of the names.
    pub fn tags(&self) -> impl Iterator<Item = (&str, &str)> {
        self.with_prefix(TAG_PREFIX).filter_map(|(key, value)| as_tag(key, value))
    }

    /// Whether the member wants work. A value of a later release counts as [`Readiness::Starting`].
    pub fn readiness(&self) -> Readiness {
        match self.get(READINESS_KEY) {
            None => Readiness::Ready,
            Some(b"draining") => Readiness::Draining,
            Some(b"degraded") => Readiness::Degraded,
            Some(_) => Readiness::Starting,
        }
    }

    /// The number of keys.
    pub fn len(&self) -> usize {
        let Size { count, .. } = self.0.size();
        count
    }

    /// Whether there is no key.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns `None` unless the keys are in ascending order, so that a state has one encoding.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let entries = decode_entries(bytes).filter(|_| bytes.len() <= MAX_SMALL)?;
        let is_state = entries.iter().all(|(_, value)| value.is_some());
        is_state.then(|| Self::default().edited(&entries))
    }

    pub(crate) fn of(pages: Pages) -> Self {
        Self(pages)
    }

    pub(crate) fn pages(&self) -> &Pages {
        &self.0
    }

    /// Returns the encoding of a state that is not [large](Self::is_large).
    pub(crate) fn encoded(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.encoded_len());
        self.iter().for_each(|(key, value)| encode_entry((key, Some(value)), &mut bytes));
        bytes
    }

    pub(crate) fn encoded_len(&self) -> usize {
        self.0.size().len
    }

    /// Applies changes that are in the order of their keys, as the next revision.
    pub(crate) fn edited(&self, changes: &[Entry<'_>]) -> Self {
        let changes = changes.iter().map(|&(key, value)| Change {
            key,
            action: value.map_or(Action::Remove, Action::Set),
            clears: false,
        });
        // The revision of another member's state is any number that the member has signed.
        Self(self.0.changed(changes, self.0.revision().saturating_add(1)))
    }

    pub(crate) fn with_readiness(&self, readiness: Readiness) -> Self {
        self.edited(&[(READINESS_KEY, readiness.value())])
    }

    /// The length of the entry of the readiness.
    pub(crate) fn readiness_len(&self) -> usize {
        self.get(READINESS_KEY).map_or(0, |value| 3 + READINESS_KEY.len() + value.len())
    }

    /// Whether it is too long to be signed as it is.
    pub(crate) fn is_large(&self) -> bool {
        self.encoded_len() - self.readiness_len() > MAX_SMALL
    }

    /// Returns its tags and its reserved keys, without a digest.
    pub(crate) fn summary(&self) -> Self {
        let entries = self.with_prefix(RESERVED_PREFIX).chain(self.with_prefix(TAG_PREFIX));
        let entries = entries.filter(|(key, _)| *key != DIGEST_KEY);
        let entries: Vec<_> = entries.map(|(key, value)| (key, Some(value))).collect();
        if entries.len() == self.len() { self.clone() } else { Self::default().edited(&entries) }
    }

    /// Returns the encoded changes that make `new` of this state.
    pub(crate) fn delta_to(&self, new: &Self) -> Vec<u8> {
        let mut delta = Vec::new();
        self.changes_to(new, "").for_each(|entry| encode_entry(entry, &mut delta));
        delta
    }

    /// Returns the keys with a prefix that differ in `new`, with their new values.
    pub(crate) fn changes_to<'a>(
        &'a self,
        new: &'a Self,
        prefix: &str,
    ) -> impl Iterator<Item = Entry<'a>> {
        self.0.differences(&new.0, prefix).take_while(move |(key, _)| key.starts_with(prefix))
    }
}

impl PartialEq for MemberState {
    fn eq(&self, other: &Self) -> bool {
        let has_same_keys = || self.changes_to(other, "").next().is_none();
        self.0.is_clone_of(&other.0)
            || (self.encoded_len() == other.encoded_len() && has_same_keys())
    }
}

impl Eq for MemberState {}

impl fmt::Debug for MemberState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entries = self.iter().map(|(key, value)| (key, String::from_utf8_lossy(value)));
        f.debug_map().entries(entries).finish()
    }
}

impl Readiness {
    /// The value of its key in a state.
    pub(crate) fn value(self) -> Option<&'static [u8]> {
        match self {
            Self::Starting => Some(b"starting"),
            Self::Ready => None,
            Self::Draining => Some(b"draining"),
            Self::Degraded => Some(b"degraded"),
        }
    }
}

impl fmt::Display for Readiness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Starting => "starting",
            Self::Ready => "ready",
            Self::Draining => "draining",
            Self::Degraded => "degraded",
        })
    }
}

/// Decodes entries whose keys are in ascending order.
pub(crate) fn decode_entries(mut bytes: &[u8]) -> Option<Vec<Entry<'_>>> {
    let mut entries: Vec<Entry<'_>> = Vec::new();
    while !bytes.is_empty() {
        let previous = entries.last().map_or("", |(key, _)| key);
        entries.push(decode_entry(&mut bytes).filter(|(key, _)| *key > previous)?);
    }
    Some(entries)
}

/// Returns the name and the value of a tag, if an entry is a valid one.
pub(crate) fn as_tag<'a>(key: &'a str, value: &'a [u8]) -> Option<(&'a str, &'a str)> {
    let name = key.strip_prefix(TAG_PREFIX)?;
    let value = str::from_utf8(value).ok()?;
    (is_tag_name(name) && is_tag_value(value)).then_some((name, value))
}

/// Whether a key is a tag or reserved. Those reach all members, however large the state is.
pub(crate) fn is_in_summary(key: &str) -> bool {
    key.starts_with(TAG_PREFIX) || key.starts_with(RESERVED_PREFIX)
}

pub(crate) fn is_tag_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_-./".contains(&byte);
    (1..=MAX_TAG_NAME).contains(&name.len()) && name.bytes().all(is_allowed)
}

pub(crate) fn is_tag_value(value: &str) -> bool {
    value.len() <= MAX_TAG_VALUE && !value.contains(char::is_control)
}

/// Joins two lists that are in the order of their keys. Returns each key with its item in either.
pub(crate) fn join<K: Ord + Copy, A, B>(
    left: impl Iterator<Item = (K, A)>,
    right: impl Iterator<Item = (K, B)>,
) -> impl Iterator<Item = (K, Option<A>, Option<B>)> {
    let mut left = left.peekable();
    let mut right = right.peekable();
    iter::from_fn(move || {
        let (key, order) = match (left.peek(), right.peek()) {
            (Some((a, _)), Some((b, _))) => (*a.min(b), a.cmp(b)),
            (Some((key, _)), None) => (*key, Ordering::Less),
            (None, Some((key, _))) => (*key, Ordering::Greater),
            (None, None) => return None,
        };
        let a = left.next_if(|_| order.is_le());
        let b = right.next_if(|_| order.is_ge());
        Some((key, a.map(|(_, item)| item), b.map(|(_, item)| item)))
    })
}

pub(crate) fn encode_entry((key, value): Entry<'_>, into: &mut Vec<u8>) {
    into.put_u8(key.len() as u8);
    into.put_slice(key.as_bytes());
    into.put_u16(value.map_or(REMOVED, |value| value.len() as u16));
    into.put_slice(value.unwrap_or_default());
}

fn decode_entry<'a>(from: &mut &'a [u8]) -> Option<Entry<'a>> {
    let key_len = usize::from(*from.split_off_first()?);
    let key = str::from_utf8(from.split_off(..key_len)?).ok()?;
    match u16::from_be_bytes(from.split_off(..2)?.try_into().ok()?) {
        REMOVED => Some((key, None)),
        len => Some((key, Some(from.split_off(..usize::from(len))?))),
    }
}

/// The most bytes that a head describes. Version 0.12 refuses longer ones.
pub(crate) const MAX_SMALL: usize = 56 << 10;
pub(crate) const RESERVED_PREFIX: &str = "rumormill/";
pub(crate) const TAG_PREFIX: &str = "tag/";
pub(crate) const READINESS_KEY: &str = "rumormill/readiness";
/// The length of the value of a key that a delta removes.
const REMOVED: u16 = u16::MAX;

#[cfg(test)]
mod tests {
    use super::*;

    fn state(entries: &[(&str, &str)]) -> MemberState {
        let entries: Vec<_> =
            entries.iter().map(|(key, value)| (*key, Some(value.as_bytes()))).collect();
        MemberState::default().edited(&entries)
    }

    #[test]
    fn a_delta_makes_one_state_of_another() {
        let old = state(&[("a", "1"), ("b", "2"), ("c/1", "3")]);
        let new = state(&[("b", ""), ("c/1", "3"), ("c/2", "4"), ("d", "5")]);
        let delta = old.delta_to(&new);
        let changes = decode_entries(&delta).unwrap();
        assert_eq!(changes.iter().map(|(key, _)| *key).collect::<Vec<_>>(), ["a", "b", "c/2", "d"]);
        assert_eq!(old.edited(&changes), new);
        assert_eq!((new.get("a"), new.text("b"), new.text("c/2")), (None, Some(""), Some("4")));
        assert_eq!(new.with_prefix("c/").count(), 2);
    }

    #[test]
    fn a_state_of_any_revision_can_be_shown_as_degraded() {
        let state = MemberState::of(Pages::default().changed(iter::empty(), u64::MAX));
        assert_eq!(state.with_readiness(Readiness::Degraded).readiness(), Readiness::Degraded);
    }

    #[test]
    fn a_state_has_one_encoding() {
        assert_eq!(MemberState::decode(b"\x01a\0\x011"), Some(state(&[("a", "1")])));
        let wrong: [&[u8]; 6] = [
            b"\x01b\0\0\x01a\0\0",
            b"\x01a\0\0\x01a\0\0",
            b"\0\0\0",
            b"\x01a\xff\xff",
            b"\x01\xff\0\0",
            b"\x01a\0\x021",
        ];
        wrong.iter().for_each(|bytes| assert_eq!(MemberState::decode(bytes), None, "{bytes:?}"));
    }

    #[test]
    fn invalid_tags_of_other_members_are_not_shown() {
        let state = state(&[("tag/a b", "1"), ("tag/role", "db"), ("tag/title", "\u{1b}[2J")]);
        assert_eq!(state.tags().collect::<Vec<_>>(), [("role", "db")]);
    }
}

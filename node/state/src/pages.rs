//! The keys and values of a state in nested pages, so that a change costs about its own size. Pure.
//!
//! The hash of a key decides at which levels it begins a new page. So the same keys have the same pages on
//! all nodes, and the hash of the top page stands for the whole state. A change copies and hashes only the
//! pages above its key, and versions share all others.
//!
//! Each entry knows the *revision* in which it was written, and the last one in which keys behind it were
//! removed. That gives the changes since any revision, without tombstones and without a journal.

mod cursor;
mod merge;

use std::{
    cmp::Ordering,
    iter, ptr,
    sync::{Arc, OnceLock},
};

use bytes::BufMut;

use crate::pages::cursor::Cursor;

/// Entries in the order of their keys. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct Pages {
    top: Option<Arc<Page>>,
    revision: u64,
    /// The last revision that has removed keys before the first one.
    cleared: u64,
}

/// What happens to a key, and to those behind it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Change<'a> {
    /// The empty key stands for the place before the first one.
    pub(crate) key: &'a str,
    pub(crate) action: Action<'a>,
    /// Whether all keys between this change and the next one, or the end, are removed.
    pub(crate) clears: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action<'a> {
    Keep,
    Remove,
    Set(&'a [u8]),
}

/// How much a page holds. Lengths are those of the keys and values, and three more for each key.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Size {
    pub(crate) count: usize,
    pub(crate) len: usize,
    /// The part of `len` that tags and reserved keys take.
    pub(crate) summary_len: usize,
}

struct Page {
    contents: Contents,
    /// 0 for a leaf.
    level: usize,
    size: Size,
    /// The last revision that has changed an entry in it.
    changed: u64,
    hash: OnceLock<[u8; 32]>,
}

/// What a page holds, which is never nothing.
enum Contents {
    Inner(Vec<Arc<Page>>),
    Leaf(Leaf),
}

#[derive(Default)]
struct Leaf {
    keys: String,
    short_values: Vec<u8>,
    slots: Vec<Slot>,
}

/// An entry of a leaf. Its key and its short value begin where those of the previous one end.
#[derive(Clone)]
struct Slot {
    key_end: u32,
    value_end: u32,
    long_value: Option<Arc<LongValue>>,
    written: u64,
    /// The last revision that has removed keys between this one and the next.
    cleared: u64,
    /// The number of levels at which the entry begins a page.
    rank: u8,
}

/// A value that is neither copied nor hashed again when a neighbor changes.
struct LongValue {
    bytes: Box<[u8]>,
    hash: OnceLock<[u8; 32]>,
}

/// An entry as a leaf returns it.
#[derive(Clone, Copy)]
struct Item<'a> {
    key: &'a str,
    value: &'a [u8],
    slot: &'a Slot,
}

impl Pages {
    pub(crate) fn size(&self) -> Size {
        self.top.as_ref().map(|top| top.size).unwrap_or_default()
    }

    pub(crate) fn revision(&self) -> u64 {
        self.revision
    }

    /// Whether both share all their pages, as most members do in two views.
    pub(crate) fn is_clone_of(&self, other: &Self) -> bool {
        self.top.as_ref().map(Arc::as_ptr) == other.top.as_ref().map(Arc::as_ptr)
    }

    /// The hash of all keys and values. Only pages that are new since the last call are hashed.
    pub(crate) fn hash(&self) -> [u8; 32] {
        self.top.as_ref().map_or([0; 32], |top| *top.hash())
    }

    /// Returns the entries from `key` on.
    pub(crate) fn entries_from<'a>(
        &'a self,
        key: &str,
    ) -> impl Iterator<Item = (&'a str, &'a [u8])> + use<'a> {
        let mut cursor = Cursor::at(self, key);
        iter::from_fn(move || cursor.take().map(|item| (item.key, item.value)))
    }

    /// Applies changes that are in the order of their keys. `revision` is beyond all earlier ones.
    pub(crate) fn changed<'a>(
        &self,
        changes: impl Iterator<Item = Change<'a>>,
        revision: u64,
    ) -> Self {
        merge::merge(self, changes, revision)
    }

    /// Returns the changes that make these entries of those of `revision`, or of any later one.
    pub(crate) fn changes_since(&self, revision: u64) -> impl Iterator<Item = Change<'_>> {
        let mut is_clearing = self.cleared > revision;
        let first = is_clearing.then_some(Change { key: "", action: Action::Keep, clears: true });
        let mut cursor = Cursor::at(self, "");
        let others = iter::from_fn(move || {
            loop {
                if !is_clearing {
                    cursor.skip_unchanged(revision);
                }
                let Item { key, value, slot } = cursor.take()?;
                let clears = slot.cleared > revision;
                let ends_clearing = std::mem::replace(&mut is_clearing, clears);
                if slot.written > revision {
                    return Some(Change { key, action: Action::Set(value), clears });
                } else if clears || ends_clearing {
                    return Some(Change { key, action: Action::Keep, clears });
                }
            }
        });
        first.into_iter().chain(others)
    }

    /// Returns the keys from `key` on that differ in `new`, with their new values.
    pub(crate) fn differences<'a>(
        &'a self,
        new: &'a Self,
        key: &str,
    ) -> impl Iterator<Item = (&'a str, Option<&'a [u8]>)> + use<'a> {
        let mut old = Cursor::at(self, key);
        let mut new = Cursor::at(new, key);
        iter::from_fn(move || {
            loop {
                old.skip_shared(&mut new);
                let order = match (old.peek(), new.peek()) {
                    (Some(old), Some(new)) => old.key.cmp(new.key),
                    (Some(_), None) => Ordering::Less,
                    (None, _) => Ordering::Greater,
                };
                if order.is_lt() {
                    return Some((old.take()?.key, None));
                }
                let Item { key, value, .. } = new.take()?;
                let previous = if order.is_eq() { old.take() } else { None };
                if !previous.is_some_and(|old| ptr::eq(old.value, value) || old.value == value) {
                    return Some((key, Some(value)));
                }
            }
        })
    }
}

impl Page {
    fn first(&self) -> Item<'_> {
        match &self.contents {
            Contents::Inner(pages) => pages[0].first(),
            Contents::Leaf(leaf) => leaf.item(0),
        }
    }

    fn hash(&self) -> &[u8; 32] {
        self.hash.get_or_init(|| {
            let mut bytes = vec![self.level as u8];
            match &self.contents {
                Contents::Inner(pages) => {
                    pages.iter().for_each(|page| bytes.put_slice(page.hash()))
                }
                Contents::Leaf(leaf) => leaf.items().for_each(|item| item.put_hashed(&mut bytes)),
            }
            blake3::hash(&bytes).into()
        })
    }
}

impl Leaf {
    fn item(&self, index: usize) -> Item<'_> {
        let slot = &self.slots[index];
        let previous = index.checked_sub(1).map(|index| &self.slots[index]);
        let (key_start, value_start) = previous.map_or((0, 0), |at| (at.key_end, at.value_end));
        let value = match &slot.long_value {
            Some(value) => &value.bytes,
            None => &self.short_values[value_start as usize..slot.value_end as usize],
        };
        Item { key: &self.keys[key_start as usize..slot.key_end as usize], value, slot }
    }

    fn items(&self) -> impl Iterator<Item = Item<'_>> {
        (0..self.slots.len()).map(|index| self.item(index))
    }
}

impl Item<'_> {
    /// Appends what the hash of a leaf covers of an entry.
    fn put_hashed(&self, into: &mut Vec<u8>) {
        into.put_u8(self.key.len() as u8);
        into.put_slice(self.key.as_bytes());
        into.put_u32(self.value.len() as u32);
        into.put_slice(match &self.slot.long_value {
            Some(value) => value.hash.get_or_init(|| blake3::hash(&value.bytes).into()),
            None => self.value,
        });
    }
}

#[cfg(test)]
mod tests;

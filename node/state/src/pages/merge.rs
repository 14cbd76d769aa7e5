//! Builds new pages of old ones and changes, from the first key to the last.

use std::{
    iter::Peekable,
    mem,
    sync::{Arc, OnceLock},
};

use super::{Action, Change, Contents, Item, Leaf, LongValue, Page, Pages, Size, Slot};
use crate::member_state::is_in_summary;

struct Merge<I: Iterator> {
    changes: Peekable<I>,
    revision: u64,
    /// Whether old entries are dropped up to the next change.
    is_clearing: bool,
    /// The last revision that has removed keys before the first one.
    cleared: u64,
    /// The leaf that is being filled. Next to a change, it has the entry before that.
    leaf: Leaf,
    /// The finished pages of each level that have no page above them yet.
    finished: [Vec<Arc<Page>>; LEVELS],
}

pub(super) fn merge<'a>(
    old: &Pages,
    changes: impl Iterator<Item = Change<'a>>,
    revision: u64,
) -> Pages {
    let mut merge = Merge {
        changes: changes.peekable(),
        revision,
        is_clearing: false,
        cleared: old.cleared,
        leaf: Leaf::default(),
        finished: Default::default(),
    };
    match &old.top {
        Some(top) => merge.add_page(top, None),
        None => merge.add_changes_before(None),
    }
    merge.finish_pages(LEVELS);
    let mut top = merge.finished[LEVELS - 1].pop();
    while let Some(Contents::Inner(pages)) = top.as_ref().map(|top| &top.contents)
        && let [only] = &pages[..]
    {
        top = Some(only.clone());
    }
    Pages { top, revision, cleared: merge.cleared }
}

impl<'a, I: Iterator<Item = Change<'a>>> Merge<I> {
    /// Adds an old page with its changes. `end` is the first key of the next page. A change of that key
    /// counts, too, since the two pages may become one.
    fn add_page(&mut self, page: &Arc<Page>, end: Option<&str>) {
        let is_within = |next: &Change<'_>| end.is_none_or(|end| next.key <= end);
        let has_changes = self.is_clearing || self.changes.peek().is_some_and(is_within);
        if !has_changes {
            self.finish_pages(page.first().slot.rank.into());
            self.finished[page.level].push(page.clone());
            return;
        }
        match &page.contents {
            Contents::Inner(pages) => {
                for (index, page) in pages.iter().enumerate() {
                    self.add_page(page, pages.get(index + 1).map(|next| next.first().key).or(end));
                }
            }
            Contents::Leaf(leaf) => {
                leaf.items().for_each(|item| self.add_item(item));
                self.add_changes_before(end);
            }
        }
    }

    fn add_item(&mut self, old: Item<'_>) {
        self.add_changes_before(Some(old.key));
        match self.changes.next_if(|change| change.key == old.key) {
            Some(change) => self.add_change(change, Some(old)),
            None if self.is_clearing => (),
            None => self.push(old),
        }
    }

    fn add_changes_before(&mut self, end: Option<&str>) {
        while let Some(change) = self.changes.next_if(|next| end.is_none_or(|end| next.key < end)) {
            self.add_change(change, None);
        }
    }

    fn add_change(&mut self, change: Change<'_>, old: Option<Item<'_>>) {
        let Change { key, action, clears } = change;
        match action {
            Action::Keep => old.into_iter().for_each(|old| self.push(old)),
            Action::Remove => *self.last_cleared() = self.revision,
            Action::Set(value) => {
                let long_value = (value.len() > MAX_SHORT_VALUE)
                    .then(|| Arc::new(LongValue { bytes: value.into(), hash: OnceLock::new() }));
                let slot = Slot {
                    key_end: 0,
                    value_end: 0,
                    long_value,
                    written: self.revision,
                    // What was removed around a new key may have been on either side of it.
                    cleared: old.map_or_else(|| *self.last_cleared(), |old| old.slot.cleared),
                    rank: old.map_or_else(|| rank(key), |old| old.slot.rank),
                };
                self.push(Item { key, value, slot: &slot });
            }
        }
        self.is_clearing = clears;
        if clears {
            *self.last_cleared() = self.revision;
        }
    }

    /// The last revision that has removed keys behind the entries so far.
    fn last_cleared(&mut self) -> &mut u64 {
        self.leaf.slots.last_mut().map_or(&mut self.cleared, |slot| &mut slot.cleared)
    }

    fn push(&mut self, Item { key, value, slot }: Item<'_>) {
        self.finish_pages(slot.rank.into());
        let Leaf { keys, short_values, slots } = &mut self.leaf;
        keys.push_str(key);
        if slot.long_value.is_none() {
            short_values.extend_from_slice(value);
        }
        let key_end = keys.len() as u32;
        slots.push(Slot { key_end, value_end: short_values.len() as u32, ..slot.clone() });
    }

    /// Ends the pages that are being filled at so many levels.
    fn finish_pages(&mut self, levels: usize) {
        if levels > 0 && !self.leaf.slots.is_empty() {
            self.finished[0].push(leaf_page(mem::take(&mut self.leaf)));
        }
        for level in 1..levels {
            if !self.finished[level - 1].is_empty() {
                let pages = mem::take(&mut self.finished[level - 1]);
                self.finished[level].push(inner_page(level, pages));
            }
        }
    }
}

fn leaf_page(mut leaf: Leaf) -> Arc<Page> {
    leaf.keys.shrink_to_fit();
    leaf.short_values.shrink_to_fit();
    leaf.slots.shrink_to_fit();
    let mut size = Size { count: leaf.slots.len(), ..Size::default() };
    let mut changed = 0;
    for Item { key, value, slot } in leaf.items() {
        let len = 3 + key.len() + value.len();
        size.len += len;
        size.summary_len += if is_in_summary(key) { len } else { 0 };
        changed = changed.max(slot.written).max(slot.cleared);
    }
    let contents = Contents::Leaf(leaf);
    Arc::new(Page { contents, level: 0, size, changed, hash: OnceLock::new() })
}

fn inner_page(level: usize, pages: Vec<Arc<Page>>) -> Arc<Page> {
    let mut size = Size::default();
    let mut changed = 0;
    for page in &pages {
        size.count += page.size.count;
        size.len += page.size.len;
        size.summary_len += page.size.summary_len;
        changed = changed.max(page.changed);
    }
    let contents = Contents::Inner(pages);
    Arc::new(Page { contents, level, size, changed, hash: OnceLock::new() })
}

/// Returns how many of the first four hexadecimal digits of a key's hash are leading zeros. So a page has
/// 16 entries or pages on average.
fn rank(key: &str) -> u8 {
    let [first, second, ..] = *blake3::hash(key.as_bytes()).as_bytes();
    (u16::from_be_bytes([first, second]).leading_zeros() / 4) as u8
}

/// One more than the highest rank, so the last level has one page. It also bounds the recursion.
const LEVELS: usize = 5;
/// The longest value that is a part of its leaf.
const MAX_SHORT_VALUE: usize = 512;

//! A place among the entries of pages, which can skip whole pages.

use std::sync::Arc;

use super::{Contents, Item, Leaf, Page, Pages};

pub(super) struct Cursor<'a> {
    /// The pages that follow at each level, from the top down.
    following: Vec<&'a [Arc<Page>]>,
    /// The leaf and the index of the next entry; `None` between two pages.
    within: Option<(&'a Leaf, usize)>,
}

impl<'a> Cursor<'a> {
    /// Returns the place before the first entry whose key is not less than `key`.
    pub(super) fn at(pages: &'a Pages, key: &str) -> Self {
        let mut cursor = Self { following: Vec::new(), within: None };
        let mut level = pages.top.as_slice();
        loop {
            let Some(index) = level.partition_point(|page| page.first().key < key).checked_sub(1)
            else {
                cursor.following.push(level);
                return cursor;
            };
            cursor.following.push(&level[index + 1..]);
            match &level[index].contents {
                Contents::Inner(pages) => level = pages,
                Contents::Leaf(leaf) => {
                    cursor.within = position(leaf, key).map(|index| (leaf, index));
                    return cursor;
                }
            }
        }
    }

    pub(super) fn peek(&mut self) -> Option<Item<'a>> {
        while let Some(page) = self.next_page() {
            self.enter(page);
        }
        self.within.map(|(leaf, index)| leaf.item(index))
    }

    pub(super) fn take(&mut self) -> Option<Item<'a>> {
        let item = self.peek()?;
        let next = self.within.map(|(leaf, index)| (leaf, index + 1));
        self.within = next.filter(|(leaf, index)| *index < leaf.slots.len());
        Some(item)
    }

    /// Skips the pages that have not changed after `revision`.
    pub(super) fn skip_unchanged(&mut self, revision: u64) {
        while let Some(page) = self.next_page() {
            if page.changed > revision {
                self.enter(page);
            } else {
                self.skip_page();
            }
        }
    }

    /// Skips the pages that are next for both cursors.
    pub(super) fn skip_shared(&mut self, other: &mut Self) {
        while let (Some(ours), Some(theirs)) = (self.next_page(), other.next_page()) {
            if Arc::ptr_eq(ours, theirs) {
                self.skip_page();
                other.skip_page();
            } else if ours.level >= theirs.level {
                self.enter(ours);
            } else {
                other.enter(theirs);
            }
        }
    }

    /// Returns the highest page that begins here.
    fn next_page(&mut self) -> Option<&'a Arc<Page>> {
        while self.within.is_none() {
            match self.following.last()?.first() {
                None => self.following.pop(),
                page => return page,
            };
        }
        None
    }

    fn skip_page(&mut self) {
        if let Some(pages) = self.following.last_mut() {
            pages.split_off_first();
        }
    }

    /// Moves into the next page.
    fn enter(&mut self, page: &'a Page) {
        self.skip_page();
        match &page.contents {
            Contents::Inner(pages) => self.following.push(pages),
            Contents::Leaf(leaf) => self.within = Some((leaf, 0)),
        }
    }
}

/// Returns the index of the first entry whose key is not less than `key`.
fn position(leaf: &Leaf, key: &str) -> Option<usize> {
    let mut low = 0;
    let mut high = leaf.slots.len();
    while low < high {
        let middle = low.midpoint(high);
        if leaf.item(middle).key < key {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    (low < leaf.slots.len()).then_some(low)
}

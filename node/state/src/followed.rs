//! The tables of owners that a node follows, one for each placement.

use std::{
    collections::VecDeque,
    sync::{Arc, Weak},
    time::Duration,
};

use crate::{
    observer::Observer,
    owners::{Owners, Table},
    placement::{DEFAULT_SETTLE, Placement},
};

/// Finds the table of a placement, so that all its handles name the same owners.
#[derive(Debug, Default)]
pub(crate) struct Followed {
    /// The one that was started last is last.
    entries: Vec<Entry>,
    /// Keeps the tables that the program has asked for last, the latest first. It may drop each handle after one
    /// call, and a new table would not know which changes have yet to settle.
    recent: VecDeque<Arc<Table>>,
}

#[derive(Debug)]
struct Entry {
    table: Weak<Table>,
    /// Whether the program has asked for it, and not only a client of the admin API.
    is_listed: bool,
}

impl Followed {
    /// Returns a handle for the program.
    pub(crate) fn get(&mut self, observer: Observer, placement: Placement) -> Owners {
        let (entry, table) = self.find_or_start(observer, placement);
        entry.is_listed = true;
        self.recent.retain(|known| !Arc::ptr_eq(known, &table));
        self.recent.push_front(table.clone());
        self.recent.truncate(MAX_RECENT);
        table.into()
    }

    /// Returns a handle that does not make its placement one of the program.
    pub(crate) fn get_unlisted(&mut self, observer: Observer, placement: Placement) -> Owners {
        self.find_or_start(observer, placement).1.into()
    }

    /// Returns the program's table with this name that was started last. One with a handle is preferred.
    pub(crate) fn named(&self, name: &str) -> Option<Arc<Table>> {
        self.listed().filter(|table| *table.placement.name == *name).max_by_key(|table| {
            let is_recent = self.recent.iter().any(|known| Arc::ptr_eq(known, table));
            // One reference is `table` itself.
            Arc::strong_count(table) > 1 + usize::from(is_recent)
        })
    }

    /// Returns the longest `settle`. It is at least the default, since callers may follow other placements.
    pub(crate) fn longest_settle(&self) -> Duration {
        self.listed().map(|table| table.placement.settle).fold(DEFAULT_SETTLE, Duration::max)
    }

    /// Returns the tables of the program.
    pub(crate) fn listed(&self) -> impl Iterator<Item = Arc<Table>> {
        let listed = self.entries.iter().filter(|entry| entry.is_listed);
        listed.filter_map(|entry| entry.table.upgrade())
    }

    fn find_or_start(
        &mut self,
        observer: Observer,
        placement: Placement,
    ) -> (&mut Entry, Arc<Table>) {
        let found = self.entries.iter().enumerate().find_map(|(index, entry)| {
            let table = entry.table.upgrade()?;
            // A table that has ended would report its last owners to the new handle.
            (table.placement == placement && !table.has_ended()).then_some((index, table))
        });
        let (index, table) = found.unwrap_or_else(|| {
            let table = Arc::new(Table::start(observer, placement));
            self.entries.retain(|entry| entry.table.strong_count() > 0);
            self.entries.push(Entry { table: Arc::downgrade(&table), is_listed: false });
            (self.entries.len() - 1, table)
        });
        (&mut self.entries[index], table)
    }
}

/// The tables that a node keeps. Beyond it, the oldest lives on only in the program's own handles.
const MAX_RECENT: usize = 64;

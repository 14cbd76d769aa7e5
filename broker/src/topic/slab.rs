//! Values of conns, at stable indexes.

use std::{
    collections::HashMap,
    ops::{Index, IndexMut},
};

use super::ConnId;

/// A value for each of several conns. Its index stays the same until it is removed.
#[derive(Debug)]
pub(super) struct Slab<T> {
    slots: Vec<Option<T>>,
    free: Vec<u32>,
    by_conn: HashMap<ConnId, u32>,
}

impl<T> Slab<T> {
    pub(super) fn len(&self) -> usize {
        self.by_conn.len()
    }

    /// Returns the index of the conn's value.
    pub(super) fn find(&self, conn: ConnId) -> Option<u32> {
        self.by_conn.get(&conn).copied()
    }

    pub(super) fn get(&self, index: u32) -> Option<&T> {
        self.slots.get(index as usize)?.as_ref()
    }

    pub(super) fn get_mut(&mut self, index: u32) -> Option<&mut T> {
        self.slots.get_mut(index as usize)?.as_mut()
    }

    /// Adds a value for a conn that has none. Returns its index.
    pub(super) fn insert(&mut self, conn: ConnId, value: T) -> u32 {
        let index = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            (self.slots.len() - 1) as u32
        });
        self.slots[index as usize] = Some(value);
        self.by_conn.insert(conn, index);
        index
    }

    /// Removes the conn's value. Its index may be reused.
    pub(super) fn remove(&mut self, conn: ConnId) -> Option<T> {
        let index = self.by_conn.remove(&conn)?;
        let value = self.slots.get_mut(index as usize)?.take();
        if self.by_conn.is_empty() {
            *self = Self::default()
        } else {
            self.free.push(index)
        }
        value
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &T> {
        self.slots.iter().flatten()
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.slots.iter_mut().flatten()
    }
}

impl<T> Default for Slab<T> {
    fn default() -> Self {
        Self { slots: Vec::new(), free: Vec::new(), by_conn: HashMap::new() }
    }
}

impl<T> Index<u32> for Slab<T> {
    type Output = T;

    fn index(&self, index: u32) -> &T {
        self.get(index).expect("invariant: an index is forgotten with its entry")
    }
}

impl<T> IndexMut<u32> for Slab<T> {
    fn index_mut(&mut self, index: u32) -> &mut T {
        self.get_mut(index).expect("invariant: an index is forgotten with its entry")
    }
}

//! The table of a broker's conns.

use std::sync::Arc;

use rumormill_primitives::sync::{RwLock, RwLockReadGuard, RwLockWriteGuard};
use rumormill_transport_api::Addr;
use tokio::time::Instant;

use super::conn::ClientConn;
use crate::ConnId;

/// The conns of a broker, at most [`MAX_CONNS`](Self::MAX_CONNS).
#[derive(Default)]
pub(crate) struct ConnTable(RwLock<ConnSlots>);

#[derive(Default)]
struct ConnSlots {
    /// The index of a conn is the lower part of its id, so a lookup needs no search.
    conns: Vec<Option<Arc<ClientConn>>>,
    free: Vec<usize>,
    serial: u64,
    /// Where the search for a stalled conn goes on.
    cursor: usize,
}

impl ConnTable {
    pub(crate) const MAX_CONNS: usize = 1 << SLOT_INDEX_BITS;

    /// Adds a conn, unless there are `max` already.
    pub(crate) fn insert(&self, remote: Addr, max: usize, now: Instant) -> Option<Arc<ClientConn>> {
        let mut slots = self.write();
        let count = slots.conns.len() - slots.free.len();
        if max.min(Self::MAX_CONNS) <= count {
            return None;
        }
        let index = slots.free.pop().unwrap_or(slots.conns.len());
        slots.serial += 1;
        let id = ConnId(slots.serial << SLOT_INDEX_BITS | index as u64);
        let conn = Arc::new(ClientConn::new(id, remote, now));
        match slots.conns.get_mut(index) {
            Some(free) => *free = Some(conn.clone()),
            None => slots.conns.push(Some(conn.clone())),
        }
        Some(conn)
    }

    /// Removes and returns a conn whose handshake takes long, if one of the next [`MAX_SEARCHED`]
    /// is such a conn.
    pub(crate) fn remove_stalled(&self, now: Instant) -> Option<Arc<ClientConn>> {
        let mut slots = self.write();
        for _ in 0..slots.conns.len().min(MAX_SEARCHED) {
            let index = (slots.cursor + 1) % slots.conns.len();
            slots.cursor = index;
            let stalled = slots.conns.get_mut(index)?.take_if(|conn| conn.is_stalled(now));
            if stalled.is_some() {
                slots.free.push(index);
                return stalled;
            }
        }
        None
    }

    pub(crate) fn remove(&self, id: ConnId) {
        let mut slots = self.write();
        let index = slot_index(id);
        if let Some(conn) = slots.conns.get_mut(index)
            && conn.take_if(|conn| conn.id == id).is_some()
        {
            slots.free.push(index);
        }
    }

    /// Locks the table for several lookups.
    pub(crate) fn view(&self) -> ConnTableView<'_> {
        ConnTableView(self.read())
    }

    pub(crate) fn get(&self, id: ConnId) -> Option<Arc<ClientConn>> {
        self.view().get(id).cloned()
    }

    pub(crate) fn all(&self) -> Vec<Arc<ClientConn>> {
        self.read().conns.iter().flatten().cloned().collect()
    }

    pub(crate) fn len(&self) -> usize {
        let slots = self.read();
        slots.conns.len() - slots.free.len()
    }

    fn read(&self) -> RwLockReadGuard<'_, ConnSlots> {
        self.0.read()
    }

    fn write(&self) -> RwLockWriteGuard<'_, ConnSlots> {
        self.0.write()
    }
}

/// A read guard of the table.
pub(crate) struct ConnTableView<'a>(RwLockReadGuard<'a, ConnSlots>);

impl ConnTableView<'_> {
    pub(crate) fn get(&self, id: ConnId) -> Option<&Arc<ClientConn>> {
        let conn = self.0.conns.get(slot_index(id))?.as_ref()?;
        (conn.id == id).then_some(conn)
    }
}

fn slot_index(id: ConnId) -> usize {
    (id.0 & (ConnTable::MAX_CONNS as u64 - 1)) as usize
}

const SLOT_INDEX_BITS: u32 = 20;
/// The number of slots in which one search looks for a stalled conn.
const MAX_SEARCHED: usize = 256;

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_slot_is_reused_and_the_old_id_stays_invalid() {
        let (table, now) = (ConnTable::default(), Instant::now());
        let insert = || table.insert("mem://a".parse().expect("an address"), 2, now);
        let (a, b) = (insert().expect("room"), insert().expect("room"));
        assert!(insert().is_none() && table.len() == 2);
        table.remove(a.id);
        table.remove(a.id);
        assert!(table.get(a.id).is_none() && table.get(b.id).is_some());
        let c = insert().expect("room");
        assert!(c.id != a.id && table.get(a.id).is_none() && table.len() == 2);
        assert_eq!(table.all().len(), 2);
    }
}

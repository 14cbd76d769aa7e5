//! The conns of a socket, and which of them is evicted when there are too many. It uses no socket
//! and no clock.

use std::{
    collections::{BTreeMap, HashMap},
    hash::Hash,
};

/// The conns of one socket, at most one for each key.
///
/// It holds at most `peers` conns, and at most `backlog` of them that have not been accepted. Every
/// operation takes time logarithmic in their number, except for the two that remove many. The
/// hashes of the map have a random key, so that an attacker cannot choose addresses that collide.
pub(crate) struct ConnTable<K, T> {
    rows: HashMap<K, Row<T>>,
    /// Conns that were not dialled, ordered by when their peer was last heard from.
    by_last_heard: BTreeMap<Tick, K>,
    /// Conns that have not been accepted, in the order of their arrival.
    waiting: BTreeMap<Tick, K>,
    now: Tick,
    peers: usize,
    backlog: usize,
}

/// A logical time: the number of events before it.
type Tick = u64;

/// Distinguishes a conn from earlier and later ones with the same peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Id(Tick);

struct Row<T> {
    conn: T,
    id: Id,
    /// When the peer was last heard from. `None`: the conn was dialled and is never evicted.
    last_heard: Option<Tick>,
}

/// Why a dial fails.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum DialError {
    /// The table is full of dialled conns.
    Full,
    /// There already is a conn with this peer.
    Known,
}

/// The table is full, and all conns were dialled.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Full;

impl<K: Copy + Eq + Hash, T> ConnTable<K, T> {
    pub(crate) fn new(peers: usize, backlog: usize) -> Self {
        Self {
            rows: HashMap::new(),
            by_last_heard: BTreeMap::new(),
            waiting: BTreeMap::new(),
            now: 0,
            peers,
            backlog,
        }
    }

    pub(crate) fn get(&self, key: K) -> Option<&T> {
        self.rows.get(&key).map(|row| &row.conn)
    }

    /// Returns the conn with `from`, and records that its peer was heard from now.
    pub(crate) fn touch(&mut self, from: K) -> Option<&T> {
        let row = self.rows.get_mut(&from)?;
        if let Some(last_heard) = &mut row.last_heard
            && *last_heard != self.now
        {
            self.now += 1;
            self.by_last_heard.remove(last_heard);
            self.by_last_heard.insert(self.now, from);
            *last_heard = self.now;
        }
        Some(&row.conn)
    }

    /// Adds a conn for a new peer that was not dialled. Returns the conn that was evicted for it.
    pub(crate) fn insert_incoming(&mut self, from: K, conn: T) -> Result<Option<T>, Full> {
        let evicted = match self.waiting.first_key_value() {
            Some((_, oldest)) if self.backlog <= self.waiting.len() => self.take(*oldest),
            _ => self.make_room()?,
        };
        let id = self.insert(from, conn, Some(self.now + 1));
        self.by_last_heard.insert(self.now, from);
        self.waiting.insert(id.0, from);
        Ok(evicted)
    }

    /// Adds a conn for a peer that is dialled. Returns its id, and the conn that was evicted for
    /// it.
    pub(crate) fn insert_dialled(&mut self, to: K, conn: T) -> Result<(Id, Option<T>), DialError> {
        if self.rows.contains_key(&to) {
            return Err(DialError::Known);
        }
        let evicted = self.make_room().map_err(|Full| DialError::Full)?;
        Ok((self.insert(to, conn, None), evicted))
    }

    /// Accepts the conn that has waited longest.
    pub(crate) fn accept(&mut self) -> Option<(K, Id, &T)> {
        let (_, from) = self.waiting.pop_first()?;
        let row = self.rows.get(&from).expect("invariant: who waits has a row");
        Some((from, row.id, &row.conn))
    }

    /// Removes a conn if it is still there. Another conn with the same peer stays.
    pub(crate) fn remove(&mut self, remote: K, id: Id) -> Option<T> {
        self.rows.get(&remote).filter(|row| row.id == id)?;
        self.take(remote)
    }

    /// Removes the conn with this peer, whatever its id.
    pub(crate) fn remove_peer(&mut self, remote: K) -> Option<T> {
        self.take(remote)
    }

    /// Removes all conns that have not been accepted.
    pub(crate) fn remove_unaccepted(&mut self) -> Vec<T> {
        let waiting: Vec<K> = self.waiting.values().copied().collect();
        waiting.into_iter().filter_map(|from| self.take(from)).collect()
    }

    /// Removes all conns.
    pub(crate) fn clear(&mut self) -> Vec<T> {
        self.by_last_heard.clear();
        self.waiting.clear();
        self.rows.drain().map(|(_, row)| row.conn).collect()
    }

    fn make_room(&mut self) -> Result<Option<T>, Full> {
        if self.rows.len() < self.peers {
            return Ok(None);
        }
        let (_, oldest) = self.by_last_heard.first_key_value().ok_or(Full)?;
        Ok(self.take(*oldest))
    }

    fn insert(&mut self, remote: K, conn: T, last_heard: Option<Tick>) -> Id {
        self.now += 1;
        let id = Id(self.now);
        self.rows.insert(remote, Row { conn, id, last_heard });
        id
    }

    fn take(&mut self, remote: K) -> Option<T> {
        let Row { conn, id, last_heard } = self.rows.remove(&remote)?;
        self.waiting.remove(&id.0);
        if let Some(last_heard) = last_heard {
            self.by_last_heard.remove(&last_heard);
        }
        Some(conn)
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::*;

    fn peer(number: u16) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, 1], number))
    }

    /// Returns a table whose conns are the numbers of their peers.
    fn table(peers: usize, backlog: usize) -> ConnTable<SocketAddr, u16> {
        ConnTable::new(peers, backlog)
    }

    fn arrive(table: &mut ConnTable<SocketAddr, u16>, number: u16) -> Option<u16> {
        let evicted = table.insert_incoming(peer(number), number).unwrap();
        check(table);
        evicted
    }

    fn dial(table: &mut ConnTable<SocketAddr, u16>, number: u16) -> Id {
        table.insert_dialled(peer(number), number).unwrap().0
    }

    /// Checks the invariants of the table.
    fn check(table: &ConnTable<SocketAddr, u16>) {
        assert!(table.rows.len() <= table.peers && table.waiting.len() <= table.backlog);
        let ticks = table.rows.values().filter_map(|row| row.last_heard);
        assert_eq!(ticks.count(), table.by_last_heard.len());
        assert!(
            table.by_last_heard.iter().all(|(tick, at)| table.rows[at].last_heard == Some(*tick))
        );
        assert!(table.waiting.iter().all(|(tick, at)| table.rows[at].id == Id(*tick)));
    }

    #[test]
    fn a_full_table_evicts_the_conn_heard_from_least_recently() {
        let mut table = table(3, 9);
        for number in 1..=3 {
            assert_eq!(arrive(&mut table, number), None);
        }
        assert_eq!(table.touch(peer(1)), Some(&1));
        assert_eq!(arrive(&mut table, 4), Some(2));
        assert_eq!(arrive(&mut table, 5), Some(3));
        assert_eq!(arrive(&mut table, 6), Some(1));
        assert_eq!(table.touch(peer(2)), None);
    }

    #[test]
    fn a_dialled_conn_is_never_evicted() {
        let mut table = table(2, 2);
        dial(&mut table, 1);
        arrive(&mut table, 2);
        assert_eq!(arrive(&mut table, 3), Some(2));
        assert_eq!(table.insert_dialled(peer(4), 4).unwrap().1, Some(3));
        assert_eq!(table.insert_incoming(peer(5), 5), Err(Full));
        assert_eq!(table.insert_dialled(peer(5), 5), Err(DialError::Full));
        assert_eq!(table.touch(peer(1)), Some(&1));
        assert_eq!(table.touch(peer(4)), Some(&4));
        check(&table);
    }

    #[test]
    fn a_peer_has_one_conn() {
        let mut table = table(4, 4);
        let id = dial(&mut table, 1);
        arrive(&mut table, 2);
        assert_eq!(table.insert_dialled(peer(1), 9), Err(DialError::Known));
        assert_eq!(table.insert_dialled(peer(2), 9), Err(DialError::Known));
        assert_eq!(table.remove(peer(1), id), Some(1));
        dial(&mut table, 1);
        assert_eq!(table.remove(peer(1), id), None);
        check(&table);
    }

    #[test]
    fn new_conns_are_accepted_in_order_and_the_oldest_is_evicted() {
        let mut table = table(10, 2);
        arrive(&mut table, 1);
        arrive(&mut table, 2);
        // A second message does not protect a waiting conn: any peer can send one.
        table.touch(peer(1));
        assert_eq!(arrive(&mut table, 3), Some(1));
        let (at, id, conn) = table.accept().unwrap();
        assert_eq!((at, *conn), (peer(2), 2));
        assert_eq!(arrive(&mut table, 4), None);
        assert_eq!(table.remove_unaccepted(), [3, 4]);
        assert!(table.accept().is_none());
        check(&table);
        assert_eq!(table.remove(at, id), Some(2));
        assert!(table.rows.is_empty() && table.by_last_heard.is_empty());
    }

    #[test]
    fn a_flood_of_new_conns_evicts_only_waiting_ones() {
        let mut table = table(100, 10);
        for number in 0..90 {
            arrive(&mut table, number);
            table.accept().unwrap();
        }
        for number in 1000..21_000 {
            table.insert_incoming(peer(number), number).unwrap();
        }
        check(&table);
        assert!((0..90).all(|number| table.touch(peer(number)).is_some()));
        assert_eq!(table.clear().len(), 100);
        check(&table);
    }
}

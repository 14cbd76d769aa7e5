//! The table of the NATS clients that are admitted.

use std::{collections::BTreeMap, sync::Arc};

use rumormill_primitives::sync::Mutex;

use super::conn::NatsConn;
use crate::ConnId;

/// The clients that are admitted, for the monitoring routes.
#[derive(Default)]
pub(crate) struct Clients(Mutex<Table>);

#[derive(Default)]
struct Table {
    open: BTreeMap<ConnId, Arc<NatsConn>>,
    /// The sums for those that have left.
    closed: Totals,
}

/// Sums over clients.
#[derive(Clone, Copy, Default)]
pub(super) struct Totals {
    pub(super) conns: u64,
    pub(super) slow_consumers: u64,
    /// Messages and bytes.
    pub(super) received: [u64; 2],
    pub(super) sent: [u64; 2],
}

/// Keeps a client in the table until it is dropped.
pub(super) struct Listed<'a>(&'a Clients, &'a NatsConn);

impl Clients {
    pub(super) fn insert<'a>(&'a self, conn: &'a Arc<NatsConn>) -> Listed<'a> {
        self.0.lock().open.insert(conn.client.id, conn.clone());
        Listed(self, conn)
    }

    pub(super) fn count_slow_consumer(&self) {
        self.0.lock().closed.slow_consumers += 1;
    }

    /// Returns the current clients, oldest first.
    pub(super) fn open(&self) -> Vec<Arc<NatsConn>> {
        self.0.lock().open.values().cloned().collect()
    }

    /// Returns the sums over all clients since the start.
    pub(super) fn totals(&self) -> Totals {
        let table = self.0.lock();
        let mut totals = table.closed;
        table.open.values().for_each(|conn| totals.add(conn));
        totals
    }
}

impl Totals {
    fn add(&mut self, conn: &NatsConn) {
        let sum = |one: [u64; 2], other: [u64; 2]| [one[0] + other[0], one[1] + other[1]];
        self.conns += 1;
        self.received = sum(self.received, conn.received.get());
        self.sent = sum(self.sent, conn.outbox.sent.get());
    }
}

impl Drop for Listed<'_> {
    fn drop(&mut self) {
        let Self(clients, conn) = self;
        let mut table = clients.0.lock();
        table.open.remove(&conn.client.id);
        table.closed.add(conn);
    }
}

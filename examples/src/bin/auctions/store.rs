//! Stands for a database. Its table is in the memory of the first process, and the holders reach it by calls.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
    time::{Duration, SystemTime},
};

use rumormill::{Call, Never, Node, NodeId, Protocol, protocol::Protocols};
use serde::{Deserialize, Serialize};

use crate::Result;

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Row {
    version: u64,
    pub(crate) closes_at: Option<SystemTime>,
    pub(crate) events: Vec<Event>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Event {
    Bid(u64),
    Closed,
}

/// A connection to the database.
#[derive(Clone)]
pub(crate) struct Store {
    pub(crate) protocols: Protocols,
    pub(crate) server: NodeId,
}

#[derive(Clone, Default)]
pub(crate) struct Database(Arc<Mutex<Table>>);

#[derive(Default)]
pub(crate) struct Table {
    pub(crate) rows: BTreeMap<String, Row>,
    /// How often a row that exists was read.
    pub(crate) reloads: usize,
}

#[derive(Serialize, Deserialize)]
struct Get(String);

impl Call for Get {
    const NAME: &str = "get/1";
    type Reply = Row;
    type Error = Never;
}

#[derive(Serialize, Deserialize)]
struct Put(String, Row);

impl Call for Put {
    const NAME: &str = "put/1";
    type Reply = ();
    type Error = String;
}

#[derive(Serialize, Deserialize)]
struct Overdue;

impl Call for Overdue {
    const NAME: &str = "overdue/1";
    type Reply = Vec<String>;
    type Error = Never;
}

impl Store {
    pub(crate) async fn get(&self, key: String) -> Result<Row> {
        Ok(self.protocols.call(self.server, Get(key)).await?)
    }

    /// Writes only if no other holder has written the row since it was read.
    pub(crate) async fn put(&self, key: String, row: &mut Row) -> Result<()> {
        row.version += 1;
        Ok(self.protocols.call(self.server, Put(key, row.clone())).await?)
    }

    /// Returns some rooms that should have closed a while ago.
    pub(crate) async fn overdue(&self) -> Result<Vec<String>> {
        Ok(self.protocols.call(self.server, Overdue).await?)
    }
}

impl Database {
    pub(crate) fn serve(&self, node: &Node) -> Result<()> {
        node.serve(Protocol::calls(self.clone(), async |database: Self, _, Get(key)| {
            let mut table = database.table();
            let row = table.rows.get(&key).cloned();
            table.reloads += usize::from(row.is_some());
            Ok(row.unwrap_or_default())
        }))?;
        node.serve(Protocol::calls(self.clone(), async |database: Self, _, Put(key, row)| {
            let mut table = database.table();
            let stored = table.rows.entry(key).or_default();
            if row.version != stored.version + 1 {
                return Err("another holder has changed the row".into());
            }
            *stored = row;
            Ok(())
        }))?;
        node.serve(Protocol::calls(self.clone(), async |database: Self, _, Overdue| {
            let limit = SystemTime::now() - GRACE_TIME;
            let table = database.table();
            let rows = table.rows.iter();
            let overdue = rows.filter(|(_, row)| row.closes_at.is_some_and(|at| at < limit));
            Ok(overdue.map(|(key, _)| key.clone()).take(MAX_OVERDUE).collect())
        }))?;
        Ok(())
    }

    pub(crate) fn table(&self) -> MutexGuard<'_, Table> {
        self.0.lock().expect("no handler panics")
    }
}

const GRACE_TIME: Duration = Duration::from_secs(2);
const MAX_OVERDUE: usize = 1000;

//! A database with a version in each row, and holders in front of it.

use std::error::Error;

use super::*;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Row {
    version: u64,
    pub(super) numbers: Vec<u64>,
}

#[derive(Clone, Default)]
pub(super) struct Store(pub(super) Arc<Mutex<Database>>);

#[derive(Default)]
pub(super) struct Database {
    rows: BTreeMap<String, Row>,
    pub(super) loads: usize,
    pub(super) saves: usize,
    /// How long a load and a save take.
    pub(super) delay: Duration,
    pub(super) fault: Option<Fault>,
}

/// What happens to saves.
#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    Fails,
    /// It returns an error, and its write arrives so much later.
    ArrivesLate(Duration),
    Hangs,
    Panics,
}

type Outcome<T> = Result<T, Box<dyn Error + Send + Sync>>;

impl Store {
    pub(super) fn hold(&self, node: &Node, placement: Placement) -> Shards<Row> {
        let rows = self.hold_without_save(node, placement);
        let store = self.clone();
        rows.save(async move |key, row| store.put(key, row).await);
        rows
    }

    pub(super) fn hold_without_save(&self, node: &Node, placement: Placement) -> Shards<Row> {
        let store = self.clone();
        let rows = node.shards(placement, async move |key| store.get(key).await).unwrap();
        let push = async |row: &mut Row, Push(number)| {
            row.numbers.push(number);
            Ok(row.numbers.len())
        };
        rows.serve(push).unwrap();
        let ask = async |mut row: Entry<Row>, ask: Ask| match ask {
            Ask::Read => Ok(row.numbers.clone()),
            Ask::Remove => Ok(row.remove().numbers),
            Ask::Fail => Err("it fails".into()),
            Ask::Wait(seconds) => {
                wait(seconds as u32 * SECOND).await;
                row.numbers.push(seconds);
                Ok(row.numbers.clone())
            }
        };
        rows.serve_entry(ask).unwrap();
        rows
    }

    pub(super) fn numbers(&self, key: &str) -> Vec<u64> {
        self.0.lock().rows.get(key).map(|row| row.numbers.clone()).unwrap_or_default()
    }

    async fn get(&self, key: String) -> Outcome<Row> {
        let (row, delay) = {
            let mut database = self.0.lock();
            database.loads += 1;
            (database.rows.get(&key).cloned().unwrap_or_default(), database.delay)
        };
        wait(delay).await;
        Ok(row)
    }

    async fn put(&self, key: String, row: Option<&mut Row>) -> Outcome<()> {
        let (fault, delay) = {
            let mut database = self.0.lock();
            database.saves += 1;
            (database.fault, database.delay)
        };
        let row = row.map(|row| {
            row.version += 1;
            row.clone()
        });
        wait(delay).await;
        match fault {
            None => return self.write(key, row),
            Some(Fault::Fails) => (),
            Some(Fault::ArrivesLate(time)) => {
                let store = self.clone();
                tokio::spawn(async move {
                    wait(time).await;
                    store.write(key, row)
                });
            }
            Some(Fault::Hangs) => std::future::pending().await,
            Some(Fault::Panics) => panic!("in save"),
        }
        Err("the database is down".into())
    }

    fn write(&self, key: String, row: Option<Row>) -> Outcome<()> {
        let rows = &mut self.0.lock().rows;
        let version = rows.get(&key).map_or(0, |row| row.version);
        match row {
            Some(row) if row.version != version + 1 => return Err("the row has changed".into()),
            Some(row) => rows.insert(key, row),
            None => rows.remove(&key),
        };
        Ok(())
    }
}

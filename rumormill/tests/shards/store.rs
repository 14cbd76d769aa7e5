//! A store that counts its requests, and holders in front of it.

use super::*;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Row {
    pub(super) numbers: Vec<u64>,
}

#[derive(Clone, Default)]
pub(super) struct Store(pub(super) Arc<Mutex<Database>>);

#[derive(Default)]
pub(super) struct Database {
    pub(super) rows: MemoryStore,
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
    Hangs,
    Panics,
}

impl Store {
    pub(super) fn hold(&self, node: &Node, placement: Placement) -> Shards<Row> {
        Self::serve(node.stored_shards(placement, self.clone()).unwrap())
    }

    pub(super) fn hold_without_save(&self, node: &Node, placement: Placement) -> Shards<Row> {
        let store = self.clone();
        let load = async move |key: String| Ok(store.load(&key).await?.0);
        Self::serve(node.shards(placement, load).unwrap())
    }

    fn serve(rows: Shards<Row>) -> Shards<Row> {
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
        self.0.lock().rows.get::<Row>(key).unwrap_or_default().numbers
    }
}

impl shards::Store<Row> for Store {
    async fn load(&self, key: &str) -> Result<(Row, Option<i64>), StoreError> {
        let (rows, delay) = {
            let mut database = self.0.lock();
            database.loads += 1;
            (database.rows.clone(), database.delay)
        };
        let row = rows.load(key).await;
        wait(delay).await;
        row
    }

    async fn save(&self, key: &str, change: Change<'_, Row>) -> Result<SaveOutcome, StoreError> {
        let (rows, fault, delay) = {
            let mut database = self.0.lock();
            database.saves += 1;
            (database.rows.clone(), database.fault, database.delay)
        };
        wait(delay).await;
        match fault {
            None => rows.save(key, change).await,
            Some(Fault::Fails) => Err("the database is down".into()),
            Some(Fault::Hangs) => std::future::pending().await,
            Some(Fault::Panics) => panic!("in save"),
        }
    }

    async fn due(&self, _page: &DuePage) -> Result<Vec<DueKey>, StoreError> {
        panic!("these rows have no timer")
    }
}

//! Calls to shards, and `owners.call` to a map behind a lock. Then changes of one key that is saved.

use std::{
    collections::HashMap,
    process::ExitCode,
    sync::{Arc, Mutex},
    thread,
    time::Duration,
};

use rumormill::{
    Call, CallError, Never, Node, Placement, Protocol, Secret,
    shards::{Change, DueKey, DuePage, SaveOutcome, Store, StoreError},
};
use rumormill_benches::{
    Outcome,
    options::Args,
    report::{print_head, print_row, two_digits},
    rounds::Rounds,
    run_program,
};
use serde::{Deserialize, Serialize};
use tokio::{
    runtime::Runtime,
    task::{JoinSet, spawn_blocking},
    time::{Instant, timeout},
};

#[derive(Serialize, Deserialize)]
struct Increment;

impl Call for Increment {
    const NAME: &str = "increment/1";
    type Reply = u64;
    type Error = Never;
}

#[derive(Serialize, Deserialize)]
struct IncrementKey(String);

impl Call for IncrementKey {
    const NAME: &str = "increment-key/1";
    type Reply = u64;
    type Error = Never;
}

/// Has the count and the version of a single key, and takes `WRITE_TIME` for each write.
#[derive(Default)]
struct SlowStore(Mutex<(u64, Option<i64>)>);

impl Store<u64> for SlowStore {
    async fn load(&self, _key: &str) -> Result<(u64, Option<i64>), StoreError> {
        Ok(*self.0.lock().expect("no write panics"))
    }

    /// The key never moves, so no write conflicts with another.
    async fn save(&self, _key: &str, change: Change<'_, u64>) -> Result<SaveOutcome, StoreError> {
        write_to_store().await?;
        *self.0.lock().expect("no write panics") = match change {
            Change::Insert { value, version, .. } | Change::Update { value, version, .. } => {
                (*value, Some(version))
            }
            Change::Delete { .. } => (0, None),
        };
        Ok(SaveOutcome::Saved)
    }

    async fn due(&self, _page: &DuePage) -> Result<Vec<DueKey>, StoreError> {
        Ok(Vec::new())
    }
}

fn main() -> ExitCode {
    run_program(|words| {
        let mut rounds = 15;
        let mut time = Duration::from_millis(300);
        let mut args = Args::new(words, USAGE);
        while let Some(option) = args.option() {
            match option {
                "--quick" => (rounds, time) = (1, Duration::ZERO),
                "--rounds" => rounds = args.value::<usize>()?.max(1),
                "--ms" => time = Duration::from_millis(args.value()?),
                other => return Err(args.unknown(other)),
            }
        }
        Runtime::new()?.block_on(print_table(rounds, time))
    })
}

async fn print_table(count: usize, time: Duration) -> Outcome {
    let secret = Secret::generate();
    let builder = || Node::builder("bench", secret.clone()).listen("tcp://127.0.0.1:0");
    let caller = builder().start().await?;
    let mut holders = Vec::new();
    for _ in 0..2 {
        let node = builder().tag("role", "holder").join_all(caller.addresses()).start().await?;
        hold(&node)?;
        holders.push(node);
    }
    let shards = caller.shard_client(Placement::new("counters"))?;
    let owners = caller.owners(Placement::new("counters").among("role=holder".parse()?));
    timeout(JOIN_TIMEOUT, owners.wait_for(|table| table.members().len() == 2)).await?;

    print_head("callers | calls/s of shards ÷ `owners.call`")?;
    for callers in [1, 8, 64] {
        let mut rounds = Rounds::default();
        for _ in 0..count {
            let (owners, shards) = (owners.clone(), shards.clone());
            let call_owner = move |key: &str| owners.call(key, IncrementKey(key.into()));
            rounds.add(OWNERS, rate(callers, time, call_owner).await?);
            rounds.add(SHARDS, rate(callers, time, move |key| shards.call(key, Increment)).await?);
        }
        let ratio = rounds.ratio_cell(SHARDS, OWNERS, f64::clone);
        print_row(&format!("{callers} | {ratio}"))?;
    }

    let saved = caller.shard_client(Placement::new("saved"))?;
    saved.call("key", Increment).await?;
    print_head("callers of one key | saved changes/s | ÷ writes/s of the store")?;
    for callers in [1, 8, 64] {
        let mut rounds = Rounds::default();
        for _ in 0..count {
            let write = async |_: String| Ok(u64::from(write_to_store().await.is_ok()));
            rounds.add(STORE, rate(1, time, move |key| write(key.into())).await?);
            let saved = saved.clone();
            rounds.add(SHARDS, rate(callers, time, move |_| saved.call("key", Increment)).await?);
        }
        let changes = two_digits(rounds.median(SHARDS, f64::clone));
        let ratio = rounds.ratio_cell(SHARDS, STORE, f64::clone);
        print_row(&format!("{callers} | {changes} | {ratio}"))?;
    }
    Ok(())
}

/// A timer of tokio would take up to twice as long.
async fn write_to_store() -> Result<(), tokio::task::JoinError> {
    spawn_blocking(|| thread::sleep(WRITE_TIME)).await
}

fn hold(node: &Node) -> Outcome {
    let in_memory = node.shards::<u64>(Placement::new("counters"), async |_key| Ok(0))?;
    let saved = node.stored_shards::<u64>(Placement::new("saved"), SlowStore::default())?;
    for counters in [in_memory, saved] {
        counters.serve(async |count: &mut u64, Increment| {
            *count += 1;
            Ok(*count)
        })?;
    }
    let increment = async |map: Arc<Mutex<HashMap<String, u64>>>, _, IncrementKey(key)| {
        let mut map = map.lock().expect("no handler panics");
        Ok(*map.entry(key).and_modify(|count| *count += 1).or_insert(1))
    };
    Ok(node.serve(Protocol::calls(Arc::default(), increment))?)
}

/// Returns the calls in a second, of so many callers that each wait for their reply.
async fn rate<F>(
    callers: usize,
    time: Duration,
    call: impl Fn(&str) -> F + Clone + Send + 'static,
) -> Outcome<f64>
where
    F: IntoFuture<Output = Result<u64, CallError<Never>>, IntoFuture: Send>,
{
    let began = Instant::now();
    let run = |caller: usize| {
        let call = call.clone();
        async move {
            let mut count = 0;
            while count == 0 || began.elapsed() < time {
                let key = format!("key/{}", (count * callers + caller) % KEYS);
                let reply = call(&key).into_future();
                reply.await?;
                count += 1;
            }
            Ok(count)
        }
    };
    let counts = (0..callers).map(run).collect::<JoinSet<_>>().join_all().await;
    Ok(counts.into_iter().sum::<Outcome<usize>>()? as f64 / began.elapsed().as_secs_f64())
}

const OWNERS: &str = "owners";
const SHARDS: &str = "shards";
const STORE: &str = "store";
const WRITE_TIME: Duration = Duration::from_millis(1);
const KEYS: usize = 10_000;
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);

const USAGE: &str = "\
usage: shards [--rounds N] [--ms SPAN] [--quick]

  --rounds   rounds with each kind of call, of which the table shows the medians (15)
  --ms       how long each runs in a round, in milliseconds (300)
  --quick    one call of each caller, to see that it works";

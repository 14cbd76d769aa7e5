//! Compares the rate of calls to shards with that of `owners.call` to a map behind a lock.
//!
//! One caller and two holders talk over TCP in this process. The two kinds of calls take turns, and each figure is the
//! median of nine turns.
#![expect(clippy::print_stdout, reason = "it prints its figures")]

use std::{
    collections::HashMap,
    error::Error,
    sync::{Arc, Mutex},
    time::Duration,
};

use rumormill::{Admission, Call, Never, Node, Placement, Protocol};
use serde::{Deserialize, Serialize};
use tokio::{task::JoinSet, time::Instant};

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

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let builder = || Node::builder("bench", Admission::Open).listen("tcp://127.0.0.1:0");
    let caller = builder().start().await?;
    let mut holders = Vec::new();
    for _ in 0..2 {
        let node = builder().tag("role", "holder").join_all(caller.addresses()).start().await?;
        hold(&node)?;
        holders.push(node);
    }
    let shards = caller.shard_client(Placement::new("counters"))?;
    let owners = caller.owners(Placement::new("counters").among("role=holder".parse()?));
    owners.wait_for(|table| table.members().len() == 2).await;

    println!("| callers | `owners.call` | shards | ratio |\n|---|---|---|---|");
    for callers in [1, 8, 64] {
        let mut of_owners = Vec::new();
        let mut of_shards = Vec::new();
        for _ in 0..9 {
            let (owners, shards) = (owners.clone(), shards.clone());
            of_owners
                .push(rate(callers, move |key| owners.call(key, IncrementKey(key.into()))).await);
            of_shards.push(rate(callers, move |key| shards.call(key, Increment)).await);
        }
        let [owners, shards] = [of_owners, of_shards].map(median);
        println!("| {callers} | {owners:.0} | {shards:.0} | {:.2} |", shards / owners);
    }
    Ok(())
}

fn hold(node: &Node) -> Result<(), Box<dyn Error>> {
    let counters = node.shards::<u64>(Placement::new("counters"), async |_key| Ok(0))?;
    counters.serve(async |count: &mut u64, Increment| {
        *count += 1;
        Ok(*count)
    })?;
    let increment = async |map: Arc<Mutex<HashMap<String, u64>>>, _, IncrementKey(key)| {
        let mut map = map.lock().expect("no handler panics");
        Ok(*map.entry(key).and_modify(|count| *count += 1).or_insert(1))
    };
    Ok(node.serve(Protocol::calls(Arc::default(), increment))?)
}

/// Returns the calls in a second, of so many callers that each wait for their reply.
async fn rate<F>(callers: usize, call: impl Fn(&str) -> F + Clone + Send + 'static) -> f64
where
    F: IntoFuture<Output = Result<u64, rumormill::CallError<Never>>, IntoFuture: Send>,
{
    let began = Instant::now();
    let run = |caller: usize| {
        let call = call.clone();
        async move {
            let mut count = 0;
            while began.elapsed() < TURN {
                let key = format!("key/{}", (count * callers + caller) % KEYS);
                let reply = call(&key).into_future();
                reply.await.expect("no call fails");
                count += 1;
            }
            count
        }
    };
    let counts = (0..callers).map(run).collect::<JoinSet<_>>().join_all().await;
    counts.iter().sum::<usize>() as f64 / began.elapsed().as_secs_f64()
}

fn median(mut rates: Vec<f64>) -> f64 {
    rates.sort_by(f64::total_cmp);
    rates[rates.len() / 2]
}

const KEYS: usize = 10_000;
const TURN: Duration = Duration::from_millis(400);

//! Five processes hold counters as shards, and are all replaced under load, two at a time.
//!
//! `cargo run -q -p rumormill-examples --bin shards -- [KEYS [BYTES_PER_KEY [CHANGES_PER_SECOND]]]`
//!
//! It exits with 0 only if no call has failed, and each change is in its counter exactly once.
#![expect(clippy::print_stdout, reason = "a program shows what it did")]

use std::{
    collections::BTreeMap,
    env,
    error::Error,
    io,
    process::{Child, Command, Stdio},
    time::Duration,
};

use rumormill::{Admission, Call, Never, Node, NodeBuilder, Placement, shards::ShardClient};
use serde::{Deserialize, Serialize};
use tokio::{
    task::{JoinSet, spawn_blocking},
    time::{Instant, interval},
};

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

#[derive(Serialize, Deserialize)]
struct Counter {
    count: u64,
    /// Stands for the rest of a real value.
    padding: String,
}

/// Adds one, and returns the count.
#[derive(Serialize, Deserialize)]
struct Increment;

impl Call for Increment {
    const NAME: &str = "increment/1";
    type Reply = u64;
    type Error = Never;
}

/// A process that holds shards. It leaves when its input ends, as it does with this one.
struct Holder(Child);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let arguments: Vec<_> = env::args().skip(1).collect();
    if let [role, join, bytes] = &arguments[..]
        && role == "hold"
    {
        return hold(join, bytes.parse()?).await;
    }
    let number =
        |index: usize, default| arguments.get(index).map_or(Ok(default), |text| text.parse());
    replace_all(number(0, 1000)?, number(1, 100)?, number(2, 200)?).await
}

/// The service.
async fn hold(join: &str, bytes: usize) -> Result<()> {
    let node = builder().join(join).start().await?;
    let load = async move |_key| Ok(Counter { count: 0, padding: "x".repeat(bytes) });
    let counters = node.shards::<Counter>(Placement::new("counters"), load)?;
    counters.serve(async |counter: &mut Counter, Increment| {
        counter.count += 1;
        Ok(counter.count)
    })?;

    // No successor loads these keys until the hook has ended. So a real service would write them to its store here.
    node.before_leave("counters", async move |_node, _deadline| {
        match counters.remaining().await.len() {
            0 => Ok(()),
            keys => Err(format!("no member has taken {keys} keys").into()),
        }
    })?;

    spawn_blocking(|| io::stdin().read_line(&mut String::new())).await??;
    node.leave().await;
    match node.operator().drain_report().and_then(|mut report| report.failed_hooks.pop()) {
        None => Ok(()),
        Some(hook) => Err(hook.reason.into()),
    }
}

/// The operator, and the load.
async fn replace_all(keys: usize, bytes: usize, rate: usize) -> Result<()> {
    let node = builder().start().await?;
    let join = node.addresses()[0].to_string();
    let start = || Holder::start(&join, bytes);
    let mut old = (0..5).map(|_| start()).collect::<Result<Vec<_>>>()?;
    node.state()
        .wait_for(|view| view.iter().filter(|it| it.tag("shards/counters").is_some()).count() == 5)
        .await;
    let counters = node.shard_client(Placement::new("counters"))?;
    let mut history = History::default();
    history.increment_each(&counters, keys).await?;

    let began = Instant::now();
    let mut new = Vec::new();
    while !old.is_empty() {
        let leaving = old.split_off(old.len().saturating_sub(2));
        for _ in &leaving {
            new.push(start()?);
        }
        let left = spawn_blocking(|| Holder::stop(leaving));
        history.increment_until(&counters, keys, rate, || left.is_finished()).await?;
        left.await??;
    }
    let time = began.elapsed();
    history.increment_each(&counters, keys).await?;
    history.check()?;

    let mut waits = history.waits;
    waits.sort_unstable();
    println!("5 holders of {keys} keys were replaced in {time:.1?}, and nothing was lost");
    let (p99, longest) = (waits[waits.len() * 99 / 100], waits[waits.len() - 1]);
    println!("{} calls meanwhile: p99 {p99:.1?}, the longest {longest:.1?}", waits.len());
    new.into_iter().try_for_each(Holder::kill)
}

fn builder() -> NodeBuilder {
    // All processes are on this machine. A real cluster has a secret.
    Node::builder("shards", Admission::Open).listen("tcp://127.0.0.1:0")
}

/// The replies to all calls.
#[derive(Default)]
struct History {
    counts: BTreeMap<usize, Vec<u64>>,
    /// How long the calls during the replacement have taken.
    waits: Vec<Duration>,
}

impl History {
    async fn increment_each(&mut self, counters: &ShardClient, keys: usize) -> Result<()> {
        for first in (0..keys).step_by(100) {
            let calls = (first..keys.min(first + 100)).map(|key| increment(counters.clone(), key));
            for call in calls.collect::<JoinSet<_>>().join_all().await {
                let (key, count, _) = call?;
                self.counts.entry(key).or_default().push(count);
            }
        }
        Ok(())
    }

    /// Begins `rate` calls in each second, however long the earlier ones take.
    async fn increment_until(
        &mut self,
        counters: &ShardClient,
        keys: usize,
        rate: usize,
        is_over: impl Fn() -> bool,
    ) -> Result<()> {
        let mut ticks = interval(Duration::from_secs(1) / rate.try_into()?);
        let mut calls = JoinSet::new();
        while !is_over() {
            ticks.tick().await;
            let key = (self.waits.len() + calls.len()) * 7919 % keys;
            calls.spawn(increment(counters.clone(), key));
        }
        for call in calls.join_all().await {
            let (key, count, wait) = call?;
            self.counts.entry(key).or_default().push(count);
            self.waits.push(wait);
        }
        Ok(())
    }

    /// A change that is lost repeats a count, and one that is applied twice skips one.
    fn check(&mut self) -> Result<()> {
        for (key, counts) in &mut self.counts {
            counts.sort_unstable();
            if !counts.iter().copied().eq(1..=counts.len() as u64) {
                return Err(format!("the key {key} has counted {counts:?}").into());
            }
        }
        Ok(())
    }
}

async fn increment(counters: ShardClient, key: usize) -> Result<(usize, u64, Duration)> {
    let began = Instant::now();
    let count = counters.call(key.to_string(), Increment).await?;
    Ok((key, count, began.elapsed()))
}

impl Holder {
    fn start(join: &str, bytes: usize) -> Result<Self> {
        let mut command = Command::new(env::current_exe()?);
        Ok(Self(command.args(["hold", join, &bytes.to_string()]).stdin(Stdio::piped()).spawn()?))
    }

    /// Lets the holders leave together, and waits for them.
    fn stop(mut holders: Vec<Self>) -> Result<()> {
        holders.iter_mut().for_each(|holder| drop(holder.0.stdin.take()));
        for Self(mut child) in holders {
            if !child.wait()?.success() {
                return Err("a holder has failed".into());
            }
        }
        Ok(())
    }

    fn kill(mut self) -> Result<()> {
        self.0.kill()?;
        self.0.wait()?;
        Ok(())
    }
}

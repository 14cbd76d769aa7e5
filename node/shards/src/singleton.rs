//! A task that runs at the member which has the token of a placement with one partition.
//!
//! The task counts as a handler of that partition, so the token moves only after it has ended.

use std::{
    future::pending,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use rumormill_endpoint::Retry;
use rumormill_primitives::task::{Boxed, boxed};
use rumormill_transport_api::{NodeId, with_causes};
use tokio::{
    sync::oneshot,
    task::JoinSet,
    time::{Instant, sleep_until, timeout_at},
};
use tracing::{info, warn};

use crate::{
    holder::{BoxError, Holder, Table},
    shards::Shards,
    tokens::Access,
    waits::{doubling, retry_at},
};

/// A future that completes when a singleton has to stop, because it moves to another member or its node leaves.
///
/// In a loop, wait for `&mut stop`. It may be awaited again after it has completed.
#[derive(Debug)]
#[must_use = "a singleton that ignores this is dropped after 10 s"]
pub struct Stop(oneshot::Receiver<()>);

/// What a member knows of a singleton.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct SingletonStats {
    /// Whether its task runs on this node.
    pub is_running: bool,
    /// The member to which the placement assigns it.
    pub owner: Option<NodeId>,
    /// How often it has failed here.
    pub failures: u64,
}

type Outcome = Result<(), BoxError>;

impl Future for Stop {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        if self.0.is_terminated() {
            Poll::Ready(())
        } else {
            Pin::new(&mut self.0).poll(cx).map(drop)
        }
    }
}

impl Shards<()> {
    /// Returns the future that runs a task whenever this member has the only partition.
    #[doc(hidden)]
    pub fn singleton(self, task: Box<dyn Fn(Stop) -> Boxed<Outcome> + Send + Sync>) -> Boxed<()> {
        let holder = self.holder;
        debug_assert_eq!(holder.partitions, 1);
        holder.table.lock().stats.singleton = Some(SingletonStats::default());
        boxed(async move {
            let mut failures = 0;
            loop {
                enter(&holder).await;
                let began = Instant::now();
                let (stop, stopped) = oneshot::channel();
                let outcome = run(&holder, task(Stop(stopped)), stop).await;
                exit(&holder, outcome.is_err());
                match outcome {
                    Ok(End::Stopped) => failures = 0,
                    // It has done its work, and starts again only with the token's next arrival.
                    Ok(End::Returned) => must_stop(&holder).await,
                    Err(error) => {
                        failures = if began.elapsed() > RETRY.cap { 1 } else { failures + 1 };
                        warn!(singleton = &*holder.name, error, "a singleton has failed");
                        sleep_until(retry_at(RETRY, failures)).await;
                    }
                }
            }
        })
    }
}

enum End {
    Returned,
    Stopped,
}

/// Waits until the task may start, and keeps the token here from then on.
async fn enter(holder: &Arc<Holder<()>>) {
    let mut ask_at = Instant::now();
    loop {
        let changed = holder.changed.notified();
        let now = Instant::now();
        let owners = holder.owners.current();
        let lacks_token = {
            let mut table = holder.table_at(now);
            if owners.members().len() > 0 && may_run(&table) && table.tokens.is_running() {
                table.tokens.enter(0);
                return stats(&mut table).is_running = true;
            }
            table.tokens.is_absent(0) && owners.partition_owners(0) == [holder.own]
        };
        if !lacks_token {
            changed.await;
            continue;
        }
        // No call asks for this token, and its holder may crash before it has sent it.
        if now >= ask_at {
            ask_at = now + ASK_INTERVAL;
            holder.lacks.notify_one();
        }
        timeout_at(ask_at, changed).await.unwrap_or_default();
    }
}

async fn run(
    holder: &Holder<()>,
    task: Boxed<Outcome>,
    stop: oneshot::Sender<()>,
) -> Result<End, String> {
    let singleton = &*holder.name;
    info!(singleton, "a singleton starts on this node");
    // A task of its own, which catches a panic, and is aborted if the node crashes.
    let mut running = JoinSet::new();
    let abort = running.spawn(task);
    let mut end = End::Returned;
    let stopping = async {
        must_stop(holder).await;
        info!(singleton, "a singleton has to stop on this node");
        end = End::Stopped;
        drop(stop);
        drop(timeout_at(Instant::now() + STOP_TIMEOUT, holder.handlers_cancelled.wait()).await);
        abort.abort();
        pending().await
    };
    let joined = tokio::select! {
        biased;
        joined = running.join_next() => joined.expect("invariant: the set has a task"),
        joined = stopping => joined,
    };
    match joined {
        Ok(outcome) => outcome.map(|()| end).map_err(|error| with_causes(&*error)),
        Err(error) if error.is_cancelled() => {
            holder.count_cancelled();
            Err("it has not stopped in time, and was dropped".into())
        }
        Err(error) => Err(error.to_string()),
    }
}

/// Waits until the token is about to move or is in doubt, or this member may be on the smaller side of a split.
async fn must_stop(holder: &Holder<()>) {
    loop {
        let changed = holder.changed.notified();
        if holder.owners.current().members().len() == 0 || !may_run(&holder.table.lock()) {
            return;
        }
        changed.await;
    }
}

fn may_run(table: &Table<()>) -> bool {
    table.tokens.access(0) == Access::Granted
}

fn exit(holder: &Holder<()>, has_failed: bool) {
    let mut table = holder.table.lock();
    table.tokens.exit(0);
    let stats = stats(&mut table);
    stats.is_running = false;
    stats.failures += u64::from(has_failed);
    holder.changed.notify_waiters();
}

fn stats(table: &mut Table<()>) -> &mut SingletonStats {
    table.stats.singleton.get_or_insert_default()
}

/// How long a task may take to stop. It is dropped then, or when the time of its node's leave is nearly over.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// How often the owner asks the members for a token that has not arrived.
const ASK_INTERVAL: Duration = Duration::from_secs(1);
/// The waits before a task that has failed starts again.
const RETRY: Retry = doubling(Duration::from_millis(100), Duration::from_secs(30));

//! The work that a program does in each leave of its node.
//!
//! Hooks run in tasks of the node, and not in the future of the leave. That future may be dropped and continued, and
//! a hook that blocks or panics must not take the leave along.

use std::{collections::BTreeMap, error::Error, future::pending, mem::take, sync::Arc};

use rumormill_node::Schedule;
use rumormill_primitives::{
    sync::Mutex,
    task::{Boxed, boxed},
};
use rumormill_transport_api::{NodeId, with_causes};
use tokio::{
    sync::{Notify, watch},
    task::JoinSet,
    time::{Instant, timeout, timeout_at},
};
use tracing::debug;

use super::Node;

/// A hook of [`Node::before_leave`] that has not done its work.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FailedHook {
    /// The name with which it was registered.
    pub name: String,
    /// The text of its error, or that it has panicked, has begun too early or was cut off.
    pub reason: String,
}

/// The leave has started its hooks or has ended, so a further hook would never run.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the node is leaving or has left; register the hook right after its start")]
#[non_exhaustive]
pub struct AlreadyLeaving;

rumormill_primitives::readable_debug!(AlreadyLeaving);

/// The hooks of a node.
pub(super) struct LeaveHooks(Mutex<State>);

enum State {
    Registered(Vec<(String, Hook)>),
    /// The channel closes when no hook runs any more.
    Started(watch::Receiver<Unfinished>),
}

/// Whether the node's own tables had moved its keys when the hooks began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Keys {
    Kept,
    Moved,
}

type Hook = Box<dyn FnOnce(Node, Instant) -> Boxed<Outcome> + Send>;
type Outcome = Result<(), Box<dyn Error + Send + Sync>>;
/// The hooks that have not succeeded so far, in the order of their registration.
type Unfinished = BTreeMap<usize, FailedHook>;
type Started = (Vec<Hook>, watch::Sender<Unfinished>);

tokio::task_local! {
    /// The node whose hook this task runs, and what ends that hook.
    static RUNNING: (NodeId, Arc<Notify>);
}

/// # Work in a leave
impl Node {
    /// Registers work that runs once in the [leave](Self::leave) of this node, whether the program or the admin API
    /// has asked for it. It starts when the members have moved this node's keys. Until it ends, the node serves and
    /// makes calls and streams, and can still publish and change its state.
    ///
    /// The hook gets the node, and the time at which it is dropped: when a quarter of `leave.deadline` is left, or
    /// 5 s if that is less. It should not capture a `Node`, which would keep the node running until it leaves.
    /// Several hooks run at the same time.
    ///
    /// A hook fails if it returns an error, panics, is cut off, or awaits `leave`, which waits for it. It also fails
    /// if the keys have not moved after two thirds of `leave.deadline`, when it starts regardless. The leave goes on,
    /// its [report](super::DrainReport::failed_hooks) has the name and the reason, and `rumormill leave` exits with 1.
    /// No hook runs in a node that is dropped, or whose key another process has taken.
    ///
    /// ```
    /// # async fn example(node: rumormill::Node, carts: Vec<(String, Vec<u8>)>) -> Result<(), Box<dyn std::error::Error>> {
    /// let owners = node.owners(rumormill::Placement::new("carts"));
    /// node.before_leave("carts", async move |node, _deadline| {
    ///     for (key, cart) in carts {
    ///         let owner = owners.current().owner(&key).ok_or("no member can take the carts")?;
    ///         node.call_bytes(owner, "carts/adopt/1", cart).await?;
    ///     }
    ///     Ok(())
    /// })?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`AlreadyLeaving`]; the hook is dropped.
    pub fn before_leave<F, R>(&self, name: &str, hook: F) -> Result<(), AlreadyLeaving>
    where
        F: FnOnce(Self, Instant) -> R + Send + 'static,
        R: Future<Output = Result<(), Box<dyn Error + Send + Sync>>> + Send + 'static,
    {
        self.0.leave_hooks.add(name, Box::new(move |node, deadline| boxed(hook(node, deadline))))
    }

    /// Waits until this node drains: it leaves, or its program or `rumormill drain` has made it `Draining`, and the
    /// members have had time to move its keys. Returns at once while that is so, and once the node has ended.
    ///
    /// The future does not keep the node running. Cancel-safe.
    ///
    /// ```
    /// # async fn take_jobs() {}
    /// # async fn example(node: rumormill::Node) {
    /// tokio::select! {
    ///     () = node.draining() => println!("taking no further jobs"),
    ///     () = take_jobs() => (),
    /// }
    /// # }
    /// ```
    pub fn draining(&self) -> impl Future<Output = ()> + Send + use<> {
        let protocols = self.0.core.protocols.clone();
        async move { protocols.draining().await }
    }
}

impl Node {
    /// Waits until the node's own tables have moved its keys, which may outlast the hand-over. A hook that began
    /// earlier would find nothing to send, or send it to this node, and succeed. Cancel-safe.
    pub(super) async fn await_keys_for_hooks(&self, schedule: Schedule) -> Keys {
        let limit = schedule.remaining().saturating_sub(schedule.allowed / 3);
        if self.0.leave_hooks.is_empty() || timeout(limit, self.state().keys_moved()).await.is_ok()
        {
            Keys::Moved
        } else {
            Keys::Kept
        }
    }

    /// Starts the hooks unless they have started, and waits until all have ended or are cut off. Cancel-safe.
    pub(super) async fn run_leave_hooks(&self, deadline: Instant, keys: Keys) {
        let (mut unfinished, started) = self.0.leave_hooks.start(CUT_OFF);
        if let Some((hooks, sender)) = started.filter(|(hooks, _)| !hooks.is_empty()) {
            let task = boxed(supervise(self.clone(), hooks, sender, deadline, keys));
            self.0.core.spawn(task);
        }
        while unfinished.changed().await.is_ok() {}
    }

    /// Ends the hook that calls this, if one of this node does. It and the leave would wait for each other.
    pub(super) async fn end_calling_hook(&self) {
        let hook = RUNNING.try_with(|(node, end)| (*node == self.id()).then(|| end.clone()));
        if let Ok(Some(end)) = hook {
            end.notify_one();
            pending().await
        }
    }
}

impl LeaveHooks {
    pub(super) fn new() -> Self {
        Self(Mutex::new(State::Registered(Vec::new())))
    }

    pub(super) fn is_empty(&self) -> bool {
        matches!(&*self.0.lock(), State::Registered(hooks) if hooks.is_empty())
    }

    /// Drops the hooks that have not started, and returns all that have not succeeded.
    pub(super) fn close(&self) -> Vec<FailedHook> {
        let (unfinished, _) = self.start(NOT_RUN);
        unfinished.borrow().values().cloned().collect()
    }

    fn add(&self, name: &str, hook: Hook) -> Result<(), AlreadyLeaving> {
        let State::Registered(hooks) = &mut *self.0.lock() else { return Err(AlreadyLeaving) };
        hooks.push((name.to_owned(), hook));
        Ok(())
    }

    /// The first caller also gets the hooks. Each counts as failed for `reason`, until that caller reports otherwise.
    fn start(&self, reason: &str) -> (watch::Receiver<Unfinished>, Option<Started>) {
        let mut state = self.0.lock();
        let (names, hooks): (Vec<_>, Vec<_>) = match &mut *state {
            State::Registered(hooks) => take(hooks).into_iter().unzip(),
            State::Started(unfinished) => return (unfinished.clone(), None),
        };
        let failed = names.into_iter().map(|name| FailedHook { name, reason: reason.to_owned() });
        let (sender, unfinished) = watch::channel(failed.enumerate().collect());
        *state = State::Started(unfinished.clone());
        (unfinished, Some((hooks, sender)))
    }
}

/// Runs each hook in a task, and reports its end. The remaining ones are aborted with this future.
async fn supervise(
    node: Node,
    hooks: Vec<Hook>,
    unfinished: watch::Sender<Unfinished>,
    deadline: Instant,
    keys: Keys,
) {
    let mut tasks = JoinSet::new();
    let spawn = |hook| tasks.spawn(boxed(run(node.clone(), hook, deadline))).id();
    let ids: Vec<_> = hooks.into_iter().map(spawn).collect();
    while let Ok(Some(ended)) = timeout_at(deadline, tasks.join_next_with_id()).await {
        let (id, outcome) = ended.unwrap_or_else(|error| (error.id(), Err(PANICKED.into())));
        let index = ids.iter().position(|spawned| *spawned == id);
        let index = index.expect("invariant: the set has only these tasks");
        debug!(index, is_ok = outcome.is_ok(), "a hook of the leave has ended");
        let outcome = match (outcome, keys) {
            (Ok(()), Keys::Kept) => Err(TOO_EARLY.into()),
            (outcome, _) => outcome,
        };
        unfinished.send_modify(|unfinished| match outcome {
            Ok(()) => _ = unfinished.remove(&index),
            Err(error) => {
                unfinished.entry(index).and_modify(|hook| hook.reason = with_causes(&*error));
            }
        });
    }
}

async fn run(node: Node, hook: Hook, deadline: Instant) -> Outcome {
    let end = Arc::new(Notify::new());
    let running = (node.id(), end.clone());
    tokio::select! {
        biased;
        outcome = RUNNING.scope(running, hook(node, deadline)) => outcome,
        () = end.notified() => Err(CALLS_LEAVE.into()),
    }
}

const CALLS_LEAVE: &str = "it has called leave, which waits for it; remove that call";
const CUT_OFF: &str = "it was cut off; make it faster, or raise leave.deadline";
const NOT_RUN: &str = "it has not run, since the node had ended or another process has its key";
const PANICKED: &str = "it has panicked";
const TOO_EARLY: &str = "it has begun before the node's keys had moved; raise leave.deadline to three times the \
    longest settle";

//! The work that a program does in each leave of its node.
//!
//! Hooks run in tasks of the node, and not in the future of the leave. That future may be dropped and continued, and
//! a hook that blocks or panics must not take the leave along.

use std::{collections::BTreeMap, error::Error, future::pending, mem::take, sync::Arc};

use rumormill_primitives::{
    sync::Mutex,
    task::{Boxed, boxed},
};
use rumormill_transport_api::{NodeId, with_causes};
use tokio::{
    sync::{Notify, watch},
    task::JoinSet,
    time::{Instant, timeout_at},
};
use tracing::debug;

use super::NodeCore;

/// A hook of `Node::before_leave` that has not done its work.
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

/// Gets the deadline of a hook, and returns its work. It is called within the leave, so it must not run that work.
type Hook = Box<dyn FnOnce(Instant) -> Boxed<Outcome> + Send>;
type Outcome = Result<(), Box<dyn Error + Send + Sync>>;
/// The hooks that have not succeeded so far, in the order of their registration.
type Unfinished = BTreeMap<usize, FailedHook>;
type Started = (Vec<Hook>, watch::Sender<Unfinished>);

tokio::task_local! {
    /// The node whose hook this task runs, and what ends that hook.
    static RUNNING: (NodeId, Arc<Notify>);
}

impl NodeCore {
    /// Registers work that the leave runs once the members have moved this node's keys.
    pub fn before_leave(&self, name: &str, hook: Hook) -> Result<(), AlreadyLeaving> {
        let mut state = self.leave_hooks.0.lock();
        let State::Registered(hooks) = &mut *state else { return Err(AlreadyLeaving) };
        hooks.push((name.to_owned(), hook));
        Ok(())
    }

    /// Starts the hooks unless they have started, and waits until all have ended or are cut off. Cancel-safe.
    pub(super) async fn run_leave_hooks(
        &self,
        deadline: Instant,
        have_keys_moved: bool,
        handle: impl Send + 'static,
    ) {
        let (mut unfinished, started) = self.leave_hooks.start(CUT_OFF);
        if let Some((hooks, sender)) = started.filter(|(hooks, _)| !hooks.is_empty()) {
            let node = self.endpoint.node();
            let hooks = hooks.into_iter().map(|hook| boxed(run(node, hook(deadline)))).collect();
            self.spawn(boxed(supervise(hooks, sender, deadline, have_keys_moved, handle)));
        }
        while unfinished.changed().await.is_ok() {}
    }

    /// Ends the hook that calls this, if one of this node does. It and the leave would wait for each other.
    pub async fn end_calling_hook(&self) {
        if let Ok((node, end)) = RUNNING.try_get()
            && node == self.endpoint.node()
        {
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
    hooks: Vec<Boxed<Outcome>>,
    unfinished: watch::Sender<Unfinished>,
    deadline: Instant,
    have_keys_moved: bool,
    _handle: impl Send,
) {
    let mut tasks = JoinSet::new();
    let ids: Vec<_> = hooks.into_iter().map(|hook| tasks.spawn(hook).id()).collect();
    while let Ok(Some(ended)) = timeout_at(deadline, tasks.join_next_with_id()).await {
        let (id, outcome) = ended.unwrap_or_else(|error| (error.id(), Err(PANICKED.into())));
        let index = ids.iter().position(|spawned| *spawned == id);
        let index = index.expect("invariant: the set has only these tasks");
        debug!(index, is_ok = outcome.is_ok(), "a hook of the leave has ended");
        let outcome = outcome.and_then(|()| have_keys_moved.ok_or_else(|| TOO_EARLY.into()));
        unfinished.send_modify(|unfinished| match outcome {
            Ok(()) => _ = unfinished.remove(&index),
            Err(error) => {
                unfinished.entry(index).and_modify(|hook| hook.reason = with_causes(&*error));
            }
        });
    }
}

async fn run(node: NodeId, hook: Boxed<Outcome>) -> Outcome {
    let end = Arc::new(Notify::new());
    tokio::select! {
        biased;
        outcome = RUNNING.scope((node, end.clone()), hook) => outcome,
        () = end.notified() => Err(CALLS_LEAVE.into()),
    }
}

const CALLS_LEAVE: &str = "it has called leave, which waits for it; remove that call";
const CUT_OFF: &str = "it was cut off; make it faster, or raise leave.deadline";
const NOT_RUN: &str = "it has not run, since the node had ended or another process has its key";
const PANICKED: &str = "it has panicked";
const TOO_EARLY: &str = "it has begun before the node's keys had moved; raise leave.deadline to three times the \
    longest settle";

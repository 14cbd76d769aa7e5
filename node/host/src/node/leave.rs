//! The leave of a node: it finishes the work that it has accepted, and then tells the members.

use std::time::Duration;

use rumormill_node::{Departure, NodeCore, Schedule};
use tokio::time::Instant;
#[cfg(any(feature = "admin", feature = "broker"))]
use tokio::time::timeout_at;
use tracing::warn;

use super::{FailedHook, Node, Operator, ShutdownReport};

/// What a [leave](Node::leave) has cut off.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DrainReport {
    /// The parts that still had work when their time was over: `calls and streams`, `state and shared values`,
    /// `topics`, `rumors` and `broker`. [`ShutdownReport`] lists the messages that a broker has not delivered.
    pub unfinished: Vec<&'static str>,
    /// The hooks of [`Node::before_leave`] that have failed or were cut off.
    pub failed_hooks: Vec<FailedHook>,
    /// The names of the protocols whose calls or streams were refused or dropped, as counted below.
    pub cut_protocols: Vec<String>,
    /// Queued calls that were refused, since no time was left for them. Their callers can safely repeat them.
    pub refused_calls: usize,
    /// Calls whose handler or reply was dropped when the node closed.
    pub dropped_calls: usize,
    /// Streams that were open then, or whose handler was dropped.
    pub dropped_streams: usize,
    /// Topic messages and rumors that no member is known to have, since the node had not joined or was cut off. They
    /// also count as `unsent` in the [`ShutdownReport`]. A node that is a cluster of its own has none.
    pub unsent_broadcasts: u64,
    /// The same for changes of shared values.
    pub unsent_changes: u64,
}

impl DrainReport {
    /// Whether all work has ended in time.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        *self == Self::default()
    }

    fn note(&mut self, part: &'static str, has_finished: bool) {
        if !has_finished {
            self.unfinished.push(part);
        }
    }

    fn log(&self) {
        let Self { unfinished, refused_calls, dropped_calls, dropped_streams, .. } = self;
        let Self { failed_hooks, cut_protocols, unsent_broadcasts, unsent_changes, .. } = self;
        for FailedHook { name, reason } in failed_hooks {
            warn!(hook = name, "a hook of the leave has not done its work: {reason}");
        }
        if unsent_broadcasts + unsent_changes > 0 {
            warn!(
                ?unfinished,
                ?cut_protocols,
                refused_calls,
                dropped_calls,
                dropped_streams,
                unsent_broadcasts,
                unsent_changes,
                "the node has left with work unfinished: it reached no member, so its last broadcasts or changes \
                 of shared values are lost; wait until it is ready before it makes any"
            );
        } else if !unfinished.is_empty() || !cut_protocols.is_empty() {
            warn!(
                ?unfinished,
                ?cut_protocols,
                refused_calls,
                dropped_calls,
                dropped_streams,
                "the node has left with work unfinished; end that work first, or raise leave.deadline"
            );
        }
    }
}

/// # Leaving
impl Operator<'_> {
    /// How long a leave may take: `leave.deadline`, or its default for this node.
    pub fn leave_deadline(self) -> Duration {
        let configured = self.0.core().settings.lock().leave.deadline;
        #[cfg(feature = "typed")]
        let configured = configured.or_else(|| self.0.0.shards.default_deadline());
        configured.unwrap_or(crate::config::Leave::DEFAULT_DEADLINE)
    }

    /// What the leave has cut off; `None` until [`Node::leave`] has returned. The node also logs a warning if
    /// there was anything.
    ///
    /// ```
    /// # async fn example(node: rumormill::Node) {
    /// node.leave().await;
    /// if let Some(report) = node.operator().drain_report().filter(|report| !report.is_complete()) {
    ///     println!("{} calls were dropped; raise leave.deadline", report.dropped_calls);
    /// }
    /// # }
    /// ```
    pub fn drain_report(self) -> Option<DrainReport> {
        self.0.0.shutdown_report.get().map(|(_, report)| report.clone())
    }
}

impl Node {
    /// Waits for each part that has accepted work. A part comes before those to which it may give work.
    pub(super) async fn drain_and_leave(&self) -> (ShutdownReport, DrainReport) {
        let inner = &*self.0;
        inner.core.begin_leave();
        let schedule = Schedule::new(self.operator().leave_deadline());
        let mut drained = DrainReport::default();
        drained.note("calls and streams", self.drain_protocols(schedule).await);
        drained.failed_hooks = inner.leave_hooks.close();
        inner.core.stop_tasks();
        let leaving = Box::pin(self.leave_cluster(schedule, &mut drained));
        #[cfg(not(feature = "broker"))]
        let report = leaving.await;
        #[cfg(feature = "broker")]
        let report = self.stop_broker_before(schedule, leaving).await;
        #[cfg(feature = "broker")]
        drained.note("broker", report.broker.iter().all(|broker| *broker == Default::default()));
        drained.log();
        inner.core.unlock_state_dir();
        #[cfg(feature = "admin")]
        inner.admin.stop(inner.has_left.clone());
        #[cfg(not(feature = "admin"))]
        inner.has_left.send_replace(true);
        (report, drained)
    }

    /// Runs the hooks of the program, and finishes its calls and streams. Returns whether these have ended in time.
    async fn drain_protocols(&self, schedule: Schedule) -> bool {
        let NodeCore { gossip, protocols, .. } = &*self.0.core;
        let draining = async {
            if protocols.is_in_use() || !self.0.leave_hooks.is_empty() {
                self.0.core.hand_over(schedule).await;
            }
            let keys = self.await_keys_for_hooks(schedule).await;
            // A hook may wait for a task or a handler that ends with the drain, even if the members are late.
            protocols.set_handed_over(true);
            self.run_leave_hooks(schedule.drain_end, keys).await;
            let has_ended = protocols.drain(schedule.drain_end).await;
            // A service in another process cannot await its calls before the leave. Its handlers may have made some.
            #[cfg(feature = "admin")]
            if let Some(hooks) = self.0.admin.hooks() {
                return timeout_at(schedule.drain_end, hooks.wait_for_open_calls()).await.is_ok()
                    && has_ended;
            }
            has_ended
        };
        tokio::select! {
            biased;
            // Each reply would need a handshake, which ends the calls to the process that has the key now.
            _ = gossip.key_conflict() => protocols.drain(Instant::now()).await,
            has_ended = draining => has_ended,
        }
    }

    /// Stops the hosted broker, and then runs `leaving`. If the time to drain ends first, the two share the rest.
    #[cfg(feature = "broker")]
    async fn stop_broker_before(
        &self,
        schedule: Schedule,
        leaving: impl Future<Output = ShutdownReport>,
    ) -> ShutdownReport {
        let Some(broker) = self.broker() else { return leaving.await };
        let mut stopping = Box::pin(broker.stop(schedule.remaining().min(schedule.allowed / 2)));
        let (stopped, report) = match timeout_at(schedule.drain_end, &mut stopping).await {
            Ok(stopped) => (stopped, leaving.await),
            Err(_) => tokio::join!(biased; stopping, leaving),
        };
        ShutdownReport { broker: Some(stopped), ..report }
    }

    /// Delivers the last changes and messages, tells the members, and closes all conns.
    async fn leave_cluster(&self, schedule: Schedule, drained: &mut DrainReport) -> ShutdownReport {
        let NodeCore { gossip, protocols, .. } = &*self.0.core;
        let Departure { leave, is_flushed, unheard, .. } = self.0.core.depart(schedule).await;
        let (topics, rumors, changes) = unheard;
        drained.note("state and shared values", is_flushed && changes == 0);
        drained.note("topics", topics == 0 && !gossip.has_undelivered_topics());
        drained.note("rumors", rumors == 0);
        drained.unsent_broadcasts = topics + rumors;
        drained.unsent_changes = changes;
        #[cfg(feature = "admin")]
        if let Some(hooks) = self.0.admin.hooks() {
            drained.note(
                "calls of the admin API",
                timeout_at(schedule.drain_end, hooks.finish_calls()).await.is_ok(),
            );
        }
        // Handlers have gone on meanwhile. From here on, their replies are not sent.
        for (name, work) in protocols.unfinished_work() {
            drained.cut_protocols.push(name.into());
            drained.refused_calls += work.refused_calls;
            drained.dropped_calls += work.calls;
            drained.dropped_streams += work.streams;
        }
        let mut report = self.0.core.close(schedule).await;
        report.unsent += drained.unsent_broadcasts + drained.unsent_changes;
        ShutdownReport {
            leave,
            report,
            #[cfg(feature = "broker")]
            broker: None,
        }
    }
}

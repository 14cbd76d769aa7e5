//! The leave of a node: it finishes the work that it has accepted, and then tells the members.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use rumormill_endpoint::Class;
use rumormill_state::Readiness;
use tokio::time::{Instant, sleep_until, timeout_at};
use tracing::{debug, warn};

use super::{Node, Operator, ShutdownReport};

/// What a [leave](Node::leave) has cut off, since `leave.deadline` was too short for it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DrainReport {
    /// The parts of the node that still had work when the time to drain was over.
    pub unfinished: Vec<&'static str>,
    /// Queued calls that were refused then. Their callers can safely repeat them.
    pub refused_calls: usize,
    /// Calls whose handler or reply was dropped when the node closed.
    pub dropped_calls: usize,
    /// Streams that were open then, or whose handler was dropped.
    pub dropped_streams: usize,
}

/// Waits for the parts of a node in turn, within one deadline.
struct Drain {
    until: Instant,
    report: DrainReport,
}

impl DrainReport {
    /// Whether all work has ended in time.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        *self == Self::default()
    }
}

/// # Leaving
impl Operator<'_> {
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
    pub(super) async fn drain_and_leave(&self) -> (ShutdownReport, DrainReport) {
        let inner = &*self.0;
        inner.is_leaving.store(true, Relaxed);
        inner.join_task.abort();
        let allowed = inner.settings().config.leave.deadline;
        let deadline = Instant::now() + allowed;
        let remaining = || deadline.saturating_duration_since(Instant::now());
        self.announce_drain(allowed / 5).await;
        let mut drained = self.drain(deadline - (allowed / 4).min(MAX_RESERVE)).await;
        self.stop_watching_addresses();
        #[cfg(feature = "broker")]
        let broker = match self.broker() {
            Some(broker) => Some(broker.stop(remaining() / 2).await),
            None => None,
        };
        let leave = inner.gossip.leave(remaining()).await;
        if inner.gossip.has_undelivered_topics() {
            drained.unfinished.push("topics");
        }
        // Handlers have gone on meanwhile. From here on, their replies are not sent.
        drained.dropped_calls = inner.protocols.unfinished_calls();
        drained.dropped_streams = inner.protocols.unfinished_streams();
        // Only messages of applications are worth the whole deadline; queued gossip is not.
        let is_idle = inner.endpoint.snapshot().class(Class::Bulk).in_flight() == 0;
        let timeout = if is_idle { remaining().min(IDLE_CLOSE_TIMEOUT) } else { remaining() };
        let report = inner.endpoint.close(timeout).await;
        inner.protocols.close();
        if !drained.is_complete() {
            let DrainReport { unfinished, refused_calls, dropped_calls, dropped_streams } =
                &drained;
            warn!(
                ?unfinished,
                refused_calls,
                dropped_calls,
                dropped_streams,
                "the node has left with work unfinished; raise leave.deadline, or end that work first"
            );
        }
        #[cfg(feature = "admin")]
        inner.admin.stop(inner.has_left.clone());
        #[cfg(not(feature = "admin"))]
        inner.has_left.send_replace(true);
        let report = ShutdownReport {
            leave,
            report,
            #[cfg(feature = "broker")]
            broker,
        };
        (report, drained)
    }

    /// Tells the members that this node takes no new work, and serves on until they know it and the calls that
    /// they had sent before have arrived, but for at most `limit`.
    async fn announce_drain(&self, limit: Duration) {
        let inner = &*self.0;
        if !inner.protocols.is_serving() || inner.gossip.is_over() {
            return;
        }
        if let Err(error) = inner.state.set_readiness(Readiness::Draining) {
            debug!(%error, "the members are not told that this node drains");
        }
        if !inner.gossip.live_members().is_empty() {
            // A member replies within one probe timeout, and the state passes a few of them.
            let probe_timeout = inner.settings().config.gossip.probe_timeout;
            sleep_until(Instant::now() + (probe_timeout * 2).min(limit)).await;
        }
    }

    /// Waits for each part that has accepted work. A part comes before those to which it may give work.
    async fn drain(&self, until: Instant) -> DrainReport {
        let mut drain = Drain { until, report: DrainReport::default() };
        drain.wait_for("calls and streams", self.0.protocols.drain()).await;
        drain.wait_for("state and shared values", self.0.state.flushed()).await;
        DrainReport { refused_calls: self.0.protocols.refuse_queued(), ..drain.report }
    }
}

impl Drain {
    /// Waits until a part is done, or notes it as unfinished. It is polled even if no time is left.
    async fn wait_for(&mut self, part: &'static str, done: impl Future<Output = ()>) {
        if timeout_at(self.until, done).await.is_err() {
            self.report.unfinished.push(part);
        }
    }
}

/// The longest part of the deadline that the drain leaves for the broker, the leaving record and the close.
const MAX_RESERVE: Duration = Duration::from_secs(5);
/// How long conns may take to close once no message of applications is in flight. Acks arrive sooner.
const IDLE_CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

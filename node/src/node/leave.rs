//! The leave of a node: it finishes the work that it has accepted, and then tells the members.

use std::{future::pending, sync::atomic::Ordering::Relaxed, time::Duration};

use rumormill_endpoint::Class;
use rumormill_gossip::MemberStatus;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};
use tracing::{debug, warn};

use super::{Inner, Node, Operator, ShutdownReport};

/// What a [leave](Node::leave) has cut off.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DrainReport {
    /// The parts that still had work when their time was over: `calls and streams`, `state and shared values`,
    /// `topics`, `rumors` and `broker`. [`ShutdownReport`] lists the messages that a broker has not delivered.
    pub unfinished: Vec<&'static str>,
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

/// The times of a leave.
#[derive(Clone, Copy)]
struct Schedule {
    allowed: Duration,
    /// When the leave stops waiting for calls and streams.
    drain_end: Instant,
    deadline: Instant,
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
        let Self { unsent_broadcasts, unsent_changes, .. } = self;
        if unsent_broadcasts + unsent_changes > 0 {
            warn!(
                ?unfinished,
                refused_calls,
                dropped_calls,
                dropped_streams,
                unsent_broadcasts,
                unsent_changes,
                "the node has left with work unfinished: it reached no member, so its last broadcasts or changes \
                 of shared values are lost; wait until it is ready before it makes any"
            );
        } else if !self.is_complete() {
            warn!(
                ?unfinished,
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
        inner.is_leaving.store(true, Relaxed);
        inner.join_task.abort();
        let schedule = Schedule::new(inner.settings().leave.deadline);
        let mut drained = DrainReport::default();
        drained.note("calls and streams", self.drain_protocols(schedule).await);
        self.stop_watching_addresses();
        let leaving = Box::pin(self.leave_cluster(schedule, &mut drained));
        #[cfg(not(feature = "broker"))]
        let report = leaving.await;
        #[cfg(feature = "broker")]
        let report = self.stop_broker_before(schedule, leaving).await;
        #[cfg(feature = "broker")]
        drained.note("broker", report.broker.iter().all(|broker| *broker == Default::default()));
        drained.log();
        inner.state_lock.lock().take();
        #[cfg(feature = "admin")]
        inner.admin.stop(inner.has_left.clone());
        #[cfg(not(feature = "admin"))]
        inner.has_left.send_replace(true);
        (report, drained)
    }

    /// Finishes the calls and streams of the program. Returns whether all have ended in time.
    async fn drain_protocols(&self, schedule: Schedule) -> bool {
        let Inner { gossip, protocols, state, .. } = &*self.0;
        let draining = async {
            if protocols.is_in_use() && !gossip.is_over() {
                state.announce_drain();
                timeout(schedule.allowed / 3, protocols.draining()).await.unwrap_or_default();
            }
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

    /// Returns the task that follows each drain, with or without a leave. It informs the handlers and the leave
    /// once the members have moved this node's keys, and the calls that they had sent before have arrived.
    pub(super) fn follow_drains(&self) -> impl Future<Output = ()> + use<> {
        let gossip = self.0.gossip.clone();
        let protocols = self.0.protocols.clone();
        let state = self.0.state.clone();
        let probe_timeout = self.0.settings().gossip.probe_timeout;
        let mut is_draining = state.watch_draining();
        async move {
            while is_draining.wait_for(|is_draining| *is_draining).await.is_ok() {
                let hand_over = async {
                    let settle = state.pushed().await;
                    if !gossip.live_members().is_empty() {
                        // The probe timeout is for the further hops of the state, and for the last calls.
                        sleep_until(Instant::now() + settle + probe_timeout).await;
                    }
                    debug!(?settle, "the node drains, and callers choose other members by now");
                    protocols.set_handed_over(true);
                    pending().await
                };
                tokio::select! {
                    biased;
                    _ = is_draining.changed() => protocols.set_handed_over(false),
                    () = hand_over => (),
                }
            }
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
        let Inner { endpoint, gossip, protocols, state, .. } = &*self.0;
        state.refuse_changes();
        // A stuck handler has used up the time to drain, and must not cost these changes.
        let until = schedule.drain_end.max(Instant::now() + schedule.remaining() / 2);
        let is_flushed = timeout_at(until, state.flushed()).await.is_ok();
        let leave = gossip.leave(schedule.remaining()).await;
        let is_confirmed = leave.is_some_and(|leave| leave.confirmed > 0);
        let (topics, rumors, changes) = if is_confirmed || self.is_whole_cluster() {
            (0, 0, 0)
        } else {
            let changes = gossip.unheard_changes().load(Relaxed);
            (gossip.unheard_topic_messages(), gossip.unheard_rumors(), changes)
        };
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
        drained.refused_calls = protocols.refused_calls();
        drained.dropped_calls = protocols.unfinished_calls();
        drained.dropped_streams = protocols.unfinished_streams();
        // Only messages of applications are worth the whole deadline; queued gossip is not.
        let is_idle = endpoint.snapshot().class(Class::Bulk).in_flight() == 0;
        let limit = if is_idle { IDLE_CLOSE_TIMEOUT } else { Duration::MAX };
        let mut report = endpoint.close(schedule.remaining().min(limit)).await;
        report.unsent += drained.unsent_broadcasts + drained.unsent_changes;
        protocols.close();
        ShutdownReport {
            leave,
            report,
            #[cfg(feature = "broker")]
            broker: None,
        }
    }

    /// Whether the node misses no member: it had none to join, or the last one has left. Its own subscribers are
    /// then the only ones to which it owes its messages.
    fn is_whole_cluster(&self) -> bool {
        let Inner { gossip, is_ready, join_status, .. } = &*self.0;
        let members = gossip.members();
        let departures = members.iter().map(|member| {
            (gossip.status_since(member.node), member.status() != MemberStatus::Left)
        });
        // A leave shows that the network has worked after the earlier failures, which stay listed for a day.
        let misses_members = match departures.min() {
            Some((_, has_failed)) => has_failed || join_status.is_cut_off(),
            None => join_status.misses_cluster(&members),
        };
        *is_ready.borrow()
            && gossip.exclusion().is_none()
            && !misses_members
            && !members.iter().any(|member| member.status().is_live())
    }
}

impl Schedule {
    fn new(allowed: Duration) -> Self {
        let deadline = Instant::now() + allowed;
        Self { allowed, drain_end: deadline - (allowed / 4).min(MAX_RESERVE), deadline }
    }

    fn remaining(self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }
}

/// The longest part of the deadline that is kept for what comes after the calls and streams.
const MAX_RESERVE: Duration = Duration::from_secs(5);
/// How long conns may take to close once no message of applications is in flight. Acks arrive sooner.
const IDLE_CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

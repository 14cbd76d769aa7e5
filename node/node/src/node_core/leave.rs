//! The order of a leave: the node finishes the work that it has accepted, and then tells the members.

use std::{future::pending, pin::pin, sync::atomic::Ordering::Relaxed, time::Duration};

use rumormill_endpoint::{Class, CloseReport};
use rumormill_gossip::{LeaveReport, MemberStatus};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};
use tracing::debug;

use super::{DrainReport, NodeCore};

/// The times of a leave.
#[derive(Clone, Copy)]
struct Schedule {
    allowed: Duration,
    /// When the leave stops waiting for calls and streams.
    drain_end: Instant,
    deadline: Instant,
}

impl NodeCore {
    /// Leaves the cluster within the time `allowed`. It waits for each part that has accepted work, and a part
    /// comes before those to which it may give work. If the future is dropped, the next call continues the leave.
    ///
    /// `handle` keeps the node running while its hooks run, even if this future is dropped.
    ///
    /// The other arguments end what the caller runs beside the node. Each is first polled or called at its step:
    ///
    /// 1. `after_hooks` gets its deadline, finishes what has waited for the hooks, and reports what is left.
    /// 2. `open_calls` waits for the calls that other processes have made through this node.
    /// 3. `stop_broker` gets its time limit, and returns whether the broker has delivered everything.
    /// 4. `last_calls` refuses further calls of those processes, and waits for the open ones.
    pub async fn leave(
        &self,
        allowed: Duration,
        handle: impl Send + 'static,
        after_hooks: impl AsyncFnOnce(Instant) -> DrainReport,
        open_calls: impl Future<Output = ()>,
        stop_broker: impl AsyncFnOnce(Duration) -> bool,
        last_calls: impl Future<Output = ()>,
    ) -> (Option<LeaveReport>, CloseReport, DrainReport) {
        self.begin_leave();
        let schedule = Schedule::new(allowed);
        let mut drained = DrainReport::default();
        // A hook that was cut off has used up the time to drain, and must not cost further keys.
        let after_hooks = async { drained = after_hooks(schedule.late_drain_end()).await };
        let has_ended = tokio::select! {
            biased;
            // Each reply would need a handshake, which ends the calls to the process that has the key now.
            _ = self.gossip.key_conflict() => self.protocols.internals().drain(Instant::now()).await,
            has_ended = self.drain_protocols(schedule, handle, after_hooks, open_calls) => has_ended,
        };
        drained.note("calls and streams", has_ended);
        drained.failed_hooks = self.leave_hooks.close();
        self.tasks.lock().abort_all();
        let leaving = Box::pin(self.leave_cluster(schedule, last_calls, &mut drained));
        let mut stopping = pin!(stop_broker(schedule.remaining().min(allowed / 2)));
        let (has_stopped, (leave, closed)) =
            match timeout_at(schedule.drain_end, &mut stopping).await {
                Ok(has_stopped) => (has_stopped, leaving.await),
                // The time to drain is over, so the broker and the node share the rest.
                Err(_) => tokio::join!(biased; stopping, leaving),
            };
        drained.note("broker", has_stopped);
        drained.log();
        self.state_lock.lock().take();
        (leave, closed, drained)
    }

    /// Ends the node as dropping it would.
    pub async fn crash(&self) {
        self.leave_hooks.close();
        self.begin_leave();
        self.tasks.lock().abort_all();
        self.endpoint.close(Duration::ZERO).await;
        self.protocols.close();
        self.state_lock.lock().take();
    }

    /// Whether a leave has begun.
    pub fn is_leaving(&self) -> bool {
        self.is_leaving.load(Relaxed)
    }

    /// Stops joining, and refuses reloads.
    fn begin_leave(&self) {
        self.is_leaving.store(true, Relaxed);
        self.join_task.abort();
    }

    /// Has the members move this node's keys, runs the hooks of the program, and finishes its calls and streams.
    /// Returns whether these have ended in time.
    async fn drain_protocols(
        &self,
        schedule: Schedule,
        handle: impl Send + 'static,
        after_hooks: impl Future,
        open_calls: impl Future,
    ) -> bool {
        let Self { gossip, protocols, state, leave_hooks, .. } = self;
        if (protocols.internals().is_in_use() || !leave_hooks.is_empty()) && !gossip.is_over() {
            state.internals().announce_drain();
            timeout(schedule.allowed / 3, protocols.internals().draining())
                .await
                .unwrap_or_default();
        }
        // The node's own tables may move its keys later than the members do. A hook that began earlier would find
        // nothing to send, or send it to this node, and succeed.
        let limit = schedule.remaining().saturating_sub(schedule.allowed / 3);
        let have_moved =
            leave_hooks.is_empty() || timeout(limit, state.internals().keys_moved()).await.is_ok();
        // A hook may wait for a task or a handler that ends with the drain, even if the members are late.
        protocols.internals().set_handed_over(true);
        self.run_leave_hooks(schedule.drain_end, have_moved, handle).await;
        after_hooks.await;
        let has_ended = protocols.internals().drain(schedule.drain_end).await;
        // A service in another process cannot await its calls before the leave. Its handlers may have made some.
        timeout_at(schedule.drain_end, open_calls).await.is_ok() && has_ended
    }

    /// Returns the task that follows each drain, with or without a leave. It informs the handlers and the leave
    /// once the members have moved this node's keys, and the calls that they had sent before have arrived.
    pub(super) fn follow_drains(&self) -> impl Future<Output = ()> + use<> {
        let gossip = self.gossip.clone();
        let protocols = self.protocols.clone();
        let state = self.state.clone();
        let probe_timeout = self.settings.lock().gossip.probe_timeout;
        let mut is_draining = state.internals().watch_draining();
        async move {
            while is_draining.wait_for(|is_draining| *is_draining).await.is_ok() {
                let hand_over = async {
                    let settle = state.internals().pushed().await;
                    if !gossip.live_members().is_empty() {
                        // The probe timeout is for the further hops of the state, and for the last calls.
                        sleep_until(Instant::now() + settle + probe_timeout).await;
                    }
                    debug!(?settle, "the node drains, and callers choose other members by now");
                    protocols.internals().set_handed_over(true);
                    pending().await
                };
                tokio::select! {
                    biased;
                    _ = is_draining.changed() => protocols.internals().set_handed_over(false),
                    () = hand_over => (),
                }
            }
        }
    }

    /// Delivers the last changes and messages, tells the members, and closes all conns.
    async fn leave_cluster(
        &self,
        schedule: Schedule,
        last_calls: impl Future,
        drained: &mut DrainReport,
    ) -> (Option<LeaveReport>, CloseReport) {
        let Self { gossip, protocols, state, .. } = self;
        state.internals().refuse_changes();
        if self.join_status.has_joined() && self.unheard() != (0, 0, 0) {
            self.wait_to_be_found(schedule).await;
        }
        // A stuck handler has used up the time to drain, and must not cost these changes.
        let is_flushed =
            timeout_at(schedule.late_drain_end(), state.internals().flushed()).await.is_ok();
        let leave = gossip.leave(schedule.remaining()).await;
        let is_confirmed = leave.is_some_and(|leave| leave.confirmed > 0);
        let (topics, rumors, changes) =
            if is_confirmed || self.is_whole_cluster() { (0, 0, 0) } else { self.unheard() };
        drained.note("state and shared values", is_flushed && changes == 0);
        drained.note("topics", topics == 0 && !gossip.internals().has_undelivered_topics());
        drained.note("rumors", rumors == 0);
        drained.unsent_broadcasts = topics + rumors;
        drained.unsent_changes = changes;
        let have_ended = timeout_at(schedule.drain_end, last_calls).await.is_ok();
        drained.note("calls of the admin API", have_ended);
        // Handlers have gone on meanwhile. From here on, their replies are not sent.
        for (name, work) in protocols.internals().unfinished_work() {
            drained.cut_protocols.push(name.into());
            drained.refused_calls += work.refused_calls;
            drained.dropped_calls += work.calls;
            drained.dropped_streams += work.streams;
        }
        let mut closed = self.close(schedule).await;
        closed.unsent += drained.unsent_broadcasts + drained.unsent_changes;
        (leave, closed)
    }

    /// Waits while the node is alone and looking for its cluster. A seed that has just restarted owes its messages to
    /// members that are about to find it.
    async fn wait_to_be_found(&self, schedule: Schedule) {
        let limit = self.search.timeout().min(schedule.remaining() * 9 / 10);
        tokio::select! {
            biased;
            () = self.search.ended() => (),
            _ = self.gossip.wait_for(|all| all.iter().any(|it| it.status().is_live())) => (),
            () = sleep_until(Instant::now() + limit) => debug!("the node leaves without having found its cluster"),
        }
    }

    /// Counts the topic messages, the rumors and the changes of shared values that no member has got.
    fn unheard(&self) -> (u64, u64, u64) {
        let changes = self.gossip.internals().unheard_changes().load(Relaxed);
        (
            self.gossip.internals().unheard_topic_messages(),
            self.gossip.internals().unheard_rumors(),
            changes,
        )
    }

    /// Sends the queued messages, and closes all conns.
    async fn close(&self, schedule: Schedule) -> CloseReport {
        // Only messages of applications are worth the whole deadline; queued gossip is not.
        let is_idle = self.endpoint.snapshot().class(Class::Bulk).in_flight() == 0;
        let limit = if is_idle { IDLE_CLOSE_TIMEOUT } else { Duration::MAX };
        let report = self.endpoint.close(schedule.remaining().min(limit)).await;
        self.protocols.close();
        report
    }

    /// Whether the node misses no member: it had none to join, or the last one has left. Its own subscribers are
    /// then the only ones to which it owes its messages.
    fn is_whole_cluster(&self) -> bool {
        let Self { gossip, search, join_status, .. } = self;
        let members = gossip.members();
        let departures = members.iter().map(|member| {
            (gossip.status_since(member.node), member.status() != MemberStatus::Left)
        });
        // A leave shows that the network has worked after the earlier failures, which stay listed for a day.
        let misses_members = match departures.min() {
            Some((_, has_failed)) => has_failed || join_status.is_cut_off(),
            None => join_status.misses_cluster(&members),
        };
        search.has_cluster()
            && gossip.internals().exclusion().is_none()
            && !misses_members
            && !members.iter().any(|member| member.status().is_live())
    }
}

impl Schedule {
    /// Returns the times of a leave that begins now.
    fn new(allowed: Duration) -> Self {
        let deadline = Instant::now() + allowed;
        Self { allowed, drain_end: deadline - (allowed / 4).min(MAX_RESERVE), deadline }
    }

    /// Returns the end of the drain, or half of the remaining time if that is later.
    fn late_drain_end(self) -> Instant {
        self.drain_end.max(Instant::now() + self.remaining() / 2)
    }

    /// Returns the time until the deadline.
    fn remaining(self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }
}

/// The longest part of the deadline that is kept for what comes after the calls and streams.
const MAX_RESERVE: Duration = Duration::from_secs(5);
/// How long conns may take to close once no message of applications is in flight. Acks arrive sooner.
const IDLE_CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

//! The steps of a leave that concern the cluster: the hand-over of keys, the last messages, and the close.

use std::{future::pending, sync::atomic::Ordering::Relaxed, time::Duration};

use rumormill_endpoint::{Class, CloseReport};
use rumormill_gossip::{LeaveReport, MemberStatus};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};
use tracing::debug;

use super::NodeCore;
use crate::join::SEARCH_TIMEOUT;

/// The times of a leave.
#[derive(Clone, Copy)]
pub struct Schedule {
    pub allowed: Duration,
    /// When the leave stops waiting for calls and streams.
    pub drain_end: Instant,
    deadline: Instant,
}

/// How a node has told the members that it leaves.
#[non_exhaustive]
pub struct Departure {
    pub leave: Option<LeaveReport>,
    /// Whether the last changes of its state and of shared values were passed on in time.
    pub is_flushed: bool,
    /// The topic messages, rumors and changes of shared values that no member is known to have.
    pub unheard: (u64, u64, u64),
}

impl NodeCore {
    /// Stops joining, and refuses reloads.
    pub fn begin_leave(&self) {
        self.is_leaving.store(true, Relaxed);
        self.join_task.abort();
    }

    /// Becomes draining, and waits until the members have moved this node's keys.
    pub async fn hand_over(&self, schedule: Schedule) {
        if !self.gossip.is_over() {
            self.state.announce_drain();
            timeout(schedule.allowed / 3, self.protocols.draining()).await.unwrap_or_default();
        }
    }

    /// Returns the task that follows each drain, with or without a leave. It informs the handlers and the leave
    /// once the members have moved this node's keys, and the calls that they had sent before have arrived.
    pub(super) fn follow_drains(&self) -> impl Future<Output = ()> + use<> {
        let gossip = self.gossip.clone();
        let protocols = self.protocols.clone();
        let state = self.state.clone();
        let probe_timeout = self.settings.lock().gossip.probe_timeout;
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

    /// Delivers the last changes and messages, and tells the members.
    pub async fn depart(&self, schedule: Schedule) -> Departure {
        let Self { gossip, state, .. } = self;
        state.refuse_changes();
        if self.has_joined() && self.unheard() != (0, 0, 0) {
            self.wait_to_be_found(schedule).await;
        }
        // A stuck handler has used up the time to drain, and must not cost these changes.
        let until = schedule.drain_end.max(Instant::now() + schedule.remaining() / 2);
        let is_flushed = timeout_at(until, state.flushed()).await.is_ok();
        let leave = gossip.leave(schedule.remaining()).await;
        let is_confirmed = leave.is_some_and(|leave| leave.confirmed > 0);
        let unheard =
            if is_confirmed || self.is_whole_cluster() { (0, 0, 0) } else { self.unheard() };
        Departure { leave, is_flushed, unheard }
    }

    /// Waits while the node is alone and looking for its cluster. A seed that has just restarted owes its messages to
    /// members that are about to find it.
    async fn wait_to_be_found(&self, schedule: Schedule) {
        let limit = SEARCH_TIMEOUT.min(schedule.remaining() * 9 / 10);
        tokio::select! {
            biased;
            () = self.search.ended() => (),
            _ = self.gossip.wait_for(|all| all.iter().any(|it| it.status().is_live())) => (),
            () = sleep_until(Instant::now() + limit) => debug!("the node leaves without having found its cluster"),
        }
    }

    /// Counts the topic messages, the rumors and the changes of shared values that no member has got.
    fn unheard(&self) -> (u64, u64, u64) {
        let changes = self.gossip.unheard_changes().load(Relaxed);
        (self.gossip.unheard_topic_messages(), self.gossip.unheard_rumors(), changes)
    }

    /// Sends the queued messages, and closes all conns.
    pub async fn close(&self, schedule: Schedule) -> CloseReport {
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
            && gossip.exclusion().is_none()
            && !misses_members
            && !members.iter().any(|member| member.status().is_live())
    }
}

impl Schedule {
    /// Returns the times of a leave that begins now.
    pub fn new(allowed: Duration) -> Self {
        let deadline = Instant::now() + allowed;
        Self { allowed, drain_end: deadline - (allowed / 4).min(MAX_RESERVE), deadline }
    }

    /// Returns the time until the deadline.
    pub fn remaining(self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }
}

/// The longest part of the deadline that is kept for what comes after the calls and streams.
const MAX_RESERVE: Duration = Duration::from_secs(5);
/// How long conns may take to close once no message of applications is in flight. Acks arrive sooner.
const IDLE_CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

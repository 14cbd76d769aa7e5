//! Stops a broker or one of its topics, and reports what was not delivered.

use std::{sync::Arc, time::Duration};

use tokio::time::{Instant, timeout_at};

use super::{
    close_reason::CloseReason, conn::ClientConn, deferred::Deferred, inner::BrokerInner,
    shared_topic::SharedTopic,
};
use crate::{
    ConnId, StopReport, TopicName, Undelivered, UndeliveredState, stats::UndeliveredRange,
    wire::EndReason,
};

impl BrokerInner {
    /// Drains the topics and closes the conns within the deadline.
    pub(crate) async fn stop(self: &Arc<Self>, deadline: Duration) -> StopReport {
        let end = Instant::now() + deadline.min(MAX_STOP_TIMEOUT);
        self.stopping.send_replace(true);
        // Wait for a running reload. Later ones are refused.
        drop(self.reloading.lock());
        let mut deferred = Deferred::new(self);
        for topic in self.topics.all() {
            deferred.with(&topic, |state, now, out| {
                state.topic.stop_accepting();
                // A message that waits beyond the deadline would be lost. Without any delay, a short
                // outage would use up its deliveries.
                state.topic.begin_stop(now, (deadline / 8).min(MAX_REDELIVERY_DELAY), out);
            });
        }
        drop(deferred);
        // The rest of the time is for closing the conns.
        drop(timeout_at(end - (deadline / 4).min(CLOSE_TIMEOUT), self.drained()).await);
        let mut report = StopReport { left: self.end_all(), aborted: 0 };
        let Some(mut tasks) = self.take_tasks() else { return report };
        let all_closed =
            async { while self.conns.len() > 0 && tasks.join_next().await.is_some() {} };
        drop(timeout_at(end, all_closed).await);
        report.aborted = self.conns.len();
        tasks.shutdown().await;
        report.left.append(&mut self.unwritten.lock());
        report
    }

    /// Waits until all topics are drained. Cancel-safe.
    async fn drained(&self) {
        let is_drained = |topic: &Arc<SharedTopic>| {
            let state = topic.lock();
            // Messages of a queue without consumers would wait for ever, and so would bad jobs.
            state.topic.is_drained()
                || state.topic.has_only_parked_jobs()
                || state.topic.stats().subscribers == 0
        };
        while !self.topics.all().iter().all(is_drained) {
            self.progress.notified().await;
        }
    }

    /// Ends all topics, and starts to close all conns.
    fn end_all(self: &Arc<Self>) -> Vec<Undelivered> {
        let mut deferred = Deferred::new(self);
        let mut left = Vec::new();
        let mut topics = self.topics.all();
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        for topic in topics {
            left.extend(self.end_topic(&topic, EndReason::Stopping, &mut deferred));
        }
        self.end_patterns(&mut deferred);
        self.conns.all().iter().for_each(|conn| deferred.close(conn, CloseReason::Closed));
        left
    }

    /// Ends a topic that was removed from the table of topics. Returns its undelivered messages.
    pub(crate) fn end_topic(
        &self,
        topic: &Arc<SharedTopic>,
        reason: EndReason,
        deferred: &mut Deferred,
    ) -> Vec<Undelivered> {
        let ended = deferred.with(topic, |state, _, out| {
            let left = state.topic.end(reason, out);
            topic.mark_removed(state);
            self.timer.cancel(topic, state);
            for conn in self.conns.all() {
                conn.forget_topic(topic, state.topic.accepted(conn.id));
            }
            left
        });
        let left = ended.into_iter().flatten();
        left.map(|left| self.undelivered(left)).collect()
    }

    /// Adds to the report what waited in the sinks of a conn: topics, each with the number of the first
    /// message, or 0 if it has none, and how many there are. The client may have got some of them.
    pub(crate) fn report_unwritten(
        &self,
        conn: &ClientConn,
        mut messages: Vec<(TopicName, u64, u64)>,
    ) {
        messages.sort_unstable();
        messages.dedup_by(|(topic, first, count), (before, from, sum)| {
            match (*from, *first) {
                _ if topic != before => return false,
                (0, 0) => *sum += *count,
                (1.., _) if *first <= *from + *sum => *sum = (*sum).max(*first + *count - *from),
                _ => return false,
            }
            true
        });
        let label = conn.label();
        let state = UndeliveredState::Unconfirmed;
        let ranges = messages.into_iter().map(|(topic, from, messages)| {
            let conn = Some(conn.id);
            let to = if from == 0 { 0 } else { from + messages - 1 };
            let left = UndeliveredRange { topic, conn, from, to, messages, state };
            Undelivered { conn: Some(label.clone()), left }
        });
        self.unwritten.lock().extend(ranges);
    }

    pub(crate) fn undelivered(&self, left: UndeliveredRange) -> Undelivered {
        let member = |id: ConnId| self.patterns.get(id)?.members().conns().next();
        let conn = left.conn.map(|id| if id.is_subscription() { member(id) } else { Some(id) });
        let conn = conn.flatten().and_then(|id| self.conns.get(id)).map(|conn| conn.label());
        Undelivered { conn, left }
    }
}

/// Stands for all longer deadlines.
const MAX_STOP_TIMEOUT: Duration = Duration::from_secs(365 * 24 * 60 * 60);
/// The longest back-off during a stop, so that a bad message does not make it slow.
const MAX_REDELIVERY_DELAY: Duration = Duration::from_secs(1);
/// The part of a long deadline that is kept for closing the conns.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

//! Removes conns that have ended.

use std::sync::Arc;

use super::{close_reason::CloseReason, conn::ClientConn, deferred::Deferred, inner::BrokerInner};
use crate::{CutReason, topic::Cause};

/// An admitted conn. Dropping this removes the conn from all topics and from the table of conns.
pub(crate) struct ConnGuard {
    pub(crate) inner: Arc<BrokerInner>,
    pub(crate) conn: Arc<ClientConn>,
}

impl ConnGuard {
    /// Waits until there was room for everything that the conn has published. For conns that the
    /// client has closed.
    ///
    /// Its subscriptions end at once, since the client can send no more acks. Cancel-safe.
    pub(crate) async fn wait_for_parked(&self) {
        let topics = self.conn.known_topics();
        let id = self.conn.id;
        let mut deferred = Deferred::new(&self.inner);
        for topic in topics.iter().filter(|topic| self.conn.is_subscribed(topic)) {
            // The kernel also closes a conn after a crash.
            deferred.with(topic, |state, now, out| {
                state.topic.end_subscription(now, id, Cause::Crash, out)
            });
            self.conn.set_subscribed(topic, false);
        }
        self.leave_patterns(&mut deferred);
        drop(deferred);
        for topic in topics {
            topic.wait_until(|state| !state.topic.has_parked_from(id)).await;
        }
    }

    /// Counts how the conn has ended.
    pub(crate) fn count_end(&self, reason: CloseReason) {
        match reason {
            CloseReason::Closed => self.inner.counters.closed.add(1),
            CloseReason::CutAfterFlush(reason) | CloseReason::Cut(reason) => {
                self.inner.counters.cut(reason);
            }
        }
    }

    /// Removes the conn from all topics.
    pub(crate) fn remove_from_topics(&self) {
        let mut deferred = Deferred::new(&self.inner);
        self.leave_patterns(&mut deferred);
        for topic in self.conn.forget_all_topics() {
            deferred
                .with(&topic, |state, now, out| state.topic.remove_conn(now, self.conn.id, out));
        }
    }

    fn leave_patterns(&self, deferred: &mut Deferred) {
        for subscription in self.conn.forget_all_patterns() {
            self.inner.leave(&subscription, self.conn.id, deferred);
        }
    }
}

impl Drop for ConnGuard {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.inner.counters.cut(CutReason::Panicked);
        }
        self.remove_from_topics();
        self.inner.conns.remove(self.conn.id);
    }
}

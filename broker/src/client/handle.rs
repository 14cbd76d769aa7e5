//! The handle that owns a client's tasks.

use std::{sync::Arc, time::Duration};

use rumormill_primitives::task::boxed;
use tokio::{
    sync::watch,
    task::AbortHandle,
    time::{Instant, timeout},
};

use super::{
    connection::keep_connected, handshake::Established, inbox::Inbox, inner::ClientInner,
    loss_log::log_drop, report::ClientReport,
};

/// Owns the client's tasks. They are aborted when the last handle is dropped.
#[derive(Debug)]
pub(super) struct ClientHandle {
    inner: Arc<ClientInner>,
    task: AbortHandle,
    /// The sender is dropped when the task ends.
    task_ended: watch::Receiver<()>,
}

impl ClientHandle {
    /// Starts the task that keeps the client connected.
    pub(super) fn start(inner: Arc<ClientInner>, established: Established) -> Self {
        let (task_alive, task_ended) = watch::channel(());
        let work = keep_connected(Arc::clone(&inner), established);
        let task = tokio::spawn(boxed(async move {
            work.await;
            drop(task_alive);
        }));
        Self { inner, task: task.abort_handle(), task_ended }
    }

    pub(super) fn inner(&self) -> &Arc<ClientInner> {
        &self.inner
    }

    /// Adds a subscription. Returns false if there is one to its topic.
    pub(super) fn add_subscription(&self, inbox: &Arc<Inbox>) -> bool {
        let mut subscriptions = self.inner.subscriptions();
        let Some(frame) = subscriptions.add(inbox) else { return false };
        self.inner.with_outbox(|outbox, _| {
            frame.into_iter().for_each(|frame| outbox.push_control(frame))
        });
        true
    }

    /// Accepts no more messages, and waits until everything is sent.
    pub(super) async fn close(&self, deadline: Duration) {
        let inner = &self.inner;
        for inbox in inner.subscriptions().inboxes() {
            inner.outbox().push_last_acks(inbox, Instant::now());
        }
        inner.with_outbox(|outbox, _| outbox.close());
        inner.wake.notify_one();
        inner.closing.notify_one();
        inner.room.notify_waiters();
        let mut task_ended = self.task_ended.clone();
        timeout(deadline, async { while task_ended.changed().await.is_ok() {} }).await.ok();
    }

    /// Ends the client. Returns what it leaves behind.
    pub(super) fn end(&self) -> ClientReport {
        self.task.abort();
        self.inner.end();
        let stats = self.inner.stats();
        let refused = stats.refused.values().sum();
        ClientReport { unsent: stats.unsent, uncertain: stats.uncertain, refused }
    }
}

impl Drop for ClientHandle {
    fn drop(&mut self) {
        log_drop(&self.inner.stats());
        let _ = self.end();
    }
}

//! Lets one task wait for several queues, as in a `select!`.
//!
//! A queue with slow jobs prefetches none, so after each job it looks empty for a round trip. Any other
//! queue that has a message at hand would win then, whichever the program prefers. So it holds its
//! message back until the broker has had the time to reply, and the order of the program's polls decides.

use std::{
    collections::HashMap,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Context, Poll},
};

use rumormill_primitives::sync::Mutex;
use tokio::{
    task,
    time::{Instant, Sleep, sleep_until},
};

use super::{inbox::Inbox, inner::ClientInner};

/// The queues of a client that each task has found empty since it last took a message.
#[derive(Debug, Default)]
pub(super) struct Waits {
    /// Each subscription is listed once at most. The future of `block_on` has no id.
    by_task: Mutex<HashMap<Option<task::Id>, Vec<Arc<Inbox>>>>,
    /// Whether there are any, so that most messages need no lock.
    has_any: AtomicBool,
}

/// The part that one subscription has in the [`Waits`] of its client.
#[derive(Debug)]
pub(super) struct Waiter {
    client: Arc<ClientInner>,
    inbox: Arc<Inbox>,
    /// The task that has waited last.
    task: Option<task::Id>,
    timer: Pin<Box<Sleep>>,
}

impl Waiter {
    pub(super) fn new(client: Arc<ClientInner>, inbox: Arc<Inbox>) -> Self {
        Self { client, inbox, task: None, timer: Box::pin(sleep_until(Instant::now())) }
    }

    /// Notes that the current task has found the queue empty.
    pub(super) fn on_wait(&mut self) {
        if self.task != task::try_id() {
            self.remove();
            self.task = task::try_id();
        }
        self.edit(self.task, |queues| {
            if queues.len() < MAX_QUEUES && queues.iter().all(|queue| self.is_other(queue)) {
                queues.push(self.inbox.clone());
            }
        });
    }

    /// Is pending while this queue has a message, and the task expects one of a queue that it has polled
    /// before.
    #[inline]
    pub(super) fn poll_turn(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if !self.client.waits.has_any.load(Relaxed) {
            return Poll::Ready(());
        }
        let expected_by = self.edit(task::try_id(), |queues| {
            let earlier = queues.iter().take_while(|queue| self.is_other(queue));
            earlier.filter_map(|queue| queue.expected_by()).max()
        });
        match expected_by {
            Some(deadline) if deadline > Instant::now() && self.inbox.is_holding() => {
                // If the other message comes earlier, its inbox wakes the task.
                self.timer.as_mut().reset(deadline);
                self.timer.as_mut().poll(context)
            }
            _ => Poll::Ready(()),
        }
    }

    /// Notes that the current task has taken a message, and so waits for no other queue.
    #[inline]
    pub(super) fn on_take(&self) {
        if !self.client.waits.has_any.load(Relaxed) {
            return;
        }
        for queue in self.edit(task::try_id(), std::mem::take) {
            // A program whose waits are that brief comes back for the other queues, too.
            if self.is_other(&queue) && !self.inbox.has_missed() {
                self.client.on_ack_notice(&queue, queue.pass_over(self.inbox.is_prefetching()));
            }
        }
    }

    fn is_other(&self, queue: &Arc<Inbox>) -> bool {
        !Arc::ptr_eq(queue, &self.inbox)
    }

    fn remove(&self) {
        self.edit(self.task, |queues| queues.retain(|queue| self.is_other(queue)));
    }

    fn edit<T>(&self, task: Option<task::Id>, edit: impl FnOnce(&mut Vec<Arc<Inbox>>) -> T) -> T {
        let mut by_task = self.client.waits.by_task.lock();
        let mut queues = by_task.remove(&task).unwrap_or_default();
        let result = edit(&mut queues);
        if !queues.is_empty() {
            by_task.insert(task, queues);
        }
        self.client.waits.has_any.store(!by_task.is_empty(), Relaxed);
        result
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        self.remove();
    }
}

/// No message is held back for further queues of a task. It polls them last, so it prefers them least.
const MAX_QUEUES: usize = 16;

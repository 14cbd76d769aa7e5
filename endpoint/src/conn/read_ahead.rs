//! Lets replies and named protocols pass an inbox that is full.
//!
//! Usually a conn is not read while its messages wait for room, which slows their sender. But what follows
//! them would wait as well. So if the inbox is slow, the messages go to a backlog, and the sender is asked
//! to pause. A sender that does not pause fills the backlogs, and is then slowed by its conn again.

use std::{pin::pin, sync::Arc};

use bytes::Bytes;
use rumormill_transport_api::task::BoxFuture;
use tokio::{
    sync::{OwnedMutexGuard, OwnedSemaphorePermit},
    task::unconstrained,
    time::{Instant, sleep_until, timeout},
};

use crate::{
    conn::{context::ConnContext, shared::Shared},
    features::Features,
    frame::{Class, INBOX_PAUSE, INBOX_RESUME},
    inbox::{SLOW_INTERVAL, Undelivered, Waiting, message_batch::MessageBatch},
    peer::{Peer, pause::PAUSE_TIMEOUT},
};

impl ConnContext {
    /// Puts messages into their inbox or into the backlog. Bulk messages wait until either has room.
    pub(super) async fn deliver_or_defer(&self, class: Class, messages: MessageBatch) {
        let inbox = self.shared.inbox(class);
        let mut messages = inbox.undelivered(messages);
        if class != Class::Bulk {
            return inbox.deliver(messages).await;
        }
        let Peer { backlog, inbox_turn, .. } = &*self.peer;
        let turn = inbox_turn.clone().try_lock_owned().ok();
        if turn.is_some() && !backlog.is_active() && inbox.offer(&mut messages) {
            return;
        }
        let mut acked = DeferOnDrop { context: self, messages: Some(messages), turn, queued: None };
        if acked.turn.is_none() {
            // The first poll has to join the queue, even if the task is due to yield.
            let queued = Box::pin(unconstrained(inbox_turn.clone().lock_owned()));
            acked.turn = Some(acked.queued.insert(queued).await);
            acked.queued = None;
        }
        while let Some(messages) = &mut acked.messages {
            let must_read_on = self.expects_more() || self.link.is_replaced();
            let permit = if !backlog.is_active() {
                if inbox.offer(messages) {
                    acked.messages = None;
                    return;
                }
                (inbox.is_slow() && must_read_on)
                    .then(|| inbox.try_reserve_backlog(messages))
                    .flatten()
            } else if must_read_on || inbox.is_backlog_half_empty() {
                inbox.reserve_backlog(messages).await
            } else {
                // The backlog keeps the rest of its room for the next conn that ends.
                sleep_until(Instant::now() + SLOW_INTERVAL).await;
                continue;
            };
            match permit {
                Some(permit) => acked.defer(permit),
                None => timeout(SLOW_INTERVAL, inbox.taken()).await.unwrap_or_default(),
            }
        }
    }

    /// Whether anything may follow on the conn that does not need the inbox.
    fn expects_more(&self) -> bool {
        !self.peer.requests.is_empty()
            || (self.shared.has_protocols() && self.offer.features.contains(Features::PROTOCOLS))
    }
}

/// Bulk messages that wait for their inbox. Their frame is acked, so they go to the backlog if their conn ends.
struct DeferOnDrop<'a> {
    context: &'a ConnContext,
    messages: Option<Undelivered>,
    turn: Option<OwnedMutexGuard<()>>,
    /// Their position behind the earlier messages of other conns, which they keep if their own conn ends.
    queued: Option<BoxFuture<'static, OwnedMutexGuard<()>>>,
}

impl DeferOnDrop<'_> {
    fn defer(&mut self, permit: OwnedSemaphorePermit) {
        let ConnContext { shared, peer, .. } = self.context;
        let Some(messages) = self.messages.take() else { return };
        let Some(queued) = self.queued.take() else {
            return add_to_backlog(shared, peer, (messages, permit));
        };
        let shared = shared.clone();
        let peer = peer.clone();
        self.context.shared.tasks.spawn(async move {
            let _turn = queued.await;
            add_to_backlog(&shared, &peer, (messages, permit));
        });
    }
}

impl Drop for DeferOnDrop<'_> {
    fn drop(&mut self) {
        let ConnContext { shared, peer, .. } = self.context;
        let Some(messages) = &self.messages else { return };
        if shared.tasks.is_closed() || peer.is_forgotten() {
            return;
        }
        match shared.inbox(Class::Bulk).try_reserve_backlog(messages) {
            Some(permit) => self.defer(permit),
            None => tracing::warn!(
                node = %peer.node(),
                "dropped bulk messages: their connection has ended, and the inbox and its backlog are full"
            ),
        }
    }
}

fn add_to_backlog(shared: &Arc<Shared>, peer: &Arc<Peer>, waiting: Waiting) {
    if peer.backlog.push(waiting) {
        shared.tasks.spawn(deliver_backlog(shared.clone(), peer.clone()));
    }
}

/// Moves the backlog of a peer to the inbox, and keeps the peer paused meanwhile.
async fn deliver_backlog(shared: Arc<Shared>, peer: Arc<Peer>) {
    let mut delivery = pin!(async {
        while let Some((messages, _permit)) = peer.backlog.pop() {
            shared.inbox(Class::Bulk).deliver(messages).await;
        }
    });
    while !shared.tasks.is_closed() {
        shared.signal(&peer, INBOX_PAUSE, Bytes::new());
        let delivered = tokio::select! {
            biased;
            delivered = timeout(PAUSE_TIMEOUT / 4, &mut delivery) => delivered,
            () = shared.tasks.closed() => break,
        };
        if delivered.is_ok() {
            return shared.signal(&peer, INBOX_RESUME, Bytes::new());
        }
    }
    // Dropping the messages counts them.
    while peer.backlog.pop().is_some() {}
}

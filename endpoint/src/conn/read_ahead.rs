//! Lets replies and named protocols pass an inbox that is full.
//!
//! Usually a conn is not read while its messages wait for room, which slows their sender. But what follows
//! them would wait as well. So if the inbox is slow, the messages go to a backlog, and the sender is asked
//! to pause. A sender that does not pause fills the backlogs, and is then slowed by its conn again.

use std::{pin::pin, sync::Arc};

use bytes::Bytes;
use tokio::time::timeout;

use crate::{
    conn::{context::ConnContext, shared::Shared},
    features::Features,
    frame::{Class, INBOX_PAUSE, INBOX_RESUME},
    inbox::{SLOW_INTERVAL, Waiting, message_batch::MessageBatch},
    peer::{Peer, pause::PAUSE_TIMEOUT},
};

impl ConnContext {
    /// Puts messages into their inbox or into the backlog. Bulk messages wait until either has room.
    pub(super) async fn deliver_or_defer(&self, class: Class, messages: MessageBatch) {
        let inbox = self.shared.inbox(class);
        let mut messages = inbox.undelivered(messages);
        if class == Class::Bulk && self.peer.backlog.is_active() {
            if let Some(permit) = inbox.reserve_backlog(&messages).await {
                self.defer((messages, permit));
            }
            return;
        }
        while !inbox.offer(&mut messages) {
            if inbox.is_slow()
                && self.expects_more()
                && let Some(permit) = inbox.try_reserve_backlog(&messages)
            {
                return self.defer((messages, permit));
            }
            timeout(SLOW_INTERVAL, inbox.taken()).await.unwrap_or_default();
        }
    }

    /// Whether anything may follow on the conn that does not need the inbox.
    fn expects_more(&self) -> bool {
        !self.peer.requests.is_empty()
            || (self.shared.has_protocols() && self.offer.features.contains(Features::PROTOCOLS))
    }

    fn defer(&self, waiting: Waiting) {
        if self.peer.backlog.push(waiting) {
            self.shared.tasks.spawn(deliver_backlog(self.shared.clone(), self.peer.clone()));
        }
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

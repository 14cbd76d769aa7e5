//! Lets replies and named protocols pass an inbox that is full.
//!
//! Usually a conn is not read while its messages wait for room, which slows their sender. But what follows
//! them would wait as well. So if the inbox is slow, the messages go to a backlog, and the sender is asked
//! to pause. A sender that does not pause fills the backlogs, and is then slowed by its conn again.
//!
//! Waiting messages are acked already, so they outlast their conn. If the backlogs are full, they hold the place
//! of that conn until they are delivered. Their bytes are bounded by the [overflow](crate::inbox::overflow).

use std::{mem::DropGuard, pin::pin, sync::Arc};

use bytes::Bytes;
use rumormill_primitives::task::BoxFuture;
use tokio::{
    sync::OwnedMutexGuard,
    task::unconstrained,
    time::{Instant, sleep_until, timeout},
};

use crate::{
    conn::context::ConnContext,
    frame::{Class, INBOX_PAUSE, INBOX_RESUME, Lane, message_batch::MessageBatch},
    inbox::{Room, SLOW_INTERVAL, Undelivered, overflow::Reservation},
    limits::accept::Place,
    peer::{Peer, pause::PAUSE_TIMEOUT},
    shared::Shared,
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
        let turn = match turn {
            Some(turn) => Turn::Held { _guard: turn },
            // The first poll has to join the queue, even if the task is due to yield.
            None => Turn::Queued(Box::pin(unconstrained(inbox_turn.clone().lock_owned()))),
        };
        // If the read loop is dropped, the messages that still wait are left to `keep_acked`.
        let mut waiting =
            DropGuard::new(Some(Acked { messages, turn }), |acked| *self.acked.lock() = acked);
        let mut position = None;
        while let Some(Acked { messages, turn }) = &mut *waiting {
            turn.wait().await;
            let must_read_on = self.must_read_on();
            let permit = if !backlog.is_active() {
                if position.get_or_insert_with(|| inbox.enqueue(messages)).offer(messages) {
                    *waiting = None;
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
            if let Some(permit) = permit
                && let Some(acked) = waiting.take()
            {
                return acked.defer(&self.shared, &self.peer, Room::Bytes { _permit: permit });
            }
            if let Some(position) = &position {
                timeout(SLOW_INTERVAL, position.woken()).await.unwrap_or_default();
            }
        }
    }

    /// Waits after a piece of a bulk message until there is room for its rest, or frees the room of a delivered one.
    pub(super) async fn reserve_for_rest(&self, id: u64, len: usize) {
        let is_awaited =
            || self.session.reassembly.lock().awaits_for_inbox(Lane::Bulk as usize, id);
        let held = self.reservation.lock().take().filter(|held| held.id == id && is_awaited());
        let inbox = self.shared.inbox(Class::Bulk);
        let needs_room = held.is_none()
            && inbox.is_full_for(len)
            && is_awaited()
            && inbox.is_slow()
            && !self.can_defer(len);
        let reservation = if needs_room {
            tracing::debug!(len, "a large message waits for room, since the inbox is full");
            // Boxed, since the read loops of all conns would grow by this rare wait.
            self.pause_reading(Box::pin(self.wait_for_overflow(id, len)).as_mut()).await
        } else {
            held
        };
        *self.reservation.lock() = reservation;
    }

    /// Returns `None` if a reply is expected by now, which the backlog lets pass the message.
    async fn wait_for_overflow(&self, id: u64, len: usize) -> Option<Reservation> {
        // Otherwise it has found the backlog full. All such conns would go on together when one message fits.
        let may_leave = !self.must_read_on();
        let mut reserving = pin!(self.shared.inbox(Class::Bulk).reserve_overflow(id, len));
        while !(may_leave && self.can_defer(len)) {
            if let Ok(reservation) = timeout(SLOW_INTERVAL, &mut reserving).await {
                return Some(reservation);
            }
        }
        None
    }

    /// Whether a message of `len` bytes would go to the backlog.
    fn can_defer(&self, len: usize) -> bool {
        self.must_read_on() && self.shared.inbox(Class::Bulk).has_backlog_room_for(len)
    }

    fn must_read_on(&self) -> bool {
        self.expects_more() || self.link.is_replaced()
    }

    /// Moves the messages that were waiting at the end of the conn to the backlog.
    pub(super) fn keep_acked(&self, place: Place) {
        let reservation = self.reservation.lock().take();
        let Some(mut acked) = self.acked.lock().take() else { return };
        tracing::debug!("acked messages outlast their conn");
        let shared = self.shared.clone();
        let peer = self.peer.clone();
        self.shared.tasks.spawn(async move {
            // Room that is taken before the turn could be missing for the earlier messages.
            tokio::select! {
                biased;
                () = shared.tasks.closed() => return,
                () = acked.turn.wait() => (),
            }
            // A wait for permits would take those that are free from other peers.
            let room = match shared.inbox(Class::Bulk).try_reserve_backlog(&acked.messages) {
                Some(permit) => Room::Bytes { _permit: permit },
                None => Room::Conn { _place: Box::new((place, reservation)) },
            };
            acked.defer(&shared, &peer, room);
        });
    }

    /// Whether anything may follow on the conn that does not need the inbox.
    fn expects_more(&self) -> bool {
        !self.peer.requests.is_empty() || self.shared.has_protocols()
    }
}

/// Bulk messages that are acked, and wait for their inbox.
pub(crate) struct Acked {
    messages: Undelivered,
    turn: Turn,
}

/// The position of messages behind the earlier ones of other conns, which they keep if their own conn ends.
enum Turn {
    Queued(BoxFuture<'static, OwnedMutexGuard<()>>),
    Held { _guard: OwnedMutexGuard<()> },
}

impl Acked {
    fn defer(self, shared: &Arc<Shared>, peer: &Arc<Peer>, room: Room) {
        debug_assert!(matches!(self.turn, Turn::Held { .. }));
        if peer.backlog.push((self.messages, room)) {
            shared.tasks.spawn(deliver_backlog(shared.clone(), peer.clone()));
        }
    }
}

impl Turn {
    /// Cancel-safe: the position stays in `self`.
    async fn wait(&mut self) {
        if let Self::Queued(queued) = self {
            *self = Self::Held { _guard: queued.await };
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

//! Queues messages in the outbox of a peer, and sees to it that a conn takes them.

use std::sync::Arc;

use bytes::Bytes;

use super::Shared;
use crate::{
    error::SendError,
    flow::SIGNALS,
    frame::{Class, Kind, Lane, Payload, REPLY_DROPPED, piece::MAX_SHORT_MESSAGE},
    link::unflushed::{MAX_FLUSHED_BYTES, Unflushed},
    peer::{
        Peer,
        outbox::{Outbox, Pushed},
    },
    stats::Dropped,
};

impl Shared {
    /// Sends a reply with a reserved id that concerns an inbox, if the peer is connected.
    /// Nothing depends on its arrival.
    pub(crate) fn signal(&self, peer: &Arc<Peer>, id: u64, bytes: Bytes) {
        if peer.is_connected() {
            let len = bytes.len();
            let payload = Payload { class: Class::Bulk, kind: Kind::Reply(id), bytes };
            self.queue(peer, Lane::Bulk, Class::Bulk, len, |outbox| {
                outbox.push(Lane::Bulk, payload)
            })
            .ok();
        }
    }

    /// Queues a message of this class and length with `push`, and requests a conn if none carries
    /// the lane.
    pub(crate) fn queue(
        &self,
        peer: &Arc<Peer>,
        lane: Lane,
        class: Class,
        len: usize,
        push: impl FnOnce(&Outbox) -> Result<Pushed, SendError>,
    ) -> Result<(), SendError> {
        self.queue_unflushed(peer, lane, class, len, push).map(drop)
    }

    /// Like [`queue`](Self::queue), but leaves it to the caller to wake or flush the conn, if little is queued.
    pub(crate) fn queue_unflushed(
        &self,
        peer: &Arc<Peer>,
        lane: Lane,
        class: Class,
        len: usize,
        push: impl FnOnce(&Outbox) -> Result<Pushed, SendError>,
    ) -> Result<Unflushed, SendError> {
        self.check(peer, len)?;
        let Pushed { count, displaced, is_first, queued, unflushed } = push(&peer.outbox)?;
        self.counters.sent(class, count);
        if displaced > 0 {
            self.counters.dropped(class, Dropped::Displaced, displaced);
        }
        // A message behind others needs no request, since the first of them has made one.
        if unflushed.is_none() && is_first {
            self.dials.dial_for(peer, lane);
        }
        Ok(unflushed.filter(|_| queued <= MAX_FLUSHED_BYTES).unwrap_or_default())
    }

    /// Checks whether a message of `len` bytes can be queued at all.
    pub(crate) fn check(&self, peer: &Peer, len: usize) -> Result<(), SendError> {
        self.check_open()?;
        let max = self.max_message_to(peer, len);
        if max < len { Err(SendError::TooLarge { len, max }) } else { Ok(()) }
    }

    /// Returns the limit that applies to a message of `len` bytes. That of a short one needs no lock.
    pub(crate) fn max_message_to(&self, peer: &Peer, len: usize) -> usize {
        let is_short = len <= MAX_SHORT_MESSAGE.min(peer.max_message());
        let of_peer = if is_short { usize::MAX } else { peer.max_long_message() };
        of_peer.min(self.config.max_message).min(peer.outbox.max_message())
    }

    pub(crate) fn check_open(&self) -> Result<(), SendError> {
        if self.tasks.is_closed() { Err(SendError::Closed) } else { Ok(()) }
    }

    /// Queues the lost replies to a connected peer, or their ids, as far as there is room.
    pub(crate) fn report_lost_replies(&self, peer: &Arc<Peer>) {
        if !peer.take_has_lost_replies() {
            return;
        }
        while let Some((id, reply)) = self.lost_replies.pop(peer.node()) {
            tracing::debug!(id, is_kept = reply.is_some(), "reporting a lost reply");
            let (kind, bytes) = match reply.clone() {
                Some(reply) => (Kind::Reply(id), reply),
                None => (Kind::Reply(REPLY_DROPPED), Bytes::copy_from_slice(&id.to_be_bytes())),
            };
            let len = bytes.len();
            let payload = Payload { class: Class::Bulk, kind, bytes };
            let queued = self.queue(peer, Lane::Bulk, Class::Bulk, len, |outbox| {
                outbox.push_in(Lane::Bulk, SIGNALS, payload, false)
            });
            if matches!(queued, Err(SendError::Full | SendError::UnknownPeer)) {
                // The write loop that makes room comes here again, and so does that of a new conn.
                return peer.keep_lost_reply(id, reply.as_deref());
            }
        }
    }
}

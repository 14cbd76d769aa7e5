//! Hands the messages of an opened frame to their inboxes and requests.

use std::{
    future::{Future, poll_fn},
    iter::{from_fn, once},
    pin::{Pin, pin},
    task::Poll,
};

use bytes::{Buf, Bytes};
use rumormill_pool::internal::Latency;
use tokio::time::{Instant, timeout};

use crate::{
    conn::context::ConnContext,
    error::RequestError,
    flow::SIGNALS,
    frame::{
        Class, INBOX_CANCEL, INBOX_CHECK, INBOX_PAUSE, INBOX_RESUME, Kind, Lane, NAMED_MESSAGE,
        NAMED_REQUEST, NO_INBOX, Payload, REPLY_DROPPED, message_batch::MessageBatch, piece::Piece,
    },
    inbox::reassembly::Reassembled,
    opened_frame::OpenedFrame,
    peer::RequestOutcome,
    stats::Rejected,
};

impl ConnContext {
    /// Whether a piece must not be acked, since its message cannot be completed.
    pub(super) fn refuses(&self, lane: Lane, piece: &Piece) -> bool {
        !self.is_lossy() && self.session.reassembly.lock().lacks_beginning(lane as usize, piece)
    }

    /// Adds a piece to its message. Returns the messages that are complete now: a datagram may have held up several.
    pub(super) fn reassemble(&self, lane: Lane, piece: Piece) -> Vec<OpenedFrame> {
        let mut complete = Vec::new();
        let mut reassembly = self.session.reassembly.lock();
        let mut next = reassembly.order(lane as usize, piece);
        while let Some(piece) = next {
            let class = piece.class;
            let len = piece.total;
            match reassembly.add(lane as usize, piece, self.shared.config.max_message) {
                Reassembled::Complete(payload) => match OpenedFrame::read(payload, lane) {
                    Ok(message) => complete.push(message),
                    Err(_) => self.shared.counters.rejected(Rejected::Malformed),
                },
                Reassembled::Dropped => self.drop_received(class, len),
                Reassembled::Pending => (),
            }
            // A replaced conn may repeat a piece of a message that is done, and no rest follows that one.
            if lane == Lane::Heavy {
                let is_done = reassembly.is_done(lane as usize);
                self.shared.gossip_flows.on_piece(self.peer.node(), is_done);
            }
            next = reassembly.take_next(lane as usize);
        }
        complete
    }

    pub(super) async fn deliver(&self, mut frame: OpenedFrame, arrival: Instant) {
        if self.is_invited {
            return self.deliver_of_invited(&frame);
        }
        for payload in frame.remove_longer(self.shared.config.max_message) {
            self.drop_received(payload.class, payload.bytes.len());
            if let Kind::Reply(id) = payload.kind {
                self.peer.complete_request(id, RequestOutcome::Lost);
            }
        }
        self.deliver_replies(&frame, arrival);
        for (class, messages) in frame.batches(self.peer.node(), &self.via) {
            if class == Class::Bulk && self.shared.inbox(class).is_closed() {
                self.refuse_requests(&messages);
            }
            self.pause_reading(pin!(self.deliver_or_defer(class, messages))).await;
        }
    }

    /// Delivers the replies in a frame in their order, including those with reserved ids.
    fn deliver_replies(&self, frame: &OpenedFrame, arrival: Instant) {
        let Self { shared, peer, session, .. } = self;
        let mut dispatched = 0;
        let mut replies = frame.replies().inspect(|_| dispatched += 1).peekable();
        while let Some((id, bytes)) = replies.next() {
            if id != NAMED_REQUEST {
                self.deliver_reply(id, bytes, arrival);
                continue;
            }
            // Consecutive requests go together, so that they share the look-ups of their peer and protocol.
            let following = from_fn(|| Some(replies.next_if(|(id, _)| *id == NAMED_REQUEST)?.1));
            let mut requests = once(bytes).chain(following);
            match shared.named_receiver() {
                Some(receiver) => {
                    receiver.on_requests(
                        peer.node(),
                        session.theirs.session,
                        arrival,
                        &mut requests,
                    );
                }
                None => shared.counters.overflowed(Class::Bulk, requests.count() as u64),
            }
        }
        drop(replies);
        if dispatched > 0 {
            shared.counters.dispatched.add(dispatched);
        }
    }

    /// Passes on the requests in a frame of an invited peer. All else is dropped and counted.
    fn deliver_of_invited(&self, frame: &OpenedFrame) {
        let Self { shared, peer, session, .. } = self;
        let mut requests = frame.replies().filter(|(id, _)| *id == NAMED_REQUEST).peekable();
        if requests.peek().is_none() && frame.has_messages() {
            shared.counters.rejected(Rejected::Denied);
        }
        if let Some(receiver) = shared.named_receiver() {
            for (_, request) in requests {
                receiver.on_invited_request(peer.node(), session.theirs.session, request);
            }
        }
    }

    /// Reports to their callers that no inbox takes these requests.
    fn refuse_requests(&self, messages: &MessageBatch) {
        for id in messages.iter().filter_map(|message| message.request_id) {
            let contents = [&id.to_be_bytes()[..], &[NO_INBOX]].concat();
            self.shared.signal(&self.peer, REPLY_DROPPED, contents.into());
        }
    }

    /// Replies whether an inbox takes the messages that follow the check.
    fn reply_inbox_check(&self, id: u64) {
        let Self { shared, peer, .. } = self;
        let reply: &[u8] = if shared.inbox(Class::Bulk).is_closed() { &[NO_INBOX] } else { &[] };
        let payload = Payload { class: Class::Bulk, kind: Kind::Reply(id), bytes: reply.into() };
        // This flow has room even while the program fills the queue.
        let queued = shared.queue(peer, Lane::Bulk, Class::Bulk, reply.len(), |outbox| {
            outbox.push_in(Lane::Bulk, SIGNALS, payload, false)
        });
        if let Err(error) = queued {
            tracing::debug!(%error, "the reply to a check of the inbox was not queued");
            peer.lose_reply(id, Some(reply));
        }
    }

    /// Completes a request, or passes on what a reserved id carries.
    fn deliver_reply(&self, id: u64, mut bytes: Bytes, arrival: Instant) {
        let Self { shared, peer, .. } = self;
        match id {
            NAMED_MESSAGE => match shared.named_receiver() {
                Some(receiver) => receiver.on_message(peer.node(), bytes),
                None => shared.counters.overflowed(Class::Bulk, 1),
            },
            INBOX_PAUSE => peer.pause.begin(shared.config.outbox),
            INBOX_RESUME => peer.pause.end(),
            INBOX_CANCEL => match bytes.try_get_u64() {
                Ok(id) => shared.inbox(Class::Bulk).cancel(peer.node(), id),
                Err(_) => shared.counters.rejected(Rejected::Malformed),
            },
            INBOX_CHECK => match bytes.try_get_u64() {
                Ok(id) => self.reply_inbox_check(id),
                Err(_) => shared.counters.rejected(Rejected::Malformed),
            },
            REPLY_DROPPED => match bytes.try_get_u64() {
                Ok(id) => {
                    let why = match bytes.first() {
                        Some(&NO_INBOX) => RequestError::NoInbox,
                        _ => RequestError::ReplyDropped,
                    };
                    peer.complete_request(id, RequestOutcome::Ended(why));
                }
                Err(_) => shared.counters.rejected(Rejected::Malformed),
            },
            _ => {
                if let Some(sent_at) = peer.complete_request(id, RequestOutcome::Reply(bytes)) {
                    self.counters.record_latency(Latency::RoundTrip, arrival - sent_at);
                }
            }
        }
    }

    /// Counts a received message that is not delivered, and logs the first one of the conn.
    fn drop_received(&self, class: Class, len: usize) {
        self.shared.counters.overflowed(class, 1);
        let node = self.peer.node();
        let max = self.shared.config.max_message;
        self.warned_of_drop.call_once(|| {
            if len > max {
                tracing::warn!(%node, len, max, "dropped a message longer than max_message");
            } else {
                tracing::warn!(%node, len, "dropped a long message whose beginning was not kept");
            }
        });
    }

    /// Waits for room in the read loop. If that takes long, repeated acks show the peer that this side is
    /// alive. The peer's acks are not read meanwhile.
    pub(super) async fn pause_reading<F: Future>(&self, mut wait: Pin<&mut F>) -> F::Output {
        if let Poll::Ready(output) =
            poll_fn(|context| Poll::Ready(wait.as_mut().poll(context))).await
        {
            return output;
        }
        let interval = self.shared.config.timeouts.read.min(self.shared.config.timeouts.write) / 4;
        self.link.lock().sent_frames.set_read_paused(true, Instant::now());
        loop {
            self.link.wake();
            let output = timeout(interval, &mut wait).await;
            let mut state = self.link.lock();
            state.sent_frames.set_read_paused(output.is_err(), Instant::now());
            match output {
                Ok(output) => return output,
                Err(_) => state.pending_acks.repeat_all(Instant::now()),
            }
        }
    }
}

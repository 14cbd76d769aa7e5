//! What becomes of messages that cannot be sent: they are counted as dropped or uncertain, or queued
//! again.

use std::sync::atomic::Ordering::Relaxed;

use crate::{
    conn::sent_frames::SentFrame,
    endpoint::error::{SendError, TransferError},
    frame::{Class, Kind, Lane, Payload},
    peer::{Peer, RequestOutcome, outbox::long::GivenUp, retransmits::Retransmit},
    stats::Dropped,
};

impl Peer {
    /// Drops the messages that are queued in a lane.
    pub(crate) fn drop_waiting(&self, lane: Lane, why: Dropped) {
        self.count_given_up(&self.outbox.take_long(lane, 0), why);
        self.drop_all(&self.outbox.take_all(lane), why);
        self.give_up_retransmits(lane);
    }

    pub(crate) fn drop_all(&self, waiting: &[Payload], why: Dropped) {
        waiting.iter().for_each(|payload| self.drop_payload(payload, why));
    }

    pub(crate) fn drop_payload(&self, payload: &Payload, why: Dropped) {
        self.counters.dropped(payload.class, why, 1);
        self.report_loss(payload, Some(why));
        if let Some(id) = payload.kind.request_id(&payload.bytes) {
            self.complete_request(id, RequestOutcome::Unreachable);
        } else if why == Dropped::TooLarge {
            self.on_reply_too_long(payload);
        } else {
            self.on_reply_lost(payload);
        }
    }

    /// Fails the queued requests beyond `max` bytes, for which no stream is expected.
    pub(crate) fn refuse_long_requests(&self, max: usize) {
        for request in self.outbox.take_long_requests(max) {
            let len = request.bytes.len();
            tracing::debug!(len, max, "refused a request: only datagrams lead to the peer");
            self.counters.dropped(request.class, Dropped::TooLarge, 1);
            if let Some(id) = request.kind.request_id(&request.bytes) {
                let failure = SendError::TooLarge { len, max }.into();
                self.complete_request(id, RequestOutcome::Ended(failure));
            }
        }
    }

    /// Counts long messages that were given up.
    pub(crate) fn count_given_up(&self, given_up: &GivenUp, why: Dropped) {
        self.drop_all(&given_up.dropped, why);
        for payload in &given_up.uncertain {
            self.counters.uncertain(payload.class.one_message());
            self.on_uncertain(payload);
        }
    }

    /// Queues again, in the same order, the messages of frames that the peer could not open.
    pub(crate) fn requeue_unopened(&self, unopened: &[Retransmit]) {
        for retransmit in unopened.iter().filter(|retransmit| retransmit.sent_frame.is_carried) {
            self.counters.recalled(retransmit.sent_frame.messages);
        }
        self.outbox.put_back(unopened.iter().flat_map(Retransmit::messages).collect());
        for lane in Lane::ALL {
            if self.is_forgotten() {
                self.drop_waiting(lane, Dropped::Forgotten);
            }
        }
    }

    /// Gives up a frame that may or may not have arrived.
    pub(crate) fn give_up_frame(&self, frame: &SentFrame) {
        // Its payloads may not have been kept.
        if frame.messages[Class::Bulk as usize] > 0 {
            self.transfers.fail(|| TransferError::Lost);
        }
        if frame.is_carried {
            self.counters.lost(frame.messages)
        } else {
            self.counters.uncertain(frame.messages)
        }
        frame.payloads().iter().for_each(|payload| self.on_uncertain(payload));
    }

    /// Notifies the caller whose request or reply may or may not have arrived.
    fn on_uncertain(&self, payload: &Payload) {
        self.report_loss(payload, None);
        match payload.kind.request_id(&payload.bytes) {
            Some(id) => _ = self.complete_request(id, RequestOutcome::Lost),
            None => self.on_reply_lost(payload),
        }
    }

    /// Reports a bulk message that was dropped for a reason, or has left without an ack. Its sender has got `Ok`.
    fn report_loss(&self, payload: &Payload, dropped: Option<Dropped>) {
        if payload.class != Class::Bulk || payload.kind != Kind::Message {
            return;
        }
        self.transfers.fail(|| TransferError::Lost);
        if self.has_logged_loss.swap(true, Relaxed) {
            return;
        }
        let node = self.id.node().map(tracing::field::display);
        if let Some(why) = dropped {
            tracing::warn!(node, ?why, "dropped bulk messages");
        } else {
            tracing::warn!(node, "gave up bulk messages that the peer has not acked");
        }
    }

    /// Gives up what a conn has begun to send in a lane, since no other one goes on with it.
    pub(crate) fn give_up_retransmits(&self, lane: Lane) {
        self.count_given_up(&self.outbox.take_long(lane, 0), Dropped::Unreachable);
        let retransmits = self.retransmits().take(lane);
        retransmits.iter().for_each(|retransmit| self.give_up_frame(&retransmit.sent_frame));
    }
}

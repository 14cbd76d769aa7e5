//! What becomes of messages that cannot be sent: they are counted as dropped or uncertain, or queued
//! again.

use std::sync::atomic::Ordering::Relaxed;

use crate::{
    error::TransferError,
    frame::{Class, Kind, Lane, Payload},
    link::sent_frames::SentFrame,
    peer::{Peer, RequestOutcome, outbox::long::GivenUp, retransmits::Retransmit},
    stats::Dropped,
};

/// Why a frame is not sent again, although it may not have arrived. docs/internals/routes.md lists these reasons.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GiveUp {
    /// The endpoint is closed.
    Closed,
    /// Its conn had no room for a copy.
    NotKept,
    /// It is a lost datagram with probes or gossip, which would be worthless by now.
    Outdated,
    /// The peer was removed.
    PeerRemoved,
    /// It was sealed for an earlier process of the peer.
    PeerRestarted,
    /// It is too large for the conn, and no other one has come in time.
    TooLarge,
    /// It was sent many times without an ack, although the peer responds.
    Undeliverable,
    /// All dials have failed.
    Unreachable,
}

impl Peer {
    /// Drops the messages that are queued in a lane.
    pub(crate) fn drop_waiting(&self, lane: Lane, reason: GiveUp) {
        let why = if reason == GiveUp::Closed { Dropped::Closed } else { Dropped::Forgotten };
        self.count_given_up(&self.outbox.take_long(lane), why, reason);
        self.drop_all(&self.outbox.take_all(lane), why);
        self.give_up_retransmits(lane, reason);
    }

    pub(crate) fn drop_all(&self, waiting: &[Payload], why: Dropped) {
        waiting.iter().for_each(|payload| self.drop_payload(payload, why));
    }

    pub(crate) fn drop_payload(&self, payload: &Payload, why: Dropped) {
        self.counters.dropped(payload.class, why, 1);
        if self.on_loss(payload) {
            let node = self.id.node().map(tracing::field::display);
            tracing::warn!(node, ?why, "dropped bulk messages");
        }
        if let Some(id) = payload.kind.request_id(&payload.bytes) {
            self.complete_request(id, RequestOutcome::Unreachable);
        } else if why == Dropped::TooLarge {
            self.on_reply_too_long(payload);
        } else {
            self.on_reply_lost(payload);
        }
    }

    /// Counts long messages that were given up.
    pub(crate) fn count_given_up(&self, given_up: &GivenUp, why: Dropped, reason: GiveUp) {
        self.drop_all(&given_up.dropped, why);
        for payload in &given_up.uncertain {
            tracing::debug!(?reason, len = payload.bytes.len(), "gave up a large message");
            self.counters.uncertain(payload.class.one_message());
            self.on_uncertain(payload, reason);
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
                self.drop_waiting(lane, GiveUp::PeerRemoved);
            }
        }
    }

    pub(crate) fn give_up_frames(&self, frames: &[SentFrame], reason: GiveUp) {
        frames.iter().for_each(|frame| self.give_up_frame(frame, reason));
    }

    /// Gives up a frame that may or may not have arrived.
    pub(crate) fn give_up_frame(&self, frame: &SentFrame, reason: GiveUp) {
        tracing::debug!(?reason, lane = ?frame.lane, len = frame.wire_len, "gave up a frame");
        // Its payloads may not have been kept.
        if frame.messages[Class::Bulk as usize] > 0 {
            self.transfers.fail(|| TransferError::Lost);
        }
        if frame.is_carried {
            self.counters.lost(frame.messages)
        } else {
            self.counters.uncertain(frame.messages)
        }
        frame.payloads().iter().for_each(|payload| self.on_uncertain(payload, reason));
    }

    /// Notifies the caller whose request or reply may or may not have arrived.
    fn on_uncertain(&self, payload: &Payload, reason: GiveUp) {
        if self.on_loss(payload) {
            let node = self.id.node().map(tracing::field::display);
            tracing::warn!(node, ?reason, "gave up bulk messages that the peer has not acked");
        }
        match payload.kind.request_id(&payload.bytes) {
            Some(id) => _ = self.complete_request(id, RequestOutcome::Lost),
            None => self.on_reply_lost(payload),
        }
    }

    /// Notes a payload that was dropped or given up. Returns whether to warn of it, since its sender has got `Ok`.
    fn on_loss(&self, payload: &Payload) -> bool {
        if payload.class != Class::Bulk || payload.kind != Kind::Message {
            return false;
        }
        self.transfers.fail(|| TransferError::Lost);
        !self.has_logged_loss.swap(true, Relaxed)
    }

    /// Gives up what a conn has begun to send in a lane, since no other one goes on with it.
    pub(crate) fn give_up_retransmits(&self, lane: Lane, reason: GiveUp) {
        self.count_given_up(&self.outbox.take_long(lane), Dropped::Unreachable, reason);
        let retransmits = self.retransmits().take(lane);
        retransmits
            .iter()
            .for_each(|retransmit| self.give_up_frame(&retransmit.sent_frame, reason));
    }
}

//! Gathers the next batch for the write loop.

use rumormill_transport_api::Batch;
use tokio::time::Instant;

use super::{
    ConnState, FINAL_PING_TOKEN, FinalPing, MAX_ACK_DELAY, Outbox, State, WriteAction, named_bucket,
};
use crate::{
    TopicName,
    client::{
        publish_ack::Outcomes,
        topic_queue::{MAX_BLOCK_LEN, PUBLISH_HEADER_LEN, PublishLimits, TopicQueue},
    },
    wire::ClientFrame,
};

impl Outbox {
    /// Moves what may be sent now into `batch`, which is empty.
    pub(in crate::client) fn gather(
        &mut self,
        now: Instant,
        batch: &mut Batch,
        out: &mut Outcomes,
    ) -> WriteAction {
        self.is_idle = false;
        let Some(mut conn) = self.conn else { return WriteAction::Close };
        while batch.bytes() < MAX_BATCH_BYTES {
            let Some(frame) = self.control.pop_front() else { break };
            batch.push(frame);
        }
        self.ping_and_expire(now, &mut conn, batch, out);
        self.admit_waiting();
        self.gather_messages(now, conn.limits, batch, out);
        // Otherwise new messages of other topics could always take the room first.
        self.admit_waiting();
        self.gather_acks(now, batch);
        let next = if batch.is_empty() {
            self.next_when_idle(now, &mut conn, batch)
        } else {
            WriteAction::Send
        };
        self.conn = Some(conn);
        next
    }

    /// Sends a Ping when it is due, and marks blocks as uncertain whose receipts are late.
    fn ping_and_expire(
        &mut self,
        now: Instant,
        conn: &mut ConnState,
        batch: &mut Batch,
        out: &mut Outcomes,
    ) {
        if conn.ping_due <= now {
            conn.ping_due = now + conn.ping_interval;
            conn.last_ping = (conn.last_ping.0 + 1, now);
            batch.push(ClientFrame::Ping { token: conn.last_ping.0 }.encode());
        }
        if conn.expire_due <= now {
            conn.expire_due = now + self.limits.acknowledge / 4;
            if let Some(since) = now.checked_sub(self.limits.acknowledge) {
                let stats = &mut self.stats;
                self.queues.iter_mut().for_each(|queue| queue.expire(since, stats, out));
            }
        }
    }

    fn gather_messages(
        &mut self,
        now: Instant,
        limits: PublishLimits,
        batch: &mut Batch,
        out: &mut Outcomes,
    ) {
        let is_closing = self.state == State::Closing;
        while let Some(index) = self.listed.pop_front() {
            let Some(queue) = self.queues.get_mut(index) else { continue };
            queue.drop_unsendable(limits, &mut self.stats, out);
            match queue.next_len() {
                Some(len) if batch.is_empty() || batch.bytes() + len <= MAX_BATCH_BYTES => {
                    let named = queue
                        .next_topic()
                        .map(|topic| (named_bucket(topic), self.by_topic.get(topic).copied()));
                    let frame = queue.take(is_closing, now, &mut self.stats);
                    if let Some((bucket, publisher)) = named {
                        let bytes = frame.iter().map(|part| part.len() as u64).sum::<u64>();
                        self.named_bytes[bucket] += bytes;
                        if let Some(publisher) = publisher {
                            self.queues[publisher].named_bytes += bytes;
                        }
                    }
                    batch.push_parts(frame);
                    self.listed.push_back(index);
                }
                Some(_) => return self.listed.push_front(index),
                // It is listed again when there are more messages or more credit.
                None => queue.is_listed = false,
            }
        }
    }

    fn gather_acks(&mut self, now: Instant, batch: &mut Batch) {
        let is_due = self.acks_due.is_some_and(|due| due <= now);
        if is_due || self.are_acks_urgent || !batch.is_empty() {
            self.write_acks(now, batch);
        }
    }

    fn write_acks(&mut self, now: Instant, batch: &mut Batch) {
        self.acked_inboxes.retain(|inbox| inbox.write_acks(now, |frame| batch.push(frame)));
        self.acks_due = (!self.acked_inboxes.is_empty()).then(|| now + MAX_ACK_DELAY);
        self.are_acks_urgent = false;
    }

    /// Decides what to do if there is nothing to send.
    fn next_when_idle(
        &mut self,
        now: Instant,
        conn: &mut ConnState,
        batch: &mut Batch,
    ) -> WriteAction {
        let mut due = conn.ping_due.min(conn.expire_due);
        if self.state == State::Closing && self.queues.iter().all(TopicQueue::is_settled) {
            match conn.final_ping {
                FinalPing::Repeat(at) if now < at => due = due.min(at),
                FinalPing::None | FinalPing::Repeat(_) => {
                    self.write_acks(now, batch);
                    batch.push(ClientFrame::Ping { token: FINAL_PING_TOKEN }.encode());
                    conn.final_ping = FinalPing::Sent;
                    return WriteAction::Send;
                }
                FinalPing::Sent => (),
                FinalPing::Answered => return WriteAction::Close,
            }
        }
        self.is_idle = true;
        WriteAction::Wait(self.acks_due.map_or(due, |acks_due| acks_due.min(due)).max(now))
    }
}

/// The maximum length of a batch in bytes.
const MAX_BATCH_BYTES: usize = 256 << 10;
const _: () = assert!(MAX_BLOCK_LEN + PUBLISH_HEADER_LEN + TopicName::MAX_LEN < MAX_BATCH_BYTES);

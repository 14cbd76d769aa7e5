//! The write loop of a conn.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use rumormill_transport_api::{AnyWriter, Batch, Info, Writer};
use tokio::{
    task::yield_now,
    time::{Instant, timeout, timeout_at},
};

use super::{
    close_reason::CloseReason,
    conn::ClientConn,
    deferred::Deferred,
    inner::BrokerInner,
    outbox::{ReadyTopic, WriteAction},
    pattern_subscription::PatternSubscription,
    shared_topic::SharedTopic,
};
use crate::{
    CutReason, Limits,
    topic::FetchLimit,
    wire::{Block, BrokerFrame, Deliver, LENGTH_PREFIX_LEN, lengths},
};

/// The write loop of a conn. It writes control frames first, then messages of the topics in turn.
pub(crate) struct WriteLoop {
    inner: Arc<BrokerInner>,
    conn: Arc<ClientConn>,
    /// The length of the longest frame that the transport can carry.
    transport_max_frame: usize,
    idle: Duration,
    /// Whether the client has asked for headers in all subscriptions.
    wants_headers: bool,
    batch: Batch,
    /// Topics that have messages for the conn.
    ready_topics: VecDeque<ReadyTopic>,
    deferred: Deferred,
}

impl WriteLoop {
    pub(crate) fn new(
        inner: &Arc<BrokerInner>,
        conn: &Arc<ClientConn>,
        info: &Info,
        idle: Duration,
        wants_headers: bool,
    ) -> Self {
        Self {
            inner: inner.clone(),
            conn: conn.clone(),
            transport_max_frame: info.caps.max_message,
            idle,
            wants_headers,
            batch: Batch::default(),
            ready_topics: VecDeque::new(),
            deferred: Deferred::new(inner),
        }
    }

    /// Writes what waits for the conn, until the conn ends.
    pub(crate) async fn run(mut self, mut writer: AnyWriter) -> CloseReason {
        loop {
            let limits = self.inner.limits();
            self.fill(&limits).await;
            if !self.batch.is_empty() {
                if let Err(reason) = self.send(&mut writer).await {
                    return reason;
                }
                continue;
            }
            if !self.ready_topics.is_empty() {
                // A topic has more messages, but yielded none this time.
                yield_now().await;
                continue;
            }
            match self.conn.outbox.next() {
                WriteAction::Gather => (),
                WriteAction::Close(reason) => return self.close(&mut writer, reason).await,
                WriteAction::Wait => {
                    // An idle conn holds no memory.
                    (self.batch, self.ready_topics) = Default::default();
                    self.conn.outbox.woken().await;
                }
            }
        }
    }

    /// Gathers a batch. With a flush interval, waits until the batch is full.
    async fn fill(&mut self, limits: &Limits) {
        self.gather(limits);
        if limits.flush_interval.is_zero() || self.batch.is_empty() {
            return;
        }
        let deadline = Instant::now() + limits.flush_interval;
        while self.has_room(limits) {
            match self.conn.outbox.next() {
                WriteAction::Gather => (),
                WriteAction::Close(_) => return,
                WriteAction::Wait => match timeout_at(deadline, self.conn.outbox.woken()).await {
                    Ok(()) => (),
                    Err(_) => return,
                },
            }
            self.gather(limits);
        }
    }

    fn gather(&mut self, limits: &Limits) {
        self.conn.outbox.take(&mut self.batch, &mut self.ready_topics);
        for _ in 0..self.ready_topics.len() {
            let bytes = self.batch.bytes();
            let frames = self.batch.len();
            if MAX_BATCH_BYTES <= bytes || limits.batch_size <= frames {
                break;
            }
            let Some(ready) = self.ready_topics.pop_front() else { break };
            let limit = FetchLimit {
                bytes: MAX_BATCH_BYTES - bytes,
                messages: limits.batch_size - frames,
                has_headers: self.wants_headers,
            };
            if let Some(subscription) = &ready.subscription {
                self.take_matched(&ready.topic, subscription, limit);
                continue;
            }
            let Self { conn, batch, deferred, .. } = self;
            let has_more = deferred.with(&ready.topic, |state, now, out| {
                // Control frames that the topic has sent before these messages go first.
                conn.outbox.take_control(batch);
                state.topic.take(now, conn.id, limit, batch, out)
            });
            if has_more == Some(true) {
                self.ready_topics.push_back(ready);
            }
        }
        self.deferred.run();
    }

    /// Takes the messages of a topic for a subscription to a pattern, of which the conn is a member.
    fn take_matched(
        &mut self,
        topic: &Arc<SharedTopic>,
        subscription: &Arc<PatternSubscription>,
        limit: FetchLimit,
    ) {
        let Self { conn, batch, deferred, .. } = self;
        let (room, count) = {
            let members = subscription.members();
            (members.room(conn.id), members.len())
        };
        let Some(room) = room else { return deferred.assign(subscription, topic) };
        let bytes = limit.bytes.min(usize::try_from(room).unwrap_or(usize::MAX));
        // Several members get messages in small parts, so that each of them gets some.
        let max_messages = if count == 1 { limit.messages } else { MAX_SHARED_MESSAGES };
        let limit =
            FetchLimit { bytes, messages: limit.messages.min(max_messages), has_headers: true };
        let mut frames = Batch::default();
        let id = subscription.id;
        let taken = deferred.with(topic, |state, now, out| {
            conn.outbox.take_control(batch);
            let allowed = state.exclusions.skip(&mut state.topic, now, id, out);
            let allowed = usize::try_from(allowed).unwrap_or(usize::MAX);
            let limit = FetchLimit { messages: limit.messages.min(allowed), ..limit };
            let before = state.topic.last_sent(id).unwrap_or(0);
            // After a reload, the messages may be for another member.
            let has_more = !conn.identity().is_in(subscription.access_to(state))
                || state.topic.take(now, id, limit, &mut frames, out);
            (has_more, (before + 1, state.topic.last_sent(id).unwrap_or(before)))
        });
        let Some((has_more, messages)) = taken else { return };
        let head = subscription.head();
        let max_frame = self.transport_max_frame - head.len();
        if max_frame < frames.largest() {
            // What cannot be split is too long with this head, too, and ends the conn later.
            frames = fragment_batch(&frames, max_frame).unwrap_or(frames);
        }
        let mut len = 0;
        for frame in frames.iter() {
            if frame.slices().next().is_some_and(BrokerFrame::is_deliver) {
                len += frame.len();
            }
            let parts = frame.parts().iter().cloned();
            batch.push_parts(std::iter::once(head.clone()).chain(parts));
        }
        if len > 0 && !subscription.members().on_sent(conn.id, topic, messages, len) {
            // It has left in the meantime.
            deferred.with(topic, |state, _, _| state.topic.forget_sent(id, messages));
        }
        if has_more {
            deferred.assign(subscription, topic);
        }
    }

    fn has_room(&self, limits: &Limits) -> bool {
        self.ready_topics.is_empty()
            && self.batch.bytes() < MAX_BATCH_BYTES
            && self.batch.len() < limits.batch_size
    }

    async fn send(&mut self, writer: &mut AnyWriter) -> Result<(), CloseReason> {
        if self.transport_max_frame < self.batch.largest() {
            let fragments = fragment_batch(&self.batch, self.transport_max_frame);
            self.batch = fragments.ok_or(CloseReason::Cut(CutReason::Broken))?;
        }
        let write_timeout = self.idle + transfer_time(self.batch.bytes());
        match timeout(write_timeout, writer.send(&mut self.batch)).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(error)) => {
                tracing::debug!(conn = %self.conn.label(), %error, "a conn is not written to");
                Err(match CloseReason::after_error(&error) {
                    CloseReason::Closed => CloseReason::Cut(CutReason::Broken),
                    reason => reason,
                })
            }
            Err(_) => Err(CloseReason::Cut(CutReason::Stuck)),
        }
    }

    async fn close(&mut self, writer: &mut AnyWriter, reason: CloseReason) -> CloseReason {
        match timeout(self.idle, writer.close()).await {
            Ok(Ok(())) => reason,
            Ok(Err(_)) => CloseReason::Cut(CutReason::Broken),
            Err(_) => CloseReason::Cut(CutReason::Stuck),
        }
    }
}

/// Returns the same frames, none longer than `max_frame`. Longer blocks are split between messages.
/// `None` if a frame cannot be split.
///
/// This is needed because publishers make blocks without knowing the transports of the subscribers.
fn fragment_batch(batch: &Batch, max_frame: usize) -> Option<Batch> {
    let mut fragments = Batch::default();
    for frame in batch.iter() {
        if frame.len() <= max_frame {
            fragments.push_parts(frame.parts().iter().cloned())
        } else {
            fragment_frame(&frame.to_bytes(), max_frame, &mut fragments)?
        }
    }
    Some(fragments)
}

fn fragment_frame(frame: &Bytes, max_frame: usize, into: &mut Batch) -> Option<()> {
    let Ok(BrokerFrame::Deliver(deliver)) = BrokerFrame::decode(frame) else { return None };
    let Deliver { topic, mut first, redelivered, block: mut rest } = deliver;
    if topic.contains(' ') {
        // A message and its headers stay together.
        return None;
    }
    let room = max_frame.checked_sub(Deliver::head_len(topic))?;
    while rest.count() > 0 {
        let front = rest.split_front(fitting(&rest, room)?);
        let mut head = BytesMut::with_capacity(Deliver::head_len(topic));
        Deliver::head(topic, first, redelivered, &mut head);
        first += u64::from(front.count());
        into.push_parts([head.freeze(), front.bytes().clone()]);
    }
    Some(())
}

/// Returns how many messages from the front fit into `room` bytes. `None` if not even the first one
/// does.
fn fitting(block: &Block, room: usize) -> Option<u32> {
    let mut count = 0;
    let mut used = 0;
    for len in lengths(block.bytes()) {
        used += LENGTH_PREFIX_LEN + len;
        if room < used {
            break;
        }
        count += 1;
    }
    (count != 0).then_some(count)
}

/// Returns how long a write of `bytes` may take at the minimum speed, in addition to the idle
/// timeout.
fn transfer_time(bytes: usize) -> Duration {
    Duration::from_secs(1).mul_f64(bytes as f64 / MIN_BYTES_PER_SECOND)
}

/// The maximum length of a batch in bytes. A single frame may be longer.
const MAX_BATCH_BYTES: usize = 256 << 10;
/// The maximum number of messages that a member of a group gets at once.
const MAX_SHARED_MESSAGES: usize = 64;
/// The slowest transfer, in bytes per second, that does not count as stuck.
const MIN_BYTES_PER_SECOND: f64 = 64.0 * 1024.0;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::BlockBuilder;

    fn deliver(first: u64, messages: &[&str]) -> Bytes {
        let mut blocks = BlockBuilder::default();
        messages.iter().for_each(|message| blocks.push(message.as_bytes()));
        BrokerFrame::Deliver(Deliver { topic: "t", first, redelivered: 2, block: blocks.take() })
            .encode()
    }

    #[test]
    fn blocks_are_split_between_messages() {
        let pong = BrokerFrame::Pong { token: 1 }.encode();
        let whole = Batch::from_iter([pong.clone(), deliver(7, &["aaaa", "bb", "", "cccccc"])]);
        // The header has 12 bytes.
        let fragments = fragment_batch(&whole, 12 + 14).expect("parts");
        let frames: Vec<_> = fragments.iter().map(|frame| frame.to_bytes()).collect();
        assert_eq!(frames, [pong, deliver(7, &["aaaa", "bb"]), deliver(9, &["", "cccccc"])]);
        assert!(fragments.largest() <= 26);
    }

    #[test]
    fn a_frame_that_cannot_be_split_gives_none() {
        let whole = Batch::from_iter([deliver(7, &["aaaa", "bb"])]);
        assert!(fragment_batch(&whole, 12 + 7).is_none());
        assert!(fragment_batch(&whole, 3).is_none());
        assert!(
            fragment_batch(&Batch::from_iter([BrokerFrame::Pong { token: 1 }.encode()]), 3)
                .is_none()
        );
    }
}

//! Fetches the frames for a subscriber of a fanout topic.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use rumormill_transport_api::Batch;

use super::{
    ConnId, FetchRemaining, Output, TopicContext,
    log::Log,
    subscriber::{NextItem, Subscriber},
};
use crate::wire::{Annotation, Deliver, GapReason, LENGTH_PREFIX_LEN};

/// The next messages for a subscriber, which were published together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NextBlock {
    pub(crate) publisher: ConnId,
    /// The number of the first one.
    pub(crate) first: u64,
    pub(crate) count: u64,
}

/// Messages without a frame around them.
#[derive(Clone, Debug)]
pub(crate) struct TakenBlock {
    /// The number of the first one.
    pub(crate) first: u64,
    pub(crate) count: u32,
    /// Each with its length before it.
    pub(crate) bytes: Bytes,
    pub(crate) annotation: Option<Arc<Annotation>>,
}

impl TakenBlock {
    /// Returns the bytes of the messages without their length prefixes.
    pub(crate) fn payload(&self) -> usize {
        self.bytes.len() - LENGTH_PREFIX_LEN * self.count as usize
    }
}

/// Returns the next messages for a subscriber, after it has sent the gaps before them.
pub(super) fn peek(
    log: &Log,
    context: &mut TopicContext,
    subscriber: &mut Subscriber,
    out: &mut Vec<Output>,
) -> Option<NextBlock> {
    loop {
        match subscriber.next(log) {
            NextItem::Nothing => return None,
            NextItem::Gap { from, to } => {
                context.stats.gaps += 1;
                out.push(Output::Send(subscriber.conn, context.gap(from, to, GapReason::Dropped)));
                subscriber.skip_gap();
            }
            NextItem::Messages { index, end } => {
                let publisher = log.entry(index)?.publisher;
                let first = subscriber.at().seq;
                return Some(NextBlock { publisher, first, count: end - first });
            }
        }
    }
}

/// Takes up to `max` of the next messages for a subscriber, at least one. They need no ack.
pub(super) fn take_block(
    log: &mut Log,
    subscriber: &mut Subscriber,
    max: u64,
) -> Option<TakenBlock> {
    let NextItem::Messages { index, end } = subscriber.next(log) else { return None };
    let entry = log.entry(index)?;
    let from = subscriber.at();
    let to = entry.after(from, (end - from.seq).min(max.max(1)), u64::MAX);
    let bytes = entry.frame.slice(entry.offset(from)..entry.offset(to));
    let count = (to.seq - from.seq) as u32;
    let annotation = entry.annotation.clone();
    subscriber.in_flight.on_handed_over(to.seq - 1);
    subscriber.advance(log, index, to, end);
    Some(TakenBlock { first: from.seq, count, bytes, annotation })
}

/// One fetch of a subscriber.
pub(super) struct Fetch<'a> {
    log: &'a mut Log,
    context: &'a mut TopicContext,
    heads: BytesMut,
    remaining: FetchRemaining,
    into: &'a mut Batch,
}

impl<'a> Fetch<'a> {
    pub(super) fn new(
        log: &'a mut Log,
        context: &'a mut TopicContext,
        remaining: FetchRemaining,
        into: &'a mut Batch,
    ) -> Self {
        Self { log, context, heads: BytesMut::new(), remaining, into }
    }

    /// Fetches as much as the limits allow.
    pub(super) fn run(mut self, subscriber: &mut Subscriber) {
        while self.step(subscriber) {}
    }

    /// Fetches the next item. Returns whether to continue.
    fn step(&mut self, subscriber: &mut Subscriber) -> bool {
        if self.remaining.messages == 0 {
            return false;
        }
        match subscriber.next(self.log) {
            NextItem::Nothing => false,
            NextItem::Gap { from, to } => {
                let is_sent = subscriber.in_flight.admits(1);
                if is_sent {
                    self.push_gap(from, to);
                    subscriber.skip_gap();
                }
                is_sent
            }
            NextItem::Messages { index, end } => self.deliver(subscriber, index, end),
        }
    }

    fn push_gap(&mut self, from: u64, to: u64) {
        self.context.stats.gaps += 1;
        self.into.push(self.context.gap(from, to, GapReason::Dropped));
    }

    fn deliver(&mut self, subscriber: &mut Subscriber, index: usize, end: u64) -> bool {
        let Some(entry) = self.log.entry(index) else { return false };
        let from = subscriber.at();
        let messages = (end - from.seq).min(self.remaining.messages as u64);
        let to = entry.after(from, messages, u64::MAX);
        let block = entry.offset(from)..entry.offset(to);
        let len = block.len() + entry.headers_len();
        if !subscriber.in_flight.admits(len) || !self.remaining.admits(len) {
            return false;
        }
        let is_known = entry.annotation.is_none() || self.remaining.has_headers;
        let is_whole = entry.head != 0 && messages == u64::from(entry.count) && is_known;
        if is_whole {
            self.into.push(entry.frame.clone())
        } else {
            self.heads.reserve(Deliver::head_len(self.context.name.as_str()));
            Deliver::head(self.context.name.as_str(), from.seq, 0, &mut self.heads);
            let head = self.heads.split().freeze();
            self.into.push_parts([head, entry.frame.slice(block)]);
        }
        self.context.stats.delivered.add(messages as u32, (to.bytes - from.bytes) as usize);
        subscriber.in_flight.on_sent(from.seq, to.seq - 1, len);
        subscriber.advance(self.log, index, to, end);
        self.remaining.subtract(messages as usize, len);
        true
    }
}

//! The state that all parts of a topic use.

use std::sync::Arc;

use bytes::Bytes;

use super::{Capacity, ConnId};
use crate::{
    TopicConfig, TopicName,
    memory::{MemoryLimiter, MemoryPermit, PooledBuffer},
    stats::{TopicStats, UndeliveredRange, UndeliveredState},
    wire::{Annotation, Block, BrokerFrame, Deliver, EndReason, GapReason, RefusedWhy, Subscribed},
};

/// A block with what comes before it in a Deliver.
#[derive(Debug)]
pub(super) struct Frame {
    pub(super) bytes: Bytes,
    /// The length of what comes before the block. With 0, there is no Deliver.
    pub(super) head: usize,
    /// What is a part of the head, too.
    pub(super) annotation: Option<Arc<Annotation>>,
}

/// The name, configuration, numbering and counters of a topic.
#[derive(Debug)]
pub(super) struct TopicContext {
    pub(super) name: TopicName,
    pub(super) config: TopicConfig,
    pub(super) epoch: u64,
    pub(super) memory: MemoryLimiter,
    /// The sequence number of the next message.
    pub(super) next: u64,
    pub(super) stats: TopicStats,
    /// Messages that had no subscriber and were not kept, and that the driver has not counted yet.
    pub(super) unrouted: u64,
}

impl TopicContext {
    /// The sequence number of the first message of a topic.
    pub(super) const FIRST_SEQ: u64 = 1;

    pub(super) fn limits(&self) -> Capacity {
        let TopicConfig { max_messages, max_bytes, .. } = self.config;
        Capacity { messages: max_messages as u64, bytes: max_bytes as u64 }
    }

    /// Copies a block, so that it keeps no other memory alive. The copy has a memory permit.
    pub(super) fn copy_block(&self, block: &Block) -> Result<Block, RefusedWhy> {
        let bytes = block.bytes();
        let len = bytes.len() + block.annotation().map_or(0, |it| it.stored_len());
        let permit = self.memory.try_acquire_buffer(len).ok_or(RefusedWhy::Memory)?;
        let mut copy = PooledBuffer::with_capacity(bytes.len());
        copy.extend_from_slice(bytes);
        Ok(block.moved_to(permit.attach(copy)))
    }

    /// Returns whether at least half of the broker's memory is free.
    pub(super) fn has_spare_memory(&self) -> bool {
        self.memory.used() <= self.memory.limit() / 2
    }

    /// Returns the bytes that the [`frame`](Self::frame) of a block takes in memory.
    pub(super) fn stored_len(&self, block: &Block) -> usize {
        self.frame_len(block) + block.annotation().map_or(0, |it| it.stored_len())
    }

    /// Returns the length of the Deliver of a block.
    fn frame_len(&self, block: &Block) -> usize {
        let reply_len = block.annotation().map_or(0, |annotation| 1 + annotation.reply_to.len());
        Deliver::head_len(self.name.as_str()) + reply_len + block.cost()
    }

    /// Returns a Deliver for all subscribers. Headers come before the block, so that subscribers that
    /// do not know them get the block alone.
    pub(super) fn frame(&self, block: &Block, permit: MemoryPermit) -> Frame {
        let name = self.name.as_str();
        let len = self.frame_len(block);
        let mut frame = PooledBuffer::with_capacity(len);
        let annotation = block.annotation().map(|annotation| &**annotation);
        Deliver::put_annotated_head(name, (self.next, 0), annotation, &mut *frame);
        let head = frame.len();
        frame.extend_from_slice(block.bytes());
        Frame { bytes: permit.attach(frame), head, annotation: block.annotation().cloned() }
    }

    pub(super) fn count_refused(&mut self, why: RefusedWhy, messages: u32) {
        *self.stats.refused.entry(why).or_default() += u64::from(messages);
    }

    pub(super) fn subscribed(&self, next: u64) -> Bytes {
        let subscribed = Subscribed {
            topic: self.name.as_str(),
            epoch: self.epoch,
            next,
            routing: self.config.routing,
            max_message: u32::try_from(self.config.max_message_size).unwrap_or(u32::MAX),
        };
        BrokerFrame::Subscribed(subscribed).encode()
    }

    pub(super) fn gap(&self, from: u64, to: u64, reason: GapReason) -> Bytes {
        BrokerFrame::Gap { topic: self.name.as_str(), from, to, reason }.encode()
    }

    pub(super) fn ended(&self, reason: EndReason) -> Bytes {
        BrokerFrame::Ended { topic: self.name.as_str(), reason }.encode()
    }

    pub(super) fn credit(&self, through: u64) -> Bytes {
        BrokerFrame::Credit { topic: self.name.as_str(), through }.encode()
    }

    pub(super) fn receipt(&self, receipt: u64, first: u64, count: u32, to: usize) -> Bytes {
        let subscribers = u32::try_from(to).unwrap_or(u32::MAX);
        BrokerFrame::Receipt { receipt, first, count, subscribers }.encode()
    }

    pub(super) fn refused(&self, why: RefusedWhy, receipt: Option<u64>, messages: u32) -> Bytes {
        let topic = self.name.as_str();
        BrokerFrame::Refused { why, topic, receipt, messages, text: why.to_string().into() }
            .encode()
    }

    /// Adds undelivered messages to a report. They extend its last range if they follow it.
    pub(super) fn report(
        &self,
        conn: Option<ConnId>,
        (from, to): (u64, u64),
        messages: u64,
        state: UndeliveredState,
        into: &mut Vec<UndeliveredRange>,
    ) {
        match into.last_mut() {
            Some(last) if (last.conn, last.state, last.to + 1) == (conn, state, from) => {
                last.to = to;
                last.messages += messages;
            }
            _ => {
                let topic = self.name.clone();
                into.push(UndeliveredRange { topic, conn, from, to, messages, state });
            }
        }
    }
}

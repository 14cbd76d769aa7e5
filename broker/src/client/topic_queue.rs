//! The queue of messages that are published to one topic.

mod named_windows;

use std::{collections::VecDeque, time::Duration};

use bytes::{Bytes, BytesMut};
use tokio::time::Instant;

use self::named_windows::NamedWindows;
pub(super) use self::named_windows::topic_key;
use super::{
    publish_ack::{Outcomes, PublishAckFuture, PublishAckRange, Receipt},
    report::ClientStats,
};
use crate::{
    PublishError, TopicName,
    wire::{Block, BlockBuilder, Publish, RefusedWhy, encoded_len},
};

/// The messages of one topic, in order: blocks that wait, and blocks that were sent and of which
/// more may be reported.
#[derive(Debug)]
pub(super) struct TopicQueue {
    pub(super) topic: TopicName,
    /// Whether the queue is in the outbox's list of queues with something to send.
    pub(super) is_listed: bool,
    /// What its messages take of the buffer. The outbox adds those that it accepts.
    pub(super) unsent_bytes: u64,
    /// The upper bits of the numbers of its receipts.
    receipt_base: u64,
    closed: VecDeque<Pending>,
    open: BlockBuilder,
    open_acks: Option<PublishAckRange>,
    /// The maximum length of a block with more than one message, for the current or last conn.
    max_block_len: usize,
    /// The length of recent blocks, as an estimate for the next one.
    block_len: usize,
    sent: VecDeque<SentBlock>,
    receipts: u64,
    /// Bytes of blocks that were sent over this conn. `credit` is how many may be sent.
    sent_bytes: u64,
    credit: u64,
    window: u64,
    /// What the last Credit has said.
    last_credit: Option<u64>,
    /// Whether the broker has said since its last Pong that messages wait for room in the topic.
    is_full: bool,
    /// At most so many bytes have gone to the topic from the queue of named messages. Its credit counts them too.
    pub(super) named_bytes: u64,
    /// Only if the messages name their topics. It takes the place of credit.
    named: Option<NamedWindows>,
    /// The length of the longest message that the topic is known to accept. Longer ones are sent in
    /// blocks of their own, since a broker refuses blocks as a whole.
    max_accepted_len: u32,
    /// The length of the longest message for which a receipt was asked.
    max_probed_len: u32,
    refused: Option<(RefusedWhy, Instant)>,
}

/// A block that waits to be sent.
#[derive(Debug)]
struct Pending {
    /// What the frame names, if it is not the topic of the queue.
    name: Option<Box<str>>,
    block: Block,
    acks: Option<PublishAckRange>,
    wants_receipt: bool,
}

/// A block that was sent.
#[derive(Debug)]
struct SentBlock {
    /// The value of `sent_bytes` after this block.
    end: u64,
    messages: u32,
    largest: u32,
    receipt: Option<u64>,
    acks: Option<PublishAckRange>,
    at: Instant,
}

impl TopicQueue {
    pub(super) fn new(topic: TopicName, index: usize, limits: Option<PublishLimits>) -> Self {
        Self {
            max_block_len: limits
                .map_or(MAX_BLOCK_LEN, |limits| limits.max_block_len(&topic).min(MAX_BLOCK_LEN)),
            topic,
            is_listed: false,
            unsent_bytes: 0,
            receipt_base: (index as u64) << RECEIPT_COUNTER_BITS,
            closed: VecDeque::new(),
            open: BlockBuilder::default(),
            open_acks: None,
            block_len: 0,
            sent: VecDeque::new(),
            receipts: 0,
            sent_bytes: 0,
            credit: limits.map_or(0, |limits| limits.window),
            window: limits.map_or(0, |limits| limits.window),
            last_credit: None,
            is_full: false,
            named_bytes: 0,
            named: None,
            max_accepted_len: 0,
            max_probed_len: 0,
            refused: None,
        }
    }

    /// Returns the index of the queue that a receipt belongs to.
    pub(super) fn queue_index(receipt: u64) -> usize {
        (receipt >> RECEIPT_COUNTER_BITS) as usize
    }

    /// Returns why the topic accepts no messages, if the broker has said so recently.
    pub(super) fn refusal(&mut self) -> Option<RefusedWhy> {
        let (why, since) = self.refused?;
        if since.elapsed() < REFUSAL_TIMEOUT {
            return Some(why);
        }
        self.refused = None;
        None
    }

    /// Appends a message.
    pub(super) fn push(
        &mut self,
        message: &[u8],
        ack_mode: PublishAckMode,
    ) -> Option<PublishAckFuture> {
        let len = message.len() as u32;
        if self.max_accepted_len < len {
            let wants_receipt = self.max_probed_len < len;
            self.max_probed_len = self.max_probed_len.max(len);
            return self.push_alone(Block::of(message), ack_mode, wants_receipt);
        }
        if !self.open.is_empty()
            && self.max_block_len < self.open.len() + encoded_len(message.len())
        {
            self.close_block();
        }
        self.start_block(encoded_len(message.len()));
        let index = self.open.count();
        self.open.push(message);
        (ack_mode == PublishAckMode::Receipt).then(|| ack_future(&mut self.open_acks, index))
    }

    /// Appends a block of messages without receipts.
    pub(super) fn push_block(&mut self, block: Block) {
        let len = block.bytes().len();
        if self.max_accepted_len < block.largest() {
            for message in block.slices() {
                self.push(message, PublishAckMode::Nothing);
            }
        } else if len <= MAX_JOINED_LEN && self.open.len() + len <= self.max_block_len {
            self.start_block(len);
            self.open.append(&block);
        } else {
            self.push_alone(block, PublishAckMode::Nothing, false);
        }
    }

    fn start_block(&mut self, min_len: usize) {
        if self.open.is_empty() {
            self.open = BlockBuilder::with_capacity(self.block_len.max(min_len));
        }
    }

    /// Appends a message that has a block of its own.
    pub(super) fn push_long(
        &mut self,
        block: Block,
        ack_mode: PublishAckMode,
    ) -> Option<PublishAckFuture> {
        let wants_receipt = self.max_accepted_len.max(self.max_probed_len) < block.largest();
        self.max_probed_len = self.max_probed_len.max(block.largest());
        self.push_alone(block, ack_mode, wants_receipt)
    }

    fn push_alone(
        &mut self,
        block: Block,
        ack_mode: PublishAckMode,
        wants_receipt: bool,
    ) -> Option<PublishAckFuture> {
        self.close_block();
        let mut acks = None;
        let future = (ack_mode == PublishAckMode::Receipt).then(|| ack_future(&mut acks, 0));
        self.closed.push_back(Pending { name: None, block, acks, wants_receipt });
        future
    }

    /// Appends a message for any topic. It passes those that wait for the window of another topic.
    pub(super) fn push_named(&mut self, name: Box<str>, block: Block, acks: PublishAckRange) {
        let message = Pending { name: Some(name), block, acks: Some(acks), wants_receipt: true };
        if let Some(message) = self.named.get_or_insert_default().admit(message, self.window) {
            self.closed.push_back(message);
        }
    }

    /// Returns whether the queue has more than its credit permits. Without a conn, it has none.
    pub(super) fn is_blocked(&self) -> bool {
        self.unsent_bytes > self.credit.saturating_sub(self.sent_bytes)
    }

    /// Returns whether a named message would wait for the window of the topic with this key.
    pub(super) fn is_named_blocked(&self, key: u64) -> bool {
        self.named.as_ref().is_some_and(|named| named.is_full(key, self.window))
    }

    fn close_block(&mut self) {
        if !self.open.is_empty() {
            self.block_len = self.open.len().max(self.block_len / 2);
            let block = self.open.take();
            let acks = self.open_acks.take();
            self.closed.push_back(Pending { name: None, block, acks, wants_receipt: false });
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.closed.is_empty() && self.open.is_empty()
    }

    /// Returns whether no message waits, and no receipt is missing.
    pub(super) fn is_settled(&self) -> bool {
        let is_holding = self.named.as_ref().is_some_and(NamedWindows::is_holding);
        self.is_empty() && !is_holding && self.sent.iter().all(|sent| sent.receipt.is_none())
    }

    /// Returns the length of the next frame in bytes, if there is credit for it.
    pub(super) fn next_len(&self) -> Option<usize> {
        let len = match self.closed.front() {
            Some(pending) => pending.block.bytes().len(),
            None if self.open.is_empty() => return None,
            None => self.open.len(),
        };
        self.may_send(len as u64).then_some(PUBLISH_HEADER_LEN + len)
    }

    /// Returns the topic of the next frame, if its message names one.
    pub(super) fn next_topic(&self) -> Option<&str> {
        self.closed.front()?.name.as_deref()?.split(' ').next()
    }

    /// Returns whether there is credit for a block. The broker grants more when half of the window
    /// is used. So a block that is longer than half the window could wait for ever behind a short
    /// one. To prevent this, it may exceed the credit while more than half the window is left.
    fn may_send(&self, len: u64) -> bool {
        let left = self.credit.saturating_sub(self.sent_bytes);
        len <= left || self.window / 2 < left || self.named.is_some()
    }

    /// Returns the next frame, in two parts. If the client is closing, every frame asks for a
    /// receipt.
    pub(super) fn take(
        &mut self,
        is_closing: bool,
        now: Instant,
        stats: &mut ClientStats,
    ) -> [Bytes; 2] {
        if self.closed.is_empty() {
            self.close_block();
        }
        let Some(pending) = self.closed.pop_front() else {
            return [Bytes::new(), Bytes::new()];
        };
        if let Some(named) = &mut self.named {
            named.on_sent(self.receipt_base | self.receipts, &pending);
        }
        let Pending { name, block, acks, wants_receipt } = pending;
        let receipt = (is_closing || wants_receipt || acks.is_some())
            .then_some(self.receipt_base | self.receipts);
        self.receipts += u64::from(receipt.is_some());
        let name = name.as_deref().unwrap_or(self.topic.as_str());
        let mut head = BytesMut::with_capacity(PUBLISH_HEADER_LEN + name.len());
        Publish::head(name, receipt, &mut head);
        self.sent_bytes += block.bytes().len() as u64;
        let end = self.sent_bytes;
        let messages = block.count();
        let largest = block.largest();
        self.unsent_bytes -= block.bytes().len() as u64;
        stats.on_sent(&block);
        self.sent.push_back(SentBlock { end, messages, largest, receipt, acks, at: now });
        [head.freeze(), block.bytes().clone()]
    }

    /// Drops messages in front that can never be sent over this conn. Blocks that are too long for
    /// it are split.
    pub(super) fn drop_unsendable(
        &mut self,
        limits: PublishLimits,
        stats: &mut ClientStats,
        out: &mut Outcomes,
    ) {
        let max_len = limits.max_block_len(&self.topic);
        if max_len < self.open.len() {
            self.close_block();
        }
        let is_too_long = |next: &mut Pending| max_len < next.block.bytes().len();
        while let Some(pending) = self.closed.pop_front_if(is_too_long) {
            if let Some(named) = &mut self.named {
                named.on_dropped(&pending, self.window, &mut self.closed);
            } else if pending.block.count() > 1 {
                let parts = pending.split(max_len);
                parts.into_iter().rev().for_each(|part| self.closed.push_front(part));
                continue;
            }
            self.unsent_bytes -= pending.block.bytes().len() as u64;
            stats.sub_waiting(&pending.block);
            stats.on_refused(RefusedWhy::TooLarge, 1);
            let refused = Err(PublishError::Refused(RefusedWhy::TooLarge));
            out.extend(pending.acks.map(|acks| (acks, refused)));
        }
    }

    /// Handles a Credit. Excessive credit is capped, so that `sent` stays bounded.
    pub(super) fn credit(&mut self, through: u64, stats: &mut ClientStats) {
        let max_credit =
            self.sent_bytes.saturating_add(self.window.saturating_mul(MAX_CREDIT_WINDOWS));
        self.credit = self.credit.max(through.min(max_credit));
        self.is_full |= self.last_credit.replace(through) == Some(through);
        let accepted = through.saturating_sub(self.window + self.named_bytes);
        let is_accepted = |sent: &mut SentBlock| sent.receipt.is_none() && sent.end <= accepted;
        while let Some(sent) = self.sent.pop_front_if(is_accepted) {
            stats.on_accepted(u64::from(sent.messages));
        }
    }

    /// Handles a Receipt. It also shows that the broker has read everything before.
    pub(super) fn receipt(
        &mut self,
        receipt: u64,
        first: Receipt,
        stats: &mut ClientStats,
        out: &mut Outcomes,
    ) {
        self.on_reply(receipt);
        let Some(at) = self.position(receipt) else { return };
        let mut before = 0;
        while let Some(sent) = self.sent.pop_front_if(|sent| sent.receipt.is_none()) {
            before += 1;
            stats.on_accepted(u64::from(sent.messages));
        }
        let Some(sent) = self.sent.remove(at - before) else { return };
        self.max_accepted_len = self.max_accepted_len.max(sent.largest);
        stats.on_acknowledged(u64::from(sent.messages));
        out.extend(sent.acks.map(|acks| (acks, Ok(first))));
    }

    fn on_reply(&mut self, receipt: u64) {
        if let Some(named) = &mut self.named {
            named.on_reply(receipt, self.window, &mut self.closed);
        }
    }

    fn position(&self, receipt: u64) -> Option<usize> {
        self.sent.iter().position(|sent| sent.receipt == Some(receipt))
    }

    /// Handles a refusal: of the last messages of the block with this receipt, or of some without a
    /// receipt.
    pub(super) fn refused(
        &mut self,
        why: RefusedWhy,
        receipt: Option<u64>,
        messages: u32,
        now: Instant,
        stats: &mut ClientStats,
        out: &mut Outcomes,
    ) {
        let block = match receipt {
            Some(receipt) => self.refused_block(why, receipt, messages, stats, out),
            None => self.refused_some(why, messages, stats),
        };
        match why {
            RefusedWhy::UnknownTopic | RefusedWhy::NotAllowed => self.refused = Some((why, now)),
            RefusedWhy::TooLarge if block == 1 => self.max_probed_len = self.max_accepted_len,
            RefusedWhy::TooLarge => (self.max_accepted_len, self.max_probed_len) = (0, 0),
            _ => (),
        }
    }

    /// Refuses the last `messages` of a block with a receipt. The broker has accepted those before,
    /// but sends no receipt for them. Returns how many messages the block had.
    fn refused_block(
        &mut self,
        why: RefusedWhy,
        receipt: u64,
        messages: u32,
        stats: &mut ClientStats,
        out: &mut Outcomes,
    ) -> u32 {
        self.on_reply(receipt);
        let at = self.position(receipt);
        // Messages that are not in `sent` were already counted.
        let Some(mut sent) = at.and_then(|at| self.sent.remove(at)) else { return messages };
        let block = sent.messages;
        let refused = messages.min(block);
        sent.messages -= refused;
        let before = sent.acks.as_mut().map(|acks| acks.split_front(sent.messages));
        let rest = std::mem::replace(&mut sent.acks, before);
        if sent.messages != 0 {
            mark_uncertain(&sent, stats, out);
        }
        stats.sub_in_flight(refused.into());
        stats.on_refused(why, refused.into());
        out.extend(rest.map(|acks| (acks, Err(PublishError::Refused(why)))));
        block
    }

    /// Refuses messages without a receipt: a whole block, the rest of a longer one, or some that
    /// counted as sent already. Returns how many messages the block had.
    fn refused_some(&mut self, why: RefusedWhy, messages: u32, stats: &mut ClientStats) -> u32 {
        let mut asked_for_none = self.sent.iter().enumerate().filter(|(_, s)| s.receipt.is_none());
        let at = asked_for_none.clone().find(|(_, sent)| sent.messages == messages);
        let at = at.or_else(|| asked_for_none.find(|(_, sent)| messages < sent.messages));
        let Some((at, block)) = at.map(|(at, sent)| (at, sent.messages)) else {
            let counted = stats.sent.min(messages.into());
            stats.undo_accepted(counted);
            stats.on_refused(why, counted);
            return messages;
        };
        stats.sub_in_flight(messages.into());
        stats.on_refused(why, messages.into());
        match self.sent.get_mut(at).filter(|sent| messages < sent.messages) {
            Some(sent) => sent.messages -= messages,
            None => drop(self.sent.remove(at)),
        }
        block
    }

    /// Marks blocks as uncertain that were sent before `since`.
    pub(super) fn expire(&mut self, since: Instant, stats: &mut ClientStats, out: &mut Outcomes) {
        self.sent.retain(|sent| {
            let is_late = sent.at < since;
            if is_late {
                mark_uncertain(sent, stats, out);
            }
            !is_late
        });
    }

    /// Handles a Pong: the broker has read everything that was sent before its Ping. With `None`,
    /// everything. Returns whether some of that still waits for room.
    pub(super) fn on_pong(&mut self, before: Option<Instant>, stats: &mut ClientStats) -> bool {
        let is_full = std::mem::take(&mut self.is_full);
        self.sent.retain_mut(|sent| {
            let is_read = sent.receipt.is_none() && before.is_none_or(|before| sent.at < before);
            if is_read && is_full {
                // The broker still has the block, so it does not expire.
                sent.at = before.unwrap_or(sent.at);
            } else if is_read {
                stats.on_accepted(sent.messages.into());
            }
            !is_read || is_full
        });
        is_full && !self.sent.is_empty()
    }

    /// Handles a new conn.
    pub(super) fn opened(&mut self, limits: PublishLimits) {
        self.sent_bytes = 0;
        self.last_credit = None;
        self.is_full = false;
        self.named_bytes = 0;
        self.credit = limits.window;
        self.window = limits.window;
        self.max_block_len = limits.max_block_len(&self.topic).min(MAX_BLOCK_LEN);
        self.max_probed_len = self.max_accepted_len;
        if let Some(named) = &mut self.named {
            named.reset(&mut self.closed);
            let waiting = std::mem::take(&mut self.closed).into_iter();
            self.closed.extend(waiting.filter_map(|message| named.admit(message, limits.window)));
        }
    }

    /// Handles the loss of the conn. Blocks that were sent are uncertain.
    pub(super) fn lost(&mut self, stats: &mut ClientStats, out: &mut Outcomes) {
        self.sent.drain(..).for_each(|sent| mark_uncertain(&sent, stats, out));
        self.credit = 0;
    }

    /// Drops all messages of a closed client.
    pub(super) fn abandon(&mut self, stats: &mut ClientStats, out: &mut Outcomes) {
        self.lost(stats, out);
        self.close_block();
        if let Some(named) = &mut self.named {
            named.reset(&mut self.closed);
        }
        for pending in self.closed.drain(..) {
            stats.on_unsent(&pending.block);
            out.extend(pending.acks.map(|acks| (acks, Err(PublishError::Unsent))));
        }
    }
}

/// The limits for publishing over a conn.
#[derive(Clone, Copy, Debug)]
pub(super) struct PublishLimits {
    /// The length of the longest frame in bytes.
    pub(super) max_frame: usize,
    /// Bytes of blocks that may be sent to each topic before the first Credit.
    pub(super) window: u64,
}

impl PublishLimits {
    /// Returns the maximum length of a block to a topic.
    pub(super) fn max_block_len(self, topic: &TopicName) -> usize {
        let max_len = self.max_frame.saturating_sub(PUBLISH_HEADER_LEN + topic.as_str().len());
        max_len.min(usize::try_from(self.window).unwrap_or(usize::MAX))
    }
}

impl Pending {
    /// Splits a block into blocks of at most `max_len` bytes. Only single messages may be longer.
    /// The messages are copied, so that the longest one of each block is known.
    fn split(self, max_len: usize) -> Vec<Self> {
        let Self { name, block, mut acks, wants_receipt } = self;
        let mut blocks = Vec::new();
        let mut open = BlockBuilder::default();
        for message in block.iter() {
            if !open.is_empty() && max_len < open.len() + encoded_len(message.len()) {
                blocks.push(open.take());
            }
            open.push(&message);
        }
        blocks.push(open.take());
        let mut split_acks =
            |block: &Block| acks.as_mut().map(|acks| acks.split_front(block.count()));
        let split =
            |block| Self { name: name.clone(), acks: split_acks(&block), block, wants_receipt };
        blocks.into_iter().map(split).collect()
    }
}

/// Whether a message is published with a receipt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PublishAckMode {
    Nothing,
    Receipt,
}

fn ack_future(acks: &mut Option<PublishAckRange>, index: u32) -> PublishAckFuture {
    acks.get_or_insert_default().future(index)
}

fn mark_uncertain(sent: &SentBlock, stats: &mut ClientStats, out: &mut Outcomes) {
    stats.on_uncertain(sent.messages.into());
    out.extend(sent.acks.clone().map(|acks| (acks, Err(PublishError::Uncertain))));
}

/// The maximum length of a block with more than one message, in bytes. With its header, it fits into
/// the buffer into which transports read by default.
pub(super) const MAX_BLOCK_LEN: usize = 120 << 10;
/// Blocks of at most this length are copied behind others, so that fewer are sent.
const MAX_JOINED_LEN: usize = 16 << 10;
/// The length of a Publish without its topic and its block, in bytes.
pub(super) const PUBLISH_HEADER_LEN: usize = 11;
/// A broker grants one window beyond what was sent. More than this many are ignored.
const MAX_CREDIT_WINDOWS: u64 = 4;
/// How long messages are refused locally after the broker has refused the whole topic.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(1);
/// The number of bits of a receipt's number that count the receipts of one queue.
const RECEIPT_COUNTER_BITS: u32 = 40;

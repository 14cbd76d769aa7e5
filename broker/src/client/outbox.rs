//! What a client has to send: the queues of topics, and control frames.
//!
//! A topic is *blocked* while its messages wait for the broker to accept earlier ones. Publishers that
//! can wait leave half of the buffer to the topics that are not.

mod gather;
mod waiting;

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use tokio::time::Instant;

use self::waiting::Waiting;
use super::{
    inbox::Inbox,
    publish_ack::{Outcomes, PublishAckFuture, PublishAckRange, Receipt},
    publish_batch::PublishBatch,
    report::ClientStats,
    topic_queue::{PUBLISH_HEADER_LEN, PublishAckMode, PublishLimits, TopicQueue, topic_key},
};
use crate::{
    ClientConfig, PublishError, TopicName,
    wire::{Block, RefusedWhy, encoded_len},
};

/// Everything that waits to be sent, under one lock. Publishers hold it while they copy a short
/// message.
#[derive(Debug)]
pub(super) struct Outbox {
    queues: Vec<TopicQueue>,
    by_topic: BTreeMap<TopicName, usize>,
    /// The index of the queue for messages that name their topics.
    named_index: Option<usize>,
    /// The bytes that it has sent over this conn, by the hash of their topic.
    named_bytes: [u64; NAMED_BUCKETS],
    /// The indexes of queues that may have something to send, in turn.
    listed: VecDeque<usize>,
    control: VecDeque<Bytes>,
    /// Inboxes with acks to send, or with prefetched messages.
    acked_inboxes: Vec<Arc<Inbox>>,
    /// When those acks are due.
    acks_due: Option<Instant>,
    /// Whether those acks are sent at once.
    are_acks_urgent: bool,
    stats: ClientStats,
    state: State,
    conn: Option<ConnState>,
    /// Whether the write loop waits and has not been woken.
    is_idle: bool,
    /// By the index of a queue: its publishers wait until it has fewer unsent bytes than this.
    wanted_room: BTreeMap<usize, u64>,
    waiting: Waiting,
    limits: BufferLimits,
}

/// The limits for published messages.
#[derive(Clone, Copy, Debug)]
struct BufferLimits {
    messages: u64,
    bytes: u64,
    /// The maximum length of a message by the configuration.
    max_configured: usize,
    /// The maximum length for the current or last conn.
    max_message: usize,
    acknowledge: Duration,
}

/// Whether the client accepts messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Open,
    /// It accepts only those whose publishers were waiting already. It sends all, and waits for receipts.
    Closing,
    Closed,
}

/// The state of the conn.
#[derive(Clone, Copy, Debug)]
struct ConnState {
    limits: PublishLimits,
    /// The time between two Pings.
    ping_interval: Duration,
    ping_due: Instant,
    /// The token of the last Ping, and when it was sent.
    last_ping: (u64, Instant),
    expire_due: Instant,
    /// The last Ping of a client that is being closed. It is sent after everything else.
    final_ping: FinalPing,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FinalPing {
    None,
    Sent,
    /// A full topic has not accepted everything, so the Ping is sent again at this time.
    Repeat(Instant),
    Answered,
}

/// What the write loop does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WriteAction {
    /// Send the batch.
    Send,
    /// Wait to be woken, or until this time.
    Wait(Instant),
    /// Close the conn: everything is sent.
    Close,
}

/// What a publisher does if the buffer has no room for it.
#[derive(Clone, Copy, Debug)]
pub(super) enum WhenFull {
    Fail,
    /// It waits, and does so also while its topic has this many unsent bytes.
    Wait {
        max_unsent: u64,
        /// Whether it has found the buffer full before.
        has_waited: bool,
    },
}

/// When acks are sent.
#[derive(Clone, Copy, Debug)]
pub(super) enum AckTiming {
    Now,
    /// With other frames, or [`MAX_ACK_DELAY`] after this time.
    Soon(Instant),
}

/// What the handshake has agreed on.
#[derive(Clone, Copy, Debug)]
pub(super) struct ConnParams {
    pub(super) limits: PublishLimits,
    pub(super) idle: Duration,
    pub(super) is_first: bool,
}

impl Outbox {
    pub(super) fn new(config: &ClientConfig) -> Self {
        let limits = BufferLimits {
            messages: config.buffer.messages as u64,
            bytes: config.buffer.bytes as u64,
            max_configured: config
                .max_message
                .min(config.buffer.bytes.saturating_sub(encoded_len(0))),
            max_message: 0,
            acknowledge: config.acknowledge,
        };
        Self {
            queues: Vec::new(),
            by_topic: BTreeMap::new(),
            named_index: None,
            named_bytes: [0; NAMED_BUCKETS],
            listed: VecDeque::new(),
            control: VecDeque::new(),
            acked_inboxes: Vec::new(),
            acks_due: None,
            are_acks_urgent: false,
            stats: ClientStats::default(),
            state: State::Open,
            conn: None,
            is_idle: false,
            wanted_room: BTreeMap::new(),
            waiting: Waiting::default(),
            limits,
        }
    }

    /// Returns the index of the topic's queue.
    pub(super) fn queue_index(&mut self, topic: &TopicName) -> usize {
        if let Some(index) = self.by_topic.get(topic) {
            return *index;
        }
        let index = self.add_queue(topic.clone());
        self.queues[index].named_bytes = self.named_bytes[named_bucket(topic.as_str())];
        self.by_topic.insert(topic.clone(), index);
        index
    }

    fn add_queue(&mut self, topic: TopicName) -> usize {
        let index = self.queues.len();
        self.queues.push(TopicQueue::new(topic, index, self.conn.map(|conn| conn.limits)));
        index
    }

    /// Accepts a message or refuses it.
    pub(super) fn publish(
        &mut self,
        index: usize,
        message: &[u8],
        long: Option<Block>,
        ack_mode: PublishAckMode,
        when_full: WhenFull,
    ) -> Result<Option<PublishAckFuture>, PublishError> {
        self.check(message.len(), when_full)?;
        if !self.fits(encoded_len(message.len())) || !self.has_room(index, when_full) {
            return Err(self.on_full(index, when_full));
        }
        let queue = self.queues.get_mut(index).ok_or(PublishError::Closed)?;
        if let Some(why) = queue.refusal() {
            return Err(PublishError::Refused(why));
        }
        queue.unsent_bytes += encoded_len(message.len()) as u64;
        self.stats.on_queued(encoded_len(message.len()));
        if !queue.is_listed {
            queue.is_listed = true;
            self.listed.push_back(index);
        }
        Ok(match long {
            Some(block) => queue.push_long(block, ack_mode),
            None => queue.push(message, ack_mode),
        })
    }

    /// Accepts the first messages of a batch, as many as there is room for.
    pub(super) fn publish_batch(
        &mut self,
        index: usize,
        batch: &mut PublishBatch,
        when_full: WhenFull,
    ) -> Result<(), PublishError> {
        self.check(batch.largest(), when_full)?;
        let queue = self.queues.get_mut(index).ok_or(PublishError::Closed)?;
        if let Some(why) = queue.refusal() {
            return Err(PublishError::Refused(why));
        }
        let limits = self.limits;
        while self.has_room(index, when_full)
            && let Some(block) = batch.take(
                limits.messages.saturating_sub(self.stats.waiting),
                limits.bytes.saturating_sub(self.stats.waiting_bytes),
            )
        {
            self.stats.on_queued_block(&block);
            self.queues[index].unsent_bytes += block.bytes().len() as u64;
            self.queues[index].push_block(block);
        }
        let queue = &mut self.queues[index];
        if !queue.is_listed && !queue.is_empty() {
            queue.is_listed = true;
            self.listed.push_back(index);
        }
        if batch.is_empty() { Ok(()) } else { Err(self.on_full(index, when_full)) }
    }

    /// Accepts a message for any topic. All of them share a queue, which has the name of no topic.
    pub(super) fn publish_named(
        &mut self,
        name: &str,
        block: Block,
    ) -> Result<PublishAckFuture, PublishError> {
        self.check_named(name, &block)?;
        if !self.fits(block.bytes().len()) {
            return Err(PublishError::Full);
        }
        let acks = PublishAckRange::default();
        let future = acks.future(0);
        self.push_named(name.into(), block, acks);
        Ok(future)
    }

    fn push_named(&mut self, name: Box<str>, block: Block, acks: PublishAckRange) {
        let index = match self.named_index {
            Some(index) => index,
            None => self.add_queue(">".parse().expect("invariant: this is a pattern")),
        };
        self.named_index = Some(index);
        self.update_queue(index, |queue, stats| {
            stats.on_queued_block(&block);
            queue.unsent_bytes += block.bytes().len() as u64;
            queue.push_named(name, block, acks);
        });
    }

    fn check_named(&self, name: &str, block: &Block) -> Result<(), PublishError> {
        if name.len() > TopicName::MAX_LEN {
            return Err(PublishError::Refused(RefusedWhy::BadName));
        }
        self.check(block.bytes().len().saturating_sub(encoded_len(0)), WhenFull::Fail)
    }

    fn check(&self, len: usize, when_full: WhenFull) -> Result<(), PublishError> {
        let max = self.limits.max_message;
        let has_waited = matches!(when_full, WhenFull::Wait { has_waited: true, .. });
        if !(self.is_open() || (has_waited && self.is_sending())) {
            Err(PublishError::Closed)
        } else if max < len {
            Err(PublishError::TooLarge { len, max })
        } else {
            Ok(())
        }
    }

    /// Returns whether a further message would still be sent before the client ends.
    fn is_sending(&self) -> bool {
        self.state != State::Closed
            && self.conn.map_or_else(|| !self.is_done(), |conn| conn.final_ping == FinalPing::None)
    }

    /// Returns whether the buffer has room for a message of this encoded length.
    fn fits(&self, len: usize) -> bool {
        self.stats.waiting < self.limits.messages
            && self.stats.waiting_bytes + len as u64 <= self.limits.bytes
    }

    fn is_half_full(&self) -> bool {
        self.stats.waiting > self.limits.messages / 2
            || self.stats.waiting_bytes > self.limits.bytes / 2
    }

    /// Returns whether a publisher may add to its queue, as far as its messages fit.
    fn has_room(&self, index: usize, when_full: WhenFull) -> bool {
        let WhenFull::Wait { max_unsent, .. } = when_full else { return true };
        let queue = &self.queues[index];
        // A client that closes needs no room for later messages of other topics.
        !self.is_open()
            || (queue.unsent_bytes < max_unsent && !(self.is_half_full() && queue.is_blocked()))
    }

    /// Notes that a publisher has found no room, and returns its error.
    fn on_full(&mut self, index: usize, when_full: WhenFull) -> PublishError {
        if let WhenFull::Wait { max_unsent, .. } = when_full {
            let wanted = self.wanted_room.entry(index).or_default();
            *wanted = max_unsent.max(*wanted);
        }
        PublishError::Full
    }

    /// Returns whether publishers that wait for room have to be notified. True only once.
    pub(super) fn take_room_waiter(&mut self) -> bool {
        let has_room = self.wanted_room.iter().any(|(&index, &max_unsent)| {
            let when_full = WhenFull::Wait { max_unsent, has_waited: true };
            !self.is_sending() || (self.fits(1) && self.has_room(index, when_full))
        });
        if has_room {
            self.wanted_room.clear();
        }
        has_room
    }

    /// Appends a control frame, if there is a conn.
    pub(super) fn push_control(&mut self, frame: Bytes) {
        if self.conn.is_some() {
            self.control.push_back(frame);
        }
    }

    /// Appends the acks of a subscription that ends, and returns its prefetched messages.
    pub(super) fn push_last_acks(&mut self, inbox: &Inbox, now: Instant) {
        inbox.stop_pulling();
        inbox.write_acks(now, |frame| self.push_control(frame));
    }

    /// Schedules acks, and adds an inbox to the list. Returns whether the write loop has to be
    /// woken.
    pub(super) fn schedule_acks(&mut self, inbox: Option<Arc<Inbox>>, when: AckTiming) -> bool {
        self.acked_inboxes.extend(inbox);
        match when {
            AckTiming::Now => self.are_acks_urgent = true,
            AckTiming::Soon(_) if self.acks_due.is_some() => return false,
            AckTiming::Soon(now) => self.acks_due = Some(now + MAX_ACK_DELAY),
        }
        self.take_idle()
    }

    /// Returns whether the write loop has to be woken because something may wait for it.
    pub(super) fn take_idle_if_pending(&mut self) -> bool {
        let has_pending =
            !self.listed.is_empty() || !self.control.is_empty() || !self.waiting.is_empty();
        (has_pending || self.state != State::Open) && self.take_idle()
    }

    /// Returns whether the write loop has to be woken. True only once.
    pub(super) fn take_idle(&mut self) -> bool {
        std::mem::take(&mut self.is_idle)
    }

    pub(super) fn credit(&mut self, topic: &str, through: u64) {
        let Some(&index) = self.by_topic.get(topic) else { return };
        self.update_queue(index, |queue, stats| queue.credit(through, stats));
    }

    pub(super) fn receipt(&mut self, receipt: u64, first: Receipt, out: &mut Outcomes) {
        let index = TopicQueue::queue_index(receipt);
        self.update_queue(index, |queue, stats| queue.receipt(receipt, first, stats, out));
    }

    /// Changes a queue, which may have more to send after it.
    fn update_queue(
        &mut self,
        index: usize,
        update: impl FnOnce(&mut TopicQueue, &mut ClientStats),
    ) {
        let Some(queue) = self.queues.get_mut(index) else { return };
        update(queue, &mut self.stats);
        if !queue.is_listed && !queue.is_empty() {
            queue.is_listed = true;
            self.listed.push_back(index);
        }
    }

    pub(super) fn refused(
        &mut self,
        why: RefusedWhy,
        topic: &str,
        receipt: Option<u64>,
        messages: u32,
        now: Instant,
        out: &mut Outcomes,
    ) {
        let index = match receipt {
            Some(receipt) => Some(TopicQueue::queue_index(receipt)),
            None => self.by_topic.get(topic).copied(),
        };
        if let Some(index) = index {
            self.update_queue(index, |queue, stats| {
                queue.refused(why, receipt, messages, now, stats, out)
            });
        }
    }

    pub(super) fn pong(&mut self, token: u64, now: Instant) {
        let Some(conn) = self.conn.as_mut() else { return };
        let before = match token {
            FINAL_PING_TOKEN => None,
            _ if token == conn.last_ping.0 => Some(conn.last_ping.1),
            // It is the Pong of an earlier Ping, or of none.
            _ => return,
        };
        let mut is_waiting = false;
        for queue in &mut self.queues {
            is_waiting |= queue.on_pong(before, &mut self.stats);
        }
        if token == FINAL_PING_TOKEN {
            conn.final_ping = if is_waiting {
                FinalPing::Repeat(now + FINAL_PING_INTERVAL)
            } else {
                FinalPing::Answered
            };
        }
    }

    /// Handles a new conn. `control` are its first frames.
    pub(super) fn opened(&mut self, params: ConnParams, control: VecDeque<Bytes>, now: Instant) {
        let ConnParams { limits, idle, is_first } = params;
        let max_block = limits.max_frame.saturating_sub(PUBLISH_HEADER_LEN + TopicName::MAX_LEN);
        let max_message = max_block.min(limits.window as usize).saturating_sub(encoded_len(0));
        self.limits.max_message = self.limits.max_configured.min(max_message);
        let ping_interval = idle / 3;
        self.conn = Some(ConnState {
            limits,
            ping_interval,
            ping_due: now + ping_interval,
            last_ping: (FINAL_PING_TOKEN, now),
            expire_due: now + self.limits.acknowledge / 4,
            final_ping: FinalPing::None,
        });
        self.control = control;
        self.named_bytes.fill(0);
        self.stats.is_connected = true;
        self.stats.reconnects += u64::from(!is_first);
        self.listed.clear();
        for (index, queue) in self.queues.iter_mut().enumerate() {
            queue.opened(limits);
            queue.is_listed = !queue.is_empty();
            self.listed.extend(queue.is_listed.then_some(index));
        }
    }

    /// Handles the loss of the conn.
    pub(super) fn lost(&mut self, out: &mut Outcomes) {
        self.conn = None;
        self.is_idle = false;
        self.control.clear();
        self.acked_inboxes.clear();
        self.acks_due = None;
        self.are_acks_urgent = false;
        self.stats.is_connected = false;
        let stats = &mut self.stats;
        self.queues.iter_mut().for_each(|queue| queue.lost(stats, out));
    }

    /// Accepts no new messages. Publishers that wait for room go on.
    pub(super) fn close(&mut self) {
        if self.state == State::Open {
            self.state = State::Closing;
        }
    }

    /// Accepts and sends no more messages.
    pub(super) fn end(&mut self, out: &mut Outcomes) {
        self.lost(out);
        self.waiting.close(out);
        self.state = State::Closed;
        let stats = &mut self.stats;
        self.queues.iter_mut().for_each(|queue| queue.abandon(stats, out));
    }

    pub(super) fn is_open(&self) -> bool {
        self.state == State::Open
    }

    /// Returns whether the client is closed, and no message is left for another conn.
    pub(super) fn is_done(&self) -> bool {
        self.state != State::Open && self.stats.waiting == 0 && self.waiting.is_empty()
    }

    /// Returns whether the client is closed, and the broker has handled everything that it sent.
    pub(super) fn is_complete(&self) -> bool {
        self.conn.is_some_and(|conn| conn.final_ping == FinalPing::Answered)
    }

    pub(super) fn stats(&self) -> ClientStats {
        self.stats.clone()
    }
}

fn named_bucket(topic: &str) -> usize {
    topic_key(topic) as usize % NAMED_BUCKETS
}

/// Topics that share a bucket only make each other's messages count as uncertain for longer.
const NAMED_BUCKETS: usize = 64;
/// How long acks may wait for other frames.
const MAX_ACK_DELAY: Duration = Duration::from_millis(20);
/// How often a client that closes asks whether a full topic has accepted its messages.
const FINAL_PING_INTERVAL: Duration = Duration::from_millis(100);
/// The token of the final Ping. The other Pings count from 1.
const FINAL_PING_TOKEN: u64 = 0;

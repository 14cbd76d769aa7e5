//! A topic with a test as its driver.

use std::time::Duration;

use bytes::Bytes;
use rumormill_transport_api::Batch;
use tokio::time::Instant;

use crate::{
    Backoff, OverflowPolicy, Routing, TopicConfig, TopicName,
    memory::MemoryLimiter,
    topic::{ConnId, FetchLimit, Flow, Output, Topic},
    wire::{
        AckKind, Block, BlockBuilder, BrokerFrame, Deliver, EndReason, GapReason, Pull, PullStart,
        PullState, RefusedWhy, Resume, Subscribed,
    },
};

/// A topic, its clock, and its outputs that the test has not checked yet.
pub(super) struct TopicHarness {
    pub(super) topic: Topic,
    pub(super) memory: MemoryLimiter,
    pub(super) now: Instant,
    pub(super) outputs: Vec<TopicOutput>,
}

/// A decoded output of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum TopicOutput {
    Ready(u64),
    Cut(u64),
    PullStart(u64),
    DeadLetter(Vec<Bytes>),
    /// The conn, the receipt's number, the first message, the count, and the number of subscribers.
    Receipt(u64, u64, u64, u32, u32),
    Credit(u64, u64),
    Ended(u64, EndReason),
    Gap(u64, u64, u64, GapReason),
    Refused(u64, RefusedWhy, u32),
    /// The conn, and the number of the next message.
    Subscribed(u64, u64),
}

/// What a subscriber receives.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ReceivedItem {
    Message(u64, Bytes),
    Redelivered(u64, u8),
    Gap(u64, u64),
}

pub(super) const ALL: FetchLimit =
    FetchLimit { bytes: 1 << 20, messages: 1_000_000, has_headers: false };
pub(super) const WINDOW: usize = 1_000;
pub(super) const EPOCH: u64 = 7;

pub(super) fn config(routing: Routing, policy: OverflowPolicy, messages: usize) -> TopicConfig {
    let backoff = Backoff::off();
    TopicConfig { routing, policy, max_messages: messages, backoff, ..TopicConfig::default() }
}

pub(super) fn fanout(policy: OverflowPolicy, messages: usize) -> TopicHarness {
    TopicHarness::new(config(Routing::Fanout, policy, messages))
}

pub(super) fn queue(policy: OverflowPolicy, messages: usize) -> TopicHarness {
    TopicHarness::new(config(Routing::Queue, policy, messages))
}

pub(super) fn block<M: AsRef<[u8]>>(messages: impl IntoIterator<Item = M>) -> Block {
    let mut blocks = BlockBuilder::default();
    messages.into_iter().for_each(|message| blocks.push(message.as_ref()));
    blocks.take()
}

/// Returns a block of `count` messages of one byte.
pub(super) fn one_byte_messages(count: usize) -> Block {
    block(std::iter::repeat_n("x", count))
}

impl TopicHarness {
    pub(super) fn new(config: TopicConfig) -> Self {
        let (memory, name) =
            (MemoryLimiter::new(64 << 20), "t".parse::<TopicName>().expect("name"));
        let now = Instant::now();
        let topic = Topic::new(now, name, config, EPOCH, memory.clone(), WINDOW);
        Self { topic, memory, now, outputs: Vec::new() }
    }

    pub(super) fn advance(&mut self, by: Duration) {
        self.now += by;
    }

    fn record(&mut self, out: Vec<Output>) {
        for output in out {
            self.outputs.push(decode_output(output.clone()));
            if let Output::DeadLetter { job, .. } = output {
                let mut out = Vec::new();
                self.topic.on_dead_letter(self.now, job, true, &mut out);
                self.record(out);
            }
        }
    }

    /// Returns the outputs since the last call.
    pub(super) fn take_outputs(&mut self) -> Vec<TopicOutput> {
        std::mem::take(&mut self.outputs)
    }

    pub(super) fn publish(&mut self, from: u64, block: Block) -> Result<(), RefusedWhy> {
        self.submit(from, None, block)
    }

    pub(super) fn submit(
        &mut self,
        from: u64,
        receipt: Option<u64>,
        block: Block,
    ) -> Result<(), RefusedWhy> {
        let mut out = Vec::new();
        let result = self.topic.publish(self.now, ConnId(from), receipt, block, &mut out);
        self.record(out);
        result
    }

    pub(super) fn subscribe(&mut self, conn: u64) {
        self.resume(conn, 1 << 20, None).expect("subscribed");
    }

    pub(super) fn resume(
        &mut self,
        conn: u64,
        window: u32,
        resume: Option<Resume>,
    ) -> Result<(), RefusedWhy> {
        let mut out = Vec::new();
        let result =
            self.topic.subscribe(self.now, ConnId(conn), window, Flow::Push, resume, &mut out);
        self.record(out);
        result
    }

    pub(super) fn subscribe_with_pulls(
        &mut self,
        conn: u64,
        window: u32,
    ) -> Result<(), RefusedWhy> {
        let mut out = Vec::new();
        let result =
            self.topic.subscribe(self.now, ConnId(conn), window, Flow::Pull, None, &mut out);
        self.record(out);
        result
    }

    /// Reports that the consumer's program has taken all that was sent, and waits for any number more.
    pub(super) fn pull_all(&mut self, conn: u64) {
        let pull = Pull {
            topic: "t",
            state: PullState::Waiting,
            taken: u64::MAX,
            limit: u64::MAX,
            wants_spare: false,
        };
        let mut out = Vec::new();
        self.topic.pull(self.now, ConnId(conn), &pull, &mut out).expect("subscribed");
        self.record(out);
    }

    pub(super) fn unsubscribe(&mut self, conn: u64) -> Result<(), RefusedWhy> {
        let mut out = Vec::new();
        let result = self.topic.unsubscribe(self.now, ConnId(conn), &mut out);
        self.record(out);
        result
    }

    pub(super) fn remove_conn(&mut self, conn: u64) {
        let mut out = Vec::new();
        self.topic.remove_conn(self.now, ConnId(conn), &mut out);
        self.record(out);
    }

    pub(super) fn seen(&mut self, conn: u64, through: u64) -> Result<(), RefusedWhy> {
        let mut out = Vec::new();
        let result = self.topic.seen(self.now, ConnId(conn), (0, through), &mut out);
        self.record(out);
        result
    }

    pub(super) fn ack(&mut self, conn: u64, runs: &[(u64, u32)]) {
        self.settle(conn, AckKind::Done, runs).expect("subscribed");
    }

    pub(super) fn settle(
        &mut self,
        conn: u64,
        verdict: AckKind,
        runs: &[(u64, u32)],
    ) -> Result<(), RefusedWhy> {
        let mut out = Vec::new();
        let result = self.topic.settle(self.now, ConnId(conn), verdict, runs, &mut out);
        self.record(out);
        result
    }

    pub(super) fn wake(&mut self) {
        let mut out = Vec::new();
        self.topic.wake(self.now, &mut out);
        self.record(out);
    }

    pub(super) fn reconfigure(&mut self, config: TopicConfig) {
        let mut out = Vec::new();
        self.topic.reconfigure(self.now, config, &mut out);
        self.record(out);
    }

    pub(super) fn end(&mut self, reason: EndReason) -> Vec<crate::UndeliveredRange> {
        let mut out = Vec::new();
        let undelivered = self.topic.end(reason, &mut out);
        self.record(out);
        undelivered
    }

    /// Returns what the subscriber may take now, and whether there is more.
    pub(super) fn take(&mut self, conn: u64, limit: FetchLimit) -> (Vec<ReceivedItem>, bool) {
        let (mut batch, mut out) = (Batch::default(), Vec::new());
        let more = self.topic.take(self.now, ConnId(conn), limit, &mut batch, &mut out);
        self.record(out);
        (batch.iter().flat_map(|frame| decode_items(&frame.to_bytes())).collect(), more)
    }

    /// Returns the numbers of all messages that the subscriber may take now. A gap is its first and
    /// last number, negative.
    pub(super) fn numbers(&mut self, conn: u64) -> Vec<i64> {
        let (mut items, mut more) = self.take(conn, ALL);
        while more {
            let next;
            (next, more) = self.take(conn, ALL);
            items.extend(next);
        }
        let number = |item| match item {
            ReceivedItem::Message(seq, _) => vec![seq as i64],
            ReceivedItem::Redelivered(..) => vec![],
            ReceivedItem::Gap(from, to) => vec![-(from as i64), -(to as i64)],
        };
        items.into_iter().flat_map(number).collect()
    }
}

/// Decodes the items of a frame. A redelivered message has a `Redelivered` before it.
pub(super) fn decode_items(frame: &Bytes) -> Vec<ReceivedItem> {
    match BrokerFrame::decode(frame).expect("a good frame") {
        BrokerFrame::Deliver(Deliver { first, redelivered, block, .. }) => {
            let seqs = first..;
            let each = seqs.zip(block.iter()).flat_map(|(seq, message)| {
                let redelivered =
                    (0 < redelivered).then_some(ReceivedItem::Redelivered(seq, redelivered));
                redelivered.into_iter().chain([ReceivedItem::Message(seq, message)])
            });
            each.collect()
        }
        BrokerFrame::Gap { from, to, reason: GapReason::Dropped, .. } => {
            vec![ReceivedItem::Gap(from, to)]
        }
        other => panic!("unexpected: {other:?}"),
    }
}

fn decode_output(output: Output) -> TopicOutput {
    let (conn, frame) = match output {
        Output::Ready(conn) => return TopicOutput::Ready(conn.0),
        Output::Cut(conn) => return TopicOutput::Cut(conn.0),
        Output::DeadLetter { topic, job } => {
            assert_eq!(topic.as_str(), "dead");
            return TopicOutput::DeadLetter(job.block().iter().collect());
        }
        Output::Send(conn, frame) => (conn.0, frame),
    };
    if PullStart::is_kind_of(&frame) {
        return TopicOutput::PullStart(conn);
    }
    match BrokerFrame::decode(&frame).expect("a good frame") {
        BrokerFrame::Receipt { receipt, first, count, subscribers } => {
            TopicOutput::Receipt(conn, receipt, first, count, subscribers)
        }
        BrokerFrame::Credit { through, .. } => TopicOutput::Credit(conn, through),
        BrokerFrame::Ended { reason, .. } => TopicOutput::Ended(conn, reason),
        BrokerFrame::Gap { from, to, reason, .. } => TopicOutput::Gap(conn, from, to, reason),
        BrokerFrame::Refused { why, messages, .. } => TopicOutput::Refused(conn, why, messages),
        BrokerFrame::Subscribed(Subscribed { epoch: EPOCH, next, .. }) => {
            TopicOutput::Subscribed(conn, next)
        }
        other => panic!("unexpected: {other:?}"),
    }
}

//! Measures how long the broker takes to route a block, by its own statistics, in a process with
//! one thread.

use std::{path::Path, sync::Arc, time::Duration};

use rumormill_benches::{
    Outcome,
    report::{decimal, grouped, json, print_head, print_line, print_row},
    statistics::median,
};
use rumormill_broker::{
    Broker, Config, Limits, Stats, TopicConfig, TopicName,
    wire::{Block, BlockBuilder, ClientFrame, Hello, Publish, Subscribe},
};
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, AnyConn, Batch, Target, Writer};
use tokio::{runtime::Builder, task::JoinSet, time::Instant};

use crate::{options::Options, ours::connect, serve::FANOUT};

pub(crate) fn measure(temp_dir: &Path, options: &Options) -> Outcome {
    let addr = format!("unix://{}/routing.sock", temp_dir.display()).parse()?;
    // Each run has its own runtime, so that nothing of the broker is left afterwards.
    let run_once = |case: Case| {
        Builder::new_current_thread().enable_all().build()?.block_on(case.run(&addr, options))
    };
    let patterns = if options.is_quick { PATTERNS / 100 } else { PATTERNS };
    if !options.is_json {
        print_head(
            "routing a block of | subscribers | patterns | ns | ns for a message | ÷ without patterns",
        )?;
    }
    for plain in CASES {
        let by_pattern = (plain.messages == 1).then_some(Case { patterns, ..plain });
        let (mut plain_nanos, mut pattern_nanos) = (Vec::new(), Vec::new());
        for _ in 0..options.rounds {
            plain_nanos.push(run_once(plain)?);
            pattern_nanos.extend(by_pattern.map(run_once).transpose()?);
        }
        let plain_nanos = median(plain_nanos);
        plain.print(plain_nanos, None, options)?;
        if let Some(case) = by_pattern {
            let nanos = median(pattern_nanos);
            case.print(nanos, Some(nanos / plain_nanos), options)?;
        }
    }
    Ok(())
}

/// The number and length of the messages in a block, and the number of subscribers.
#[derive(Clone, Copy)]
struct Case {
    size: usize,
    messages: u32,
    subscribers: usize,
    /// The number of subscriptions to patterns, of which as many as there are subscribers cover the
    /// topic. With 0, the subscribers name the topic itself.
    patterns: usize,
}

impl Case {
    /// Prints the time of a block, and its ratio to that of a plain topic.
    fn print(self, nanos: f64, ratio: Option<f64>, options: &Options) -> Outcome {
        let Self { size, messages, subscribers, patterns } = self;
        let each = nanos / f64::from(messages);
        if options.is_json {
            return print_line(&format!(
                "{{\"part\":\"routing\",\"bytes\":{size},\"messages\":{messages},\
                 \"subscribers\":{subscribers},\"patterns\":{patterns},\"block_ns\":{},\
                 \"message_ns\":{},\"vs_plain\":{}}}",
                json(nanos),
                json(each),
                json(ratio.unwrap_or(f64::NAN))
            ));
        }
        print_row(&format!(
            "{messages} × {size} B | {subscribers} | {} | {} | {} | {}",
            grouped(patterns as f64),
            grouped(nanos),
            grouped(each),
            decimal(ratio.unwrap_or(f64::NAN))
        ))
    }

    /// Returns the median time of a block, in nanoseconds.
    async fn run(self, addr: &Addr, options: &Options) -> Outcome<f64> {
        let (publish_window, memory) = (MAX_PUBLISHED_BYTES, 1 << 30);
        let limits = Limits { publish_window, memory, ..Limits::default() };
        let mut config = Config { limits, ..Config::default() };
        config.topics.insert(FANOUT.parse()?, TopicConfig::default());
        config.topics.insert(">".parse()?, TopicConfig::default());
        let broker = Broker::start(Arc::new(Registry::linked()?), None, config)?;
        broker.listen(addr).await?;
        let _others = self.subscribe_others(addr, &broker).await?;
        let mut subscribers = JoinSet::new();
        let topic: TopicName = if self.patterns == 0 { FANOUT.parse()? } else { "*".parse()? };
        for _ in 0..self.subscribers {
            let client = connect(addr).await?;
            let subscribed = client.subscribe_to(&topic);
            let mut subscription = subscribed.await?;
            subscribers.spawn(async move {
                let _client = client;
                while subscription.next().await.is_some() {}
            });
        }
        self.publish(addr, options).await?;
        let Stats { routing, .. } = broker.stats();
        Ok(routing.quantile(0.5).as_nanos() as f64)
    }

    /// Creates topics, and subscribes to patterns that cover some of them.
    async fn subscribe_others(self, addr: &Addr, broker: &Broker) -> Outcome<Vec<AnyConn>> {
        let mut conns = Vec::new();
        for first in (0..self.patterns).step_by(MAX_SUBSCRIPTIONS) {
            let mut conn = handshake(addr).await?;
            for index in first..self.patterns.min(first + MAX_SUBSCRIPTIONS) {
                let (level, group) = (index % TOPICS, index / TOPICS);
                let created = (group == 0).then(|| {
                    let (topic, block) = (&*format!("other.{level}"), self.block());
                    ClientFrame::Publish(Publish { topic, receipt: None, block }).encode()
                });
                let topic = &*format!("*.{level}");
                let subscribe = Subscribe { topic, window: 1 << 20, resume: None };
                let frames =
                    created.into_iter().chain([ClientFrame::Subscribe(subscribe).encode()]);
                conn.writer.send(&mut frames.collect()).await?;
            }
            conns.push(conn);
            let count = self.patterns.min(first + MAX_SUBSCRIPTIONS);
            while broker.conns().iter().map(|conn| conn.subscriptions).sum::<usize>() < count {
                tokio::task::yield_now().await;
            }
        }
        Ok(conns)
    }

    /// Publishes frames with full blocks. The client would send smaller ones while nothing waits.
    async fn publish(self, addr: &Addr, options: &Options) -> Outcome {
        let mut conn = handshake(addr).await?;
        let publish = Publish { topic: FANOUT, receipt: None, block: self.block() };
        let frame = ClientFrame::Publish(publish).encode();
        let until = Instant::now() + options.span.min(Duration::from_millis(500));
        let min_blocks = if options.is_quick || 1 < self.messages { 0 } else { MIN_BLOCKS };
        let mut sent = 0;
        // The permits that the broker grants are not read, so the publish window covers the whole
        // run.
        while (Instant::now() < until || sent < min_blocks * frame.len())
            && sent < MAX_PUBLISHED_BYTES / 2
        {
            let frames = (16 << 10) / frame.len() + 1;
            let mut batch: Batch = std::iter::repeat_n(frame.clone(), frames).collect();
            sent += frames * frame.len();
            conn.writer.send(&mut batch).await?;
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    fn block(self) -> Block {
        let mut blocks = BlockBuilder::default();
        (0..self.messages).for_each(|_| blocks.push(&vec![b'.'; self.size]));
        blocks.take()
    }
}

/// Opens a conn and sends a Hello. Nothing is read from the conn.
async fn handshake(addr: &Addr) -> Outcome<AnyConn> {
    let mut conn = Registry::linked()?.dial(&Target::new(addr.clone())).await?;
    let hello = ClientFrame::Hello(Hello { nonce: [0; 32], node: None });
    conn.writer.send(&mut Batch::from_iter([hello.encode()])).await?;
    Ok(conn)
}

/// The publish window in bytes.
const MAX_PUBLISHED_BYTES: usize = 1 << 30;
/// So many blocks of one message are published at least. The first few thousand of them are slower in
/// a broker with many subscriptions, with or without a pattern, and are not to decide the median.
const MIN_BLOCKS: usize = 40_000;
/// The number of subscriptions to patterns.
const PATTERNS: usize = 100_000;
/// The number of topics that patterns cover beside the measured one.
const TOPICS: usize = 10_000;
/// The number of subscriptions of a conn.
const MAX_SUBSCRIPTIONS: usize = 1_000;
const CASES: [Case; 6] = [
    Case { size: 64, messages: 1, subscribers: 1, patterns: 0 },
    Case { size: 64, messages: 1, subscribers: 100, patterns: 0 },
    Case { size: 64, messages: 64, subscribers: 1, patterns: 0 },
    Case { size: 64, messages: 64, subscribers: 100, patterns: 0 },
    Case { size: 1 << 10, messages: 60, subscribers: 1, patterns: 0 },
    Case { size: 1 << 10, messages: 60, subscribers: 100, patterns: 0 },
];

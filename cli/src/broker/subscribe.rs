//! `rumormill sub`: prints the messages of topics.

use std::{
    future::poll_fn,
    io::{self, IsTerminal, Write},
    pin::pin,
    process::ExitCode,
    sync::Arc,
    task::{Poll, ready},
    time::Duration,
};

use base64::{Engine, engine::general_purpose::STANDARD};
use rumormill_broker::{
    AckPolicy, Client, ClientConfig, ClientError, Delivery, Gap, RefusedWhy, Routing, StartAt,
    SubscribeError, Subscription, SubscriptionEvent, TopicName,
};
use rumormill_primitives::{json_line, sync::Mutex};
use serde_json::json;
use tokio::{
    task::{JoinSet, block_in_place},
    time::timeout,
};

use super::{
    Error,
    conn::{ConnectArgs, EventPrinter},
    job_output::JobOutput,
};
use crate::{
    Result,
    output::{
        self,
        quantity::{counted, duration},
    },
    signals::Signals,
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Prints each message and a line break; with several topics or a pattern, the topic comes first. If the output is a
terminal, control characters are escaped. If messages were missed, or the broker ends a subscription, a notice goes to
standard error. If the connection to the broker is lost, the command reconnects. It exits on a signal, or after --count
messages. If all its subscriptions have ended, it exits with code 1.

If a topic is a queue, each job is acked when it has been written to a terminal or a file. By default, the command
refuses to write jobs to a pipe or a socket, because they would be lost if the reader exits early. Pass --count 1 to
take a single job, or --ack-on-write to accept the risk.

Example: rumormill sub events
         rumormill sub 'orders.*.new'
         rumormill sub orders invoices --json --count 10 | jq .text")]
pub(crate) struct Args {
    /// The topics, or wildcard patterns such as 'orders.*.new' and 'orders.>'
    #[arg(value_name = "TOPIC", required = true)]
    topics: Vec<TopicName>,
    /// Share the messages with all subscribers that name the same group
    #[arg(short, long, value_name = "NAME")]
    group: Option<TopicName>,
    /// Replay the messages that the topics retain, starting at the last message ('last'), at a sequence number, or at
    /// a time in the past (10m means 10 minutes ago)
    #[arg(long, value_name = "START", value_parser = start, conflicts_with = "group")]
    start: Option<StartAt>,
    /// End after this number of messages
    #[arg(short = 'n', long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Print JSON objects, one in each line
    #[arg(long)]
    json: bool,
    /// Ack jobs when they are written to a pipe or a socket. If the reader exits, the jobs that it has not started are
    /// lost
    #[arg(long)]
    ack_on_write: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

pub(super) async fn run(args: Args) -> Result<ExitCode> {
    let is_repeated = |(index, topic)| args.topics[..index].contains(topic);
    if let Some((_, topic)) = args.topics.iter().enumerate().find(|it| is_repeated(*it)) {
        return Err(Error::RepeatedTopic { topic: topic.clone() }.into());
    }
    if let Some(topic) = args.topics.iter().find(|it| args.start.is_some() && it.is_pattern()) {
        return Err(Error::PatternStart { topic: topic.clone() }.into());
    }
    let mut signals = Signals::new()?;
    let client = tokio::select! {
        biased;
        () = signals.next() => return Err(Error::InterruptedConnect { undone: "received" }.into()),
        client = args.connect.client(ClientConfig::default()) => client?,
    };
    let event_printer = EventPrinter::of(&client);
    let mut readers = JoinSet::new();
    let (result, close_timeout) = tokio::select! {
        biased;
        () = signals.next() => (Ok(ExitCode::SUCCESS), INTERRUPTED_CLOSE_TIMEOUT),
        result = print_messages(&client, args, &mut readers) => (result, CLOSE_TIMEOUT),
    };
    // From here on it makes no difference whether the broker is there.
    drop(event_printer);
    let close = async {
        // A reader may be blocked, because standard output is not read any more.
        let _ = timeout(close_timeout, readers.shutdown()).await;
        let _ = client.close(close_timeout).await;
    };
    tokio::select! {
        biased;
        () = signals.next() => (),
        () = close => (),
    }
    result
}

/// Subscribes to the topics, and has `readers` print their messages until there are enough.
async fn print_messages(
    client: &Client,
    args: Args,
    readers: &mut JoinSet<Result<EndReason>>,
) -> Result<ExitCode> {
    let printer = MessagePrinter {
        is_json: args.json,
        is_escaped: io::stdout().is_terminal(),
        has_topics: args.topics.len() > 1 || args.topics.iter().any(TopicName::is_pattern),
    };
    let jobs = match JobOutput::of_stdout() {
        JobOutput::Unknown if args.count == Some(1) => JobOutput::Direct,
        _ if args.ack_on_write => JobOutput::Direct,
        jobs => jobs,
    };
    tracing::debug!(?jobs, "standard output");
    let shared = Arc::new(Shared { remaining: Remaining(args.count.map(Mutex::new)), jobs });
    let mut subscriptions = Vec::new();
    for topic in args.topics {
        let subscription = subscribe(client, topic, args.group.as_ref(), args.start).await?;
        shared.check_output(&subscription)?;
        subscriptions.push(subscription);
    }
    for subscription in subscriptions {
        readers.spawn(read(subscription, printer, shared.clone()));
    }
    join_readers(readers).await
}

/// Subscribes, and says so. The caller acks the messages of a queue.
pub(super) async fn subscribe(
    client: &Client,
    topic: TopicName,
    group: Option<&TopicName>,
    start: Option<StartAt>,
) -> Result<Subscription> {
    let mut subscribe = client.subscribe_to(&topic).ack_policy(AckPolicy::Manual);
    if let Some(group) = group {
        subscribe = subscribe.group(group);
    }
    if let Some(start) = start {
        subscribe = subscribe.start(start);
    }
    let subscription = subscribe.await.map_err(|error| match error {
        ClientError::Subscribe(SubscribeError::Refused(RefusedWhy::UnknownTopic))
            if group.is_some() =>
        {
            Error::NoGroups { topic }
        }
        ClientError::Subscribe(refusal @ SubscribeError::Refused(RefusedWhy::NotAllowed)) => {
            Error::NoAccess { topic, refusal }
        }
        source => Error::Subscribe { topic, source: source.into() },
    })?;
    output::note(format_args!("subscribed to {}", subscription.topic()));
    Ok(subscription)
}

fn start(text: &str) -> std::result::Result<StartAt, String> {
    match (text, text.parse()) {
        ("last", _) => Ok(StartAt::Last),
        (_, Ok(number)) => Ok(StartAt::Message(number)),
        _ => duration(text)
            .map(StartAt::Ago)
            .map_err(|_| "write 'last', the number of a message, or a time such as 10m".into()),
    }
}

/// Waits until a reader has printed enough messages, or all topics have ended.
async fn join_readers(readers: &mut JoinSet<Result<EndReason>>) -> Result<ExitCode> {
    while let Some(reason) = readers.join_next().await {
        match reason {
            Ok(Ok(EndReason::Ended)) => (),
            Ok(Ok(EndReason::Enough)) => return Ok(ExitCode::SUCCESS),
            Ok(Err(error)) => return Err(error),
            Err(error) => return Err(crate::Error::Start { source: error.into() }),
        }
    }
    Ok(ExitCode::FAILURE)
}

/// Why a topic is not read any more.
enum EndReason {
    /// The topic has no more messages.
    Ended,
    /// As many messages as `--count` asks for were printed.
    Enough,
}

/// How many messages all readers together may still take, if `--count` limits that.
struct Remaining(Option<Mutex<u64>>);

impl Remaining {
    /// Calls `next` and counts its message in one step, since a message of a queue that is taken and not
    /// printed uses up a delivery. After the last message this is pending, and its reader ends the command.
    fn take(
        &self,
        next: impl FnOnce() -> Poll<Option<SubscriptionEvent>>,
    ) -> Poll<Option<SubscriptionEvent>> {
        let Some(mut remaining) = self.0.as_ref().map(Mutex::lock) else { return next() };
        if *remaining == 0 {
            return Poll::Pending;
        }
        let event = ready!(next());
        *remaining -= u64::from(matches!(event, Some(SubscriptionEvent::Message(_))));
        Poll::Ready(event)
    }

    fn is_zero(&self) -> bool {
        self.0.as_ref().is_some_and(|remaining| *remaining.lock() == 0)
    }
}

/// What the readers of all topics share.
struct Shared {
    remaining: Remaining,
    jobs: JobOutput,
}

impl Shared {
    /// Fails if the messages of a subscription are jobs that the output could lose. A topic can become a
    /// queue when its broker restarts.
    fn check_output(&self, subscription: &Subscription) -> Result<()> {
        if self.jobs == JobOutput::Unknown && subscription.routing() == Routing::Queue {
            return Err(Error::UnknownReader { topic: subscription.topic().clone() }.into());
        }
        Ok(())
    }
}

async fn read(
    mut subscription: Subscription,
    printer: MessagePrinter,
    shared: Arc<Shared>,
) -> Result<EndReason> {
    let topic = subscription.topic().clone();
    let remaining = &shared.remaining;
    let mut lines = Vec::new();
    loop {
        // Cancel-safe: a `next` that is pending has taken nothing.
        let first =
            poll_fn(|context| remaining.take(|| pin!(subscription.next()).poll(context))).await;
        shared.check_output(&subscription)?;
        // The reader of standard output may be slow; other tasks go on meanwhile.
        block_in_place(|| print_arrived(first, &mut subscription, printer, remaining, &mut lines))
            .map_err(|source| crate::Error::Output { source })?;
        if remaining.is_zero() {
            return Ok(EndReason::Enough);
        }
        if let Some(ended) = subscription.ended() {
            output::note(format_args!("{topic} has ended: {ended}"));
            return Ok(EndReason::Ended);
        }
    }
}

/// Prints `next`, and some of what has arrived after it. `lines` is an empty buffer.
fn print_arrived(
    mut next: Option<SubscriptionEvent>,
    subscription: &mut Subscription,
    printer: MessagePrinter,
    remaining: &Remaining,
    lines: &mut Vec<u8>,
) -> io::Result<()> {
    let is_queue = subscription.routing() == Routing::Queue;
    let mut printed = Vec::new();
    let mut written = 0;
    while let Some(event) = next {
        match event {
            SubscriptionEvent::Message(delivery) => {
                printer.format(subscription.last_topic(), &delivery, lines);
                printed.push(delivery);
            }
            SubscriptionEvent::Gap(gap) => print_gap(subscription.last_topic(), &gap),
        }
        if written + lines.len() > FLUSH_THRESHOLD_BYTES {
            break;
        }
        if is_queue && lines.len() >= QUEUE_FLUSH_THRESHOLD_BYTES {
            written += lines.len();
            write_and_ack(lines, &mut printed, subscription)?;
        }
        let Poll::Ready(event) = remaining.take(|| subscription.try_next().into()) else { break };
        next = event;
    }
    write_and_ack(lines, &mut printed, subscription)
}

fn write_and_ack(
    lines: &mut Vec<u8>,
    printed: &mut Vec<Delivery>,
    subscription: &mut Subscription,
) -> io::Result<()> {
    let mut stdout = io::stdout().lock();
    stdout.write_all(lines)?;
    stdout.flush()?;
    lines.clear();
    // Not before, so that messages that could not be printed are delivered again.
    printed.drain(..).for_each(|delivery| subscription.ack(&delivery));
    Ok(())
}

pub(super) fn print_gap(topic: &TopicName, gap: &Gap) {
    let topic = escape(topic.as_str());
    let Gap { from, to, reason } = gap;
    match gap.missing() {
        Some(count) => {
            let count = counted(count, "message");
            output::note(format_args!("gap in {topic}: {count}, {from} to {to}: {reason}"))
        }
        None => output::note(format_args!("gap in {topic}: {reason}")),
    }
}

/// How messages are printed.
#[derive(Clone, Copy)]
struct MessagePrinter {
    is_json: bool,
    is_escaped: bool,
    has_topics: bool,
}

impl MessagePrinter {
    fn format(self, topic: &TopicName, delivery: &Delivery, lines: &mut Vec<u8>) {
        let bytes = &*delivery.payload;
        if self.is_json {
            let (kind, text) = match std::str::from_utf8(bytes) {
                Ok(text) => ("text", text.into()),
                Err(_) => ("base64", STANDARD.encode(bytes)),
            };
            let seq = delivery.seq;
            let redelivered = delivery.redelivered;
            let mut object = json!({ "topic": topic.as_str(), "seq": seq, "redelivered": redelivered,
                "text": null, "base64": null });
            object[kind] = text.into();
            let headers = delivery.headers();
            if !headers.is_empty() {
                object["headers"] = headers.iter().map(|header| json!(header)).collect();
            }
            if let Some(reply_to) = delivery.reply_to() {
                object["reply_to"] = reply_to.as_str().into();
            }
            lines.extend(json_line(&object).bytes());
        } else {
            if self.has_topics && self.is_escaped {
                lines.extend(format!("{}: ", escape(topic.as_str())).bytes());
            } else if self.has_topics {
                lines.extend(format!("{topic}: ").bytes());
            }
            if self.is_escaped {
                lines.extend(escape(&String::from_utf8_lossy(bytes)).bytes())
            } else {
                lines.extend(bytes)
            }
        }
        lines.push(b'\n');
    }
}

/// Escapes control characters, except for tabs.
fn escape(text: &str) -> String {
    let mut escaped = String::new();
    for letter in text.chars() {
        match letter {
            '"' | '\'' | '\\' | '\t' => escaped.push(letter),
            _ => escaped.extend(letter.escape_debug()),
        }
    }
    escaped
}

/// How long the readers and the client may take to end, each. The last acks are sent meanwhile.
pub(super) const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// The same after a signal.
const INTERRUPTED_CLOSE_TIMEOUT: Duration = Duration::from_millis(200);
/// Bytes that are collected before they are written.
const FLUSH_THRESHOLD_BYTES: usize = 64 << 10;
/// The same for a queue, whose ack timeout runs while a write waits. A pipe makes room in such steps.
const QUEUE_FLUSH_THRESHOLD_BYTES: usize = 4 << 10;

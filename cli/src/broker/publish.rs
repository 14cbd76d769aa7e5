//! `rumormill pub`: publishes messages to a topic.

mod bounded_lines;
pub(crate) mod message_args;

use std::{
    collections::VecDeque,
    fs::File,
    io::{self, Read},
    path::{Path, PathBuf},
    process::ExitCode,
    time::Duration,
};

use rumormill_broker::{
    Client, ClientConfig, ClientReport, PublishAckFuture, PublishError, Publisher, TopicName,
    wire::RefusedWhy,
};
use tokio::time::{Instant, Interval, MissedTickBehavior, interval, timeout};

use self::{
    bounded_lines::{BoundedLines, Line},
    message_args::{MessageArgs, request, single_topic},
};
use super::{
    Error,
    conn::{ConnectArgs, EventPrinter, MAX_TOPIC_MESSAGE_LEN},
};
use crate::{
    Result,
    output::{
        self,
        quantity::{counted, duration, grouped, size_text},
    },
    signals::Signals,
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Without MESSAGE and --file, each line of standard input is a message, of up to 16 MiB. The line ending (LF or CR LF) is
removed. To publish all of standard input unchanged as one message, pass `--file -`.

The exit code is 1 if any message was lost, refused or too long, or if the broker has not acknowledged it by the
--deadline. After a signal the command still sends the messages that it has read; a second signal ends it at once.

Example: rumormill pub events 'hello'
         rumormill pub time 'now?' --request 2s
         tail -f app.log | rumormill pub logs --broker unix:///run/rumormill/broker.sock")]
pub(crate) struct Args {
    /// The topic
    #[arg(value_parser = single_topic)]
    topic: TopicName,
    /// The message
    #[arg(conflicts_with = "file")]
    message: Option<String>,
    /// Publish the content of this file as one message; - stands for standard input
    #[arg(short, long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Publish the message N times (by default once). Without MESSAGE and --file, stop after N lines of standard input
    #[arg(short = 'n', long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// The limit of messages per second
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    rate: Option<u32>,
    /// At the end, print how many of the messages the broker has accepted
    #[arg(long)]
    ack: bool,
    /// How long to wait at the end for all messages to be sent and acknowledged [default: keep waiting while acks
    /// arrive, and give up after 10s without one]
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    deadline: Option<Duration>,
    #[command(flatten)]
    message_args: MessageArgs,
    #[command(flatten)]
    connect: ConnectArgs,
}

pub(super) async fn run(args: Args) -> Result<ExitCode> {
    let message = args.single_message()?;
    let max_message =
        message.as_ref().map_or(0, Vec::len).max(MAX_LINE_LEN) + args.message_args.headers_len();
    let mut config = ClientConfig { max_message, ..ClientConfig::default() };
    config.buffer.bytes = max_message + MESSAGE_OVERHEAD_LEN;
    config.acknowledge = MAX_BLOCKED_TIME;
    // Not before: while the message is read, a signal simply ends the program.
    let mut signals = Signals::new()?;
    let client = tokio::select! {
        biased;
        () = signals.next() => return Err(Error::InterruptedConnect { undone: "published" }.into()),
        client = args.connect.client(config) => client?,
    };
    if let Some(max_wait) = args.message_args.request {
        let payload = message.unwrap_or_default();
        let message = args.message_args.message(&args.topic, &payload);
        return tokio::select! {
            biased;
            () = signals.next() => Err(Error::InterruptedConnect { undone: "received" }.into()),
            replied = request(&client, message, max_wait) => replied.map(|()| ExitCode::SUCCESS),
        };
    }
    let event_printer = EventPrinter::of(&client);
    let mut publish_loop = PublishLoop::new(&client, &args);
    let mut deadline = args.deadline;
    let published = tokio::select! {
        biased;
        () = signals.next() => {
            let deadline = *deadline.get_or_insert(MAX_SILENCE);
            output::note(format_args!("ending within {deadline:?}; a second signal ends it at once"));
            Ok(())
        }
        published = publish_loop.run(message, args.count) => published,
    };
    let max_wait = deadline.unwrap_or(MAX_BLOCKED_TIME);
    let settle = timeout(max_wait, async {
        let acked = publish_loop.wait_for_acks().await;
        let _ = client.close(max_wait).await;
        acked
    });
    let settled = tokio::select! {
        biased;
        () = signals.next() => Ok(()),
        // The summary counts the messages that are not sent or have no ack by then.
        settled = settle => settled.unwrap_or(Ok(())),
        () = receipts_stop(&client), if deadline.is_none() => Ok(()),
    };
    let failed = published.and(settled);
    // It is closed already, unless a signal has come or the time was over.
    let report = client.close(Duration::ZERO).await;
    let code = print_summary(&client, report, &publish_loop);
    drop(client);
    drop(publish_loop);
    event_printer.end().await;
    failed.map(|()| code)
}

/// Returns once no receipt has come for [`MAX_SILENCE`]. A full queue takes messages as fast as its consumers work.
async fn receipts_stop(client: &Client) {
    let mut ticks = interval(MAX_SILENCE / 100);
    let mut receipts = client.stats().acknowledged;
    let mut since = Instant::now();
    while since.elapsed() < MAX_SILENCE {
        ticks.tick().await;
        let current = client.stats().acknowledged;
        if current != receipts {
            receipts = current;
            since = Instant::now();
        }
    }
}

impl Args {
    /// Returns the message of the arguments; `None` if standard input has a message in each line.
    fn single_message(&self) -> Result<Option<Vec<u8>>> {
        match (&self.message, &self.file) {
            (Some(text), _) => Ok(Some(text.clone().into_bytes())),
            (None, Some(path)) => read_message(path)
                .map(Some)
                .map_err(|source| Error::MessageFile { path: path.clone(), source }.into()),
            (None, None) => Ok(None),
        }
    }
}

/// Reads a file, or standard input for `-`.
fn read_message(path: &Path) -> io::Result<Vec<u8>> {
    let limit = size_text(MAX_TOPIC_MESSAGE_LEN);
    let max = MAX_TOPIC_MESSAGE_LEN as u64;
    let too_long =
        |len| io::Error::other(format!("it has {len}, and no topic takes more than {limit}"));
    let file: Box<dyn Read> = if path.as_os_str() == "-" {
        Box::new(io::stdin())
    } else {
        let file = File::open(path)?;
        let len = file.metadata()?.len();
        if max < len {
            return Err(too_long(counted(len, "byte")));
        }
        Box::new(file)
    };
    let mut message = Vec::new();
    file.take(max + 1).read_to_end(&mut message)?;
    if message.len() <= MAX_TOPIC_MESSAGE_LEN {
        Ok(message)
    } else {
        Err(too_long(format!("more than {limit}")))
    }
}

type PublishResult = std::result::Result<(), PublishError>;

/// Publishes messages, and waits for their acks.
struct PublishLoop {
    client: Client,
    publisher: Publisher,
    message_args: MessageArgs,
    pace: Option<Interval>,
    wants_ack: bool,
    unacked: VecDeque<PublishAckFuture>,
    subscribers: Option<u32>,
    /// Lines of standard input that were too long.
    skipped_lines: u64,
}

impl PublishLoop {
    fn new(client: &Client, args: &Args) -> Self {
        let pace = args.rate.map(|rate| {
            let mut pace = interval(Duration::from_secs(1) / rate);
            pace.set_missed_tick_behavior(MissedTickBehavior::Burst);
            pace
        });
        Self {
            client: client.clone(),
            publisher: client.publisher(args.topic.clone()),
            message_args: args.message_args.clone(),
            pace,
            wants_ack: args.ack,
            unacked: VecDeque::new(),
            subscribers: None,
            skipped_lines: 0,
        }
    }

    async fn run(&mut self, message: Option<Vec<u8>>, count: Option<u64>) -> Result<()> {
        if let Some(message) = message {
            for _ in 0..count.unwrap_or(1) {
                match self.publish(&message).await {
                    Err(DENIED) => break,
                    published => published?,
                }
            }
            return Ok(());
        }
        let mut lines = BoundedLines::new(tokio::io::stdin(), MAX_LINE_LEN);
        for number in 1..=count.unwrap_or(u64::MAX) {
            let line = lines.next().await.map_err(|source| crate::Error::Input { source })?;
            let problem = match line {
                None => break,
                Some(Line::TooLong(len)) => {
                    let limit = size_text(MAX_LINE_LEN);
                    format!(
                        "it has {len} bytes, and the limit of a line is {limit}; publish it with --file"
                    )
                }
                Some(Line::Whole(message)) => match self.publish(message).await {
                    Err(DENIED) => break,
                    Err(error @ PublishError::TooLarge { .. }) => error.to_string(),
                    published => {
                        published?;
                        continue;
                    }
                },
            };
            self.skip_line(number, &problem);
        }
        Ok(())
    }

    /// Counts a line that is too long. The first one is reported at once.
    fn skip_line(&mut self, number: u64, problem: &str) {
        if self.skipped_lines == 0 {
            output::error(format_args!("line {number} was not published: {problem}"));
        }
        self.skipped_lines += 1;
    }

    async fn publish(&mut self, message: &[u8]) -> PublishResult {
        if let Some(pace) = &mut self.pace {
            pace.tick().await;
        }
        if !self.message_args.is_default() {
            return self.publish_with_headers(message).await;
        }
        // Only a receipt shows that a full topic has taken the message.
        let ack = self.publisher.submit_when_room(message).await?;
        if !self.wants_ack {
            // The client counts the outcome, and waits for it when it is closed.
            return Ok(());
        }
        self.unacked.push_back(ack);
        while MAX_UNACKED < self.unacked.len() {
            self.wait_for_ack().await?;
        }
        Ok(())
    }

    async fn publish_with_headers(&mut self, payload: &[u8]) -> PublishResult {
        let message = self.message_args.message(self.publisher.topic(), payload);
        loop {
            match self.client.publish(&message) {
                Err(PublishError::Full) if !self.unacked.is_empty() => self.wait_for_ack().await?,
                published => {
                    self.unacked.push_back(published?);
                    return Ok(());
                }
            }
        }
    }

    async fn wait_for_acks(&mut self) -> Result<()> {
        while !self.unacked.is_empty() {
            self.wait_for_ack().await?;
        }
        Ok(())
    }

    /// Waits for the ack of the oldest message. The client reports a message that was refused, and
    /// counts it.
    ///
    /// Cancel-safe: the message stays the oldest until its ack has come.
    async fn wait_for_ack(&mut self) -> PublishResult {
        let Some(oldest) = self.unacked.front_mut() else { return Ok(()) };
        let acked = oldest.await;
        self.unacked.pop_front();
        match acked {
            Ok(ack) => self.subscribers = Some(ack.subscribers),
            Err(PublishError::Refused(_) | PublishError::Uncertain | PublishError::Unsent) => (),
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

/// Prints how many messages were published, refused and lost. Returns the exit code.
fn print_summary(client: &Client, report: ClientReport, publish_loop: &PublishLoop) -> ExitCode {
    let stats = client.stats();
    let refused: u64 = stats.refused.values().sum();
    let count = stats.published.saturating_sub(refused);
    let published = format!("{} message{}", grouped(count), if count == 1 { "" } else { "s" });
    let topic = publish_loop.publisher.topic();
    match (publish_loop.wants_ack, publish_loop.subscribers) {
        (true, last) => {
            let queued = grouped(stats.acknowledged);
            let last = last
                .map(|count| format!(", the last for {}", counted(count.into(), "subscriber")))
                .unwrap_or_default();
            output::note(format_args!(
                "published {published} to {topic}, of which queued: {queued}{last}"
            ));
        }
        (false, _) => output::note(format_args!("published {published} to {topic}")),
    }
    let skipped = publish_loop.skipped_lines;
    for (count, what) in [
        (skipped, "too long"),
        (refused, "refused"),
        (report.unsent, "not sent"),
        (report.uncertain, "sent, and perhaps lost"),
    ] {
        if count > 0 {
            output::error(format_args!("messages {what}: {}", grouped(count)));
        }
    }
    match skipped + refused + report.unsent + report.uncertain {
        0 => ExitCode::SUCCESS,
        _ => ExitCode::FAILURE,
    }
}

/// The error for further messages once the broker has denied one. That one is printed and counted already.
const DENIED: PublishError = PublishError::Refused(RefusedWhy::NotAllowed);
/// How long a full topic may hold up a message, before it counts as perhaps lost.
const MAX_BLOCKED_TIME: Duration = Duration::from_secs(24 * 60 * 60);
/// How long the command waits at its end for a further receipt, without `--deadline`.
const MAX_SILENCE: Duration = Duration::from_secs(10);
/// Messages that wait for their acks, at most.
const MAX_UNACKED: usize = 4_096;
/// The length of the longest line of standard input that is published, in bytes.
const MAX_LINE_LEN: usize = 16 << 20;
/// What a message takes in the client's buffer besides its bytes.
const MESSAGE_OVERHEAD_LEN: usize = 4;

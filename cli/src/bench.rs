//! `rumormill bench`: measures how fast a peer echoes, or how fast a topic delivers.
//!
//! Round trips are measured first, one at a time: with a full window they would measure the window.

mod in_flight;
mod plan;
mod report;
#[cfg(feature = "broker")]
mod topic;

use std::{process::ExitCode, time::Duration};

use rumormill_transport_api::{Addr, AnyConn, Timeouts};
use tokio::time::{Instant, interval_at, sleep_until};

use self::{in_flight::InFlight, plan::BenchPlan, report::BenchReport};
use crate::{
    Result,
    error::CommandError,
    net::{
        peer::{self, Peer},
        probe,
    },
    output::{self, columns::Style, quantity},
    signals::Signals,
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The command sends messages to a `rumormill serve`, which echoes them. For the first fifth of the run, it measures the
round-trip time of one message at a time. Then it sends batches as fast as the server echoes them. SIGINT ends it early
and prints the results so far. To connect to a remote peer with encryption, pass --expect or --ca.

With --broker and --topic, it measures a topic. For the first fifth of the run, it publishes one message at a time.
Then it publishes as fast as the slowest subscriber can receive, or for a queue, as fast as all subscribers together
can.

Example: rumormill bench tcp://127.0.0.1:7946 --size 64KiB --seconds 2
         rumormill bench --broker tcp://127.0.0.1:4322 --topic events --subscribers 8")]
pub(crate) struct Args {
    /// The address of a `rumormill serve`
    #[cfg_attr(feature = "broker", arg(required_unless_present = "broker"))]
    #[cfg_attr(not(feature = "broker"), arg(required = true))]
    addr: Option<Addr>,
    /// The address of a broker, to measure a topic
    #[cfg(feature = "broker")]
    #[arg(long, value_name = "ADDR", requires = "topic", conflicts_with_all = ["addr", "batch"])]
    pub(super) broker: Option<Addr>,
    /// With --broker: the topic to measure. Choose one that does not drop queued messages when it is full
    #[cfg(feature = "broker")]
    #[arg(long, value_name = "TOPIC", requires = "broker")]
    topic: Option<rumormill_broker::TopicName>,
    /// With --broker: subscribers, each with its own connection
    #[cfg(feature = "broker")]
    #[arg(long, value_name = "N", requires = "broker", default_value = "1", value_parser = clap::value_parser!(u16).range(1..=10_000))]
    subscribers: u16,
    /// Bytes of a message, at least 8
    #[arg(short, long, default_value = "1KiB", value_parser = probe::message_size)]
    size: usize,
    /// How long to measure
    #[arg(long, default_value = "5", value_parser = quantity::seconds)]
    seconds: Duration,
    /// The number of messages in a batch. It is reduced if two batches would exceed the limit on data in flight: 4MiB
    /// over a stream transport, and 256KiB over a datagram transport
    #[arg(short, long, value_name = "N", default_value = "64", value_parser = clap::value_parser!(u32).range(1..))]
    batch: u32,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    peer: Peer,
}

/// Why there is no result.
#[derive(Debug, thiserror::Error)]
enum Error {
    /// A signal came before there was a result.
    #[error("interrupted before anything was measured")]
    Interrupted,
    /// The queue has a job of another program. It was not acked.
    #[cfg(feature = "broker")]
    #[error("'{topic}' has jobs of other programs, which would be lost; measure an unused queue")]
    JobsOfOthers { topic: rumormill_broker::TopicName },
    /// Datagrams were sent, and none came back.
    #[error("no reply from {addr}")]
    NoReply { addr: Addr },
    /// Messages that were published did not arrive.
    #[cfg(feature = "broker")]
    #[error(
        "'{topic}' has delivered nothing for {after:?}; check that this client may publish and subscribe there"
    )]
    NothingArrives { topic: rumormill_broker::TopicName, after: Duration },
}

impl CommandError for Error {}

pub(crate) async fn run(args: Args) -> Result<ExitCode> {
    #[cfg(feature = "broker")]
    if let (Some(addr), Some(topic)) = (&args.broker, &args.topic) {
        return bench_topic(&args, addr, topic).await;
    }
    let addr = args.addr.as_ref().expect("invariant: it is required where there is no broker");
    let timeouts = args.peer.timeouts();
    let mut conn = args.peer.dial(addr, args.size, peer::Trust::Verified).await?;
    let mut signals = Signals::despite_blocked_output()?;
    let plan = BenchPlan::new(args.size, args.batch as usize, conn.info.caps);
    let measurement = Measurement { addr, plan, timeouts, seconds: args.seconds };
    let report = measurement.run(&mut conn, &mut signals).await?;
    if args.json {
        output::json(&report.value())?
    } else {
        output::line(report.text(Style::of_stdout()))?
    }
    tokio::select! {
        () = peer::close(conn, timeouts) => (),
        () = signals.next() => (),
    }
    Ok(ExitCode::SUCCESS)
}

#[cfg(feature = "broker")]
async fn bench_topic(
    args: &Args,
    addr: &Addr,
    topic: &rumormill_broker::TopicName,
) -> Result<ExitCode> {
    let mut signals = Signals::despite_blocked_output()?;
    let subscribers = args.subscribers.into();
    let size = args.size;
    let seconds = args.seconds;
    let bench = topic::TopicBench { addr, topic, subscribers, size, seconds };
    let report = bench.run(&args.peer, &mut signals).await?;
    if args.json {
        output::json(&report.value())?
    } else {
        output::line(report.text(Style::of_stdout()))?
    }
    Ok(ExitCode::SUCCESS)
}

struct Measurement<'a> {
    addr: &'a Addr,
    plan: BenchPlan,
    timeouts: Timeouts,
    seconds: Duration,
}

impl Measurement<'_> {
    async fn run(self, conn: &mut AnyConn, signals: &mut Signals) -> Result<BenchReport> {
        let AnyConn { reader, writer, .. } = conn;
        let in_flight = InFlight::new(self.addr, self.plan, self.timeouts);
        let until = Instant::now() + self.seconds / 5;
        let round_trips = tokio::select! {
            round_trips = in_flight.round_trips(reader, writer, until) => round_trips?,
            () = signals.next() => return Err(Error::Interrupted.into()),
        };
        if round_trips.count() == 0 {
            return Err(Error::NoReply { addr: self.addr.clone() }.into());
        }
        let echo_timeout = self.plan.echo_timeout(self.timeouts, &round_trips);
        let accepted = in_flight.accepted();
        let echoed = in_flight.echoed();
        let start = Instant::now();
        let is_interrupted = self.flood(&in_flight, conn, echo_timeout, signals).await?;
        let elapsed = start.elapsed();
        let accepted = in_flight.accepted() - accepted;
        let echoed = in_flight.echoed() - echoed;
        if is_interrupted {
            // The peer may be silent; what has not returned soon counts as lost.
            let drain = in_flight.drain(&mut conn.reader, &mut conn.writer, INTERRUPTED_TIMEOUT);
            drain.await.unwrap_or_default();
        } else {
            in_flight.drain(&mut conn.reader, &mut conn.writer, echo_timeout).await?;
        }
        let addr = self.addr.clone();
        let plan = self.plan;
        let lost = in_flight.missing();
        Ok(BenchReport { addr, plan, round_trips, elapsed, accepted, echoed, lost })
    }

    /// Sends and receives at the same time, until the rest of the time is over. Returns whether it was
    /// interrupted.
    async fn flood(
        &self,
        in_flight: &InFlight<'_>,
        conn: &mut AnyConn,
        echo_timeout: Duration,
        signals: &mut Signals,
    ) -> Result<bool> {
        let result = tokio::select! {
            result = in_flight.send(&mut conn.writer, echo_timeout) => {
                result.map(|never| match never {})
            }
            result = in_flight.recv(&mut conn.reader) => result.map(|never| match never {}),
            () = self.show_progress(in_flight, Instant::now()) => Ok(false),
            () = signals.next() => Ok(true),
        };
        output::end_progress();
        result
    }

    /// Prints the progress until the rest of the time is over.
    async fn show_progress(&self, in_flight: &InFlight<'_>, start: Instant) {
        let until = start + self.seconds * 4 / 5;
        let mut ticks = interval_at(start + PROGRESS_INTERVAL, PROGRESS_INTERVAL);
        let show = async {
            loop {
                ticks.tick().await;
                let count = quantity::grouped(in_flight.echoed());
                let elapsed = start.elapsed().as_secs_f64();
                output::progress(format_args!("{elapsed:.1} s: {count} messages have returned"));
            }
        };
        tokio::select! {
            () = show => (),
            () = sleep_until(until) => (),
        }
    }
}

/// How long to wait for the next echo after a signal.
const INTERRUPTED_TIMEOUT: Duration = Duration::from_millis(200);
/// Time between two lines of progress.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);

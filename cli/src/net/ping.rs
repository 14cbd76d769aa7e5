//! Measures round trips to a peer that returns each message.

use std::{cell::RefCell, future::pending, process::ExitCode, time::Duration};

use rumormill_transport_api::{AnyReader, AnyWriter, Batch, Reader, Timeouts, Writer};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until};

#[cfg(feature = "endpoint")]
use super::{
    cluster_node::{ClusterNode, is_node},
    pings::PingOptions,
};
use super::{
    peer::{self, Peer},
    pings::{PeerAddr, PingReply, PingSummary, Pings, ReplyKind},
    probe,
};
use crate::{
    Error, Result,
    output::{self, quantity},
    signals::Signals,
};

#[derive(Debug, PartialEq, clap::Args)]
pub(crate) struct EchoArgs {
    /// Send signed requests to an echo server that was started with `rumormill serve --cluster NAME`
    #[cfg(feature = "endpoint")]
    #[arg(long, value_name = "NAME", conflicts_with_all = ["ca", "expect", "expect_name"])]
    cluster: Option<String>,
    /// How many messages to send, or how many times to test a member [default: send messages until interrupted; test
    /// a member once]
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Time between two messages or tests
    #[arg(short, long, default_value = "1s", value_parser = quantity::duration)]
    interval: Duration,
    /// Bytes of a message, at least 8
    #[arg(short, long, default_value = "64", value_parser = probe::message_size)]
    size: usize,
    #[command(flatten)]
    peer: Peer,
}

#[cfg(feature = "admin")]
impl EchoArgs {
    /// Returns how often to test, and the time between two tests; `None` if any other option is given.
    pub(crate) fn repetitions(&self) -> Option<(u64, Duration)> {
        use clap::{Args, Command, FromArgMatches};
        let matches = Self::augment_args(Command::new("ping")).get_matches_from(["ping"]);
        let defaults = Self::from_arg_matches(&matches).ok()?;
        let Self { count, interval, .. } = *self;
        (Self { count, interval, ..defaults } == *self).then_some((count.unwrap_or(1), interval))
    }
}

pub(crate) async fn run(peer_addr: PeerAddr, args: EchoArgs) -> Result<ExitCode> {
    let timeouts = args.peer.timeouts();
    #[cfg(feature = "endpoint")]
    if let Some(cluster) = &args.cluster {
        let node = ClusterNode { cluster, identity: &args.peer.identity, timeouts };
        let EchoArgs { count, interval, size, .. } = args;
        let options = PingOptions { peer_addr, count, interval, size, wait: timeouts.read };
        return node.ping(&options).await;
    }
    if peer_addr.node.is_some() {
        return Err(super::Error::NoCluster { addr: peer_addr.to_string() }.into());
    }
    let mut conn = args.peer.dial(&peer_addr.addr, args.size, peer::Trust::Any).await?;
    // Not before: until there is something to sum up, a signal simply ends the program.
    let mut signals = Signals::despite_blocked_output()?;
    let session =
        Session { peer_addr, args, timeouts, pings: RefCell::new(Pings::new(timeouts.read)) };
    let pinging = async {
        let result = tokio::select! {
            result = session.send(&mut conn.writer) => result,
            result = session.recv(&mut conn.reader) => result,
            result = session.expire() => result,
            () = session.find_node_early() => return Ok(Responder::Node),
        };
        if session.finds_node().await {
            Ok(Responder::Node)
        } else {
            result.map(|()| Responder::Other)
        }
    };
    let result = tokio::select! {
        result = pinging => result,
        () = signals.next() => Ok(Responder::Other),
    };
    match result {
        Ok(Responder::Node) => return session.print_node(),
        Ok(Responder::Other) => (),
        Err(error) => session.explain(error)?,
    }
    let code = PingSummary(&session.pings.borrow()).print(&session.peer_addr)?;
    tokio::select! {
        () = peer::close(conn, timeouts) => (),
        () = signals.next() => (),
    }
    Ok(code)
}

/// One run of `ping`, whose methods run at the same time.
struct Session {
    peer_addr: PeerAddr,
    args: EchoArgs,
    timeouts: Timeouts,
    pings: RefCell<Pings>,
}

/// What answers at the address.
enum Responder {
    /// A node, which ignores the messages of strangers.
    Node,
    Other,
}

impl Session {
    /// Sends at each interval, whatever comes back, and then waits forever.
    async fn send(&self, writer: &mut AnyWriter) -> Result<()> {
        let mut ticks = interval(self.args.interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut batch = Batch::default();
        while self.has_more_to_send() {
            ticks.tick().await;
            let number = self.pings.borrow_mut().on_sent(Instant::now());
            batch.push(probe::message(number, self.args.size));
            let doing = || format!("sending seq={number}");
            peer::within(self.timeouts.write, doing, writer.send(&mut batch)).await?;
        }
        pending().await
    }

    async fn recv(&self, reader: &mut AnyReader) -> Result<()> {
        let mut arrived = Vec::new();
        while !self.is_complete() {
            // `expire` has the deadlines, one for each message.
            let received = reader.recv(&mut arrived).await;
            let now = Instant::now();
            arrived.drain(..).try_for_each(|message| self.print_reply(&message, now))?;
            received?;
        }
        Ok(())
    }

    async fn expire(&self) -> Result<()> {
        while !self.is_complete() {
            let deadline = self.pings.borrow_mut().next_deadline(Instant::now());
            sleep_until(deadline).await;
            self.print_overdue()?;
        }
        Ok(())
    }

    /// Whether a node is the reason that no reply has come.
    async fn finds_node(&self) -> bool {
        let is_unanswered = self.pings.borrow().received == 0;
        is_unanswered
            && is_node(&self.peer_addr.addr, &self.args.peer.identity, self.timeouts).await
    }

    /// Returns only if the first three pings are lost because of a node. Over datagrams, nothing else would
    /// end a run without a count.
    async fn find_node_early(&self) {
        sleep_until(Instant::now() + 2 * self.args.interval + self.timeouts.read).await;
        if self.args.count.is_some_and(|count| count <= 3) || !self.finds_node().await {
            pending().await
        }
    }

    fn print_node(&self) -> Result<ExitCode> {
        let addr = &self.peer_addr;
        output::line(format_args!("a node answers at {addr}"))?;
        output::note(format_args!(
            "a node returns no messages of strangers; to test the route from a running node, run \
             `rumormill ping NAME` there, or `rumormill ping {addr} --admin SOCKET`"
        ));
        Ok(ExitCode::SUCCESS)
    }

    fn has_more_to_send(&self) -> bool {
        self.args.count.is_none_or(|count| self.pings.borrow().sent < count)
    }

    fn is_complete(&self) -> bool {
        !self.has_more_to_send() && self.pings.borrow_mut().are_settled()
    }

    fn print_reply(&self, message: &[u8], now: Instant) -> Result<()> {
        let len = message.len();
        let addr = &self.peer_addr.addr;
        let number = probe::number(message, self.args.size).unwrap_or_default();
        let Some(reply) = self.pings.borrow_mut().on_reply(number, now) else {
            output::note(format_args!("{addr} sent {len} bytes that are no reply"));
            return Ok(());
        };
        let PingReply { time, kind } = reply;
        let remark = match kind {
            ReplyKind::Duplicate => " (duplicate)",
            ReplyKind::Late => " (late)",
            ReplyKind::Timely => "",
        };
        let time = quantity::millis(time);
        output::line(format_args!("{len} bytes from {addr}: seq={number} time={time} ms{remark}"))
    }

    fn print_overdue(&self) -> Result<()> {
        let now = Instant::now();
        while let Some(number) = self.pings.borrow_mut().overdue(now) {
            let wait = self.timeouts.read;
            output::line(format_args!("no reply to seq={number} within {wait:?}"))?;
        }
        Ok(())
    }

    /// Prints the error that ended the conn, so that the summary can follow. An error of standard
    /// output is returned.
    fn explain(&self, error: Error) -> Result<()> {
        match error {
            Error::Output { .. } => Err(error),
            _ => {
                let addr = &self.peer_addr.addr;
                output::note(format_args!("{addr} ended: {}", error.text()));
                Ok(())
            }
        }
    }
}

/// A build without endpoints cannot find that out.
#[cfg(not(feature = "endpoint"))]
#[expect(clippy::unused_async, reason = "it stands in for a function that waits")]
async fn is_node(
    _: &rumormill_transport_api::Addr,
    _: &super::identity::Identity,
    _: Timeouts,
) -> bool {
    false
}

//! Pings over bare conns and between nodes: their peer, their replies, and their summary.

use std::{
    collections::VecDeque,
    fmt::{self, Display},
    process::ExitCode,
    str::FromStr,
    time::Duration,
};

use rumormill_primitives::Histogram;
use rumormill_transport_api::{self as api, Addr, NodeId};
use tokio::time::Instant;

use crate::{
    Result,
    output::{self, quantity},
};

/// `ADDR`, or `NODEID@ADDR`.
#[derive(Clone, Debug)]
pub(crate) struct PeerAddr {
    pub(super) node: Option<NodeId>,
    pub(super) addr: Addr,
}

impl Display for PeerAddr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(node) = self.node {
            write!(f, "{node}@")?;
        }
        self.addr.fmt(f)
    }
}

impl FromStr for PeerAddr {
    type Err = api::Error;

    fn from_str(text: &str) -> api::Result<Self> {
        match text.split_once('@') {
            // After the scheme, an '@' is part of the address. No id has a colon, but a password follows one.
            Some((node, addr)) if !node.contains(':') => {
                Ok(Self { node: Some(node.parse()?), addr: addr.parse()? })
            }
            _ => Ok(Self { node: None, addr: text.parse()? }),
        }
    }
}

/// The pings that were sent, by number from 1, and their replies.
///
/// It remembers the last [`MAX_RECENT`] pings. A reply to an older one counts as a reply to none.
#[derive(Debug)]
pub(super) struct Pings {
    wait: Duration,
    recent: VecDeque<Ping>,
    /// All pings below this number have a reply, or are overdue.
    settled: u64,
    pub(super) sent: u64,
    pub(super) received: u64,
    pub(super) duplicates: u64,
    pub(super) times: Histogram,
}

/// Which node to ping, how often, and with which messages.
#[cfg(feature = "endpoint")]
pub(super) struct PingOptions {
    pub(super) peer_addr: PeerAddr,
    pub(super) count: Option<u64>,
    pub(super) interval: Duration,
    pub(super) size: usize,
    pub(super) wait: Duration,
}

#[derive(Clone, Copy, Debug)]
struct Ping {
    at: Instant,
    state: PingState,
}

#[derive(Clone, Copy, Debug)]
enum PingState {
    Answered,
    Overdue,
    Waiting,
}

/// The reply to a ping.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PingReply {
    pub(super) time: Duration,
    pub(super) kind: ReplyKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReplyKind {
    Duplicate,
    Late,
    Timely,
}

impl Pings {
    /// Waits for each reply for `wait`.
    pub(super) fn new(wait: Duration) -> Self {
        let recent = VecDeque::new();
        let times = Histogram::default();
        Self { wait, recent, settled: 1, sent: 0, received: 0, duplicates: 0, times }
    }

    /// Counts a ping that is sent now, and returns its number.
    pub(super) fn on_sent(&mut self, now: Instant) -> u64 {
        if self.recent.len() == MAX_RECENT {
            self.recent.pop_front();
        }
        self.recent.push_back(Ping { at: now, state: PingState::Waiting });
        self.sent += 1;
        self.settled = self.settled.max(self.oldest());
        self.sent
    }

    /// Counts a reply. Returns `None` if there is no such ping.
    pub(super) fn on_reply(&mut self, number: u64, now: Instant) -> Option<PingReply> {
        let ping = self.ping(number)?;
        let time = now - ping.at;
        let state = ping.state;
        ping.state = PingState::Answered;
        let kind = match state {
            PingState::Answered => ReplyKind::Duplicate,
            PingState::Overdue => ReplyKind::Late,
            PingState::Waiting => ReplyKind::Timely,
        };
        match kind {
            ReplyKind::Duplicate => self.duplicates += 1,
            ReplyKind::Late | ReplyKind::Timely => {
                self.received += 1;
                self.times.record(time);
            }
        }
        Some(PingReply { time, kind })
    }

    /// Returns the next ping whose reply is overdue, each ping once.
    pub(super) fn overdue(&mut self, now: Instant) -> Option<u64> {
        let (number, deadline) = self.first_waiting()?;
        if now < deadline {
            return None;
        }
        self.ping(number)?.state = PingState::Overdue;
        Some(number)
    }

    /// Returns a time before which no reply is overdue.
    pub(super) fn next_deadline(&mut self, now: Instant) -> Instant {
        self.first_waiting().map_or(now + self.wait, |(_, deadline)| deadline)
    }

    /// Whether every ping has a reply or is overdue.
    pub(super) fn are_settled(&mut self) -> bool {
        self.first_waiting().is_none()
    }

    fn first_waiting(&mut self) -> Option<(u64, Instant)> {
        while let Some(ping) = self.ping(self.settled) {
            if matches!(ping.state, PingState::Waiting) {
                let at = ping.at;
                return Some((self.settled, at + self.wait));
            }
            self.settled += 1;
        }
        None
    }

    fn ping(&mut self, number: u64) -> Option<&mut Ping> {
        let index = number.checked_sub(self.oldest())?;
        self.recent.get_mut(usize::try_from(index).ok()?)
    }

    fn oldest(&self) -> u64 {
        self.sent + 1 - self.recent.len() as u64
    }
}

/// The summary of all pings.
pub(super) struct PingSummary<'a>(pub(super) &'a Pings);

impl PingSummary<'_> {
    /// Prints the summary, and returns the exit code.
    pub(super) fn print(&self, peer: &impl Display) -> Result<ExitCode> {
        let Self(pings) = self;
        let Pings { sent, received, duplicates, .. } = **pings;
        let loss = 100.0 * sent.saturating_sub(received) as f64 / sent.max(1) as f64;
        let doubled = if duplicates > 0 { format!(", {duplicates} duplicates") } else { "".into() };
        output::line(format_args!("--- {peer} ---"))?;
        output::line(format_args!("{sent} sent, {received} received{doubled}, {loss:.1}% lost"))?;
        if received == 0 {
            return Ok(ExitCode::FAILURE);
        }
        let times = &pings.times;
        let times = [times.min(), times.mean(), times.quantile(0.99), times.max()];
        let times = times.map(quantity::millis).join("/");
        output::line(format_args!("round trip min/avg/p99/max = {times} ms"))?;
        Ok(ExitCode::SUCCESS)
    }
}

/// Pings that are remembered, in 2 MiB at most.
pub(super) const MAX_RECENT: usize = 1 << 16;

#[cfg(test)]
mod tests {
    use super::*;

    const WAIT: Duration = Duration::from_secs(1);

    fn after(start: Instant, millis: u64) -> Instant {
        start + Duration::from_millis(millis)
    }

    #[test]
    fn replies_are_matched_by_number() {
        let (mut pings, start) = (Pings::new(WAIT), Instant::now());
        assert_eq!((pings.on_sent(start), pings.on_sent(after(start, 10))), (1, 2));
        let reply = |time, kind| Some(PingReply { time: Duration::from_millis(time), kind });
        assert_eq!(pings.on_reply(2, after(start, 30)), reply(20, ReplyKind::Timely));
        assert_eq!(pings.on_reply(2, after(start, 40)), reply(30, ReplyKind::Duplicate));
        assert_eq!(pings.overdue(after(start, 999)), None);
        assert_eq!(pings.next_deadline(start), after(start, 1000));
        assert!(!pings.are_settled());
        assert_eq!(pings.overdue(after(start, 1000)), Some(1));
        assert_eq!(pings.overdue(after(start, 9000)), None);
        assert!(pings.are_settled());
        assert_eq!(pings.on_reply(1, after(start, 1500)), reply(1500, ReplyKind::Late));
        assert_eq!((pings.sent, pings.received, pings.duplicates), (2, 2, 1));
    }

    #[test]
    fn replies_to_unknown_pings_are_ignored() {
        let mut pings = Pings::new(WAIT);
        pings.on_sent(Instant::now());
        for number in [0, 2, u64::MAX] {
            assert_eq!(pings.on_reply(number, Instant::now()), None);
        }
    }

    #[test]
    fn the_oldest_pings_are_forgotten() {
        let (mut pings, start) = (Pings::new(WAIT), Instant::now());
        let numbers: Vec<u64> = (0..=MAX_RECENT).map(|_| pings.on_sent(start)).collect();
        assert_eq!(numbers.last(), Some(&(MAX_RECENT as u64 + 1)));
        assert_eq!(pings.recent.len(), MAX_RECENT);
        assert_eq!(pings.on_reply(1, start), None);
        assert!(pings.on_reply(2, start).is_some());
        assert_eq!(pings.overdue(start + WAIT), Some(3));
    }

    #[test]
    fn a_node_id_before_the_address_is_optional() {
        let node = NodeId([7; 32]);
        let peer_addr: PeerAddr = format!("{node}@tcp://127.0.0.1:1").parse().unwrap();
        assert_eq!(
            (peer_addr.node, peer_addr.addr.to_string()),
            (Some(node), "tcp://127.0.0.1:1".into())
        );
        assert_eq!(peer_addr.to_string(), format!("{node}@tcp://127.0.0.1:1"));
        let peer_addr: PeerAddr = "unix:///run/a@b.sock".parse().unwrap();
        assert_eq!((peer_addr.node, peer_addr.to_string()), (None, "unix:///run/a@b.sock".into()));
        for wrong in ["", "@", "@tcp://x:1", "node1qqq@tcp://x:1", "tcp@127.0.0.1"] {
            assert!(wrong.parse::<PeerAddr>().is_err(), "{wrong}");
        }
    }
}

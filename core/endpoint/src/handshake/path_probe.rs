//! Tests whether a new stream carries large packets in both directions, before either side uses it.
//!
//! A handshake has only small packets, so it passes a path with a wrong MTU. A dialer that doubts the path sends a
//! probe between the listener's answer and its own confirmation, and the listener sends one back. The answer has just
//! shown that the peer is awake and that small packets pass.
//!
//! The probe is no part of the key exchange.

use std::time::Duration;

use bytes::Bytes;
use rumormill_transport_api::NodeId;
use tokio::time::Instant;
use tracing::debug;

use super::conn::{HandshakeConn, HandshakeError, HandshakeResult, rejected};
use crate::{
    frame::{VERSION, padding::padding},
    handshake::goal::Goal,
    peer::{Peer, route::health::Probe},
    session::exchange::KeyAnswer,
    stats::Rejected,
};

impl HandshakeConn<'_> {
    /// Sends a probe and waits for the reply, if the dial needs one and the listener can answer it. Returns the time
    /// that this has taken.
    pub(super) async fn probe_path(
        &mut self,
        peer: &Peer,
        answer: &KeyAnswer,
    ) -> HandshakeResult<Duration> {
        let max_frame = self.info.caps.max_message.min(answer.claim.max_frame as usize);
        let is_possible = !self.is_lossy() && max_frame >= PROBE_LEN;
        if self.probe == Probe::None || !is_possible || self.goal.is_obsolete() {
            return Ok(Duration::ZERO);
        }
        let round_trip = self.began.elapsed();
        let max_round_trip = match self.goal {
            Goal::BetterRoute { .. } => MAX_ROUND_TRIP,
            // A stalled conn would time out before its replacement is there.
            Goal::AnyRoute | Goal::Replacement { .. } => {
                MAX_ROUND_TRIP.min(self.min_probe_timeout())
            }
        };
        if peer.status().round_trip.unwrap_or(round_trip) > max_round_trip {
            debug!("the path is too long for a probe");
            return Ok(Duration::ZERO);
        }
        let sent = Instant::now();
        let deadline = sent + MAX_PROBE_TIMEOUT;
        let mut due = deadline;
        if self.probe == Probe::Urgent {
            let timeout = self.min_probe_timeout() + round_trip * ROUND_TRIPS;
            due = deadline.min(sent + timeout);
            // If the probe is lost, a dial with small packets follows.
            peer.expect_stream_until(due + timeout / 2);
        }
        self.send(stream_probe(0), deadline).await?;
        let mut reply = self.next(due).await;
        let is_busy = || peer.backlog_moved_at() >= Some(sent) || self.goal.is_obsolete();
        if matches!(reply, Err(HandshakeError::Silent)) && is_busy() {
            debug!("a path probe is late, but the link or the peer is busy");
            reply = self.next(deadline).await;
        }
        let reply = match reply {
            // If the old conn has answered meanwhile, the peer is only busy.
            Err(HandshakeError::Silent) if !self.goal.is_obsolete() => {
                return Err(HandshakeError::ProbeLost);
            }
            reply => reply?,
        };
        if !is_probe(&reply) {
            return rejected(Rejected::Unexpected);
        }
        debug!("a path probe has passed");
        self.has_passed_probe = true;
        Ok(sent.elapsed())
    }

    /// Notes that a node has begun the handshake of a stream, in which it may probe the path.
    pub(super) fn expect_stream_of(&self, node: NodeId) {
        if let Some(peer) = self.endpoint.peer(node).filter(|_| !self.is_lossy()) {
            peer.expect_stream_until(Instant::now() + 2 * self.min_probe_timeout());
        }
    }

    fn min_probe_timeout(&self) -> Duration {
        let slowdown = self.endpoint.shared.restraint().slowdown;
        self.endpoint.config.timeouts.read * TIMEOUT_PERCENT / 100 * slowdown
    }
}

pub(super) fn is_probe(message: &[u8]) -> bool {
    message.len() == PROBE_LEN && message.starts_with(&[VERSION, KIND])
}

/// Returns the probe for a stream with this number.
pub(super) fn stream_probe(number: u64) -> Bytes {
    let mut probe = vec![VERSION, KIND];
    probe.extend(padding(number, PROBE_LEN - probe.len()));
    probe.into()
}

/// Returns the probe for datagrams with this number and length.
pub(super) fn datagram_probe(number: u16, len: usize) -> Bytes {
    let mut probe = [[VERSION, KIND], number.to_le_bytes()].concat();
    probe.extend(padding(number.into(), len.saturating_sub(probe.len())));
    probe.into()
}

/// Returns the number of a probe for datagrams; `None` for another message.
pub(super) fn number_of_probe(message: &[u8]) -> Option<u16> {
    match *message {
        [VERSION, KIND, low] => Some(low.into()),
        [VERSION, KIND, low, high, ..] => Some(u16::from_le_bytes([low, high])),
        _ => None,
    }
}

/// It fills a jumbo frame, and fits the first congestion window of TCP.
pub(crate) const PROBE_LEN: usize = 9000;
const KIND: u8 = 10;
/// The reply to an urgent probe may take so much of the read timeout, and so many round trips. That allows for a retransmission.
const TIMEOUT_PERCENT: u32 = 10;
const ROUND_TRIPS: u32 = 4;
/// Any other reply may take this long. The listener gives up a handshake after 5 s, so a slower path is not probed.
pub(crate) const MAX_PROBE_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_ROUND_TRIP: Duration = Duration::from_secs(1);

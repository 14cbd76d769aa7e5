//! A handshake that only measures its path, and ends before its confirmation.
//!
//! A peer takes a confirmed conn for the successor of the one in use. Before that, both sides have checked each
//! other's claims and tickets, and the listener echoes [probes](super::path_probe), but it has changed no state.

use std::time::Duration;

use rumormill_transport_api::{Addr, NodeId};
use tokio::time::Instant;
use tracing::debug;

use super::{
    conn::{HandshakeConn, HandshakeError, HandshakeResult, ListenerReply, rejected},
    datagram_probes::{Loss, Probes},
    initiator::{MAX_HELLOS, check_room, dial_error},
    path_probe::{
        MAX_PROBE_TIMEOUT, PROBE_LEN, datagram_probe, is_probe, number_of_probe, stream_probe,
    },
    required_packet,
};
use crate::{
    error::Error,
    handshake_message::{HandshakeMessage, PeerClaims},
    stats::Rejected,
};

/// What a trial has measured.
#[derive(Debug)]
pub(crate) struct Trial {
    /// The node that the listener claims to be.
    pub(crate) node: NodeId,
    /// How long its answer has taken, which includes a part of its key exchange.
    pub(crate) answer_time: Duration,
    /// The shortest time from a probe to its echo.
    pub(crate) round_trip: Option<Duration>,
    /// Whether a probe that fills packets has come back; `None` if the frames of a stream are too short for one.
    pub(crate) carries_long: Option<bool>,
    /// The small datagrams that have not come back.
    pub(crate) loss: Option<Loss>,
}

/// Runs a trial with the node that was dialled at `addr`. It must be `expected` if that is given. Over
/// datagrams, it sends these `probes`.
pub(crate) async fn run(
    mut conn: HandshakeConn<'_>,
    addr: &Addr,
    expected: Option<NodeId>,
    probes: Probes,
    deadline: Instant,
) -> Result<Trial, Error> {
    check_room(&conn, addr)?;
    let trial = conn.run_trial(expected, probes, deadline).await;
    let after = conn.endpoint.config.timeouts.dial;
    trial.map_err(|error| dial_error(addr, conn.with_refusal(error), after))
}

impl HandshakeConn<'_> {
    async fn run_trial(
        &mut self,
        expected: Option<NodeId>,
        probes: Probes,
        deadline: Instant,
    ) -> HandshakeResult<Trial> {
        let (claim, answer_time) = self.exchange_claims(deadline).await?;
        self.check(&claim)?;
        let node = claim.party.node;
        if expected.is_some_and(|expected| expected != node) {
            return rejected(Rejected::Unproven);
        }
        let mut trial =
            Trial { node, answer_time, round_trip: None, carries_long: None, loss: None };
        if probes.is_empty() {
            return Ok(trial);
        }
        let max_frame = self.info.caps.max_message.min(claim.max_frame as usize);
        if self.is_lossy() {
            let len = required_packet(&self.info, &self.writer).min(max_frame).min(PROBE_LEN);
            let probes = self.probe_datagrams(probes, len).await?;
            trial.round_trip = probes.round_trip();
            trial.carries_long = Some(probes.has_large_echo());
            trial.loss = Some(probes.loss());
        } else if max_frame >= PROBE_LEN {
            self.probe_stream(&mut trial).await?;
        }
        Ok(trial)
    }

    /// Returns the claims of the listener, and how long its answer has taken.
    async fn exchange_claims(
        &mut self,
        deadline: Instant,
    ) -> HandshakeResult<(PeerClaims, Duration)> {
        let mut hello = self.new_hello();
        let is_reply = |conn: &Self, reply: &ListenerReply| conn.is_reply_to(reply, &conn.nonce);
        for _ in 0..MAX_HELLOS {
            let sent = Instant::now();
            match self.send_hello(self.encode_hello(&hello), deadline, is_reply).await?.1 {
                ListenerReply::Key(answer) => {
                    self.check_offer(answer.offer())?;
                    return Ok((answer.claim, sent.elapsed()));
                }
                ListenerReply::Message(HandshakeMessage::Answer(reply)) => {
                    self.check_unencrypted()?;
                    return Ok((reply.claim, sent.elapsed()));
                }
                ListenerReply::Message(HandshakeMessage::Challenge(challenge)) => {
                    hello.cookie = Some(challenge.cookie);
                }
                ListenerReply::Message(_) => return rejected(Rejected::Unexpected),
            }
        }
        Err(HandshakeError::Silent)
    }

    async fn probe_stream(&mut self, trial: &mut Trial) -> HandshakeResult<()> {
        let deadline = Instant::now() + MAX_PROBE_TIMEOUT;
        trial.carries_long = Some(false);
        for number in 0..STREAM_PROBES {
            let sent = Instant::now();
            self.send(stream_probe(number), deadline).await?;
            match self.next(deadline).await {
                Err(HandshakeError::Silent) => break,
                Err(error) => return Err(error),
                Ok(reply) if !is_probe(&reply) => return rejected(Rejected::Unexpected),
                Ok(_) => (),
            }
            trial.carries_long = Some(true);
            trial.round_trip = Some(sent.elapsed().min(trial.round_trip.unwrap_or(Duration::MAX)));
        }
        Ok(())
    }

    /// Sends the probes of a sample, of which the large ones have `large_len` bytes.
    async fn probe_datagrams(
        &mut self,
        mut probes: Probes,
        large_len: usize,
    ) -> HandshakeResult<Probes> {
        while let Some((number, is_large)) = probes.next(Instant::now()) {
            let probe = datagram_probe(number, if is_large { large_len } else { 0 });
            self.send(probe, Instant::now() + MAX_PROBE_TIMEOUT).await?;
            if !probes.is_at_end_of_burst() {
                continue;
            }
            self.read_echoes(&mut probes, BURST_TIMEOUT, |probes| probes.in_flight() == 0).await?;
            // The queue of a listener that pauses would overflow, which looks like a loss.
            let has_room = |probes: &Probes| probes.in_flight() < MAX_IN_FLIGHT;
            self.read_echoes(&mut probes, ECHO_TIMEOUT, has_room).await?;
            if !has_room(&probes) {
                debug!("the listener echoes no more probes");
                return Ok(probes);
            }
        }
        self.read_echoes(&mut probes, ECHO_TIMEOUT, Probes::has_echo_of_last_burst).await?;
        let reordering = ECHO_TIMEOUT.min(MIN_REORDER_TIMEOUT + 2 * probes.slowest());
        self.read_echoes(&mut probes, reordering, Probes::has_all_echoes).await?;
        Ok(probes)
    }

    /// Reads until `is_enough`, or for `timeout`.
    async fn read_echoes(
        &mut self,
        probes: &mut Probes,
        timeout: Duration,
        is_enough: impl Fn(&Probes) -> bool,
    ) -> HandshakeResult<()> {
        let deadline = Instant::now() + timeout;
        while !is_enough(probes) {
            let echo = match self.next(deadline).await {
                Err(HandshakeError::Silent) => break,
                echo => echo?,
            };
            // Anything else is a late message of the handshake.
            if let Some(number) = number_of_probe(&echo) {
                probes.on_echo(number, Instant::now());
            }
        }
        Ok(())
    }
}

/// The first one may wait for the congestion window, or for the listener's key exchange.
const STREAM_PROBES: u64 = 2;
/// After each burst, the next probes wait for its echo, or for this time.
const BURST_TIMEOUT: Duration = Duration::from_millis(10);
const MAX_IN_FLIGHT: usize = 128;
/// A trial ends if no echo comes for this long.
const ECHO_TIMEOUT: Duration = Duration::from_secs(2);
/// An echo that later ones have overtaken by this time and twice the longest round trip counts as lost.
const MIN_REORDER_TIMEOUT: Duration = Duration::from_millis(50);

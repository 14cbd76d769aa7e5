//! A handshake that only measures its path, and ends before its confirmation.
//!
//! A peer takes a confirmed conn for the successor of the one in use. Before that, both sides have checked each
//! other's claims and tickets, and the listener echoes [probes](super::path_probe), but it has changed no state.

use std::time::Duration;

use bytes::Bytes;
use rumormill_transport_api::{Addr, NodeId};
use tokio::time::Instant;

use super::{
    conn::{HandshakeConn, HandshakeError, HandshakeResult, ListenerReply, rejected},
    initiator::{MAX_HELLOS, check_room, dial_error},
    path_probe::{MAX_PROBE_TIMEOUT, PROBE, PROBE_LEN, datagram_probe, is_probe, number_of_probe},
    required_packet,
};
use crate::{
    error::dial::DialError,
    features::Features,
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
    /// Whether a probe that fills packets has come back; `None` if the listener echoes none.
    pub(crate) carries_long: Option<bool>,
    /// The share of small datagrams that have not come back.
    pub(crate) loss: Option<f64>,
}

/// Runs a trial with the node that was dialled at `addr`. It must be `expected` if that is given.
pub(crate) async fn run(
    mut conn: HandshakeConn<'_>,
    addr: &Addr,
    expected: Option<NodeId>,
    deadline: Instant,
) -> Result<Trial, DialError> {
    check_room(&conn, addr)?;
    let trial = conn.run_trial(expected, deadline).await;
    let after = conn.endpoint.config.timeouts.dial;
    trial.map_err(|error| dial_error(addr, conn.with_refusal(error), after))
}

impl Trial {
    fn on_echo(&mut self, sent: Instant) {
        self.round_trip = Some(sent.elapsed().min(self.round_trip.unwrap_or(Duration::MAX)));
    }
}

impl HandshakeConn<'_> {
    async fn run_trial(
        &mut self,
        expected: Option<NodeId>,
        deadline: Instant,
    ) -> HandshakeResult<Trial> {
        let (claim, offered, answer_time) = self.exchange_claims(deadline).await?;
        self.check(&claim)?;
        let node = claim.party.node;
        if expected.is_some_and(|expected| expected != node) {
            return rejected(Rejected::Unproven);
        }
        // Without a key exchange, the offer would follow the confirmation.
        let features = offered.or_else(|| self.endpoint.peer(node)?.features()).unwrap_or_default();
        let features = self.endpoint.unmasked(features);
        let mut trial =
            Trial { node, answer_time, round_trip: None, carries_long: None, loss: None };
        let max_frame = self.info.caps.max_message.min(claim.max_frame as usize);
        if self.is_lossy() && features.contains(Features::DATAGRAM_PROBES) {
            let len =
                required_packet(&self.info, &self.writer, features).min(max_frame).min(PROBE_LEN);
            self.probe_datagrams(len, &mut trial).await?;
        } else if !self.is_lossy()
            && features.contains(Features::PATH_PROBES)
            && max_frame >= PROBE_LEN
        {
            self.probe_stream(&mut trial).await?;
        }
        Ok(trial)
    }

    /// Returns the claims and the features of the listener, and how long its answer has taken.
    async fn exchange_claims(
        &mut self,
        deadline: Instant,
    ) -> HandshakeResult<(PeerClaims, Option<Features>, Duration)> {
        let mut hello = self.new_hello();
        let is_reply = |conn: &Self, reply: &ListenerReply| conn.is_reply_to(reply, &conn.nonce);
        for _ in 0..MAX_HELLOS {
            let sent = Instant::now();
            match self.send_hello(self.encode_hello(&hello), deadline, is_reply).await?.1 {
                ListenerReply::Key(answer) => {
                    let offer = answer.offer();
                    self.check_offer(offer)?;
                    return Ok((answer.claim, Some(offer.features), sent.elapsed()));
                }
                ListenerReply::Message(HandshakeMessage::Answer(reply)) => {
                    self.check_unencrypted()?;
                    return Ok((reply.claim, None, sent.elapsed()));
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
        for _ in 0..STREAM_PROBES {
            let sent = Instant::now();
            self.send(Bytes::from_static(&PROBE), deadline).await?;
            match self.next(deadline).await {
                Err(HandshakeError::Silent) => break,
                Err(error) => return Err(error),
                Ok(reply) if !is_probe(&reply) => return rejected(Rejected::Unexpected),
                Ok(_) => (),
            }
            trial.carries_long = Some(true);
            trial.on_echo(sent);
        }
        Ok(())
    }

    /// Sends many small probes, and among them a few of `long_len` bytes.
    async fn probe_datagrams(&mut self, long_len: usize, trial: &mut Trial) -> HandshakeResult<()> {
        // When each probe was sent, until it is back.
        let mut in_flight = Vec::new();
        for number in 0..DATAGRAM_PROBES {
            let probe = datagram_probe(number, if is_long(number) { long_len } else { 0 });
            self.send(probe, Instant::now() + MAX_PROBE_TIMEOUT).await?;
            in_flight.push(Some(Instant::now()));
            if in_flight.len() % MAX_BURST == 0 {
                self.read_echoes(&mut in_flight, BURST_TIMEOUT, trial).await?;
            }
        }
        self.read_echoes(&mut in_flight, ECHO_TIMEOUT, trial).await?;
        let share_lost = |of_long: bool| {
            let probes = (0..).zip(&in_flight).filter(|(number, _)| is_long(*number) == of_long);
            let lost = probes.clone().filter(|(_, sent)| sent.is_some()).count();
            lost as f64 / probes.count() as f64
        };
        trial.carries_long = Some(share_lost(true) < 1.0);
        trial.loss = Some(share_lost(false));
        Ok(())
    }

    /// Reads until all probes are back, or for `timeout`.
    async fn read_echoes(
        &mut self,
        in_flight: &mut [Option<Instant>],
        timeout: Duration,
        trial: &mut Trial,
    ) -> HandshakeResult<()> {
        let deadline = Instant::now() + timeout;
        while in_flight.iter().any(Option::is_some) {
            let echo = match self.next(deadline).await {
                Err(HandshakeError::Silent) => break,
                echo => echo?,
            };
            // Anything else is a duplicate, or a late message of the handshake.
            let probe =
                number_of_probe(&echo).and_then(|number| in_flight.get_mut(usize::from(number)));
            if let Some(sent) = probe.and_then(Option::take) {
                trial.on_echo(sent);
            }
        }
        Ok(())
    }
}

fn is_long(number: u8) -> bool {
    number % 32 == 16
}

/// The first one may wait for the congestion window, or for the listener's key exchange.
const STREAM_PROBES: usize = 2;
/// Enough to tell 10 % loss from none, and within the bytes that a listener takes in a handshake.
const DATAGRAM_PROBES: u8 = 128;
/// After so many probes, the next ones wait for their echoes, or for this time.
const MAX_BURST: usize = 8;
const BURST_TIMEOUT: Duration = Duration::from_millis(10);
/// A later echo counts as lost.
const ECHO_TIMEOUT: Duration = Duration::from_secs(2);

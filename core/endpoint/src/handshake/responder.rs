//! The listener's side of a handshake.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_transport_api::{AnyConn, IpProtocol};
use tokio::time::{Instant, timeout_at};
use tracing::{Instrument, debug, debug_span, trace};

use super::{
    Established, HandshakeData, check_expected, confirms,
    conn::{Claimed, HandshakeConn, HandshakeError, HandshakeResult, parse_message, rejected},
    offer_in,
    path_probe::{is_probe, number_of_probe},
};
use crate::{
    features::Features,
    frame::{Frame, Lane, fragment::is_fragment},
    handshake::LastFlight,
    handshake_message::{
        HandshakeMessage, Hello, HelloReply, Nonce, StatelessReset, offer::asks_for_offer,
        reset_token,
    },
    limits::accept::source_of,
    peer::{Peer, session::Session},
    session::{
        EncryptedHead, Sequence,
        exchange::{Confirmed, ExchangeError, ListenerExchange, is_marked, is_message},
    },
    shared::inner::EndpointInner,
    stats::Rejected,
};

/// A Hello that was replied to, but not confirmed yet.
struct PendingHandshake {
    hello: Hello,
    expires: Option<Instant>,
    session: Arc<Session>,
    reply: Bytes,
    /// The exchange of a session key; `None` if the dialer can do none.
    exchange: Option<ListenerExchange>,
    /// Whether the Hello has had another answer before, in a handshake that has timed out.
    is_repeated: bool,
}

/// What has authenticated the dialer.
enum DialerProof {
    /// A frame that signs the challenge.
    Frame(Frame),
    /// The confirmation of an exchange, as it has arrived.
    Exchange(Confirmed, Bytes),
}

/// Runs the handshake with a node that has dialled. Returns the conn, and the lane of the dialer's
/// confirmation; `None` if the handshake has failed or the endpoint is closed.
///
/// Not cancel-safe: dropping the future drops the conn.
pub(crate) async fn respond(
    endpoint: &EndpointInner,
    conn: AnyConn,
) -> Option<(Lane, Established)> {
    // A peer that is not authenticated yet must not delay the close.
    let established = tokio::select! {
        biased;
        () = endpoint.tasks.closed() => None,
        established = authenticate_dialer(endpoint, conn) => established,
    };
    if established.is_none() {
        endpoint.counters.links.ended.add(1);
    }
    established
}

async fn authenticate_dialer(
    endpoint: &EndpointInner,
    conn: AnyConn,
) -> Option<(Lane, Established)> {
    let crowded = |limit| {
        endpoint.refusal_log.crowded(&conn.info.remote, limit, Instant::now());
        endpoint.counters.rejected(Rejected::Crowded);
    };
    let source = source_of(&conn.info.remote, &endpoint.registry);
    let Some(mut accept_permit) = endpoint.accept_limiter.try_acquire(source, Instant::now())
    else {
        crowded("its source has too many, or has sent forged frames");
        return None;
    };
    let Some(permit) = endpoint.conn_limiter.try_acquire_for_handshake() else {
        crowded("max_conns are open");
        return None;
    };
    let mut conn = HandshakeConn::new(endpoint, conn);
    let span = debug_span!("handshake", from = %conn.info.remote);
    let deadline = Instant::now() + HANDSHAKE_TIMEOUT * endpoint.shared.restraint().slowdown;
    let error = match conn.run_responder(None, deadline).instrument(span).await {
        Ok(data) => {
            let node = data.peer.node();
            let from = &conn.info.remote;
            debug!(%node, %from, lane = ?data.lane, "the dialer is authenticated");
            accept_permit.mark_authenticated();
            return Some((data.lane, conn.into_established(data, (permit, Some(accept_permit)))));
        }
        Err(error) => conn.with_refusal(error),
    };
    let why = match &error {
        HandshakeError::Silent
        | HandshakeError::Ended
        | HandshakeError::LocalFault(_)
        | HandshakeError::CertificateRefused(_)
        | HandshakeError::NoListener
        | HandshakeError::ProbeLost
        | HandshakeError::Tls
        | HandshakeError::Forgotten => {
            trace!(from = %conn.info.remote, "the dialer did not complete the handshake");
            return None;
        }
        HandshakeError::Refused(refusal) => {
            endpoint.refusal_log.refused_by(&conn.info.remote, refusal, Instant::now());
            return None;
        }
        HandshakeError::Classical | HandshakeError::Denied(..) | HandshakeError::Outdated => {
            Rejected::Denied
        }
        HandshakeError::SmallFrames => Rejected::Malformed,
        HandshakeError::Unencrypted => Rejected::Unsigned,
        HandshakeError::NoRoom(_) => Rejected::Crowded,
        HandshakeError::Rejected(why) => *why,
    };
    if why == Rejected::Forged && !conn.is_lossy() {
        accept_permit.count_forgery(Instant::now());
    }
    endpoint.counters.rejected(why);
    debug!(from = %conn.info.remote, ?why, "rejected a dialer");
    conn.refuse(&error).await;
    None
}

impl HandshakeConn<'_> {
    /// Runs the listener's side.
    pub(super) async fn run_responder(
        &mut self,
        expected: Option<&Arc<Peer>>,
        deadline: Instant,
    ) -> HandshakeResult<HandshakeData> {
        let challenge = self.endpoint.new_nonce();
        self.nonce = challenge;
        let mut pending = None;
        loop {
            let whole = self.next_unless_evicted(deadline).await?;
            match self.on_message(whole, &mut pending, &challenge, deadline).await {
                Ok(Some(proof)) => {
                    return self.on_confirm(pending, proof, expected, deadline).await;
                }
                Ok(None) => (),
                Err(HandshakeError::Rejected(why)) if self.tolerates_errors(&pending) => {
                    trace!(?why, "ignored an invalid message");
                    self.endpoint.counters.rejected(why);
                }
                Err(error) => return Err(error),
            }
        }
    }

    async fn next_unless_evicted(&mut self, deadline: Instant) -> HandshakeResult<Bytes> {
        let Some(mut eviction) = self.eviction.take() else { return self.next(deadline).await };
        let whole = tokio::select! {
            biased;
            _ = &mut eviction => rejected(Rejected::Crowded),
            whole = self.next(deadline) => whole,
        };
        self.eviction = Some(eviction);
        whole
    }

    /// Whether the datagrams of the conn are plain UDP or local, so that a drop closes nothing.
    fn is_connectionless(&self) -> bool {
        let remote = self.endpoint.registry.describe_addr(&self.info.remote);
        let is_udp = remote.is_ok_and(|remote| {
            remote.ip_protocol() == Some(IpProtocol::Udp) && !remote.hosts().is_empty()
        });
        !self.info.caps.secure && (is_udp || self.info.caps.local_only)
    }

    /// Whether the conn continues after an invalid message: a genuine peer is at its other end, and
    /// an attacker may send in its name.
    fn tolerates_errors(&self, pending: &Option<PendingHandshake>) -> bool {
        self.is_lossy() && (pending.is_some() || self.dialled.is_some())
    }

    /// Handles a message of a dialer. Returns what confirms the handshake.
    async fn on_message(
        &mut self,
        whole: Bytes,
        pending: &mut Option<PendingHandshake>,
        challenge: &Nonce,
        deadline: Instant,
    ) -> HandshakeResult<Option<DialerProof>> {
        // The source of datagrams is validated by now. The limit on the bytes of a handshake bounds these replies.
        let is_probe =
            if self.is_lossy() { number_of_probe(&whole).is_some() } else { is_probe(&whole) };
        if pending.is_some() && is_probe {
            return self.send(whole, deadline).await.map(|()| None);
        }
        if let Some(message) = parse_message(&whole)? {
            let HandshakeMessage::Hello(hello) = message else {
                return rejected(Rejected::Unexpected);
            };
            return self
                .on_hello(hello, whole.len(), pending, challenge, deadline)
                .await
                .map(|()| None);
        }
        let Some(pending) = pending else {
            // A late datagram of a handshake that this side has given up, or of a conn that has ended.
            if is_message(&whole) || is_fragment(&whole) {
                return rejected(Rejected::Unexpected);
            }
            return self.send_reset(&whole, deadline).await.map(|()| None);
        };
        if let Some(exchange) = &mut pending.exchange {
            let endpoint = self.endpoint;
            let now = self.endpoint.config.clock.moment();
            let keys = (&endpoint.shared.key, pending.session.opener.peer());
            // Another conn may have agreed on a key since the Hello.
            let find = |tag| {
                let session = self.endpoint.peek_session(pending.session.theirs)?;
                session.keys.find(tag).filter(|known| known.is_usable(now))
            };
            return match exchange.on_message(&whole, keys, find, now) {
                Ok(Some(confirmed)) => Ok(Some(DialerProof::Exchange(confirmed, whole))),
                Ok(None) => rejected(Rejected::Unexpected),
                // The dialer has confirmed the first answer, whose key is gone.
                Err(ExchangeError::Forged) if pending.is_repeated => rejected(Rejected::Unexpected),
                Err(error) => Err(error.into()),
            };
        }
        let frame = parse_frame(whole)?;
        if confirms(&pending.session, &frame, challenge)? {
            Ok(Some(DialerProof::Frame(frame)))
        } else {
            rejected(Rejected::Unexpected)
        }
    }

    /// Replies to a Hello; over datagrams only if it has a valid cookie.
    async fn on_hello(
        &mut self,
        hello: Hello,
        len: usize,
        pending: &mut Option<PendingHandshake>,
        challenge: &Nonce,
        deadline: Instant,
    ) -> HandshakeResult<()> {
        if !self.is_lossy() && pending.is_some() {
            return rejected(Rejected::Unexpected);
        }
        if self.is_lossy()
            && let Some(challenge) = self.endpoint.shared.challenge(&self.info, &hello, len)
        {
            self.send(challenge.encode(0), deadline).await?;
            if self.tolerates_errors(pending) {
                return Ok(());
            }
            // The source address may be forged, so the conn is not kept. A genuine dialer repeats
            // its Hello, which it cannot do if the drop closes a connection of the transport.
            if self.is_connectionless() {
                return Err(HandshakeError::Silent);
            }
            self.eviction.get_or_insert_with(|| self.endpoint.accept_limiter.keep_unvalidated());
            return Ok(());
        }
        self.eviction = None;
        if let Some(pending) = pending.as_ref().filter(|pending| pending.hello.nonce == hello.nonce)
        {
            return self.send(pending.reply.clone(), deadline).await;
        }
        self.claimed = Some(Claimed { party: hello.claim.party, nonce: hello.nonce });
        let expires = self.check(&hello.claim)?;
        let session = self.endpoint.peek_session(hello.claim.party);
        let session = session.ok_or(HandshakeError::Rejected(Rejected::Forged))?;
        self.expect_stream_of(hello.claim.party.node);
        let (exchange, reply) = self.answer(&hello, &session, *challenge)?;
        self.send(reply.clone(), deadline).await?;
        let is_repeated = self.is_lossy() && !self.endpoint.answered_hellos.insert(hello.nonce);
        *pending = Some(PendingHandshake { hello, expires, session, reply, exchange, is_repeated });
        Ok(())
    }

    /// Returns the answer to a Hello, with a key for the exchange if both sides can do one. A marked
    /// nonce is never signed in a sealed frame, so no attacker can prevent the exchange.
    fn answer(
        &mut self,
        hello: &Hello,
        session: &Session,
        challenge: Nonce,
    ) -> HandshakeResult<(Option<ListenerExchange>, Bytes)> {
        let claim = self.claims();
        let nonce = hello.nonce;
        let endpoint = self.endpoint;
        if endpoint.has_session_keys() && is_marked(&nonce) {
            // A dialer that cannot read an offer has none either.
            if !asks_for_offer(&nonce) {
                return Err(HandshakeError::Outdated);
            }
            let known = session.keys.resumable(endpoint.config.clock.moment());
            let (exchange, answer) = ListenerExchange::answer(
                &endpoint.cluster,
                hello,
                (claim, self.offer()),
                known.as_deref(),
            );
            self.nonce = exchange.refusal_nonce();
            self.begin_exchange(&hello.claim);
            return Ok((Some(exchange), answer));
        }
        self.check_unencrypted()?;
        let answer = HandshakeMessage::Answer(HelloReply { claim, nonce, challenge });
        Ok((None, answer.encode(0)))
    }

    /// Completes the handshake after the dialer was authenticated by `proof`.
    async fn on_confirm(
        &mut self,
        pending: Option<PendingHandshake>,
        proof: DialerProof,
        expected: Option<&Arc<Peer>>,
        deadline: Instant,
    ) -> HandshakeResult<HandshakeData> {
        let Some(pending) = pending else { return Err(HandshakeError::Silent) };
        let PendingHandshake { hello, expires, session, .. } = pending;
        check_expected(expected, session.theirs.node)?;
        let offer = match &proof {
            DialerProof::Frame(frame) => offer_in(frame),
            DialerProof::Exchange(confirmed, _) => confirmed.offer,
        };
        self.check_offer(offer)?;
        self.check_max_frame(&hello.claim)?;
        // A new session would count as a restart of the member, and end the calls to it.
        if offer.features.contains(Features::IS_CLIENT)
            && self.endpoint.peer(session.theirs.node).is_some_and(|peer| peer.is_live_member())
        {
            return rejected(Rejected::Myself);
        }
        let turn = timeout_at(deadline, self.endpoint.turn_of(session.theirs, &hello.claim.ticket));
        self.turn = turn.await.map_err(|_| HandshakeError::Silent)?;
        // Signed frames are bound to no channel, so they could be replayed on another.
        let channel = offer.channel.filter(|_| matches!(proof, DialerProof::Exchange(..)));
        let (peer, session) = self.register_peer(session, expected, &hello.claim, channel)?;
        self.on_offer(&session, offer);
        let (lane, key, reply, confirm) = match proof {
            DialerProof::Frame(frame) => {
                let reply = self.confirm(&session, frame.lane, &hello.nonce);
                (frame.lane, None, reply, frame.whole().clone())
            }
            DialerProof::Exchange(Confirmed { lane, key, reply, transcript, .. }, confirm) => {
                self.sequence = Sequence::new(&transcript, self.info.caps.delivery);
                // The dialer may send frames as soon as it has the reply.
                session.keys.add(&key);
                (lane, Some(key), reply, confirm)
            }
        };
        self.send(reply.clone(), deadline).await?;
        let peer_max = hello.claim.max_frame;
        let hello = hello.nonce;
        let last_flight = self.is_lossy().then(|| {
            let confirm = self.parts(confirm).swap_remove(0);
            LastFlight { hello, confirm, reply: self.parts(reply) }
        });
        let dialer = peer.node();
        Ok(HandshakeData { peer, session, key, lane, dialer, peer_max, expires, last_flight })
    }

    /// Tells a peer that sends datagrams into a session that has ended to start a new handshake.
    async fn send_reset(&mut self, whole: &Bytes, deadline: Instant) -> HandshakeResult<()> {
        let stale = match EncryptedHead::parse(whole) {
            Ok(Some(head)) => reset_token(whole).map(|echo| StatelessReset { tag: head.key, echo }),
            _ => StatelessReset::to(&parse_frame(whole.clone())?),
        };
        if let Some(stale) = stale.filter(|_| self.is_lossy()) {
            self.send(HandshakeMessage::Stale(stale).encode(0), deadline).await?;
        }
        rejected(Rejected::Elsewhere)
    }
}

fn parse_frame(whole: Bytes) -> HandshakeResult<Frame> {
    Frame::parse(whole).map_err(|_| HandshakeError::Rejected(Rejected::Malformed))
}

/// How long a dialer may take to be authenticated.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

//! The dialer's side of a handshake.

use std::{sync::Arc, time::Duration};

use rumormill_pool::internal::{Permit, begin_confirming};
use rumormill_transport_api::{Addr, Delivery};
use tokio::{
    sync::MutexGuard,
    time::{Instant, timeout, timeout_at},
};
use tracing::{Instrument, debug, debug_span, trace};

use super::{
    Established, HandshakeData, check_expected,
    conn::{Claimed, HandshakeConn, HandshakeError, HandshakeResult, ListenerReply, rejected},
    is_confirmed, offer_in,
};
use crate::{
    admission::refusal::RefusalReason,
    error::{Error, NoPeer},
    frame::{Frame, Lane},
    handshake_message::{
        HandshakeMessage, Hello, MAX_HANDSHAKE_MESSAGE, Nonce,
        offer::{Offer, ask_for_offer},
    },
    peer::{Peer, conns::ConnRole, dialer::DialEvent, session::Session},
    session::{
        Sequence, SessionKey,
        exchange::{DialerExchange, KeyAnswer, is_marked},
    },
    shared::inner::EndpointInner,
    stats::Rejected,
};

/// Runs the handshake with the node that was dialled at `addr`. It must be `expected` if that is
/// given.
///
/// Not cancel-safe: dropping the future drops the conn.
pub(crate) async fn initiate(
    mut conn: HandshakeConn<'_>,
    permit: Permit,
    addr: &Addr,
    expected: Option<&Arc<Peer>>,
    lane: Lane,
    deadline: Instant,
) -> Result<Established, Error> {
    check_room(&conn, addr)?;
    let endpoint = conn.endpoint;
    let after = endpoint.config.timeouts.dial;
    conn.dialled = Some(addr.clone().without_options());
    let span = debug_span!("handshake", %addr, ?lane);
    let error = match conn.run_initiator(expected, lane, deadline).instrument(span).await {
        Ok(data) => {
            debug!(node = %data.peer.node(), %addr, ?lane, "the listener is authenticated");
            return Ok(conn.into_established(data, (permit, None)));
        }
        Err(error) => conn.with_refusal(error),
    };
    match &error {
        HandshakeError::Rejected(why) => endpoint.counters.rejected(*why),
        // Callers that join at an address log the error themselves.
        HandshakeError::Refused(refusal) if expected.is_some() => {
            endpoint.refusal_log.refused_by(addr, refusal, Instant::now());
        }
        _ => (),
    }
    conn.refuse(&error).await;
    Err(dial_error(addr, error, after))
}

/// Checks that the messages of a handshake fit the conn.
pub(super) fn check_room(conn: &HandshakeConn<'_>, addr: &Addr) -> Result<(), Error> {
    if conn.is_lossy() && conn.info.caps.max_message < MAX_HANDSHAKE_MESSAGE {
        return Err(Error::NoPeer { addr: addr.clone(), reason: NoPeer::SmallDatagrams });
    }
    Ok(())
}

/// Returns the error of a dial whose handshake has failed.
pub(super) fn dial_error(addr: &Addr, error: HandshakeError, after: Duration) -> Error {
    let addr = addr.clone();
    let reason = match error {
        HandshakeError::Silent => return Error::Timeout { addr, after },
        HandshakeError::Denied(node, why) => return Error::Denied { node, why },
        HandshakeError::NoRoom(error) => return error,
        HandshakeError::LocalFault(error) => return error.into(),
        HandshakeError::CertificateRefused(error) => return error.into(),
        HandshakeError::Ended => NoPeer::HungUp,
        HandshakeError::NoListener => NoPeer::NoListener,
        HandshakeError::ProbeLost => NoPeer::ProbeLost,
        HandshakeError::Tls => NoPeer::Tls,
        HandshakeError::Forgotten => NoPeer::Forgotten,
        HandshakeError::Classical => NoPeer::Classical,
        HandshakeError::Outdated => NoPeer::Outdated,
        HandshakeError::SmallFrames => NoPeer::SmallFrames,
        HandshakeError::Unencrypted => NoPeer::Unencrypted,
        HandshakeError::Refused(refusal) => match refusal.why {
            RefusalReason::OtherCluster => NoPeer::OtherCluster,
            RefusalReason::SameNode => NoPeer::OwnNode,
            RefusalReason::SameKey => NoPeer::SameKey,
            _ => return Error::Refused { addr, refusal },
        },
        HandshakeError::Rejected(Rejected::Cluster) => NoPeer::OtherCluster,
        HandshakeError::Rejected(Rejected::Myself) => NoPeer::OwnNode,
        HandshakeError::Rejected(Rejected::Unproven) => NoPeer::OtherNode,
        HandshakeError::Rejected(_) => NoPeer::OtherProtocol,
    };
    Error::NoPeer { addr, reason }
}

impl HandshakeConn<'_> {
    /// Runs the dialer's side.
    async fn run_initiator(
        &mut self,
        expected: Option<&Arc<Peer>>,
        lane: Lane,
        mut deadline: Instant,
    ) -> HandshakeResult<HandshakeData> {
        let mut hello = self.new_hello();
        let nonce = hello.nonce;
        let mut hellos = 0..MAX_HELLOS;
        let reply = loop {
            hellos.next().ok_or(HandshakeError::Silent)?;
            // Over datagrams, only the cookie shows that there is a listener.
            if let Some(peer) = expected.filter(|_| !self.is_lossy() || hello.cookie.is_some()) {
                peer.on_dial_event(DialEvent::Accepted);
            }
            let request = self.encode_hello(&hello);
            let is_reply = |conn: &Self, reply: &ListenerReply| conn.is_reply_to(reply, &nonce);
            let (whole, reply) = self.send_hello(request, deadline, is_reply).await?;
            // Delays of seconds end a conn of datagrams, and its three round trips would never fit one
            // timeout. The dials of a known peer have a second limit, of twice that.
            if let Some(peer) = expected.filter(|_| self.is_lossy()) {
                peer.on_dial_event(DialEvent::Extended);
                deadline = deadline.max(Instant::now() + self.endpoint.config.timeouts.dial);
            }
            let message = match reply {
                ListenerReply::Message(message) => message,
                ListenerReply::Key(answer) => {
                    return self.agree(expected, lane, &hello, &answer, deadline).await;
                }
            };
            match message {
                HandshakeMessage::Answer(reply) => break reply,
                HandshakeMessage::Challenge(challenge) => {
                    trace!("received a challenge");
                    hello.cookie = Some(challenge.cookie);
                }
                // Both sides have dialled at once, and their datagrams form a single conn.
                HandshakeMessage::Hello(theirs) => {
                    match self.endpoint.shared.challenge(&self.info, &theirs, whole.len()) {
                        Some(challenge) => self.send(challenge.encode(0), deadline).await?,
                        None => {
                            self.arrived.insert(0, whole);
                            return self.run_responder(expected, deadline).await;
                        }
                    }
                }
                HandshakeMessage::Stale(_) => return rejected(Rejected::Unexpected),
            }
        };
        let theirs = reply.claim.party;
        self.claimed = Some(Claimed { party: theirs, nonce: reply.challenge });
        let expires = self.check(&reply.claim)?;
        // From here on the listener expects frames.
        self.claimed = None;
        check_expected(expected, theirs.node)?;
        // Only a node that can agree on session keys marks its challenge. An attacker has replaced
        // its answer, or the nonce of this side, so that frames are not encrypted.
        if is_marked(&reply.challenge) && is_marked(&nonce) {
            return rejected(Rejected::Forged);
        }
        self.check_unencrypted().inspect_err(|error| {
            if matches!(error, HandshakeError::Classical) {
                self.log_refusal(theirs.node, RefusalReason::Classical, None);
            }
        })?;
        self.check_max_frame(&reply.claim)?;
        let session = self.session_for(theirs).ok_or(HandshakeError::Rejected(Rejected::Forged))?;
        let confirm = self.confirm(&session, lane, &reply.challenge);
        let is_reply = |_: &Self, whole: &_| is_confirmed(&session, whole, &nonce);
        let confirmed = Frame::parse(self.request_reply(confirm, deadline, is_reply).await?);
        let offer = confirmed.map_or(Offer::NONE, |frame| offer_in(&frame));
        // The listener expects frames, so it is not sent the reason.
        self.check_offer(offer)
            .inspect_err(|_| self.log_refusal(theirs.node, RefusalReason::Outdated, None))?;
        let (peer, session) = self.register_peer(session, expected, &reply.claim, None)?;
        self.on_offer(&session, offer);
        let dialer = self.endpoint.us.node;
        let peer_max = reply.claim.max_frame;
        let key = None;
        let last_flight = None;
        Ok(HandshakeData { peer, session, key, lane, dialer, peer_max, expires, last_flight })
    }

    pub(super) fn new_hello(&mut self) -> Hello {
        self.nonce = self.endpoint.new_nonce();
        if is_marked(&self.nonce) {
            ask_for_offer(&mut self.nonce);
        }
        Hello { claim: self.claims(), nonce: self.nonce, cookie: None }
    }

    /// Agrees on a session key with a listener that has answered with its part. Both sides may have
    /// one already.
    async fn agree(
        &mut self,
        expected: Option<&Arc<Peer>>,
        lane: Lane,
        hello: &Hello,
        answer: &KeyAnswer,
        mut deadline: Instant,
    ) -> HandshakeResult<HandshakeData> {
        let claim = &answer.claim;
        let endpoint = self.endpoint;
        let theirs = claim.party;
        let nonce = answer.refusal_nonce();
        self.claimed = Some(Claimed { party: theirs, nonce });
        let expires = self.check(claim)?;
        check_expected(expected, theirs.node)?;
        self.check_offer(answer.offer())?;
        self.check_max_frame(claim)?;
        // From here on the listener expects a confirmation.
        self.claimed = None;
        self.begin_exchange(claim);
        let mut _confirmation = None;
        if let Some(peer) = expected {
            // The timeout of a dial has no room for a further round trip on a long path.
            deadline += self.probe_path(peer, answer).await?;
            if !self.is_lossy() {
                _confirmation = wait_for_other_dial(peer, lane, deadline).await;
            }
        }
        begin_confirming();
        let channel = expected.and_then(|peer| peer.id.channel());
        let main = expected.filter(|peer| peer.id.is_main());
        let (_turn, session, known) = endpoint.shared_key(main, answer, deadline).await?;
        // Under a shared key, a frame of one channel could be replayed on another.
        let known = known.filter(|_| channel.is_none());
        let now = endpoint.config.clock.moment();
        let keys = (&endpoint.shared.key, session.opener.peer().clone());
        let said = (&endpoint.cluster, hello, answer);
        let (exchange, confirm) =
            DialerExchange::confirm(said, (lane, Offer { channel, ..self.offer() }), keys, known)?;
        self.request_reply(confirm, deadline, |_, whole| Ok(exchange.is_confirmed(whole)?)).await?;
        let (peer, session) = self.register_peer(session, expected, claim, channel)?;
        let key = exchange.key(now);
        session.keys.add(&key);
        self.on_offer(&session, answer.offer());
        self.sequence = Sequence::new(exchange.transcript(), self.info.caps.delivery);
        let dialer = endpoint.us.node;
        let peer_max = claim.max_frame;
        let key = Some(key);
        let last_flight = None;
        Ok(HandshakeData { peer, session, key, lane, dialer, peer_max, expires, last_flight })
    }

    /// Whether a message replies to the Hello with this nonce.
    pub(super) fn is_reply_to(&self, reply: &ListenerReply, nonce: &Nonce) -> bool {
        let message = match reply {
            ListenerReply::Key(answer) => return is_marked(nonce) && answer.nonce == *nonce,
            ListenerReply::Message(message) => message,
        };
        match message {
            HandshakeMessage::Answer(reply) => reply.nonce == *nonce,
            HandshakeMessage::Challenge(challenge) => challenge.nonce == *nonce,
            // If two nodes dial each other over the same datagrams, the one with the lower id
            // remains the dialer.
            HandshakeMessage::Hello(hello) => {
                self.is_lossy() && hello.claim.party.node < self.endpoint.us.node
            }
            HandshakeMessage::Stale(_) => false,
        }
    }
}

impl EndpointInner {
    /// Returns the session of a listener, and the key that both sides have, if there is one. If another
    /// conn is agreeing on a key with the same peer, this one waits for it. Otherwise the conn gets the
    /// turn, and holds it until it has a key.
    async fn shared_key<'a>(
        &self,
        expected: Option<&'a Arc<Peer>>,
        answer: &KeyAnswer,
        deadline: Instant,
    ) -> HandshakeResult<(Option<MutexGuard<'a, ()>>, Arc<Session>, Option<Arc<SessionKey>>)> {
        let session = || self.peek_session(answer.claim.party).ok_or(FORGED);
        let now = || self.config.clock.moment();
        let mut current = session()?;
        let known = current.keys.find(answer.known).filter(|known| !known.is_due(now()));
        let Some(peer) = expected.filter(|_| known.is_none()) else {
            return Ok((None, current, known));
        };
        if let Ok(turn) = peer.exchange.try_lock() {
            return Ok((Some(turn), current, None));
        }
        let before = current.keys.confirmed(now());
        let until = deadline.min(Instant::now() + MAX_EXCHANGE_WAIT);
        let turn = timeout_at(until, peer.exchange.lock()).await.ok();
        current = session()?;
        // The listener may have lost an older key.
        let is_new = |key: &Arc<SessionKey>| before.is_none_or(|before| !Arc::ptr_eq(&before, key));
        let known = current.keys.confirmed(now()).filter(is_new);
        Ok((turn.filter(|_| known.is_none()), current, known))
    }
}

/// Waits while another stream for the same role confirms its handshake, and returns what makes further ones wait.
/// The caller can then give this dial up before the peer uses it.
async fn wait_for_other_dial(
    peer: &Peer,
    lane: Lane,
    deadline: Instant,
) -> Option<MutexGuard<'_, ()>> {
    let role = ConnRole::of_conn(Delivery::Stream, lane);
    // The path of the other dial may have died, so this one keeps half of its time.
    let wait = deadline.saturating_duration_since(Instant::now()) / 2;
    timeout(wait, peer.confirmations[role as usize].lock()).await.ok()
}

const FORGED: HandshakeError = HandshakeError::Rejected(Rejected::Forged);
/// How long a conn waits for the session key of another one, before it agrees on one itself.
const MAX_EXCHANGE_WAIT: Duration = Duration::from_millis(100);
/// The maximum number of Hellos that a dialer sends in one handshake, repetitions not counted.
pub(super) const MAX_HELLOS: u32 = 4;

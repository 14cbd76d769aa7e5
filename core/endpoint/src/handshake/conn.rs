//! A conn during its handshake: sending and receiving within bounds.

use std::{mem, sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_identity::{ClockDifference, Timestamp};
use rumormill_transport_api::{
    Addr, AnyConn, AnyReader, AnyWriter, Batch, Conn, Delivery, Error as TransportError, Info,
    NodeId, Reader, Writer,
};
use tokio::{
    sync::oneshot,
    time::{Instant, timeout_at},
};

use crate::{
    admission::{
        Denied, RulesVersion,
        refusal::{Refusal, RefusalReason},
        turns::Turn,
    },
    error::Error,
    frame::Frame,
    handshake::{MIN_MAX_FRAME, goal::Goal, refusal_message::RefusalMessage},
    handshake_message::{
        HandshakeMessage, Hello, MAX_HANDSHAKE_MESSAGE, Nonce, PeerClaims, offer::Offer,
    },
    peer::route::health::Probe,
    seal::NodeSession,
    session::{
        EncryptedHead, Sequence,
        exchange::{ExchangeError, KeyAnswer, parts},
    },
    shared::inner::EndpointInner,
    stats::Rejected,
};

/// A conn whose peer is not authenticated yet.
pub(crate) struct HandshakeConn<'a> {
    pub(crate) endpoint: &'a EndpointInner,
    pub(crate) info: Info,
    pub(crate) reader: AnyReader,
    pub(crate) writer: AnyWriter,
    /// The address that this node has dialled; `None` if the peer did.
    pub(crate) dialled: Option<Addr>,
    pub(crate) arrived: Vec<Bytes>,
    /// Frames that arrived before the end of the handshake.
    pub(crate) early: Vec<Bytes>,
    /// The random number of this side, which a refusal has to repeat.
    pub(crate) nonce: Nonce,
    pub(crate) claimed: Option<Claimed>,
    /// The last refusal by the peer, over datagrams perhaps a forged one.
    pub(crate) refusal: Option<Refusal>,
    /// What the peer accepts, once it is authenticated.
    pub(crate) peer_offer: Offer,
    /// The sequence of encrypted frames, which begins with a key exchange.
    pub(crate) sequence: Sequence,
    /// The admission rules at the beginning of the handshake.
    pub(crate) rules: RulesVersion,
    /// The turn of a dialer that has presented an invitation.
    pub(crate) turn: Option<Arc<Turn>>,
    /// Resolves if the conn has to make way for a newer one before its dialer has shown a cookie.
    pub(crate) eviction: Option<oneshot::Receiver<()>>,
    pub(crate) probe: Probe,
    pub(crate) has_passed_probe: bool,
    pub(crate) goal: Goal<'a>,
    pub(crate) began: Instant,
    /// Joins the parts of long messages. A dialer that has shown no cookie gets none, since it takes memory.
    joiner: Option<parts::Joiner>,
    /// The length of the longest part that is sent.
    max_part: usize,
    /// The bytes received so far.
    received_bytes: usize,
}

/// Why a handshake has failed. The conn is closed.
pub(crate) enum HandshakeError {
    /// The peer or the transport has closed the conn.
    Ended,
    /// This host cannot send now.
    LocalFault(TransportError),
    /// The peer's transport has refused the certificate of this side, which shows only after the dial.
    CertificateRefused(TransportError),
    /// Nothing listens at the peer's address. Over datagrams, that shows only after the dial.
    NoListener,
    /// The peer has sent a record of TLS where a message should begin.
    Tls,
    /// The peer did not reply in time, or it was sent a challenge and the conn is not kept.
    Silent,
    /// The peer has answered, but not to a path probe.
    ProbeLost,
    /// The peer has sent an invalid or unexpected message.
    Rejected(Rejected),
    /// This node does not admit the peer.
    Denied(NodeId, Denied),
    /// The peer refuses this node.
    Refused(Refusal),
    /// The peer was removed during the handshake.
    Forgotten,
    /// The maximum number of peers is known.
    NoRoom(Error),
    /// The peer has no post-quantum key exchange, which this node requires.
    Classical,
    /// The peer lacks a required feature.
    Outdated,
    /// The conn's frames would have no room for a piece.
    SmallFrames,
    /// The peer cannot encrypt frames, and neither does the transport.
    Unencrypted,
}

/// What a listener has replied to a Hello.
pub(crate) enum ListenerReply {
    /// An answer with a key, by which both sides agree on a session key.
    Key(KeyAnswer),
    /// Any other message.
    Message(HandshakeMessage),
}

/// What the last Hello or Answer of an unauthenticated peer claims, as far as a refusal needs it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Claimed {
    pub(crate) party: NodeSession,
    /// The random number that the peer has drawn.
    pub(crate) nonce: Nonce,
}

impl From<ExchangeError> for HandshakeError {
    fn from(error: ExchangeError) -> Self {
        Self::Rejected(match error {
            ExchangeError::Forged => Rejected::Forged,
            ExchangeError::Malformed(_) => Rejected::Malformed,
        })
    }
}

pub(crate) type HandshakeResult<T> = Result<T, HandshakeError>;

impl<'a> HandshakeConn<'a> {
    pub(crate) fn new(endpoint: &'a EndpointInner, conn: AnyConn) -> Self {
        let Conn { info, reader, writer } = conn;
        Self {
            endpoint,
            info,
            reader,
            writer,
            dialled: None,
            arrived: Vec::new(),
            early: Vec::new(),
            nonce: Nonce::default(),
            claimed: None,
            refusal: None,
            peer_offer: Offer::NONE,
            sequence: Sequence::default(),
            rules: endpoint.rules_version(),
            turn: None,
            eviction: None,
            probe: Probe::None,
            has_passed_probe: false,
            goal: Goal::AnyRoute,
            began: Instant::now(),
            joiner: None,
            max_part: MAX_HANDSHAKE_MESSAGE,
            received_bytes: 0,
        }
    }

    /// Prepares for the long messages of a key exchange with a peer that has made these claims.
    pub(super) fn begin_exchange(&mut self, claims: &PeerClaims) {
        let max_frame = self.info.caps.max_message.min(claims.max_frame as usize);
        // A peer with a lower limit is refused before it gets a part.
        self.max_part = max_frame.clamp(MIN_MAX_FRAME, MAX_HANDSHAKE_MESSAGE);
        self.joiner = Some(parts::Joiner::new(MAX_JOINED_BYTES));
    }

    /// Returns the parts in which a message is sent.
    pub(super) fn parts(&self, message: Bytes) -> Vec<Bytes> {
        parts::split(message, self.max_part)
    }

    /// Whether messages may get lost, be duplicated, or be forged by a third party.
    pub(crate) fn is_lossy(&self) -> bool {
        self.info.caps.delivery == Delivery::Datagram
    }

    /// Sends a Hello, repeatedly over datagrams, until a handshake message arrives that `is_reply`.
    pub(crate) async fn send_hello(
        &mut self,
        hello: Bytes,
        deadline: Instant,
        is_reply: impl Fn(&Self, &ListenerReply) -> bool,
    ) -> HandshakeResult<(Bytes, ListenerReply)> {
        let reply = self
            .request_reply(hello, deadline, |conn, whole| {
                Ok(parse_reply(whole)?.is_some_and(|message| is_reply(conn, &message)))
            })
            .await?;
        let message = parse_reply(&reply)?.ok_or(HandshakeError::Silent)?;
        Ok((reply, message))
    }

    /// Sends `message`, repeatedly over datagrams, until a message arrives that `is_reply`. Over a
    /// stream, the first one has to be.
    pub(crate) async fn request_reply(
        &mut self,
        message: Bytes,
        deadline: Instant,
        is_reply: impl Fn(&Self, &Bytes) -> HandshakeResult<bool>,
    ) -> HandshakeResult<Bytes> {
        let is_lossy = self.is_lossy();
        // Behind a slow link, all handshakes of a node wait in one queue, and a repetition only adds to it.
        let endpoint = self.endpoint;
        let first_timeout = || {
            (*endpoint.handshake_round_trip.lock() * 3)
                .clamp(MIN_RETRANSMIT_TIMEOUT, MAX_FIRST_RETRANSMIT_TIMEOUT)
        };
        let mut repetitions = 0_u32;
        let mut first_sent = None;
        loop {
            self.send(message.clone(), deadline).await?;
            let sent = Instant::now();
            let first_sent = *first_sent.get_or_insert(sent);
            let mut waits_since = sent;
            let mut has_part = false;
            loop {
                let repeat_at = move || waits_since + first_timeout() * (1 << repetitions.min(8));
                let until = if is_lossy { deadline.min(repeat_at()) } else { deadline };
                let whole = match self.next_part(until).await {
                    Err(HandshakeError::Silent) if is_lossy && Instant::now() < deadline => {
                        // Another handshake may have shown meanwhile that replies are slow.
                        if Instant::now() < repeat_at() {
                            continue;
                        }
                        repetitions += 1;
                        break;
                    }
                    whole => whole?,
                };
                let Some(whole) = whole else {
                    // A part of the reply shows that the path works. The rest follows at once, or was lost.
                    // Only the first one counts, since stray parts would otherwise put the repetition off for good.
                    if !mem::replace(&mut has_part, true) {
                        waits_since = Instant::now();
                        repetitions = 0;
                    }
                    continue;
                };
                match is_reply(self, &whole) {
                    Ok(true) => {
                        self.on_reply(first_sent, sent);
                        return Ok(whole);
                    }
                    // Late duplicates, and frames that arrive early.
                    Ok(false) if is_lossy => self.keep_frame(whole),
                    Ok(false) => return rejected(Rejected::Unexpected),
                    Err(HandshakeError::Rejected(why)) if is_lossy => {
                        self.endpoint.counters.rejected(why)
                    }
                    Err(failure) => return Err(failure),
                }
            }
        }
    }

    /// Measures the reply to a message that was sent at these times.
    fn on_reply(&mut self, first_sent: Instant, last_sent: Instant) {
        let now = Instant::now();
        let mut known = self.endpoint.handshake_round_trip.lock();
        // After a repetition, the round trip may have been longer than it seems (Karn's algorithm).
        let least = if last_sent > first_sent { *known } else { *known * 3 / 4 };
        *known = (now - last_sent).clamp(least, MAX_FIRST_RETRANSMIT_TIMEOUT);
    }

    pub(crate) async fn send(&mut self, message: Bytes, deadline: Instant) -> HandshakeResult<()> {
        // One write for each part, or a stream would put them into one large packet.
        for part in self.parts(message) {
            let mut batch: Batch = [part].into_iter().collect();
            let sent = timeout_at(deadline, self.writer.send(&mut batch)).await;
            sent.map_err(|_| HandshakeError::Silent)?.map_err(|error| self.ended_by(error))?;
        }
        Ok(())
    }

    fn ended_by(&self, error: TransportError) -> HandshakeError {
        // A stream that was dialled has had a listener.
        if self.is_lossy() && error.is_no_listener() {
            HandshakeError::NoListener
        } else if error.is_local_fault() {
            HandshakeError::LocalFault(error)
        } else if matches!(error, TransportError::Refused { .. }) {
            HandshakeError::CertificateRefused(error)
        } else {
            HandshakeError::Ended
        }
    }

    /// Returns the next message that is no refusal of this node, unless the peer of a stream has sent too much.
    pub(crate) async fn next(&mut self, deadline: Instant) -> HandshakeResult<Bytes> {
        loop {
            if let Some(whole) = self.next_part(deadline).await? {
                return Ok(whole);
            }
        }
    }

    /// Like [`next`](Self::next), but returns `None` for a part that completes no message.
    async fn next_part(&mut self, deadline: Instant) -> HandshakeResult<Option<Bytes>> {
        loop {
            let part = self.next_message(deadline).await?;
            let whole = match &mut self.joiner {
                Some(joiner) => joiner.add(part, Instant::now()),
                None => Some(part),
            };
            let Some(whole) = whole else { return Ok(None) };
            match RefusalMessage::parse(&whole) {
                Some(message @ RefusalMessage::Refused { nonce, .. }) if nonce == self.nonce => {
                    self.on_refusal(message, deadline).await?;
                }
                _ => return Ok(Some(whole)),
            }
        }
    }

    async fn next_message(&mut self, deadline: Instant) -> HandshakeResult<Bytes> {
        while self.arrived.is_empty() {
            // During a flood the reader never waits, so no timeout would end it.
            if self.received_bytes > MAX_HANDSHAKE_BYTES && Instant::now() >= deadline {
                return Err(HandshakeError::Silent);
            }
            match timeout_at(deadline, self.reader.recv(&mut self.arrived)).await {
                Ok(Ok(())) => (),
                Ok(Err(_)) if !self.arrived.is_empty() => (),
                // The length is the beginning of an alert: its type 21, and the version 3.
                Ok(Err(TransportError::TooLarge { len, .. })) if len >> 16 == 0x1503 => {
                    return Err(HandshakeError::Tls);
                }
                Ok(Err(error)) => return Err(self.ended_by(error)),
                Err(_) => return Err(HandshakeError::Silent),
            }
        }
        let whole = self.arrived.remove(0);
        self.received_bytes = self.received_bytes.saturating_add(whole.len() + 64);
        // Any host can send datagrams in the peer's name, so they end no handshake.
        if self.received_bytes <= MAX_HANDSHAKE_BYTES || self.is_lossy() {
            Ok(whole)
        } else {
            rejected(Rejected::Unexpected)
        }
    }

    /// Handles a refusal of this node. It ends the handshake over a stream. Over datagrams an
    /// attacker can have sent it, so it is only remembered as the reason if no reply comes.
    async fn on_refusal(
        &mut self,
        message: RefusalMessage,
        deadline: Instant,
    ) -> HandshakeResult<()> {
        let RefusalMessage::Refused { nonce, why, unix_seconds } = message else { return Ok(()) };
        let local_unix_seconds = self.endpoint.config.clock.unix_seconds();
        let refusal = Refusal { why, unix_seconds, local_unix_seconds };
        if self.refusal.replace(refusal).is_none() && why.is_date() {
            let clock = RefusalMessage::Clock { nonce, unix_seconds: local_unix_seconds };
            self.send(clock.encode(), deadline).await?;
            if !self.is_lossy() {
                let until = deadline.min(Instant::now() + REFUSAL_TIMEOUT);
                // An error does not matter, since the conn is over.
                drop(timeout_at(until, self.writer.close()).await);
            }
        }
        if self.is_lossy() { Ok(()) } else { Err(HandshakeError::Refused(refusal)) }
    }

    /// Keeps a frame that the peer has sealed after its handshake was complete, but before this
    /// side's was.
    fn keep_frame(&mut self, whole: Bytes) {
        let is_encrypted = || matches!(EncryptedHead::parse(&whole), Ok(Some(_)));
        // The peer sends a frame again that is not kept.
        let has_room = self.received_bytes <= MAX_HANDSHAKE_BYTES;
        if has_room && (Frame::parse(whole.clone()).is_ok() || is_encrypted()) {
            self.early.push(whole);
        }
    }

    /// Encodes a Hello. Over datagrams its padding allows longer replies.
    pub(crate) fn encode_hello(&self, hello: &Hello) -> Bytes {
        let padded = match self.info.caps.delivery {
            Delivery::Stream => 0,
            Delivery::Datagram => MAX_HANDSHAKE_MESSAGE,
        };
        HandshakeMessage::Hello(hello.clone()).encode(padded)
    }

    /// If `error` means that this node refuses the peer, logs that and tells the peer.
    pub(crate) async fn refuse(&mut self, error: &HandshakeError) {
        let Some(Claimed { party, nonce }) = self.claimed else { return };
        let own = self.endpoint.us;
        let why = match error {
            HandshakeError::Denied(_, why) => RefusalReason::Denied(*why),
            HandshakeError::NoRoom(_) => RefusalReason::NoRoom,
            HandshakeError::Classical => RefusalReason::Classical,
            HandshakeError::Outdated => RefusalReason::Outdated,
            HandshakeError::Unencrypted => RefusalReason::Unencrypted,
            HandshakeError::Rejected(Rejected::Cluster) => RefusalReason::OtherCluster,
            HandshakeError::Rejected(Rejected::Myself) if party == own => RefusalReason::SameNode,
            HandshakeError::Rejected(Rejected::Myself) => RefusalReason::SameKey,
            _ => return,
        };
        let clocks = self.send_refusal(why, nonce).await;
        self.log_refusal(party.node, why, clocks);
    }

    pub(super) fn log_refusal(
        &self,
        node: NodeId,
        why: RefusalReason,
        clocks: Option<ClockDifference>,
    ) {
        let addr = self.dialled.as_ref().unwrap_or(&self.info.remote);
        self.endpoint.refusal_log.refused(node, addr, why, clocks, Instant::now());
    }

    /// Returns the refusal if the peer has sent one and then nothing else, and otherwise `error`.
    pub(crate) fn with_refusal(&self, error: HandshakeError) -> HandshakeError {
        match (error, self.refusal) {
            (
                HandshakeError::Silent | HandshakeError::Ended | HandshakeError::NoListener,
                Some(refusal),
            ) => HandshakeError::Refused(refusal),
            (error, _) => error,
        }
    }

    /// Tells a peer why it is refused. Returns the clocks of both sides if the reason is a date and
    /// the peer has told its own.
    async fn send_refusal(&mut self, why: RefusalReason, nonce: Nonce) -> Option<ClockDifference> {
        let deadline = Instant::now() + REFUSAL_TIMEOUT;
        let here = self.endpoint.config.clock.unix_seconds();
        let refused = RefusalMessage::Refused { nonce, why, unix_seconds: here };
        self.send(refused.encode(), deadline).await.ok()?;
        if !self.is_lossy() {
            // Dropping the conn could destroy the message before the peer has read it.
            timeout_at(deadline, self.writer.close()).await.ok()?.ok()?;
        } else if !why.is_date() {
            return None;
        }
        match RefusalMessage::parse(&self.next(deadline).await.ok()?)? {
            RefusalMessage::Clock { nonce: of, unix_seconds } if of == nonce => {
                Some(ClockDifference { peer: Timestamp(unix_seconds), here: Timestamp(here) })
            }
            _ => None,
        }
    }
}

pub(crate) fn parse_message(whole: &Bytes) -> HandshakeResult<Option<HandshakeMessage>> {
    HandshakeMessage::parse(whole).map_err(|_| HandshakeError::Rejected(Rejected::Malformed))
}

fn parse_reply(whole: &Bytes) -> HandshakeResult<Option<ListenerReply>> {
    match KeyAnswer::parse(whole).map_err(|_| HandshakeError::Rejected(Rejected::Malformed))? {
        Some(answer) => Ok(Some(ListenerReply::Key(answer))),
        None => Ok(parse_message(whole)?.map(ListenerReply::Message)),
    }
}

pub(crate) fn rejected<T>(why: Rejected) -> HandshakeResult<T> {
    Err(HandshakeError::Rejected(why))
}

/// The bytes that a peer may send before it is authenticated. Each message counts for 64 bytes
/// more. Over datagrams, the handshake goes on beyond it, but keeps no further frames.
const MAX_HANDSHAKE_BYTES: usize = 64 << 10;
/// The length of a message in parts, of which 16 may be incomplete at a time.
const MAX_JOINED_BYTES: usize = MAX_HANDSHAKE_BYTES / 16;
/// How long to wait for a reply over datagrams before the message is sent again; doubles each time.
const MIN_RETRANSMIT_TIMEOUT: Duration = Duration::from_millis(200);
const MAX_FIRST_RETRANSMIT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a refused peer may take to read the reason and to tell its clock.
pub(crate) const REFUSAL_TIMEOUT: Duration = Duration::from_secs(1);

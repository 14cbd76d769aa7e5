//! The handshake of a conn, which authenticates both nodes.
//!
//! The dialer sends a Hello, the listener replies, and then each side proves that it is the node
//! that it claims to be, and agrees on a [session key](crate::session) with the other. If either has
//! `Signing::Always`, both sign the nonce of the other instead, in a sealed frame. Recorded
//! messages prove nothing. Over datagrams messages may get lost, so the dialer repeats them, and a
//! cookie is exchanged first.
//!
//! Over datagrams, an attacker can send in the name of any address. So a peer that has not shown
//! that it receives the replies uses no memory, and cannot end the handshake of another: its
//! invalid messages are counted and ignored.
//!
//! Known peers could do without a handshake. It costs one round trip of a long-lived connection,
//! and reaches a restarted peer without losing a message.

pub(crate) mod conn;
pub(crate) mod datagram_probes;
pub(crate) mod goal;
mod initiator;
pub(crate) mod path_probe;
pub mod refusal_message;
mod responder;
pub(crate) mod trial;

use std::sync::Arc;

use bytes::Bytes;
use rumormill_identity::SIGNATURE_LEN;
use rumormill_pool::internal::{Permit, begin_confirming};
use rumormill_transport_api::{Addr, AnyReader, AnyWriter, Info, NodeId, PeerIdentity, Writer};
use tokio::time::{Duration, Instant};

use crate::{
    admission::{RulesVersion, turns::Turn},
    features::Features,
    frame::{Frame, HEAD, Kind, Lane, PAYLOAD_HEAD, Payload, piece::MAX_SHORT_MESSAGE},
    handshake::conn::{HandshakeConn, HandshakeError, HandshakeResult, rejected},
    handshake_message::{
        Nonce, PeerClaims,
        offer::{ChannelId, Offer},
    },
    limits::accept::AcceptPermit,
    link::{Link, Scope},
    peer::{Peer, id::PeerId, session::Session},
    seal::NodeSession,
    session::{Sequence, SessionKey},
    shared::inner::{EndpointInner, Event},
    stats::Rejected,
};

pub use crate::handshake_message as message;
pub(crate) use initiator::initiate;
pub(crate) use responder::respond;

/// A conn whose peer is authenticated, with everything that belongs to it.
pub(crate) struct Established {
    pub(crate) peer: Arc<Peer>,
    /// The peer that was dialled, if another one has answered.
    pub(crate) instead_of: Option<Arc<Peer>>,
    /// Whether the conn was dialled for a path that drops large packets.
    pub(crate) has_small_packets: bool,
    pub(crate) has_passed_probe: bool,
    pub(crate) session: Arc<Session>,
    /// The session key; `None` if either side can agree on none.
    pub(crate) key: Option<Arc<SessionKey>>,
    /// What the peer accepts.
    pub(crate) offer: Offer,
    /// The beginning of each direction, for frames that are encrypted.
    pub(crate) sequence: Sequence,
    /// The node that has dialled the conn.
    pub(crate) dialer: NodeId,
    pub(crate) info: Info,
    pub(crate) reader: AnyReader,
    pub(crate) writer: AnyWriter,
    /// Frames that arrived together with the handshake.
    pub(crate) arrived: Vec<Bytes>,
    /// The length of the longest frame that both sides accept.
    pub(crate) max_frame: usize,
    /// The admission rules by which the peer was checked, or earlier ones.
    pub(crate) rules: RulesVersion,
    /// When the ticket of the peer expires.
    pub(crate) expires: Option<Instant>,
    pub(crate) last_flight: Option<LastFlight>,
    /// How long the handshake has taken, which is at least one round trip.
    handshake_time: Duration,
    /// Its share of all open conns and, if it was accepted, of the accepted ones.
    pub(crate) permits: (Permit, Option<AcceptPermit>),
    /// Keeps other processes with the dialer's invitation waiting until the conn ends.
    _turn: Option<Arc<Turn>>,
}

/// The last messages of a handshake over datagrams. They may arrive again long after its end.
pub(crate) struct LastFlight {
    /// The nonce of the dialer's Hello.
    pub(crate) hello: Nonce,
    /// The frame that has authenticated the dialer, or the first part of that message.
    pub(crate) confirm: Bytes,
    /// The parts of the reply to it. If it arrives again, the reply got lost.
    pub(crate) reply: Vec<Bytes>,
}

/// The result of a successful handshake.
struct HandshakeData {
    peer: Arc<Peer>,
    session: Arc<Session>,
    key: Option<Arc<SessionKey>>,
    lane: Lane,
    dialer: NodeId,
    /// The length of the longest frame that the peer accepts.
    peer_max: u32,
    /// When the peer's ticket expires.
    expires: Option<Instant>,
    last_flight: Option<LastFlight>,
}

impl Established {
    /// Creates the shared handle; `route` is the address that this node has dialled.
    pub(crate) fn link(&self, route: Option<Addr>) -> Arc<Link> {
        self.link_in(route, Scope::of(&self.info.caps))
    }

    /// Like [`link`](Self::link), with a scope that the transport does not tell.
    pub(crate) fn link_in(&self, route: Option<Addr>, scope: Scope) -> Arc<Link> {
        let packet = required_packet(&self.info, &self.writer);
        Link::new(self.dialer, &self.info, route, scope, self.handshake_time, packet)
    }
}

impl HandshakeConn<'_> {
    /// Checks whether frames that are signed and not encrypted may be exchanged.
    fn check_unencrypted(&self) -> HandshakeResult<()> {
        if self.endpoint.config.require_post_quantum {
            return Err(HandshakeError::Classical);
        }
        if self.endpoint.config.confidential && self.is_readable() {
            return Err(HandshakeError::Unencrypted);
        }
        Ok(())
    }

    /// Checks that the peer with this offer is of a version that this node works with.
    fn check_offer(&self, offer: Offer) -> HandshakeResult<()> {
        if !offer.features.contains(Features::REQUIRED) {
            return Err(HandshakeError::Outdated);
        }
        let is_hybrid = self.endpoint.unmasked(offer.features).contains(Features::POST_QUANTUM);
        if self.endpoint.config.require_post_quantum && !is_hybrid {
            return Err(HandshakeError::Classical);
        }
        Ok(())
    }

    /// Whether other hosts may read what the transport carries.
    fn is_readable(&self) -> bool {
        !self.info.caps.secure && !self.info.caps.local_only
    }

    /// Checks that the frames which both sides accept have room for a piece of a message.
    fn check_max_frame(&self, claims: &PeerClaims) -> HandshakeResult<()> {
        let max_frame = self.info.caps.max_message.min(claims.max_frame as usize);
        if max_frame < MIN_MAX_FRAME { Err(HandshakeError::SmallFrames) } else { Ok(()) }
    }

    /// Returns the session to seal for, for a node that was dialled and claims to be `theirs`. The
    /// dialer confirms the handshake next.
    fn session_for(&self, theirs: NodeSession) -> Option<Arc<Session>> {
        begin_confirming();
        match self.endpoint.main_peer(theirs.node) {
            Some(peer) => peer.session_for(&self.endpoint.cluster, self.endpoint.us, theirs),
            None => Session::new(&self.endpoint.cluster, self.endpoint.us, theirs).map(Arc::new),
        }
    }

    /// Makes `session`, which was just verified, the current one of its peer. Returns the session
    /// to continue with, or `None` if the peer was removed meanwhile.
    fn adopt(&self, peer: &Peer, session: Arc<Session>) -> Option<Arc<Session>> {
        let (session, mut is_another) = peer.adopt(session, self.endpoint.counter_floor())?;
        // A restart also ends the conns of the node's other channels, and is reported only once.
        let others = self.endpoint.peers_of(peer.node());
        for other in others.iter().filter(|other| other.id != peer.id) {
            // Two processes with one key can both be sent to at their addresses. But of those that dial,
            // only the latest stays, or it could get the replies for the other.
            if self.dialled.is_none() || other.known_session(session.theirs).is_none() {
                let adopted = other.adopt(
                    self.endpoint.new_session(session.theirs)?,
                    self.endpoint.counter_floor(),
                );
                is_another |= adopted.is_some_and(|(_, is_another)| is_another);
            }
        }
        self.endpoint.counters.links.verified.add(1);
        if is_another {
            tracing::debug!(node = %peer.node(), "the peer has restarted");
            let unopened = peer.retransmits().unopened_requests();
            peer.requests.end_earlier_sessions(session.theirs.session, &unopened);
            self.endpoint.pool.evict(peer.node());
            self.endpoint.emit_event(Event::Restarted(peer.node()));
        }
        Some(session)
    }

    /// Adds the authenticated peer to the known peers, unless it is known.
    fn register_peer(
        &self,
        session: Arc<Session>,
        expected: Option<&Arc<Peer>>,
        claims: &PeerClaims,
        channel: Option<ChannelId>,
    ) -> HandshakeResult<(Arc<Peer>, Arc<Session>)> {
        let node = session.theirs.node;
        if self.rules != self.endpoint.rules_version() {
            self.check(claims)?;
        }
        let endpoint = self.endpoint;
        let id = PeerId::of(node, channel);
        let peer = match (expected, &self.dialled) {
            (Some(peer), _) if peer.id == id => Ok(peer.clone()),
            // During this dial, the channel has lost its address or was bound to another host of its name.
            (Some(peer), Some(addr)) if !peer.id.is_main() && !peer.routes().contains(addr) => {
                return Err(HandshakeError::Forgotten);
            }
            (_, Some(addr)) => endpoint.found_peer(id, addr, expected),
            (_, None) => endpoint.inbound_peer(id),
        };
        let peer = peer.map_err(HandshakeError::NoRoom)?;
        if channel.is_some() && self.dialled.is_none() {
            // Only the source of datagrams can be dialled in turn.
            let addr = self.is_lossy().then(|| self.info.remote.for_peers());
            // The peer dials from a spare port if a dial of this node holds its listener's, and accepts nothing there.
            if !addr.as_ref().is_some_and(|addr| peer.is_addressed_at_host_of(addr)) {
                peer.set_address(addr.clone(), endpoint.routes(Vec::from_iter(addr)));
            }
        }
        // `session` may be that of the main peer, whose counters and keys a channel must not share.
        let session =
            if channel.is_some() { endpoint.new_session(session.theirs) } else { Some(session) };
        let session = session
            .and_then(|session| self.adopt(&peer, session))
            .ok_or(HandshakeError::Forgotten)?;
        endpoint.peers_of(node).iter().for_each(|peer| peer.set_ticket(claims.ticket.clone()));
        Ok((peer, session))
    }

    /// Checks the claims of a peer before anything else is done with them. Returns when its ticket
    /// expires.
    fn check(&self, claims: &PeerClaims) -> HandshakeResult<Option<Instant>> {
        let node = claims.party.node;
        if claims.cluster != self.endpoint.cluster.mark() {
            return rejected(Rejected::Cluster);
        }
        if node == self.endpoint.us.node {
            return rejected(Rejected::Myself);
        }
        if let Some(PeerIdentity::Node(proven)) = &self.info.proof
            && *proven != node
        {
            return rejected(Rejected::Unproven);
        }
        self.endpoint.admit(node, &claims.ticket).map_err(|why| HandshakeError::Denied(node, why))
    }

    fn claims(&self) -> PeerClaims {
        PeerClaims {
            cluster: self.endpoint.cluster.mark(),
            party: self.endpoint.us,
            max_frame: u32::try_from(self.max_frame()).unwrap_or(u32::MAX),
            ticket: self.endpoint.ticket(),
        }
    }

    /// Returns the length of the longest frame that this node accepts.
    fn max_frame(&self) -> usize {
        let message = self.endpoint.config.max_message.max(MAX_SHORT_MESSAGE);
        self.info.caps.max_message.min(HEAD + PAYLOAD_HEAD + message + SIGNATURE_LEN)
    }

    fn offer(&self) -> Offer {
        let role = self.endpoint.role();
        let mut features = self.endpoint.unmasked(Features::SUPPORTED).union(role);
        if !self.endpoint.has_session_keys() {
            features = features.difference(Features::POST_QUANTUM);
        }
        Offer::new(features, self.endpoint.config.max_message)
    }

    /// Returns the frame that signs the nonce of the peer, and the offer of this node.
    fn confirm(&self, session: &Session, lane: Lane, nonce: &Nonce) -> Bytes {
        let payloads = [Bytes::copy_from_slice(nonce), self.offer().encode()]
            .map(|bytes| Payload { class: lane.classes()[0], kind: Kind::Confirm, bytes });
        session.sealer.seal(lane, payloads.iter(), Some(&self.endpoint.shared.key))
    }

    /// Notes what the authenticated peer has offered.
    fn on_offer(&mut self, session: &Session, offer: Offer) {
        let features = self.endpoint.unmasked(offer.features);
        self.peer_offer = Offer { features, ..offer };
        session.offer.get_or_init(|| self.peer_offer);
    }

    fn into_established(
        mut self,
        data: HandshakeData,
        permits: (Permit, Option<AcceptPermit>),
    ) -> Established {
        // An endpoint that only signs itself has chosen that.
        if data.key.is_none() && self.endpoint.has_session_keys() && self.is_readable() {
            let log = &self.endpoint.refusal_log;
            log.unencrypted(data.session.theirs.node, &self.info.remote, Instant::now());
        }
        let peer_max = usize::try_from(data.peer_max).unwrap_or(usize::MAX);
        self.early.extend(self.arrived);
        Established {
            peer: data.peer,
            instead_of: None,
            has_small_packets: false,
            has_passed_probe: self.has_passed_probe,
            session: data.session,
            key: data.key,
            offer: self.peer_offer,
            sequence: self.sequence,
            dialer: data.dialer,
            max_frame: self.info.caps.max_message.min(peer_max),
            info: self.info,
            reader: self.reader,
            writer: self.writer,
            arrived: self.early,
            rules: self.rules,
            expires: data.expires,
            last_flight: data.last_flight,
            handshake_time: self.began.elapsed(),
            permits,
            _turn: self.turn,
        }
    }
}

impl EndpointInner {
    /// Returns the session of a node that claims to be `theirs` and has not proven it: the known
    /// session, or a new one that is not stored.
    fn peek_session(&self, theirs: NodeSession) -> Option<Arc<Session>> {
        let known = self.main_peer(theirs.node).and_then(|peer| peer.known_session(theirs));
        known.or_else(|| self.new_session(theirs))
    }

    fn new_session(&self, theirs: NodeSession) -> Option<Arc<Session>> {
        Session::new(&self.cluster, self.us, theirs).map(Arc::new)
    }
}

/// Returns the length of the packets that a path has to carry, or large messages are lost.
fn required_packet(info: &Info, writer: &AnyWriter) -> usize {
    writer.packet_range().map_or(info.caps.packet, |range| *range.start())
}

fn check_expected(expected: Option<&Arc<Peer>>, node: NodeId) -> HandshakeResult<()> {
    match expected.map(|peer| peer.id) {
        // A channel leads to whichever node is at its address.
        Some(PeerId::Main(expected)) if expected != node => rejected(Rejected::Unproven),
        _ => Ok(()),
    }
}

/// Whether a frame signs the nonce of this node, in the claimed session.
fn confirms(session: &Session, frame: &Frame, nonce: &Nonce) -> HandshakeResult<bool> {
    let opened = session.opener.open_handshake(frame);
    let payloads = opened.map_err(|why| HandshakeError::Rejected(why.into()))?;
    let is_confirm = |payload: &Payload| payload.kind == Kind::Confirm && *payload.bytes == *nonce;
    Ok(payloads.iter().any(is_confirm))
}

/// Returns the offer in a frame that has confirmed a handshake.
fn offer_in(frame: &Frame) -> Offer {
    let second = frame.payloads().flatten().filter(|it| it.kind == Kind::Confirm).nth(1);
    second.and_then(|payload| Offer::read(&mut &payload.bytes[..]).ok()).unwrap_or(Offer::NONE)
}

fn is_confirmed(session: &Session, whole: &Bytes, nonce: &Nonce) -> HandshakeResult<bool> {
    let Ok(frame) = Frame::parse(whole.clone()) else { return Ok(false) };
    confirms(session, &frame, nonce)
}

/// The lowest limit for the frames of a conn. It leaves room for the heads, the acks, a signature and a few bytes.
const MIN_MAX_FRAME: usize = 256;

//! A peer whose every message is chosen by the test.

use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use rumormill_endpoint::{
    Class, Features,
    frame::{Frame, Head, Kind, Lane, Payload, put_payload_head},
    handshake::message::{
        Cookie, HandshakeMessage, Hello, HelloReply, MAX_HANDSHAKE_MESSAGE, Nonce, PeerClaims,
        offer::Offer,
    },
    seal::{Cluster, NodeSession, Opener, Require, Sealer},
};
use rumormill_identity::{PublicKey, Purpose, SecretKey};
use rumormill_registry::Registry;
use rumormill_transport_api::{
    AnyReader, AnyWriter, Batch, Conn, Delivery, Reader, Target, Transport, Writer,
};
use tokio::time::timeout;

use crate::hostile::addr;

/// A conn before the handshake.
pub(crate) struct RawConn {
    reader: AnyReader,
    writer: AnyWriter,
    arrived: Vec<Bytes>,
    pub(crate) delivery: Delivery,
    pub(crate) key: SecretKey,
    pub(crate) us: NodeSession,
    pub(crate) cluster: Cluster,
    /// At first it has the required features.
    pub(crate) offer: Option<Offer>,
    pub(crate) max_frame: u32,
}

/// A conn after the handshake.
pub(crate) struct RawPeer {
    pub(crate) conn: RawConn,
    pub(crate) them: NodeSession,
    pub(crate) sealer: Sealer,
    /// The frame that has authenticated this side.
    pub(crate) confirm: Bytes,
    /// The Hello that was replied to.
    pub(crate) hello: Hello,
}

impl RawConn {
    pub(crate) async fn dial(registry: &Registry, at: &str, seed: u8, session: u64) -> Self {
        let transport = registry.transport(addr(at).scheme()).expect("linked");
        let Conn { info, reader, writer } =
            transport.dial(&Target::new(addr(at))).await.expect("the endpoint listens");
        let delivery = info.caps.delivery;
        let key = SecretKey::from_bytes(&[seed; 32]);
        let us = NodeSession { node: key.node(), session };
        let cluster = Cluster::named("test");
        let offer = Some(Offer::new(Features::REQUIRED, 10 << 20));
        Self {
            reader,
            writer,
            arrived: Vec::new(),
            delivery,
            key,
            us,
            cluster,
            offer,
            max_frame: 1 << 20,
        }
    }

    pub(crate) async fn send(&mut self, bytes: impl Into<Bytes>) -> bool {
        let mut batch = Batch::from_iter([bytes.into()]);
        self.writer.send(&mut batch).await.is_ok()
    }

    /// Returns the next message; `None` if the conn ends, or nothing arrives for two seconds.
    pub(crate) async fn recv(&mut self) -> Option<Bytes> {
        while self.arrived.is_empty() {
            let received =
                timeout(Duration::from_secs(2), self.reader.recv(&mut self.arrived)).await;
            if !matches!(received, Ok(Ok(()))) && self.arrived.is_empty() {
                return None;
            }
        }
        Some(self.arrived.remove(0))
    }

    pub(crate) async fn recv_handshake(&mut self) -> Option<HandshakeMessage> {
        let whole = self.recv().await?;
        HandshakeMessage::parse(&whole).ok().flatten()
    }

    pub(crate) fn hello(&self, nonce: Nonce, cookie: Option<Cookie>) -> Hello {
        let (cluster, party) = (self.cluster.mark(), self.us);
        let claim = PeerClaims { cluster, party, max_frame: self.max_frame, ticket: Bytes::new() };
        Hello { claim, nonce, cookie }
    }

    pub(crate) async fn send_hello(&mut self, hello: &Hello) -> bool {
        let padded = if self.delivery == Delivery::Datagram { MAX_HANDSHAKE_MESSAGE } else { 0 };
        self.send(HandshakeMessage::Hello(hello.clone()).encode(padded)).await
    }

    /// Sends a Hello, over datagrams again with the cookie, and waits for the reply.
    pub(crate) async fn exchange_hellos(&mut self) -> Option<(Hello, HelloReply)> {
        let mut hello = self.hello([self.us.session as u8; 16], None);
        for _ in 0..4 {
            self.send_hello(&hello).await;
            match self.recv_handshake().await? {
                HandshakeMessage::Challenge(challenge) => hello.cookie = Some(challenge.cookie),
                HandshakeMessage::Answer(reply) => return Some((hello, reply)),
                _ => return None,
            }
        }
        None
    }

    /// Runs the whole handshake, as an honest peer does.
    pub(crate) async fn handshake(mut self, lane: Lane) -> Option<RawPeer> {
        let (hello, reply) = self.exchange_hellos().await?;
        let them = reply.claim.party;
        let sealer = Sealer::new(&self.cluster, self.us, them);
        let peer = PublicKey::of(them.node)?;
        let opener = Opener::new(&self.cluster, them, peer, self.us);
        let confirm = self.confirm(&sealer, lane, &reply.challenge);
        self.send(confirm.clone()).await;
        let frame = Frame::parse(self.recv().await?).ok()?;
        let payloads = opener.open(&frame, Require::Signature).ok()?;
        let is_confirmed = payloads.iter().any(|payload| *payload.bytes == hello.nonce);
        is_confirmed.then_some(RawPeer { conn: self, them, sealer, confirm, hello })
    }

    /// Returns the frame that signs the challenge and the offer.
    pub(crate) fn confirm(&self, sealer: &Sealer, lane: Lane, challenge: &Nonce) -> Bytes {
        let class = if lane == Lane::Bulk { Class::Bulk } else { Class::Control };
        let contents = [Some(Bytes::copy_from_slice(challenge)), self.offer.map(Offer::encode)];
        let payloads = contents.map(|it| Some(Payload { class, kind: Kind::Confirm, bytes: it? }));
        sealer.seal(lane, payloads.iter().flatten(), Some(&self.key))
    }

    /// Returns a frame with any counter, signed as docs/reference/wire.md specifies.
    pub(crate) fn seal_by_hand(&self, to: NodeSession, counter: u64, text: &str) -> Bytes {
        let cluster = blake3::derive_key("rumormill 1 cluster", b"test");
        let mut hasher = blake3::Hasher::new_derive_key("rumormill 1 frame");
        hasher.update(&cluster);
        for party in [self.us, to] {
            hasher.update(&party.node.0).update(&party.session.to_be_bytes());
        }
        let mut frame = BytesMut::new();
        let (lane, tag, from) = (Lane::Urgent, self.cluster.tag(to), self.us.node);
        Head { lane, tag, from, counter, is_signed: true }.put(&mut frame);
        put_payload_head(Class::Gossip, Kind::Message, text.len(), &mut frame);
        frame.put_slice(text.as_bytes());
        let digest = blake3::keyed_hash(hasher.finalize().as_bytes(), &frame);
        frame.put_slice(&self.key.sign(Purpose::Frame, digest.as_bytes()));
        frame.freeze()
    }
}

impl RawPeer {
    pub(crate) async fn connect(registry: &Registry, at: &str, seed: u8, session: u64) -> Self {
        // A raw conn repeats no message, but a datagram of a real socket may get lost.
        let attempts = if at.starts_with("udp://") { 3 } else { 1 };
        for _ in 0..attempts {
            let conn = RawConn::dial(registry, at, seed, session).await;
            if let Some(peer) = conn.handshake(Lane::Urgent).await {
                return peer;
            }
        }
        panic!("an honest handshake with {at} has failed");
    }

    /// Returns a frame with a rumor.
    pub(crate) fn seal(&self, text: &'static str) -> Bytes {
        let payload = Payload::message(Class::Gossip, text);
        self.sealer.seal(Lane::Urgent, [payload].iter(), Some(&self.conn.key))
    }

    pub(crate) async fn send(&mut self, bytes: impl Into<Bytes>) -> bool {
        self.conn.send(bytes).await
    }
}

/// Returns the frame with one bit flipped.
pub(crate) fn flip_bit(frame: &[u8], bit: usize) -> Bytes {
    let mut altered = frame.to_vec();
    altered[bit / 8] ^= 1 << (bit % 8);
    altered.into()
}

impl RawPeer {
    /// Returns another node in the same session.
    pub(crate) fn other_node(us: NodeSession) -> NodeSession {
        NodeSession { node: SecretKey::from_bytes(&[9; 32]).node(), ..us }
    }
}

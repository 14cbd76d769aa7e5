//! Seals frames for a peer, and opens those that it sends.
//!
//! The signature of a frame covers its bytes, the cluster, and the ids and sessions of both nodes.
//! Cluster and sessions are not part of the frame, so one that is replayed after a restart, to
//! another node or in another cluster does not verify there. No clock is needed.
//!
//! A frame is copied into one buffer before it is hashed, because BLAKE3 is several times slower on
//! small pieces.

pub(crate) mod replay_window;

use blake3::Hasher;
use bytes::Bytes;
use rumormill_identity::{PublicKey, Purpose, SecretKey};
use rumormill_transport_api::NodeId;

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use rumormill_primitives::sync::Mutex;

use crate::{
    frame::{Frame, Head, Lane, Malformed, Payload, Tag, encoded_payloads::EncodedPayloads},
    opened_frame::OpenedFrame,
    seal::replay_window::{ReplayError, ReplayWindow},
};

/// A cluster, identified by a hash of its name. Nodes of different clusters refuse each other.
// Complete: it is one hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Cluster([u8; 32]);

/// A node in one of its sessions: from one start to the next.
// Complete: the wire format fixes its fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct NodeSession {
    /// The id of the node.
    pub node: NodeId,
    /// The id of the session, drawn at random at every start.
    pub session: u64,
}

/// Why a frame was not opened. No state has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The signature is not by the sender, or not for this frame, these sessions and this cluster.
    #[error("the signature does not verify")]
    Forged,
    /// The frame cannot be read.
    #[error(transparent)]
    Malformed(#[from] Malformed),
    /// The frame is too old to tell whether it was opened before.
    #[error("the frame is below the window")]
    Old,
    /// The frame was opened before.
    #[error("the frame is a replay")]
    Replayed,
    /// The frame is not signed, and has to be.
    #[error("the frame is not signed")]
    Unsigned,
    /// The frame is from another node, or for another node or session.
    #[error("the frame is not between these two")]
    Elsewhere,
}

impl Cluster {
    /// Returns the cluster with this name.
    pub fn named(name: &str) -> Self {
        Self(blake3::derive_key("rumormill 1 cluster", name.as_bytes()))
    }

    pub(crate) fn id(&self) -> &[u8; 32] {
        &self.0
    }

    /// Returns the tag of frames for `to`. By the tag, other nodes, sessions and clusters can
    /// refuse a frame at little cost.
    pub fn tag(&self, to: NodeSession) -> Tag {
        let mut hasher = Hasher::new_derive_key("rumormill 1 recipient");
        hasher.update(&self.0).update(&to.node.0).update(&to.session.to_be_bytes());
        let mut tag = Tag::default();
        tag.copy_from_slice(&hasher.finalize().as_bytes()[..8]);
        tag
    }

    /// Returns the key of the hash that is signed, for frames from one node to another.
    fn key(&self, from: NodeSession, to: NodeSession) -> [u8; 32] {
        let mut hasher = Hasher::new_derive_key("rumormill 1 frame");
        hasher.update(&self.0);
        for party in [from, to] {
            hasher.update(&party.node.0).update(&party.session.to_be_bytes());
        }
        *hasher.finalize().as_bytes()
    }
}

/// Seals frames for one peer, in all lanes.
#[derive(Debug)]
pub struct Sealer {
    key: [u8; 32],
    tag: Tag,
    from: NodeId,
    /// The last counter of each lane.
    counters: [AtomicU64; 3],
}

impl Sealer {
    /// Creates a sealer for frames from `from` to `to`. There must be only one for the same
    /// sessions, or counters would be used twice.
    pub fn new(cluster: &Cluster, from: NodeSession, to: NodeSession) -> Self {
        let key = cluster.key(from, to);
        let tag = cluster.tag(to);
        Self { key, tag, from: from.node, counters: Default::default() }
    }

    /// Returns a counter of a lane that was not used before.
    pub(crate) fn next_counter(&self, lane: Lane) -> u64 {
        self.counters[lane as usize].fetch_add(1, Relaxed) + 1
    }

    /// Returns the highest counter of a lane that was used.
    pub(crate) fn last_counter(&self, lane: Lane) -> u64 {
        self.counters[lane as usize].load(Relaxed)
    }

    /// Returns the highest counter that was used in any lane.
    pub(crate) fn highest_counter(&self) -> u64 {
        self.counters.iter().map(|counter| counter.load(Relaxed)).max().unwrap_or_default()
    }

    /// Has all further counters be higher than `floor`.
    pub(crate) fn skip_to(&self, floor: u64) {
        self.counters.iter().for_each(|counter| _ = counter.fetch_max(floor, Relaxed));
    }

    /// Returns the tag of the frames.
    pub(crate) fn tag(&self) -> Tag {
        self.tag
    }

    /// Returns a frame with these payloads, whose classes must all belong to `lane`. It is signed
    /// if there is a key.
    ///
    /// Several tasks may seal at once: each frame has its own counter.
    pub fn seal<'a>(
        &self,
        lane: Lane,
        payloads: impl Iterator<Item = &'a Payload> + Clone,
        sign: Option<&SecretKey>,
    ) -> Bytes {
        self.seal_payloads(lane, EncodedPayloads::of(payloads), sign).1
    }

    /// Like [`seal`](Self::seal). Also returns the counter.
    pub(crate) fn seal_payloads(
        &self,
        lane: Lane,
        payloads: EncodedPayloads,
        sign: Option<&SecretKey>,
    ) -> (u64, Bytes) {
        let counter = self.next_counter(lane);
        let head =
            Head { lane, tag: self.tag, from: self.from, counter, is_signed: sign.is_some() };
        let mut frame = payloads.into_frame(&head.encode());
        let Some(key) = sign else { return (counter, frame.finish(&[])) };
        let digest = blake3::keyed_hash(&self.key, frame.as_mut_slice());
        (counter, frame.finish(&key.sign(Purpose::Frame, digest.as_bytes())))
    }
}

/// Opens frames of one peer, in all lanes.
#[derive(Debug)]
pub struct Opener {
    key: [u8; 32],
    tag: Tag,
    peer: PublicKey,
    windows: [Mutex<ReplayWindow>; 3],
}

/// Whether frames have to be signed.
// Complete: a frame is signed or not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Require {
    /// They have to be: only the signature proves the sender.
    Signature,
    /// They need not be: the transport has authenticated the peer, and no third party can send over
    /// it.
    Nothing,
}

impl Opener {
    /// Creates an opener for frames from `from`, whose public key is `peer`, to `to`.
    pub fn new(cluster: &Cluster, from: NodeSession, peer: PublicKey, to: NodeSession) -> Self {
        let key = cluster.key(from, to);
        let tag = cluster.tag(to);
        Self { key, tag, peer, windows: Default::default() }
    }

    /// Makes all cheap checks of a frame, before its signature is verified.
    ///
    /// # Errors
    /// [`OpenError`], but never [`Forged`](OpenError::Forged).
    pub fn precheck(&self, frame: &Frame, require: Require) -> Result<(), OpenError> {
        self.check_parties(frame, require)?;
        Ok(self.window(frame.lane, |window| window.check(frame.counter))?)
    }

    /// Opens a frame, and returns its payloads in order.
    ///
    /// # Errors
    /// [`OpenError`]. Only a valid and complete frame advances the replay window.
    ///
    /// Several tasks may open frames at once: if two open the same frame, one of them succeeds.
    pub fn open(&self, frame: &Frame, require: Require) -> Result<Vec<Payload>, OpenError> {
        self.open_with(frame, require, |frame| frame.payloads().collect())
    }

    /// Like [`open`](Self::open), but leaves the messages in the frame.
    pub(crate) fn open_frame(
        &self,
        frame: &Frame,
        require: Require,
    ) -> Result<OpenedFrame, OpenError> {
        self.open_with(frame, require, |frame| OpenedFrame::read(frame.body(), frame.lane))
    }

    fn open_with<R>(
        &self,
        frame: &Frame,
        require: Require,
        read: impl FnOnce(&Frame) -> Result<R, Malformed>,
    ) -> Result<R, OpenError> {
        self.precheck(frame, require)?;
        self.verify(frame)?;
        let payloads = read(frame)?;
        self.advance(frame.lane, frame.counter)?;
        Ok(payloads)
    }

    /// Opens a frame of a handshake, whatever its counter: the nonce in it proves that it is no
    /// replay.
    pub(crate) fn open_handshake(&self, frame: &Frame) -> Result<Vec<Payload>, OpenError> {
        self.check_parties(frame, Require::Signature)?;
        self.verify(frame)?;
        Ok(frame.payloads().collect::<Result<_, _>>()?)
    }

    /// Returns the public key of the peer.
    pub(crate) fn peer(&self) -> &PublicKey {
        &self.peer
    }

    /// Checks whether a frame with this counter was opened before.
    pub(crate) fn check_counter(&self, lane: Lane, counter: u64) -> Result<(), OpenError> {
        Ok(self.window(lane, |window| window.check(counter))?)
    }

    /// Notes that a frame with this counter was opened, unless another task was faster.
    pub(crate) fn advance(&self, lane: Lane, counter: u64) -> Result<(), OpenError> {
        Ok(self.window(lane, |window| window.advance(counter))?)
    }

    /// Has the replay window of a lane cover all datagrams that may be in flight.
    pub(crate) fn widen(&self, lane: Lane) {
        self.window(lane, ReplayWindow::widen);
    }

    fn check_parties(&self, frame: &Frame, require: Require) -> Result<(), OpenError> {
        if frame.tag != self.tag || frame.from != self.peer.node() {
            return Err(OpenError::Elsewhere);
        }
        if frame.signature.is_none() && require == Require::Signature {
            return Err(OpenError::Unsigned);
        }
        Ok(())
    }

    fn verify(&self, frame: &Frame) -> Result<(), OpenError> {
        if let Some(signature) = &frame.signature {
            let digest = blake3::keyed_hash(&self.key, frame.signed());
            if !self.peer.verifies(Purpose::Frame, digest.as_bytes(), signature) {
                return Err(OpenError::Forged);
            }
        }
        Ok(())
    }

    fn window<R>(&self, lane: Lane, f: impl FnOnce(&mut ReplayWindow) -> R) -> R {
        f(&mut self.windows[lane as usize].lock())
    }
}

impl From<ReplayError> for OpenError {
    fn from(error: ReplayError) -> Self {
        match error {
            ReplayError::Old => Self::Old,
            ReplayError::Seen => Self::Replayed,
        }
    }
}

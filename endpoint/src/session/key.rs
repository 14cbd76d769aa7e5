//! A session key: it encrypts and opens frames, and knows when it has to be renewed.

use std::{
    fmt,
    sync::atomic::{
        AtomicBool, AtomicU64,
        Ordering::{Relaxed, SeqCst},
    },
    time::Duration,
};

use bytes::{BufMut, Bytes, BytesMut};
use ring::aead::{self, Aad, LessSafeKey, NONCE_LEN, UnboundKey};
use rumormill_identity::Side;
use tokio::time::Instant;

use super::schedule::{Cipher, Secrets};
use crate::{
    frame::{
        Lane, Malformed, Payload, Payloads, Tag, VERSION, array, encoded_payloads::EncodedPayloads,
    },
    seal::OpenError,
};

/// A key that two sessions have agreed on, with one half for each direction.
///
/// Frames with different contents never have the same lane and counter, whatever their keys. So no
/// nonce repeats for different contents.
pub struct SessionKey {
    tag: Tag,
    sealing: Half,
    opening: Half,
    /// Proves in later handshakes of the same sessions that both still have the key.
    resumption: [u8; 32],
    made: Moment,
    /// Whether the peer is known to have the key.
    is_confirmed: AtomicBool,
}

/// What encrypts one direction.
struct Half {
    key: LessSafeKey,
    iv: [u8; NONCE_LEN],
    frames: AtomicU64,
    bytes: AtomicU64,
}

/// A time by two clocks, which part when a machine has slept or was restored from a snapshot.
#[derive(Clone, Copy, Debug)]
pub struct Moment {
    /// The monotonic clock.
    pub monotonic: Instant,
    /// The time since 1970 by the system clock.
    pub unix: Duration,
}

/// The head of an encrypted frame. It is authenticated, but not encrypted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EncryptedHead {
    /// The lane, which has its own counters.
    pub lane: Lane,
    /// The [tag](SessionKey::tag) of the key.
    pub key: Tag,
    /// The number of the frame in its lane.
    pub counter: u64,
}

impl EncryptedHead {
    /// The length of the head in bytes.
    pub const LEN: usize = 19;

    /// Reads the head of an encrypted frame; `None` if the message is something else.
    ///
    /// # Errors
    /// [`Malformed`].
    pub fn parse(whole: &[u8]) -> Result<Option<Self>, Malformed> {
        let Some(mut rest) = whole.strip_prefix(&[VERSION, ENCRYPTED]) else { return Ok(None) };
        if whole.len() < Self::LEN + TAG_LEN {
            return Err(Malformed::Short);
        }
        let [lane] = array(&mut rest)?;
        let (key, counter) = (array(&mut rest)?, u64::from_be_bytes(array(&mut rest)?));
        Ok(Some(Self { lane: Lane::of(lane)?, key, counter }))
    }

    fn encode(self) -> [u8; Self::LEN] {
        let mut head = [VERSION; Self::LEN];
        (head[1], head[2]) = (ENCRYPTED, self.lane.byte());
        head[3..11].copy_from_slice(&self.key);
        head[11..].copy_from_slice(&self.counter.to_be_bytes());
        head
    }

    /// The lane and the counter, which no two frames of a direction share.
    fn nonce(self, iv: &[u8; NONCE_LEN]) -> aead::Nonce {
        let mut nonce = *iv;
        nonce[3] ^= self.lane.byte();
        nonce[4..].iter_mut().zip(self.counter.to_be_bytes()).for_each(|(byte, of)| *byte ^= of);
        aead::Nonce::assume_unique_for_key(nonce)
    }
}

impl SessionKey {
    /// Derives the key of one side of the exchange.
    pub(super) fn new(secrets: &Secrets, cipher: Cipher, side: Side, now: Moment) -> Self {
        let dialer =
            Half::new(secrets, cipher, [b"rumormill 1 dialer key", b"rumormill 1 dialer iv"]);
        let listener =
            Half::new(secrets, cipher, [b"rumormill 1 listener key", b"rumormill 1 listener iv"]);
        let (sealing, opening) = match side {
            Side::Dialer => (dialer, listener),
            Side::Listener => (listener, dialer),
        };
        Self {
            tag: secrets.expand(b"rumormill 1 key tag"),
            sealing,
            opening,
            resumption: secrets.expand(b"rumormill 1 resumption"),
            made: now,
            is_confirmed: AtomicBool::new(side == Side::Dialer),
        }
    }

    /// Returns the tag by which frames name the key. It is not a secret.
    pub fn tag(&self) -> Tag {
        self.tag
    }

    pub(super) fn resumption(&self) -> &[u8; 32] {
        &self.resumption
    }

    /// Returns an encrypted frame with these payloads, whose classes must all belong to `lane`.
    ///
    /// The counter must never be used twice in a lane between two sessions, whatever the key.
    pub fn seal<'a>(
        &self,
        lane: Lane,
        counter: u64,
        payloads: impl Iterator<Item = &'a Payload> + Clone,
    ) -> Bytes {
        self.seal_payloads(lane, counter, EncodedPayloads::of(payloads))
    }

    /// Like [`seal`](Self::seal).
    pub(crate) fn seal_payloads(
        &self,
        lane: Lane,
        counter: u64,
        payloads: EncodedPayloads,
    ) -> Bytes {
        let head = EncryptedHead { lane, key: self.tag, counter };
        self.encrypt(head, payloads.into_frame(&head.encode()))
    }

    /// Encrypts the payloads of a frame that was plain or encrypted with another key, under the same
    /// counter.
    pub(crate) fn seal_body(&self, lane: Lane, counter: u64, body: &[u8]) -> Bytes {
        let mut frame = BytesMut::with_capacity(EncryptedHead::LEN + body.len() + TAG_LEN);
        let head = EncryptedHead { lane, key: self.tag, counter };
        frame.put_slice(&head.encode());
        frame.put_slice(body);
        self.encrypt(head, frame)
    }

    fn encrypt(&self, head: EncryptedHead, mut frame: BytesMut) -> Bytes {
        let Half { key, iv, .. } = &self.sealing;
        let (aad, body) = frame.split_at_mut(EncryptedHead::LEN);
        let tag = key
            .seal_in_place_separate_tag(head.nonce(iv), Aad::from(&*aad), body)
            .expect("invariant: frames are bounded far below 64 GiB");
        frame.put_slice(tag.as_ref());
        self.sealing.count(frame.len());
        frame.freeze()
    }

    /// Opens a frame of the peer, and returns its payloads in order. The caller has to check that no
    /// frame with the same [lane and counter](EncryptedHead) was opened before.
    ///
    /// # Errors
    /// [`OpenError`].
    pub fn open(&self, frame: &[u8]) -> Result<Vec<Payload>, OpenError> {
        let head = EncryptedHead::parse(frame)?.ok_or(Malformed::Unknown)?;
        let mut frame = BytesMut::from(frame);
        self.open_in_place(head, &mut frame)?;
        let payloads = Payloads::of(frame.freeze(), EncryptedHead::LEN, head.lane);
        Ok(payloads.collect::<Result<_, _>>()?)
    }

    /// Opens a frame of the peer where it stands. After its head, it then has its payloads in the
    /// clear, and nothing else.
    ///
    /// # Errors
    /// [`OpenError::Forged`].
    pub(crate) fn open_in_place(
        &self,
        head: EncryptedHead,
        frame: &mut BytesMut,
    ) -> Result<(), OpenError> {
        let Half { key, iv, .. } = &self.opening;
        let len = frame.len();
        Self::decrypt(key, iv, head, frame)?;
        self.opening.count(len);
        Ok(())
    }

    /// Returns the contents of a frame that this side has sealed, in the clear.
    pub(crate) fn open_own(&self, head: EncryptedHead, frame: &[u8]) -> Option<Bytes> {
        let Half { key, iv, .. } = &self.sealing;
        let mut frame = BytesMut::from(frame);
        Self::decrypt(key, iv, head, &mut frame).ok()?;
        Some(frame.freeze())
    }

    fn decrypt(
        key: &LessSafeKey,
        iv: &[u8; NONCE_LEN],
        head: EncryptedHead,
        frame: &mut BytesMut,
    ) -> Result<(), OpenError> {
        let (aad, body) =
            frame.split_at_mut_checked(EncryptedHead::LEN).ok_or(OpenError::Forged)?;
        let opened = key.open_in_place(head.nonce(iv), Aad::from(&*aad), body);
        let len = opened.map_err(|_| OpenError::Forged)?.len();
        frame.truncate(EncryptedHead::LEN + len);
        Ok(())
    }

    /// Notes that the peer has the key. Returns whether that was not known before.
    pub(super) fn confirm(&self) -> bool {
        !self.is_confirmed.load(Relaxed) && !self.is_confirmed.swap(true, SeqCst)
    }

    pub(super) fn is_confirmed(&self) -> bool {
        self.is_confirmed.load(SeqCst)
    }

    /// Whether the key may seal frames. Once the clocks have parted, the machine may have been
    /// restored from a snapshot, and would use counters again that it has used before.
    pub(crate) fn is_usable(&self, now: Moment) -> bool {
        self.sealing.frames.load(Relaxed) < MAX_FRAMES
            && self.sealing.bytes.load(Relaxed) < MAX_BYTES
            && self.age(now.monotonic) < MAX_AGE
            && !self.made.has_parted(now)
    }

    /// Whether a new key should be agreed on, because this one will soon reach a limit in either
    /// direction.
    pub(crate) fn is_due(&self, now: Moment) -> bool {
        let is_worn = |half: &Half| {
            MAX_FRAMES / 2 <= half.frames.load(Relaxed) || MAX_BYTES / 2 <= half.bytes.load(Relaxed)
        };
        !self.is_usable(now)
            || is_worn(&self.sealing)
            || is_worn(&self.opening)
            || MAX_AGE / 4 * 3 <= self.age(now.monotonic)
    }

    /// Whether the key is over, and has to be deleted.
    pub(super) fn is_over(&self, now: Instant) -> bool {
        MAX_AGE + OVERLAP <= self.age(now)
    }

    fn age(&self, now: Instant) -> Duration {
        now.saturating_duration_since(self.made.monotonic)
    }
}

impl Moment {
    /// Whether the two clocks have parted since this moment.
    fn has_parted(self, now: Self) -> bool {
        let monotonic = now.monotonic.saturating_duration_since(self.monotonic);
        MAX_CLOCK_DIFFERENCE < (self.unix + monotonic).abs_diff(now.unix)
    }
}

impl Half {
    fn new(secrets: &Secrets, cipher: Cipher, [key, iv]: [&[u8]; 2]) -> Self {
        let key = match cipher {
            Cipher::Aes128Gcm => UnboundKey::new(cipher.algorithm(), &secrets.expand::<16>(key)),
            Cipher::ChaCha20Poly1305 => {
                UnboundKey::new(cipher.algorithm(), &secrets.expand::<32>(key))
            }
        };
        Self {
            key: LessSafeKey::new(key.expect("invariant: the key has the length of its cipher")),
            iv: secrets.expand(iv),
            frames: AtomicU64::new(0),
            bytes: AtomicU64::new(0),
        }
    }

    fn count(&self, len: usize) {
        self.frames.fetch_add(1, Relaxed);
        self.bytes.fetch_add(len as u64, Relaxed);
    }
}

/// Shows no secret.
impl fmt::Debug for SessionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SessionKey").field("tag", &self.tag).finish_non_exhaustive()
    }
}

const ENCRYPTED: u8 = 0x12;
/// The length of the tag that an AEAD appends.
const TAG_LEN: usize = 16;
/// The frames that a key seals at most.
const MAX_FRAMES: u64 = 1 << 32;
/// The bytes that a key seals at most.
const MAX_BYTES: u64 = 64 << 30;
/// How long a key seals frames.
const MAX_AGE: Duration = Duration::from_secs(3600);
/// How much longer it opens them, since a peer reads no faster than its application takes messages.
const OVERLAP: Duration = Duration::from_secs(600);
/// A clock that is only adjusted never differs by so much.
const MAX_CLOCK_DIFFERENCE: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests;

//! A session key: it encrypts and opens frames, and knows when it has to be renewed.

use std::{
    fmt,
    sync::atomic::{
        AtomicBool, AtomicU64,
        Ordering::{Relaxed, SeqCst},
    },
    time::Duration,
};

use bytes::{Buf, Bytes, BytesMut};
use ring::aead::{self, Aad, LessSafeKey, NONCE_LEN, UnboundKey};
use rumormill_identity::Side;
use tokio::time::Instant;

use super::{
    schedule::{Cipher, Secrets},
    sequence::Position,
};
use crate::{
    clock::Moment,
    frame::{
        Lane, Malformed, Tag, VERSION, array,
        encoded_payloads::{EncodedPayloads, UnsealedFrame},
    },
    seal::OpenError,
};

/// A key that two sessions have agreed on, with one half for each direction.
///
/// The key numbers its frames, and the number is the nonce. So it uses no nonce twice, whatever counters it is given.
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

/// The head of an encrypted frame. It is authenticated, but not encrypted.
// Complete: the wire format fixes its fields.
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
        let key = array(&mut rest)?;
        let counter = u64::from_be_bytes(array(&mut rest)?);
        Ok(Some(Self { lane: Lane::of(lane)?, key, counter }))
    }

    fn encode(self) -> [u8; Self::LEN] {
        let mut head = [VERSION; Self::LEN];
        head[1] = ENCRYPTED;
        head[2] = self.lane.byte();
        head[3..11].copy_from_slice(&self.key);
        head[11..].copy_from_slice(&self.counter.to_be_bytes());
        head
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

    /// Returns an encrypted frame, which opens only at `position`. The classes of the payloads must
    /// all belong to `lane`.
    pub fn seal_payloads(
        &self,
        (lane, counter): (Lane, u64),
        position: Position,
        payloads: EncodedPayloads,
    ) -> Bytes {
        let mut clear = [0; NUMBERED_HEAD];
        let head = EncryptedHead { lane, key: self.tag, counter };
        clear[..EncryptedHead::LEN].copy_from_slice(&head.encode());
        self.sealing.encrypt(position, payloads.into_frame(&clear))
    }

    /// Replaces a frame of the peer by its payloads in the clear.
    ///
    /// # Errors
    /// [`OpenError::Forged`], also if the frame was sealed for another position.
    pub fn open_in_place(&self, position: Position, frame: &mut BytesMut) -> Result<(), OpenError> {
        let len = frame.len();
        self.opening.decrypt(position, frame)?;
        self.opening.count(len);
        Ok(())
    }

    /// Returns the payloads of a frame that this side has sealed, in the clear.
    pub(crate) fn open_own(&self, position: Position, frame: &[u8]) -> Option<Bytes> {
        let mut frame = BytesMut::from(frame);
        self.sealing.decrypt(position, &mut frame).ok()?;
        Some(frame.freeze())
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

    /// Counts a frame, and returns a number that no other frame gets.
    fn count(&self, len: usize) -> u64 {
        self.bytes.fetch_add(len as u64, Relaxed);
        self.frames.fetch_add(1, Relaxed)
    }

    /// Encrypts a frame that begins with its head, and with room for its number.
    fn encrypt(&self, position: Position, mut frame: UnsealedFrame) -> Bytes {
        let bytes = frame.as_mut_slice();
        let number = self.count(bytes.len() + TAG_LEN);
        let (clear, body) = bytes.split_at_mut(NUMBERED_HEAD);
        clear[EncryptedHead::LEN..].copy_from_slice(&number.to_be_bytes());
        let (nonce, aad) = self.nonce_and_aad(position, clear);
        let tag = self.key.seal_in_place_separate_tag(nonce, aad, body);
        frame.finish(tag.expect("invariant: frames are bounded far below 64 GiB").as_ref())
    }

    /// Replaces a frame by its payloads in the clear.
    fn decrypt(&self, position: Position, frame: &mut BytesMut) -> Result<(), OpenError> {
        let (clear, body) = frame.split_at_mut_checked(NUMBERED_HEAD).ok_or(OpenError::Forged)?;
        let (nonce, aad) = self.nonce_and_aad(position, clear);
        let len = self.key.open_in_place(nonce, aad, body).map_err(|_| OpenError::Forged)?.len();
        frame.advance(NUMBERED_HEAD);
        frame.truncate(len);
        Ok(())
    }

    /// Returns the nonce of a frame, and what is authenticated with it: its head, its number and its position.
    fn nonce_and_aad(&self, position: Position, clear: &[u8]) -> (aead::Nonce, Aad<[u8; AAD_LEN]>) {
        let mut aad = [0; AAD_LEN];
        aad[..NUMBERED_HEAD].copy_from_slice(clear);
        aad[NUMBERED_HEAD..].copy_from_slice(&position.0);
        let mut nonce = [0; NONCE_LEN];
        nonce[0] = 1;
        nonce[4..].copy_from_slice(&clear[EncryptedHead::LEN..]);
        nonce.iter_mut().zip(self.iv).for_each(|(byte, of)| *byte ^= of);
        (aead::Nonce::assume_unique_for_key(nonce), Aad::from(aad))
    }
}

/// Shows no secret.
impl fmt::Debug for SessionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SessionKey").field("tag", &self.tag).finish_non_exhaustive()
    }
}

const ENCRYPTED: u8 = 0x12;
/// The length of a head with the number of the nonce behind it.
const NUMBERED_HEAD: usize = EncryptedHead::LEN + 8;
const AAD_LEN: usize = NUMBERED_HEAD + Position::LEN;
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

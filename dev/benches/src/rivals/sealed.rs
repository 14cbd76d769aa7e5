//! Messages that are encrypted and authenticated with AES-128-GCM, without rumormill's endpoint: the
//! upper limit for encrypted messages.

use ring::aead::{AES_128_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use rumormill_transport_api::Batch;

use crate::own_message::MessageSource;

/// Encrypts the messages of a sender.
pub(crate) struct Sealer {
    key: LessSafeKey,
    sealed: u64,
}

/// Decrypts them at the receiver.
pub(crate) struct Opener {
    key: LessSafeKey,
    opened: u64,
    buffer: Vec<u8>,
}

impl Sealer {
    pub(crate) fn new() -> Self {
        Self { key: key(), sealed: 0 }
    }

    /// Appends the next message of `source` to `batch`, where it is encrypted, with its tag.
    pub(crate) fn push_to(&mut self, batch: &mut Batch, source: &mut MessageSource) {
        let frame = source.push_with_room(batch, TAG_LEN);
        let (message, tag) = frame.split_at_mut(frame.len() - TAG_LEN);
        let sealed = self.key.seal_in_place_separate_tag(nonce(self.sealed), Aad::empty(), message);
        tag.copy_from_slice(
            sealed.expect("invariant: the message is shorter than 64 GiB").as_ref(),
        );
        self.sealed += 1;
    }
}

impl Opener {
    pub(crate) fn new() -> Self {
        Self { key: key(), opened: 0, buffer: Vec::new() }
    }

    /// Returns the next message, unless `sealed` is another one.
    pub(crate) fn open(&mut self, sealed: &[u8]) -> Option<&[u8]> {
        self.buffer.clear();
        self.buffer.extend_from_slice(sealed);
        let opened = self.key.open_in_place(nonce(self.opened), Aad::empty(), &mut self.buffer);
        self.opened += 1;
        opened.ok().map(|message| &*message)
    }
}

/// Returns a key that is the same in both processes.
fn key() -> LessSafeKey {
    let key = UnboundKey::new(&AES_128_GCM, &[7; 16]);
    LessSafeKey::new(key.expect("invariant: the key has 16 bytes"))
}

fn nonce(number: u64) -> Nonce {
    let mut nonce = [0; NONCE_LEN];
    nonce[NONCE_LEN - size_of::<u64>()..].copy_from_slice(&number.to_be_bytes());
    Nonce::assume_unique_for_key(nonce)
}

/// The length of the tag of AES-128-GCM.
const TAG_LEN: usize = 16;

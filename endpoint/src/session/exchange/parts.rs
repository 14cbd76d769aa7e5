//! Cuts the messages of a hybrid exchange into parts, and joins these again. Pure.
//!
//! A handshake has only small packets, so that it passes a path with a wrong MTU, which a probe then detects. So the
//! ML-KEM share at the end of a message follows it in [fragments](crate::frame::fragment), over streams too. The parts
//! are not authenticated, but the transcript covers the whole message.

use bytes::Bytes;
use rumormill_identity::ml_kem::{CIPHERTEXT_LEN, PUBLIC_KEY_LEN};
use tokio::time::Instant;

use super::{CONFIRM, HYBRID, HYBRID_CONFIRMED, ML_KEM_SHARE};
use crate::frame::{VERSION, fragment::Fragment, partial_frames::PartialFrames};

/// Joins the messages of one peer. Over datagrams, their parts arrive in any order and from several retransmits.
#[derive(Debug)]
pub struct Joiner {
    fragments: PartialFrames,
    /// The latest of each. Both stay after they were joined, since the other one may have been forged.
    head: Option<Bytes>,
    share: Option<Bytes>,
}

impl Joiner {
    /// Creates a joiner that keeps no message of more than `max_len` bytes.
    pub fn new(max_len: usize) -> Self {
        Self { fragments: PartialFrames::new(max_len), head: None, share: None }
    }

    /// Returns the message that a part completes. Anything that is no part is returned as it is.
    pub fn add(&mut self, part: Bytes, now: Instant) -> Option<Bytes> {
        let whole = self.fragments.add(part.clone(), now).unwrap_or(Some(part))?;
        if is_share(&whole) {
            self.share = Some(whole.slice(SHARE_PREFIX.len()..));
        } else if share_len(&whole).is_some() {
            self.head = Some(whole);
        } else {
            return Some(whole);
        }
        Some([&self.head.as_ref()?[..], self.share.as_ref()?].concat().into())
    }
}

/// Returns a message of this node as it is sent: first without its share, and then that in fragments of at most
/// `packet` bytes.
///
/// # Panics
/// If the message lacks the share that it announces, or if `packet` is below the lowest limit for frames.
pub fn split(mut whole: Bytes, packet: usize) -> Vec<Bytes> {
    let Some(len) = share_len(&whole) else { return vec![whole] };
    let share = whole.split_off(whole.len() - len);
    // Nobody can guess this id who has not seen a fragment.
    let id = u64::from_be_bytes(*share.first_chunk().expect("invariant: a share is long"));
    let fragments = Fragment::split(&[&SHARE_PREFIX[..], &share].concat(), id, packet);
    [vec![whole], fragments.expect("invariant: a few fragments are enough")].concat()
}

/// Whether fragments have been joined to a share.
pub(crate) fn is_share(whole: &[u8]) -> bool {
    whole.starts_with(&SHARE_PREFIX)
}

/// Returns the length of the share that belongs to a message.
fn share_len(message: &[u8]) -> Option<usize> {
    match *message {
        [VERSION, CONFIRM, form, ..] if form & HYBRID != 0 => Some(PUBLIC_KEY_LEN),
        [VERSION, HYBRID_CONFIRMED, ..] => Some(CIPHERTEXT_LEN),
        _ => None,
    }
}

const SHARE_PREFIX: [u8; 2] = [VERSION, ML_KEM_SHARE];

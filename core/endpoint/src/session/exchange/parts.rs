//! Cuts the messages of a hybrid exchange into parts, and joins these again. Pure.
//!
//! A handshake has only small packets, so that it passes a path with a wrong MTU, which a probe then detects. So the
//! ML-KEM key follows the dialer's confirmation in [fragments](crate::frame::fragment), over streams too, and the
//! listener's reply is cut into such fragments. The parts are not authenticated, but the transcript covers them.

use bytes::Bytes;
use rumormill_identity::ml_kem::PUBLIC_KEY_LEN;
use tokio::time::Instant;

use super::{CONFIRM, HYBRID, HYBRID_CONFIRMED, ML_KEM_SHARE};
use crate::frame::{VERSION, fragment::Fragment, partial_frames::PartialFrames};

/// Joins the messages of one peer. Over datagrams, their parts arrive in any order and from several retransmits.
#[derive(Debug)]
pub struct Joiner {
    fragments: PartialFrames,
    /// The latest confirmation and the latest key. Both stay after they were joined, since the other one may have been forged.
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
        } else if is_hybrid_confirm(&whole) {
            self.head = Some(whole);
        } else {
            return Some(whole);
        }
        Some([&self.head.as_ref()?[..], self.share.as_ref()?].concat().into())
    }
}

/// Returns the parts in which a message of this node is sent, each of at most `packet` bytes if it is hybrid.
///
/// # Panics
/// If the message lacks the share that it announces, or if `packet` is below the lowest limit for frames.
pub fn split(mut whole: Bytes, packet: usize) -> Vec<Bytes> {
    let fragments = |bytes: &[u8]| {
        // The id is random, so an attacker off the path cannot guess it.
        let id = u64::from_be_bytes(*bytes.last_chunk().expect("invariant: a share is long"));
        Fragment::split(bytes, id, packet).expect("invariant: a few fragments are enough")
    };
    if is_hybrid_confirm(&whole) {
        let share = whole.split_off(whole.len() - PUBLIC_KEY_LEN);
        [vec![whole], fragments(&[&SHARE_PREFIX[..], &share].concat())].concat()
    } else if whole.starts_with(&[VERSION, HYBRID_CONFIRMED]) {
        fragments(&whole)
    } else {
        vec![whole]
    }
}

/// Whether fragments have been joined to a share.
pub(crate) fn is_share(whole: &[u8]) -> bool {
    whole.starts_with(&SHARE_PREFIX)
}

fn is_hybrid_confirm(message: &[u8]) -> bool {
    matches!(*message, [VERSION, CONFIRM, form, ..] if form & HYBRID != 0)
}

const SHARE_PREFIX: [u8; 2] = [VERSION, ML_KEM_SHARE];

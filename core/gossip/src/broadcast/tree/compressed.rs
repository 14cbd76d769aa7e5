//! Messages of the tree whose batches travel as [parts](crate::signed::parts).
//!
//! The origin compresses a batch once. Each member keeps the parts beside the batch, and sends the one or the other,
//! as the version of the receiver requires.

use bytes::Bytes;

use crate::{
    broadcast::tree::wire::{BATCHES, COMPRESSED, FORMAT, FORWARD, TreeMessage, ZONE_FORWARD},
    encoding::Malformed,
    signed::{
        batch::{Batch, FORWARD_OVERHEAD, RawBatch},
        parts,
        rumor::MAX_RUMORS_MESSAGE,
    },
};

/// A message that has arrived compressed.
#[derive(Debug)]
pub(crate) struct Expanded<'a> {
    /// Its encoding without compression.
    pub(crate) whole: Vec<u8>,
    parts: &'a [u8],
}

pub(crate) fn is_compressed(whole: &[u8]) -> bool {
    matches!(whole, [FORMAT, COMPRESSED, ..])
}

/// Encodes a message, with parts in place of its batches if that is shorter.
pub(crate) fn encode(message: &TreeMessage<Batch>) -> Bytes {
    let plain = message.encode();
    let batches = match message {
        TreeMessage::Forward { batch, .. } | TreeMessage::ZoneForward { batch, .. } => {
            std::slice::from_ref(batch)
        }
        TreeMessage::Batches(batches) => batches,
        _ => &[],
    };
    if batches.iter().all(|batch| batch.parts.is_none()) {
        return plain;
    }
    let head_len = plain.len() - batches.iter().map(|batch| batch.whole.len()).sum::<usize>();
    let mut compressed = [&[FORMAT, COMPRESSED], &plain[1..head_len]].concat();
    for batch in batches {
        match &batch.parts {
            Some(parts) => compressed.extend_from_slice(parts),
            None => parts::put_plain(&mut compressed, &batch.whole),
        }
    }
    if compressed.len() < plain.len() { compressed.into() } else { plain }
}

impl<'a> Expanded<'a> {
    pub(crate) fn new(compressed: &'a [u8]) -> Result<Self, Malformed> {
        let (head, parts) = match compressed {
            [FORMAT, COMPRESSED, rest @ ..] => match rest.first() {
                Some(&(FORWARD | ZONE_FORWARD)) => rest.split_at_checked(1 + FORWARD_OVERHEAD),
                Some(&BATCHES) => rest.split_at_checked(1),
                _ => None,
            },
            _ => None,
        }
        .ok_or(Malformed::Unknown)?;
        let mut whole = [&[FORMAT], head].concat();
        parts::expand_all(parts, MAX_RUMORS_MESSAGE, &mut whole)?;
        Ok(Self { whole, parts })
    }

    /// Decodes the message. The batch of a forward has its parts, so that it can be passed on in them.
    pub(crate) fn read(&self) -> Result<TreeMessage<RawBatch<'_>>, Malformed> {
        let mut message = TreeMessage::read(&self.whole)?;
        if let TreeMessage::Forward { batch, .. } | TreeMessage::ZoneForward { batch, .. } =
            &mut message
        {
            // No signature covers them, so their sender could have padded them.
            batch.parts = Some(self.parts).filter(|parts| parts.len() < batch.whole.len());
        }
        Ok(message)
    }
}

//! The frames on a stream of items: the length of a body, a status, and the body.

use bytes::{Buf, Bytes, BytesMut};
#[cfg(feature = "typed")]
use rumormill_compression::Compression;

use super::Status;

/// The bytes are no frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Malformed;

/// Returns the head of a frame, to which the body is appended. [`seal`] completes it.
pub(crate) fn head(status: Status) -> Vec<u8> {
    let mut head = Vec::with_capacity(128);
    head.extend([0, 0, 0, 0, status as u8]);
    head
}

/// Writes the length into a frame whose body has at most [`MAX_ITEM`] bytes.
pub(crate) fn seal(mut frame: Vec<u8>) -> Vec<u8> {
    let len = (frame.len() - HEAD) as u32;
    frame[..4].copy_from_slice(&len.to_be_bytes());
    frame
}

/// Returns a frame, which is compressed if that pays.
#[cfg(feature = "typed")]
pub(crate) fn compress(frame: Vec<u8>, compression: Compression) -> Vec<u8> {
    let head = [0, 0, 0, 0, Status::Compressed as u8];
    let status_and_body = frame.get(4..).unwrap_or_default();
    compression.compress(&head, status_and_body).map_or(frame, seal)
}

/// Returns the status of the frame with which `bytes` begin.
pub(crate) fn status(bytes: &[u8]) -> Option<Status> {
    Status::of_reply(bytes.get(4..)?)
}

/// Removes the first frame from a buffer, once all of it is there.
pub(crate) fn take(buffer: &mut BytesMut) -> Result<Option<(Status, Bytes)>, Malformed> {
    let Some(mut head) = buffer.get(..HEAD) else { return Ok(None) };
    let len = head.get_u32() as usize;
    let status = status(buffer).filter(|_| len <= MAX_ITEM).ok_or(Malformed)?;
    if buffer.len() < HEAD + len {
        return Ok(None);
    }
    buffer.advance(HEAD);
    Ok(Some((status, buffer.split_to(len).freeze())))
}

/// The length of a frame without its body.
pub(crate) const HEAD: usize = 5;
/// A longer item ends its call with an error.
pub(crate) const MAX_ITEM: usize = 16 << 20;

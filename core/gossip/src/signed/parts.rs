//! The compressed form of a batch: *parts*, each plain or compressed, that expand to its encoding.
//!
//! The signature covers the expanded batch, so the parts need no proof of their own.

use bytes::{Buf, BufMut, Bytes};
use rumormill_compression::{ExpandError, expand};
use rumormill_primitives::cursor::slice;

use crate::{
    encoding::Malformed,
    signed::{batch::Entry, rumor::HEAD},
};

/// Returns the parts of `whole`, the batch of these topic messages; `None` unless they are shorter.
///
/// Only consecutive messages of one topic are compressed together. Otherwise the length would show how much the
/// messages of two topics have in common.
pub(crate) fn compress(whole: &[u8], entries: &[Entry]) -> Option<Bytes> {
    let mut parts = Vec::new();
    let mut written = 0;
    let mut end = HEAD;
    for run in entries.chunk_by(|a, b| a.compression == b.compression && a.topic == b.topic) {
        let start = end;
        end += run.iter().map(Entry::max_len).sum::<usize>();
        if let Some(compressed) = run[0].compression.compress(&[], &whole[start..end]) {
            put_plain(&mut parts, &whole[written..start]);
            put(&mut parts, COMPRESSED, &compressed);
            written = end;
        }
    }
    if parts.is_empty() {
        return None;
    }
    put_plain(&mut parts, &whole[written..]);
    (parts.len() < whole.len()).then(|| parts.into_boxed_slice().into())
}

pub(crate) fn put_plain(into: &mut Vec<u8>, bytes: &[u8]) {
    if !bytes.is_empty() {
        put(into, PLAIN, bytes);
    }
}

/// Appends the expansion of parts to `into`, which never gets longer than `max`.
pub(crate) fn expand_all(
    mut parts: &[u8],
    max: usize,
    into: &mut Vec<u8>,
) -> Result<(), Malformed> {
    while !parts.is_empty() {
        let kind = parts.try_get_u8()?;
        let len = usize::try_from(parts.try_get_u32()?).unwrap_or(usize::MAX);
        let bytes = slice(&mut parts, len)?;
        let room = max.saturating_sub(into.len());
        match kind {
            PLAIN if len > room => return Err(Malformed::Long),
            PLAIN => into.extend_from_slice(bytes),
            COMPRESSED => expand(bytes, room, into).map_err(|error| match error {
                ExpandError::TooLarge { .. } => Malformed::Long,
                _ => Malformed::Unknown,
            })?,
            _ => return Err(Malformed::Unknown),
        }
    }
    Ok(())
}

fn put(into: &mut Vec<u8>, kind: u8, bytes: &[u8]) {
    into.put_u8(kind);
    into.put_u32(bytes.len() as u32);
    into.put_slice(bytes);
}

const PLAIN: u8 = 0;
const COMPRESSED: u8 = 1;

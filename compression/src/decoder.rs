//! Expands compressed bytes.
//!
//! A cargo feature never changes what a node accepts, so each build has this decoder, and it uses no library.
//! The fuzz target `compression` compares it with that of `lz4_flex`.
//!
//! A [block](https://github.com/lz4/lz4/blob/dev/doc/lz4_Block_format.md) is a series of *literals*, which are
//! copied from the block, and *matches*, which repeat earlier output. It ends with literals.

/// Why compressed bytes were refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[doc(hidden)]
pub enum ExpandError {
    /// They are no block of LZ4, or do not have the length that they state.
    #[error("its compressed bytes are damaged; turn compression off at its sender")]
    Damaged,
    /// They state a length beyond the limit. Nothing was allocated.
    #[error("it expands to {len} bytes, and {max} are the limit; send it in parts")]
    TooLarge {
        /// The stated length.
        len: usize,
        /// The limit.
        max: usize,
    },
}

/// Returns the length that compressed bytes state, without looking at their block.
///
/// # Errors
/// They state none, or one beyond `max`.
#[doc(hidden)]
pub fn expanded_len(compressed: &[u8], max: usize) -> Result<usize, ExpandError> {
    split(compressed, max).map(|(len, _)| len)
}

/// Appends the expansion of compressed bytes to `into`, which grows by at most `max` bytes.
///
/// # Errors
/// [`ExpandError`]; a part of the expansion may have been appended.
#[doc(hidden)]
pub fn expand(compressed: &[u8], max: usize, into: &mut Vec<u8>) -> Result<(), ExpandError> {
    let (len, block) = split(compressed, max)?;
    into.reserve(len.min(block.len().saturating_mul(MAX_RATIO)));
    decode(block, len, into).ok_or(ExpandError::Damaged)
}

fn split(compressed: &[u8], max: usize) -> Result<(usize, &[u8]), ExpandError> {
    let (len, block) = compressed.split_first_chunk().ok_or(ExpandError::Damaged)?;
    let len = usize::try_from(u32::from_be_bytes(*len)).unwrap_or(usize::MAX);
    if len > max { Err(ExpandError::TooLarge { len, max }) } else { Ok((len, block)) }
}

/// Appends what a block yields, if that is exactly `len` bytes.
fn decode(mut block: &[u8], len: usize, into: &mut Vec<u8>) -> Option<()> {
    let mut room = len;
    loop {
        let token = *block.split_off_first()?;
        let literals_len = take_len(token >> 4, &mut block)?;
        room = room.checked_sub(literals_len)?;
        into.extend_from_slice(block.split_off(..literals_len)?);
        if block.is_empty() {
            return (room == 0).then_some(());
        }

        let offset = usize::from(u16::from_le_bytes(block.split_off(..2)?.try_into().ok()?));
        // What `into` held before is no part of this block.
        if !(1..=len - room).contains(&offset) {
            return None;
        }
        let match_len = take_len(token & 0x0f, &mut block)?.checked_add(MIN_MATCH)?;
        room = room.checked_sub(match_len)?;
        repeat(into, offset, match_len);
    }
}

/// Returns a length that begins in half of a token. If that has its highest value, further bytes are added to it.
fn take_len(half: u8, block: &mut &[u8]) -> Option<usize> {
    let mut len = usize::from(half);
    let mut has_more = half == 0x0f;
    while has_more {
        let byte = *block.split_off_first()?;
        len = len.checked_add(byte.into())?;
        has_more = byte == u8::MAX;
    }
    Some(len)
}

/// Appends `len` bytes that begin `offset` before the end. They may overlap their own copy.
fn repeat(bytes: &mut Vec<u8>, offset: usize, mut len: usize) {
    let from = bytes.len() - offset;
    while len > 0 {
        let step = len.min(bytes.len() - from);
        bytes.extend_from_within(from..from + step);
        len -= step;
    }
}

/// A token counts the length of a match from here.
const MIN_MATCH: usize = 4;
/// No byte of a block yields more bytes than this.
const MAX_RATIO: usize = 255;

#[cfg(test)]
mod tests {
    use super::*;

    /// The literals `ab`, a match of 20 bytes at the offset 2, and the literals `cdefg`.
    const VECTOR: &[u8] = b"\0\0\0\x1b\x2fab\x02\0\x01\x50cdefg";

    fn expanded(compressed: &[u8], max: usize) -> Result<Vec<u8>, ExpandError> {
        let mut into = b"head".to_vec();
        expand(compressed, max, &mut into).map(|()| into.split_off(4))
    }

    #[test]
    fn the_vector_of_the_page_expands_in_each_build() {
        let hex: String = VECTOR.iter().map(|byte| format!("{byte:02x}")).collect();
        let page = include_str!("../../docs/reference/wire.md");
        assert!(page.contains(&format!("compressed bytes: {hex}\n")), "{hex}");
        assert_eq!(expanded(VECTOR, 27).unwrap(), b"abababababababababababcdefg");
    }

    #[test]
    fn a_stated_length_allocates_nothing_by_itself() {
        let mut into = Vec::new();
        assert_eq!(expand(VECTOR, 26, &mut into), Err(ExpandError::TooLarge { len: 27, max: 26 }));
        assert_eq!(into.capacity(), 0);
        assert_eq!(expand(b"\x7f\0\0\0\x10a", usize::MAX, &mut into), Err(ExpandError::Damaged));
        assert!(into.capacity() <= 2 * MAX_RATIO);
    }

    #[test]
    fn the_buffer_is_no_larger_than_the_expansion() {
        // A literal, a match of 19 + 40 × 255 bytes, and a literal.
        let len = 10_221;
        let block = [&b"\x1fa\x01\0"[..], &[0xff; 40], b"\0\x10b"].concat();
        let mut into = Vec::new();
        expand(&[&u32::to_be_bytes(len as u32), &block[..]].concat(), len, &mut into).unwrap();
        assert_eq!((into.len(), into.capacity()), (len, len));
    }

    #[test]
    fn damaged_bytes_are_refused() {
        for len in 0..VECTOR.len() {
            assert_eq!(expanded(&VECTOR[..len], 100), Err(ExpandError::Damaged), "cut at {len}");
        }
        // Other lengths; an offset of 0, and one that reaches into the head; a longer match.
        for (index, byte) in [(3, 0), (3, 26), (3, 28), (7, 0), (7, 3), (9, 0xff)] {
            let mut altered = VECTOR.to_vec();
            altered[index] = byte;
            assert_eq!(expanded(&altered, 100), Err(ExpandError::Damaged), "{byte} at {index}");
        }
    }
}

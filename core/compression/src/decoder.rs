//! Expands compressed bytes.
//!
//! A cargo feature never changes what a node accepts, so each build has this module.

use lz4_flex::block::decompress_into;

/// Why compressed bytes were refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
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
pub fn expanded_len(compressed: &[u8], max: usize) -> Result<usize, ExpandError> {
    split(compressed, max).map(|(len, _)| len)
}

/// Appends the expansion of compressed bytes to `into`, which grows by at most `max` bytes.
///
/// # Errors
/// [`ExpandError`]; `into` may have grown.
pub fn expand(compressed: &[u8], max: usize, into: &mut Vec<u8>) -> Result<(), ExpandError> {
    let (len, block) = split(compressed, max)?;
    // The peer only claims this length, so it is checked before anything is allocated.
    if len > block.len().saturating_mul(MAX_RATIO) {
        return Err(ExpandError::Damaged);
    }
    let start = into.len();
    into.resize(start + len, 0);
    match decompress_into(block, &mut into[start..]) {
        Ok(written) if written == len => Ok(()),
        _ => Err(ExpandError::Damaged),
    }
}

fn split(compressed: &[u8], max: usize) -> Result<(usize, &[u8]), ExpandError> {
    let (len, block) = compressed.split_first_chunk().ok_or(ExpandError::Damaged)?;
    let len = usize::try_from(u32::from_be_bytes(*len)).unwrap_or(usize::MAX);
    if len > max { Err(ExpandError::TooLarge { len, max }) } else { Ok((len, block)) }
}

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
        let page = include_str!("../../../docs/reference/wire.md");
        assert!(page.contains(&format!("compressed bytes: {hex}\n")), "{hex}");
        assert_eq!(expanded(VECTOR, 27).unwrap(), b"abababababababababababcdefg");
    }

    #[test]
    fn a_stated_length_allocates_nothing_by_itself() {
        let mut into = Vec::new();
        assert_eq!(expand(VECTOR, 26, &mut into), Err(ExpandError::TooLarge { len: 27, max: 26 }));
        assert_eq!(into.capacity(), 0);
        assert_eq!(expand(b"\x7f\0\0\0\x10a", usize::MAX, &mut into), Err(ExpandError::Damaged));
        assert_eq!(into.capacity(), 0);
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

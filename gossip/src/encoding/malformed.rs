//! Why bytes cannot be decoded, and the checks of lengths that decoders share.

use bytes::{Buf, TryGetError};
use rumormill_transport_api::cursor::slice;

/// Why a message, record or address could not be decoded. No part of it was used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub enum Malformed {
    /// A part of it exceeds its limit.
    #[error("a part of it is longer than allowed")]
    Long,
    /// It ends too early.
    #[error("it is cut short")]
    Short,
    /// A field has an unknown value, or bytes are left over.
    #[error("a field has an unknown value")]
    Unknown,
    /// Its version is not supported.
    #[error("it is of another version")]
    Version,
}

impl From<TryGetError> for Malformed {
    fn from(_: TryGetError) -> Self {
        Self::Short
    }
}

/// Reads a slice that is preceded by its length in one byte.
pub(crate) fn short_slice<'a>(rest: &mut &'a [u8], max: usize) -> Result<&'a [u8], Malformed> {
    let len = usize::from(rest.try_get_u8()?);
    if len <= max { Ok(slice(rest, len)?) } else { Err(Malformed::Long) }
}

/// Checks that no bytes are left over.
pub(crate) fn end(rest: &[u8]) -> Result<(), Malformed> {
    if rest.is_empty() { Ok(()) } else { Err(Malformed::Unknown) }
}

#[cfg(test)]
pub(crate) mod tests {
    /// Calls `read` with every prefix of `whole`, with each bit of it flipped, and with a byte
    /// appended.
    ///
    /// This shows that malformed bytes cause no panic. `read` itself asserts what else must hold
    /// for them.
    pub(crate) fn for_each_corruption(whole: &[u8], mut read: impl FnMut(&[u8])) {
        for len in 0..whole.len() {
            read(&whole[..len]);
        }
        for bit in 0..8 * whole.len() {
            let mut bent = whole.to_vec();
            bent[bit / 8] ^= 1 << (bit % 8);
            read(&bent);
        }
        let longer: Vec<u8> = whole.iter().copied().chain([0]).collect();
        read(&longer);
    }
}

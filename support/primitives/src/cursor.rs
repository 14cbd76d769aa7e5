//! Reads fixed layouts from untrusted bytes, for the decoders of this project.
//!
//! Each function removes what it reads from the front of `rest`, and fails if too few bytes are
//! left. [`Buf`] has the same for numbers.

use bytes::{Buf, Bytes, TryGetError};

/// Reads `N` bytes.
#[inline]
pub fn array<const N: usize>(rest: &mut impl Buf) -> Result<[u8; N], TryGetError> {
    let mut array = [0; N];
    rest.try_copy_to_slice(&mut array)?;
    Ok(array)
}

/// Borrows `len` bytes.
#[inline]
pub fn slice<'a>(rest: &mut &'a [u8], len: usize) -> Result<&'a [u8], TryGetError> {
    let available = rest.len();
    rest.split_off(..len).ok_or(TryGetError { requested: len, available })
}

/// Reads `len` bytes without a copy.
#[inline]
pub fn take(rest: &mut Bytes, len: usize) -> Result<Bytes, TryGetError> {
    let available = rest.len();
    if len <= available {
        Ok(rest.split_to(len))
    } else {
        Err(TryGetError { requested: len, available })
    }
}

//! Messages that carry a number, by which a reply is matched with its message.

use bytes::Bytes;

/// Returns a message of `size` bytes, at least [`MIN_SIZE`], that begins with `number`.
pub(crate) fn message(number: u64, size: usize) -> Bytes {
    let mut message = vec![0; size.max(MIN_SIZE)];
    message[..MIN_SIZE].copy_from_slice(&number.to_be_bytes());
    message.into()
}

/// Returns the number of a message of `size` bytes; `None` if it has another length.
pub(crate) fn number(message: &[u8], size: usize) -> Option<u64> {
    let number = message.first_chunk().filter(|_| message.len() == size)?;
    Some(u64::from_be_bytes(*number))
}

/// Bytes of the number.
pub(crate) const MIN_SIZE: usize = size_of::<u64>();

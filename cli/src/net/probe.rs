//! Messages that carry a number, by which a reply is matched with its message.

use bytes::Bytes;

use crate::output::quantity;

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

/// Parses the size of such a message.
pub(crate) fn message_size(text: &str) -> Result<usize, String> {
    let size = quantity::size(text)?;
    if size < MIN_SIZE {
        return Err(format!("a message carries a number of {MIN_SIZE} bytes"));
    }
    Ok(size)
}

/// Bytes of the number.
const MIN_SIZE: usize = size_of::<u64>();

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_sizes_are_refused() {
        for text in ["", "7", "1K", "-8"] {
            assert!(message_size(text).is_err(), "{text}");
        }
        assert_eq!(message_size("8"), Ok(8));
    }
}

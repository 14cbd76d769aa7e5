//! Messages that carry a number, by which a reply is matched with its message.

use std::{
    hash::{BuildHasher, RandomState},
    sync::LazyLock,
};

use bytes::Bytes;

use crate::output::quantity;

/// Returns a message of `size` bytes, at least [`MIN_SIZE`], that begins with `number`.
pub(crate) fn message(number: u64, size: usize) -> Bytes {
    let mut message = vec![0; size.max(MIN_SIZE)];
    let len = message.len().min(PADDING.len());
    message[..len].copy_from_slice(&PADDING[..len]);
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
/// Bytes that do not compress, and fill any packet. Zeros would pass a narrow path through a transport that compresses.
/// They are ASCII, so that a server which prints the message shows it as text.
static PADDING: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let hasher = RandomState::new();
    let bytes = (0..8192_u64).flat_map(|word| hasher.hash_one(word).to_ne_bytes());
    bytes.map(|byte| byte & 0x7f).collect()
});

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_has_its_number_and_padding_that_does_not_compress() {
        let message = message(7, 9000);
        assert_eq!(number(&message, 9000), Some(7));
        assert_eq!(std::collections::BTreeSet::from_iter(message.chunks(8)).len(), 9000 / 8);
    }

    #[test]
    fn invalid_sizes_are_refused() {
        for text in ["", "7", "1K", "-8"] {
            assert!(message_size(text).is_err(), "{text}");
        }
        assert_eq!(message_size("8"), Ok(8));
    }
}

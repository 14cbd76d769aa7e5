//! Socket options that only tune. A socket works without them, so a refusal is no error.

use std::io;

/// Takes the result of setting the option `name`, and logs a refusal.
pub fn request_option(name: &str, set: io::Result<()>) {
    if let Err(error) = set {
        tracing::debug!(option = name, %error, "the system refuses a socket option");
    }
}

/// Sets the size of the kernel buffer `name` to `bytes`, or to the largest half, quarter and so on that
/// the system accepts. Linux lowers a size to its limit, but macOS and the BSDs refuse it.
pub fn request_buffer_size(name: &str, bytes: usize, mut set: impl FnMut(usize) -> io::Result<()>) {
    let mut size = bytes;
    let mut result = set(bytes);
    while result.is_err() && size / 2 >= MIN_BUFFER_SIZE {
        size /= 2;
        result = set(size);
    }
    request_option(name, result);
}

/// The default of every system is at least this size.
const MIN_BUFFER_SIZE: usize = 8 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_size_is_halved_until_it_is_accepted() {
        for (limit, expected) in [(8 << 20, Some(4 << 20)), (1_864_135, Some(1 << 20)), (0, None)] {
            let mut accepted = None;
            request_buffer_size("recv_buffer", 4 << 20, |bytes| {
                accepted = Some(bytes).filter(|bytes| *bytes <= limit);
                accepted.map(drop).ok_or_else(|| io::ErrorKind::OutOfMemory.into())
            });
            assert_eq!(accepted, expected);
        }
    }
}

//! Headers of the PROXY protocol.

use rumormill_tcp_socket::__fuzz::{Parsed, parse};

/// Parses a header.
///
/// # Panics
/// If the result depends on what follows the header, or the header is found before its last byte.
pub fn proxy_headers(input: &[u8]) {
    if let header @ Parsed::Header { len, .. } = parse(input) {
        assert_eq!(parse(&input[..len]), header);
        assert_eq!(parse(&input[..len - 1]), Parsed::Incomplete);
    }
}

//! The first message of a DTLS handshake.

use rumormill_transport_dtls::__fuzz::client_hello;

/// Parses a ClientHello, and removes its cookie.
///
/// # Panics
/// If the result is no ClientHello, has a cookie, or changes when it is parsed again.
pub fn client_hellos(input: &[u8]) {
    let Some((first, _)) = client_hello(input) else { return };
    assert_eq!(client_hello(&first), Some((first.clone(), false)));
}

//! The certificates that nodes show over `tls` and `quic`.

use rumormill_identity::{PublicKey, tls::node_of};
use rustls::pki_types::CertificateDer;

/// Reads the node that a certificate proves.
///
/// # Panics
/// If it is no valid key.
pub fn certificates(input: &[u8]) {
    if let Some(node) = node_of(&CertificateDer::from(input)) {
        assert!(PublicKey::of(node).is_some(), "{node} is no key, but proven");
    }
}

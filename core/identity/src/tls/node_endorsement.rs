//! A node's signature of the key in a self-signed certificate, by which dialers of WebTransport know it.
//!
//! Browsers accept neither the key of a node nor a certificate that never expires, as that for DTLS does. So
//! the signature is in an alternative name, which they ignore. docs/reference/wire.md describes it.

use ring::digest::{SHA256, digest};
use rumormill_transport_api::NodeId;
use rustls::pki_types::CertificateDer;

use crate::{PublicKey, SIGNATURE_LEN, SecretKey, signature::signed_bytes};

/// Returns the URI by which `key` vouches for a SubjectPublicKeyInfo.
pub(super) fn create(key: &SecretKey, key_info: &[u8]) -> String {
    let signature = ed25519_dalek::Signer::sign(key.signing_key(), &message(key_info));
    let digits = signature.to_bytes().map(|byte| format!("{byte:02x}")).concat();
    format!("{PREFIX}{}:{digits}", key.node())
}

/// Returns the node that vouches for the key of a certificate, if there is one. Whether the peer has the
/// secret key is for the handshake to prove.
pub fn endorser_of(certificate: &CertificateDer<'_>) -> Option<NodeId> {
    // The place of the URI does not matter, since the signature covers the key that the handshake uses.
    let at = certificate.windows(PREFIX.len()).position(|text| text == PREFIX.as_bytes())?;
    let uri = certificate[at + PREFIX.len()..].utf8_chunks().next()?.valid();
    let (node, digits) = uri.split_once(':')?;
    let node = node.parse().ok()?;
    let mut signature = [0; SIGNATURE_LEN];
    for (at, byte) in signature.iter_mut().enumerate() {
        *byte = u8::from_str_radix(digits.get(2 * at..2 * at + 2)?, 16).ok()?;
    }
    let key_info = webpki::EndEntityCert::try_from(certificate).ok()?.subject_public_key_info();
    PublicKey::of(node)?.verify_message(&message(&key_info), &signature).then_some(node)
}

fn message(key_info: &[u8]) -> [u8; 47] {
    let hash = digest(&SHA256, key_info);
    signed_bytes(TAG, hash.as_ref().try_into().expect("invariant: SHA-256 has 32 bytes"))
}

const PREFIX: &str = "rumormill:";
const TAG: &[u8; 15] = b"rumormill.webtr";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Timestamp, tls::EcdsaCertificate};

    fn certificate(key: Option<&SecretKey>) -> Vec<u8> {
        EcdsaCertificate::endorsed("test", Timestamp(0)..Timestamp(1), key).certificate
    }

    #[test]
    fn a_certificate_names_the_node_that_vouches_for_it() {
        let key = SecretKey::generate();
        assert_eq!(endorser_of(&certificate(Some(&key)).into()), Some(key.node()));
        assert_eq!(endorser_of(&certificate(None).into()), None);
    }

    #[test]
    fn a_copied_endorsement_proves_nothing() {
        let key = SecretKey::generate();
        let uri = |certificate: &[u8]| {
            let at = certificate.windows(PREFIX.len()).position(|it| it == PREFIX.as_bytes());
            at.unwrap()..at.unwrap() + create(&key, &[]).len()
        };
        let original = certificate(Some(&key));
        let mut forged = certificate(Some(&SecretKey::generate()));
        forged.splice(uri(&forged), original[uri(&original)].iter().copied());
        assert_eq!(endorser_of(&forged.into()), None);
    }
}

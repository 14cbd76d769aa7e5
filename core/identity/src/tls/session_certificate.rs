//! The certificate of a key that a node has made for a session, signed by the node's own key.
//!
//! DTLS handshakes take ECDSA keys only, and the key of a node is an Ed25519 key. The certificate has one
//! form, so it is not parsed but compared with what its parts must give. docs/reference/wire.md describes it.

use rumormill_transport_api::NodeId;

use crate::{
    PublicKey, SIGNATURE_LEN, SecretKey,
    certificate::{BIT_STRING, NO_UNUSED_BITS, SEQUENCE, der, fields, name, signed},
};

/// A point on the curve P-256, uncompressed.
pub(super) type P256Key = [u8; 65];

/// Creates the certificate by which `key` vouches for a key that was made for DTLS.
pub(super) fn create(key: &SecretKey, public_key: &P256Key) -> Vec<u8> {
    key.sign_certificate(&fields(key.node(), &name(SUBJECT), &key_info(public_key)))
}

/// Returns the node that has signed a certificate made by [`create`], or `None` if it is another
/// certificate or its signature is wrong. Whether the peer has the secret key is for the handshake to
/// prove.
pub(super) fn node(certificate: &[u8]) -> Option<NodeId> {
    let issuer = certificate.windows(NODE_PREFIX.len()).position(|text| text == NODE_PREFIX)?;
    let issuer = certificate.get(issuer..issuer + NODE_TEXT_LEN)?;
    let node: NodeId = std::str::from_utf8(issuer).ok()?.parse().ok()?;
    let (rest, signature) = certificate.split_last_chunk::<SIGNATURE_LEN>()?;
    let (rest, _) = rest.split_at_checked(rest.len().checked_sub(SIGNATURE_HEADER_LEN)?)?;
    let (_, public_key) = rest.split_last_chunk()?;
    let fields = fields(node, &name(SUBJECT), &key_info(public_key));
    let is_of_node = signed(&fields, signature) == certificate
        && PublicKey::of(node)?.verify_message(&fields, signature);
    is_of_node.then_some(node)
}

/// Encodes a key as certificates contain it (RFC 5480).
pub(super) fn key_info(public_key: &P256Key) -> Vec<u8> {
    der(SEQUENCE, &[P256, &der(BIT_STRING, &[NO_UNUSED_BITS, public_key])])
}

/// The subject. No other certificate has it, so what a node has signed elsewhere cannot be used here, and
/// the reverse.
const SUBJECT: &str = "rumormill dtls";
/// The algorithm of the key: elliptic curve, P-256.
pub(super) const P256: &[u8] = &[
    0x30, 0x13, 0x06, 0x07, 0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01, 0x06, 0x08, 0x2a, 0x86, 0x48,
    0xce, 0x3d, 0x03, 0x01, 0x07,
];
/// The beginning and the length of a node id as text.
const NODE_PREFIX: &[u8] = b"node1";
const NODE_TEXT_LEN: usize = 63;
/// The bytes between the fields of a certificate and its signature: an algorithm, and the header of a
/// bit string.
const SIGNATURE_HEADER_LEN: usize = 7 + 3;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_proves_the_node_that_has_signed_it() {
        let key = SecretKey::from_bytes(&[7; 32]);
        let certificate = create(&key, &[4; 65]);
        assert_eq!(node(&certificate), Some(key.node()));
        let golden = include_bytes!("../../tests/seven-dtls.der");
        assert_eq!(certificate, golden, "peers of other versions must accept it");
    }

    #[test]
    fn a_changed_certificate_proves_nothing() {
        let certificate = create(&SecretKey::from_bytes(&[7; 32]), &[4; 65]);
        for at in 0..certificate.len() {
            let mut changed = certificate.clone();
            changed[at] ^= 1;
            assert_eq!(node(&changed), None, "byte {at}");
            assert_eq!(node(&certificate[..at]), None, "{at} bytes");
        }
        assert_eq!(node(&[certificate, vec![0]].concat()), None);
    }

    #[test]
    fn the_certificate_of_a_node_itself_is_another_one() {
        let credentials = SecretKey::generate().credentials();
        assert_eq!(node(&credentials.chain[0]), None);
    }
}

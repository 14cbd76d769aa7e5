//! The self-signed certificate of a node (X.509, RFC 5280).
//!
//! It is written here, field by field, since nothing in it varies but the key. So a program that
//! only passes credentials on compiles nothing of TLS.

use ed25519_dalek::{
    Signer,
    pkcs8::spki::der::pem::{self, LineEnding},
};
use rumormill_transport_api::{Credentials, NodeId};

use crate::{SIGNATURE_LEN, SecretKey};

impl SecretKey {
    /// The credentials with which a transport that encrypts proves this node: the key, and a
    /// self-signed certificate.
    ///
    /// The same key always gives the same certificate, byte for byte: it has no date of its own and
    /// no randomness. Peers check only its key, not its names and dates.
    pub fn credentials(&self) -> Credentials {
        Credentials {
            node: self.node(),
            chain: vec![self.certificate()],
            key: self.to_der(),
            authorities: Vec::new(),
        }
    }

    /// The certificate in PEM, for other programs. To present it, they also need the key file; to
    /// verify this node, they need only the certificate.
    pub fn certificate_pem(&self) -> String {
        let pem = pem::encode_string("CERTIFICATE", LineEnding::LF, &self.certificate());
        pem.expect("invariant: a certificate fits into PEM")
    }

    fn certificate(&self) -> Vec<u8> {
        let node = self.node();
        let public_key = der(SEQUENCE, &[ED25519, &der(BIT_STRING, &[NO_UNUSED_BITS, &node.0])]);
        // The node is both issuer and subject.
        let fields = fields(node, &name(&node.to_string()), &public_key);
        self.sign_certificate(&fields)
    }

    /// Signs the fields of a certificate.
    pub(crate) fn sign_certificate(&self, fields: &[u8]) -> Vec<u8> {
        signed(fields, &self.signing_key().sign(fields).to_bytes())
    }
}

/// Returns a certificate with these fields and this signature.
pub(crate) fn signed(fields: &[u8], signature: &[u8; SIGNATURE_LEN]) -> Vec<u8> {
    let signature = der(BIT_STRING, &[NO_UNUSED_BITS, signature]);
    der(SEQUENCE, &[fields, ED25519, &signature])
}

/// Returns the fields that `issuer` signs in a certificate.
pub(crate) fn fields(issuer: NodeId, subject: &[u8], public_key: &[u8]) -> Vec<u8> {
    let issuer = name(&issuer.to_string());
    let fields = [VERSION_3, SERIAL_NUMBER, ED25519, &issuer, VALIDITY, subject, public_key];
    der(SEQUENCE, &fields)
}

/// Encodes a name that consists of a common name.
pub(crate) fn name(common_name: &str) -> Vec<u8> {
    let common_name = [COMMON_NAME, &der(UTF8_STRING, &[common_name.as_bytes()])];
    der(SEQUENCE, &[&der(SET, &[&der(SEQUENCE, &common_name)])])
}

/// Encodes a value whose content consists of these parts.
pub(crate) fn der(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let [.., high, low] = content.len().to_be_bytes();
    let header: &[u8] = match (high, low) {
        (0, ..=0x7f) => &[tag, low],
        (0, _) => &[tag, 0x81, low],
        _ => &[tag, 0x82, high, low],
    };
    [header, &content].concat()
}

pub(crate) const BIT_STRING: u8 = 0x03;
const UTF8_STRING: u8 = 0x0c;
pub(crate) const SEQUENCE: u8 = 0x30;
const SET: u8 = 0x31;

/// What the content of a bit string begins with.
pub(crate) const NO_UNUSED_BITS: &[u8] = &[0];
/// The version of certificates, which counts from 0.
pub(crate) const VERSION_3: &[u8] = b"\xa0\x03\x02\x01\x02";
/// The serial number 1: a key has one certificate.
const SERIAL_NUMBER: &[u8] = b"\x02\x01\x01";
/// The algorithm of the key and of the signature (RFC 8410).
const ED25519: &[u8] = b"\x30\x05\x06\x03\x2b\x65\x70";
/// From 1975 to 4096: a node's key does not expire.
const VALIDITY: &[u8] = b"\x30\x20\x17\x0d750101000000Z\x18\x0f40960101000000Z";
/// The object identifier of a common name.
const COMMON_NAME: &[u8] = b"\x06\x03\x55\x04\x03";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_key_gives_the_same_certificate() {
        let certificate = SecretKey::from_bytes(&[7; 32]).certificate();
        assert_eq!(certificate, SecretKey::from_bytes(&[7; 32]).certificate());
        assert_ne!(certificate, SecretKey::from_bytes(&[8; 32]).certificate());
        let golden = include_bytes!("../tests/seven.der");
        assert_eq!(certificate, golden, "peers of other versions may have pinned it");
    }
}

//! Self-signed certificates with an ECDSA key (P-256), for protocols that accept no other.

use std::ops::Range;

use ring::{
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair},
};
use zeroize::Zeroizing;

use super::{node_endorsement, session_certificate::key_info};
use crate::{
    SecretKey, Timestamp,
    certificate::{BIT_STRING, NO_UNUSED_BITS, SEQUENCE, VERSION_3, der, name},
};

/// A self-signed certificate with a new key.
#[non_exhaustive]
pub struct EcdsaCertificate {
    /// The certificate, DER (RFC 5280).
    pub certificate: Vec<u8>,
    /// Its secret key, PKCS#8 DER (RFC 5958).
    pub key: Zeroizing<Vec<u8>>,
}

impl EcdsaCertificate {
    /// Makes a certificate for a DNS name, which is valid between these times.
    pub fn generate(host: &str, valid: Range<Timestamp>) -> Self {
        Self::endorsed(host, valid, None)
    }

    /// Makes such a certificate, for whose key `node` vouches.
    #[doc(hidden)]
    pub fn endorsed(host: &str, valid: Range<Timestamp>, node: Option<&SecretKey>) -> Self {
        let random = SystemRandom::new();
        let algorithm = &ECDSA_P256_SHA256_ASN1_SIGNING;
        let key = EcdsaKeyPair::generate_pkcs8(algorithm, &random);
        let key = Zeroizing::new(key.expect("the system has randomness").as_ref().to_vec());
        let pair = EcdsaKeyPair::from_pkcs8(algorithm, &key, &random);
        let pair = pair.expect("invariant: ring reads the keys that it makes");

        let public_key = pair.public_key().as_ref().try_into();
        let public_key = key_info(public_key.expect("invariant: a point of P-256 has 65 bytes"));
        let uri = node.map(|node| node_endorsement::create(node, &public_key));
        let uri = uri.map(|uri| der(URI, &[uri.as_bytes()])).unwrap_or_default();

        // Chromium reads no certificate without extensions.
        let alternative = der(SEQUENCE, &[&der(DNS_NAME, &[host.as_bytes()]), &uri]);
        let alternative = [ALTERNATIVE_NAMES, &der(OCTET_STRING, &[&alternative])];
        let extensions = der(SEQUENCE, &[&der(SEQUENCE, &alternative)]);
        let name = name(host);
        let validity = der(SEQUENCE, &[&time(valid.start), &time(valid.end)]);
        let serial = serial_number();
        let fields = [VERSION_3, &serial, ECDSA_SHA256, &name, &validity, &name, &public_key];
        let fields = der(SEQUENCE, &[&fields.concat(), &der(EXTENSIONS, &[&extensions])]);
        let signature = pair.sign(&random, &fields).expect("the system has randomness");
        let signature = der(BIT_STRING, &[NO_UNUSED_BITS, signature.as_ref()]);
        Self { certificate: der(SEQUENCE, &[&fields, ECDSA_SHA256, &signature]), key }
    }
}

/// Encodes a random serial number. These certificates share the name of their issuer, and Firefox refuses one whose
/// issuer and number it has seen in another (RFC 5280, section 4.1.2.2).
fn serial_number() -> Vec<u8> {
    // The first byte keeps the number positive and its encoding minimal.
    der(INTEGER, &[&[1], &rand::random::<[u8; 16]>()])
}

/// Encodes a time. Until 2049 the year has two digits (RFC 5280, section 4.1.2.5).
fn time(time: Timestamp) -> Vec<u8> {
    let digits: String = time.to_string().chars().filter(char::is_ascii_digit).collect();
    if *digits < *"2050" {
        der(UTC_TIME, &[&digits.as_bytes()[2..], b"Z"])
    } else {
        der(GENERALIZED_TIME, &[digits.as_bytes(), b"Z"])
    }
}

const INTEGER: u8 = 0x02;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
const OCTET_STRING: u8 = 0x04;
/// The tags of a DNS name and a URI among alternative names, and that of extensions in a certificate.
const DNS_NAME: u8 = 0x82;
const URI: u8 = 0x86;
const EXTENSIONS: u8 = 0xa3;
/// The object identifier of the extension with alternative names.
const ALTERNATIVE_NAMES: &[u8] = b"\x06\x03\x55\x1d\x11";
/// The algorithm of the signature: ECDSA with SHA-256 (RFC 5758).
const ECDSA_SHA256: &[u8] = b"\x30\x0a\x06\x08\x2a\x86\x48\xce\x3d\x04\x03\x02";

#[cfg(test)]
mod tests {
    use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
    use webpki::{EndEntityCert, KeyUsage};

    use super::*;
    use crate::tls::provider;

    /// Whether the certificate is valid at a time, given that it is its own authority.
    fn is_valid(certificate: &EcdsaCertificate, time: u64) -> bool {
        let der = CertificateDer::from(certificate.certificate.as_slice());
        let authorities = [webpki::anchor_from_trusted_cert(&der).unwrap()];
        let certificate = EndEntityCert::try_from(&der).unwrap();
        let checked = certificate.verify_for_usage(
            provider().signature_verification_algorithms.all,
            &authorities,
            &[],
            UnixTime::since_unix_epoch(std::time::Duration::from_secs(time)),
            KeyUsage::server_auth(),
            None,
            None,
        );
        checked.is_ok()
    }

    #[test]
    fn a_certificate_is_valid_between_its_dates() {
        // From 2020 to 2033, and from 2049 to 2050, when dates have another form.
        for (from, until) in [(1_600_000_000, 2_000_000_000), (2_524_500_000, 2_524_700_000)] {
            let certificate = EcdsaCertificate::generate("test", Timestamp(from)..Timestamp(until));
            assert!(is_valid(&certificate, from + 1) && is_valid(&certificate, until - 1));
            assert!(!is_valid(&certificate, from - 1) && !is_valid(&certificate, until + 1));
        }
    }

    #[test]
    fn tls_takes_the_key_with_its_certificate() {
        let made = EcdsaCertificate::generate("test", Timestamp(0)..Timestamp(1));
        let key = PrivateKeyDer::try_from(made.key.as_slice()).unwrap().clone_key();
        let chain = vec![made.certificate.into()];
        rustls::sign::CertifiedKey::from_der(chain, key, &provider()).unwrap();
    }

    #[test]
    fn certificates_of_one_name_have_different_serial_numbers() {
        let serial = || {
            let made = EcdsaCertificate::generate("test", Timestamp(0)..Timestamp(1));
            EndEntityCert::try_from(&made.certificate.into()).unwrap().serial().to_vec()
        };
        assert_ne!(serial(), serial());
    }
}

//! Names the algorithms of keys and signatures that the provider lacks, and those that it has.

use std::{fmt, sync::Arc};

use rumormill_transport_api::{Error, Result};
use rustls::{CertificateError, OtherError, pki_types::alg_id};

/// Refuses a secret key on the curve P-521. ring only says that it cannot parse it, and peers with ring
/// could not verify its signatures.
///
/// # Errors
/// [`Error::Option`] for `key`.
pub fn check_key_algorithm(key: &[u8]) -> Result<()> {
    if names_p521(key) {
        return Err(Error::option(
            "key",
            format!("is on the curve P-521, which is not supported; use {KEYS}"),
        ));
    }
    Ok(())
}

/// Replaces an error about an unsupported signature, which lists identifiers as bytes, by one with names.
pub(super) fn name_algorithm(error: rustls::Error) -> rustls::Error {
    match unsupported_signature(&error) {
        Some(named) => CertificateError::Other(OtherError(Arc::new(named))).into(),
        None => error,
    }
}

/// Returns the algorithm for which a peer's certificate was refused, if that is the cause of `error`.
pub(super) fn unsupported_signature(error: &rustls::Error) -> Option<UnsupportedSignature> {
    use CertificateError::{
        UnsupportedSignatureAlgorithmContext as Signature,
        UnsupportedSignatureAlgorithmForPublicKeyContext as SignatureForKey,
    };
    let rustls::Error::InvalidCertificate(error) = error else { return None };
    let name = match error {
        SignatureForKey { public_key_algorithm_id: id, .. } if names_p521(id) => "a P-521 key",
        Signature { signature_algorithm_id: id, .. } if **id == *alg_id::ECDSA_SHA512 => {
            "ECDSA-SHA512"
        }
        Signature { .. } | SignatureForKey { .. } => "a rare or outdated algorithm",
        _ => return None,
    };
    Some(UnsupportedSignature(name))
}

#[derive(thiserror::Error)]
#[error("its certificate is signed with {0}, which is not supported; use {SIGNATURES}")]
pub(super) struct UnsupportedSignature(&'static str);

/// QUIC passes on only the text of an error, in which rustls shows this one with `Debug`.
impl fmt::Debug for UnsupportedSignature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// PKCS#8 and SEC 1 have the curve at different places, so this searches for it.
fn names_p521(der: &[u8]) -> bool {
    der.windows(P521.len()).any(|part| part == P521)
}

/// The signatures of authorities that the provider verifies.
pub(super) const SIGNATURES: &str =
    "ECDSA on P-256 or P-384 with SHA-256 or SHA-384, Ed25519, or RSA with SHA-2";
/// The keys with which the provider signs.
const KEYS: &str = "ECDSA on P-256 or P-384, Ed25519, or RSA with 2048 to 4096 bits";
/// The object identifier of the curve, in DER.
const P521: &[u8] = &[0x06, 0x05, 0x2b, 0x81, 0x04, 0x00, 0x23];

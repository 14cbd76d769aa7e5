//! ECDSA keys and signatures.

use std::fmt;

use dimpl::{
    CryptoError, CryptoOperation, HashAlgorithm, SignatureAlgorithm,
    crypto::{Buf, KeyProvider, SignatureVerifier, SigningKey},
};
use ring::{
    rand::SystemRandom,
    signature::{ECDSA_P256_SHA256_ASN1_SIGNING, ECDSA_P384_SHA384_ASN1_SIGNING, EcdsaKeyPair},
};
use rustls::{SignatureScheme, pki_types::CertificateDer};
use webpki::EndEntityCert;

use super::failed;

/// Reads keys, and verifies signatures by certificates.
#[derive(Debug)]
pub(crate) struct Signatures;

struct Key {
    pair: EcdsaKeyPair,
    /// The hash that belongs to its curve.
    hash: [HashAlgorithm; 1],
}

impl KeyProvider for Signatures {
    fn load_private_key(&self, key_der: &[u8]) -> Result<Box<dyn SigningKey>, CryptoError> {
        let curves = [
            (&ECDSA_P256_SHA256_ASN1_SIGNING, HashAlgorithm::SHA256),
            (&ECDSA_P384_SHA384_ASN1_SIGNING, HashAlgorithm::SHA384),
        ];
        let key = curves.into_iter().find_map(|(curve, hash)| {
            let pair = EcdsaKeyPair::from_pkcs8(curve, key_der, &SystemRandom::new()).ok()?;
            Some(Box::new(Key { pair, hash: [hash] }) as Box<dyn SigningKey>)
        });
        key.ok_or(CryptoError::InvalidPrivateKey)
    }
}

impl SigningKey for Key {
    fn sign(
        &mut self,
        data: &[u8],
        hash_alg: HashAlgorithm,
        out: &mut Buf,
    ) -> Result<(), CryptoError> {
        let [key_hash] = self.hash;
        if hash_alg != key_hash {
            return Err(CryptoError::SigningKeyHashMismatch { key_hash, requested: hash_alg });
        }
        let signature = self.pair.sign(&SystemRandom::new(), data);
        out.clear();
        out.extend_from_slice(signature.map_err(|_| failed(CryptoOperation::Sign))?.as_ref());
        Ok(())
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ECDSA
    }

    fn hash_algorithm(&self) -> HashAlgorithm {
        self.hash[0]
    }

    fn supported_hash_algorithms(&self) -> &[HashAlgorithm] {
        &self.hash
    }
}

impl SignatureVerifier for Signatures {
    fn verify_signature(
        &self,
        cert_der: &[u8],
        data: &[u8],
        signature: &[u8],
        hash_alg: HashAlgorithm,
        sig_alg: SignatureAlgorithm,
    ) -> Result<(), CryptoError> {
        let scheme = match (sig_alg, hash_alg) {
            (SignatureAlgorithm::ECDSA, HashAlgorithm::SHA256) => {
                SignatureScheme::ECDSA_NISTP256_SHA256
            }
            (SignatureAlgorithm::ECDSA, HashAlgorithm::SHA384) => {
                SignatureScheme::ECDSA_NISTP384_SHA384
            }
            _ => return Err(CryptoError::UnsupportedSignatureAlgorithm(sig_alg)),
        };
        let certificate = CertificateDer::from(cert_der);
        let certificate = EndEntityCert::try_from(&certificate)
            .map_err(|_| CryptoError::CertificateParseFailed)?;
        // The scheme names a hash, and in DTLS 1.2 each curve may go with each of them.
        let supported = rumormill_identity::tls::provider().signature_verification_algorithms;
        let of_scheme = supported.mapping.iter().filter(|(of, _)| *of == scheme);
        let mut algorithms = of_scheme.flat_map(|(_, algorithms)| *algorithms);
        let is_valid = algorithms
            .any(|algorithm| certificate.verify_signature(*algorithm, data, signature).is_ok());
        is_valid.then_some(()).ok_or_else(|| failed(CryptoOperation::VerifySignature))
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Key").field("hash", &self.hash).finish_non_exhaustive()
    }
}

//! Cryptography for the DTLS library, by ring, which the other transports that encrypt use, too.
//!
//! In DTLS 1.2 there is only ChaCha20-Poly1305: the library chooses the nonces of AES-GCM at random there,
//! and with 64 bits they repeat too soon.

mod aead;
mod hash;
mod key_exchange;
mod signature;

use dimpl::{
    CryptoError, CryptoOperation,
    crypto::{CryptoProvider, SecureRandom},
};
use ring::rand::{SecureRandom as _, SystemRandom};

pub(crate) use hash::with_cookie;

/// Returns all that the library needs.
pub(crate) fn provider() -> CryptoProvider {
    CryptoProvider {
        kx_groups: key_exchange::GROUPS,
        signature_verification: &signature::Signatures,
        key_provider: &signature::Signatures,
        secure_random: &Random,
        hash_provider: &hash::Hashes,
        hmac_provider: &hash::Hashes,
        cipher_suites: aead::DTLS_12,
        dtls13_cipher_suites: aead::DTLS_13,
    }
}

/// The randomness of the system.
#[derive(Debug)]
struct Random;

impl SecureRandom for Random {
    fn fill(&self, into: &mut [u8]) -> Result<(), CryptoError> {
        SystemRandom::new().fill(into).map_err(|_| failed(CryptoOperation::FillRandom))
    }
}

fn failed(operation: CryptoOperation) -> CryptoError {
    CryptoError::OperationFailed(operation)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_library_accepts_the_provider() {
        // It compares the results with test vectors.
        provider().validate().unwrap();
    }
}

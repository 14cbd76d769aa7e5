//! The key schedule: HKDF-SHA256 (RFC 5869) of the result of a key exchange.

use ring::{aead, digest, hkdf, hmac};
use rumormill_identity::Side;

/// The cipher that encrypts the frames of a session key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Cipher {
    /// AES-128-GCM, where both machines have instructions for it.
    Aes128Gcm,
    /// ChaCha20-Poly1305 (RFC 8439), which is quick on any processor.
    ChaCha20Poly1305,
}

/// The secrets that follow from a shared secret and the transcript of an exchange.
pub(super) struct Secrets {
    key: hkdf::Prk,
    transcript: [u8; 32],
}

impl Cipher {
    /// Whether this machine has instructions for AES-GCM.
    pub(super) fn has_aes() -> bool {
        #[cfg(any(target_arch = "x86", target_arch = "x86_64"))]
        return std::arch::is_x86_feature_detected!("aes")
            && std::arch::is_x86_feature_detected!("pclmulqdq");
        #[cfg(target_arch = "aarch64")]
        return std::arch::is_aarch64_feature_detected!("aes")
            && std::arch::is_aarch64_feature_detected!("pmull");
        #[cfg(not(any(target_arch = "x86", target_arch = "x86_64", target_arch = "aarch64")))]
        return false;
    }

    pub(super) fn algorithm(self) -> &'static aead::Algorithm {
        match self {
            Self::Aes128Gcm => &aead::AES_128_GCM,
            Self::ChaCha20Poly1305 => &aead::CHACHA20_POLY1305,
        }
    }
}

/// Returns the hash of all that both sides have said.
pub(super) fn transcript(parts: &[&[u8]]) -> [u8; 32] {
    let mut hash = digest::Context::new(&digest::SHA256);
    hash.update(b"rumormill 1 session");
    parts.iter().for_each(|part| hash.update(part));
    let mut transcript = [0; 32];
    transcript.copy_from_slice(hash.finish().as_ref());
    transcript
}

impl Secrets {
    pub(super) fn new(shared: &[u8], transcript: [u8; 32]) -> Self {
        let salt = hkdf::Salt::new(hkdf::HKDF_SHA256, &transcript);
        Self { key: salt.extract(shared), transcript }
    }

    /// Returns the secrets of a hybrid exchange. An attacker needs both these secrets and that of ML-KEM for them.
    pub(super) fn with_ml_kem(&self, ciphertext: &[u8], shared: &[u8; 32]) -> Self {
        let both = [*shared, self.expand(b"rumormill 1 hybrid")];
        Self::new(both.as_flattened(), transcript(&[b"hybrid", &self.transcript, ciphertext]))
    }

    pub(super) fn transcript(&self) -> &[u8; 32] {
        &self.transcript
    }

    /// Returns the proof that one side has the secrets. It covers its signature, if there is one.
    pub(super) fn proof(&self, side: Side, signature: &[u8]) -> [u8; 32] {
        let mut proof = [0; 32];
        proof.copy_from_slice(hmac::sign(&self.proof_key(side), &self.proven(signature)).as_ref());
        proof
    }

    /// Whether the other side has the secrets. Takes the same time wherever a proof is wrong.
    pub(super) fn proves(&self, side: Side, signature: &[u8], proof: &[u8]) -> bool {
        hmac::verify(&self.proof_key(side), &self.proven(signature), proof).is_ok()
    }

    fn proof_key(&self, side: Side) -> hmac::Key {
        let label: &[u8] = match side {
            Side::Dialer => b"rumormill 1 dialer proof",
            Side::Listener => b"rumormill 1 listener proof",
        };
        hmac::Key::new(hmac::HMAC_SHA256, &self.expand::<32>(label))
    }

    fn proven(&self, signature: &[u8]) -> Vec<u8> {
        [&self.transcript[..], signature].concat()
    }

    /// Returns `N` bytes for this purpose.
    pub(super) fn expand<const N: usize>(&self, label: &[u8]) -> [u8; N] {
        let mut bytes = [0; N];
        let info = [label];
        let expanded = self.key.expand(&info, Length(N)).and_then(|key| key.fill(&mut bytes));
        expanded.expect("invariant: HKDF has more than 8,000 bytes, and no key is that long");
        bytes
    }
}

/// The length of the bytes that HKDF returns.
struct Length(usize);

impl hkdf::KeyType for Length {
    fn len(&self) -> usize {
        self.0
    }
}

#[cfg(test)]
mod tests;

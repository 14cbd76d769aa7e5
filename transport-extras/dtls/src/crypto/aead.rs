//! The cipher suites.
//!
//! DTLS 1.2 has only ChaCha20-Poly1305. The library chooses the nonces of AES-GCM at random there,
//! and of 64 random bits two are equal too soon.

use std::fmt;

use aes::{
    Aes128,
    cipher::{BlockCipherEncrypt, KeyInit},
};
use dimpl::{
    CryptoError, CryptoOperation, HashAlgorithm,
    crypto::{
        Aad, Buf, Cipher, Dtls12CipherSuite, Dtls13CipherSuite, Nonce, SupportedDtls12CipherSuite,
        SupportedDtls13CipherSuite, TmpBuf,
    },
};
use ring::aead::{
    self, AES_128_GCM, Algorithm, CHACHA20_POLY1305, LessSafeKey, MAX_TAG_LEN, UnboundKey,
    quic::{CHACHA20, HeaderProtectionKey},
};

use super::failed;

/// The suites of DTLS 1.2.
pub(crate) const DTLS_12: &[&dyn SupportedDtls12CipherSuite] = &[&ChaCha20Poly1305];
/// The suites of DTLS 1.3, in the order in which they are offered.
pub(crate) const DTLS_13: &[&dyn SupportedDtls13CipherSuite] = &[&Aes128Gcm, &ChaCha20Poly1305];

#[derive(Debug)]
struct Aes128Gcm;

#[derive(Debug)]
struct ChaCha20Poly1305;

struct Key(LessSafeKey);

fn cipher(algorithm: &'static Algorithm, key: &[u8]) -> Result<Box<dyn Cipher>, CryptoError> {
    let key = UnboundKey::new(algorithm, key).map_err(|_| failed(CryptoOperation::CreateCipher))?;
    Ok(Box::new(Key(LessSafeKey::new(key))))
}

impl Cipher for Key {
    fn encrypt(&mut self, plaintext: &mut Buf, aad: Aad, nonce: Nonce) -> Result<(), CryptoError> {
        let nonce = aead::Nonce::assume_unique_for_key(nonce.0);
        let sealed = self.0.seal_in_place_append_tag(nonce, aead::Aad::from(&*aad), plaintext);
        sealed.map_err(|_| failed(CryptoOperation::Encrypt))
    }

    fn decrypt(
        &mut self,
        ciphertext: &mut TmpBuf<'_>,
        aad: Aad,
        nonce: Nonce,
    ) -> Result<(), CryptoError> {
        let nonce = aead::Nonce::assume_unique_for_key(nonce.0);
        let opened = self.0.open_in_place(nonce, aead::Aad::from(&*aad), ciphertext.as_mut());
        let len = opened.map_err(|_| failed(CryptoOperation::Decrypt))?.len();
        ciphertext.truncate(len);
        Ok(())
    }
}

impl SupportedDtls12CipherSuite for ChaCha20Poly1305 {
    fn suite(&self) -> Dtls12CipherSuite {
        Dtls12CipherSuite::ECDHE_ECDSA_CHACHA20_POLY1305_SHA256
    }

    fn hash_algorithm(&self) -> HashAlgorithm {
        HashAlgorithm::SHA256
    }

    fn key_lengths(&self) -> (usize, usize, usize) {
        (0, CHACHA20_POLY1305.key_len(), CHACHA20_POLY1305.nonce_len())
    }

    fn explicit_nonce_len(&self) -> usize {
        0
    }

    fn tag_len(&self) -> usize {
        MAX_TAG_LEN
    }

    fn create_cipher(&self, key: &[u8]) -> Result<Box<dyn Cipher>, CryptoError> {
        cipher(&CHACHA20_POLY1305, key)
    }
}

impl SupportedDtls13CipherSuite for ChaCha20Poly1305 {
    fn suite(&self) -> Dtls13CipherSuite {
        Dtls13CipherSuite::CHACHA20_POLY1305_SHA256
    }

    fn hash_algorithm(&self) -> HashAlgorithm {
        HashAlgorithm::SHA256
    }

    fn key_len(&self) -> usize {
        CHACHA20_POLY1305.key_len()
    }

    fn iv_len(&self) -> usize {
        CHACHA20_POLY1305.nonce_len()
    }

    fn tag_len(&self) -> usize {
        MAX_TAG_LEN
    }

    fn create_cipher(&self, key: &[u8]) -> Result<Box<dyn Cipher>, CryptoError> {
        cipher(&CHACHA20_POLY1305, key)
    }

    fn encrypt_sn(&self, sn_key: &[u8], sample: &[u8; 16]) -> [u8; 16] {
        let key = HeaderProtectionKey::new(&CHACHA20, sn_key).ok();
        let mask = key.and_then(|key| key.new_mask(sample).ok());
        let mut out = [0; 16];
        // A record number has at most two bytes.
        out[..5]
            .copy_from_slice(&mask.expect("invariant: the library derives keys of this length"));
        out
    }
}

impl SupportedDtls13CipherSuite for Aes128Gcm {
    fn suite(&self) -> Dtls13CipherSuite {
        Dtls13CipherSuite::AES_128_GCM_SHA256
    }

    fn hash_algorithm(&self) -> HashAlgorithm {
        HashAlgorithm::SHA256
    }

    fn key_len(&self) -> usize {
        AES_128_GCM.key_len()
    }

    fn iv_len(&self) -> usize {
        AES_128_GCM.nonce_len()
    }

    fn tag_len(&self) -> usize {
        MAX_TAG_LEN
    }

    fn create_cipher(&self, key: &[u8]) -> Result<Box<dyn Cipher>, CryptoError> {
        cipher(&AES_128_GCM, key)
    }

    fn encrypt_sn(&self, sn_key: &[u8], sample: &[u8; 16]) -> [u8; 16] {
        let key = Aes128::new_from_slice(sn_key);
        let mut block = (*sample).into();
        key.expect("invariant: the library derives keys of this length").encrypt_block(&mut block);
        block.into()
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Key").finish_non_exhaustive()
    }
}

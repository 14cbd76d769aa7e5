//! The secret key of a node.

use std::{fmt, path::Path};

use ed25519_dalek::{
    SigningKey,
    pkcs8::{
        DecodePrivateKey, EncodePrivateKey, KeypairBytes, SecretDocument,
        spki::der::pem::LineEnding,
    },
};
use rand::{RngExt, rand_core::UnwrapErr, rngs::SysRng};
use rumormill_transport_api::{Credentials, NodeId};
use zeroize::Zeroizing;

use crate::{Error, Result, key_file, private_file::Content};

/// The secret key of a node (Ed25519, RFC 8032).
///
/// It is wiped from memory when dropped, and `Debug` does not show it. It signs only digests: for a
/// [`Purpose`](crate::Purpose), or of [a program's message](Self::sign_message).
#[derive(Clone)]
pub struct SecretKey(SigningKey);

impl SecretKey {
    /// Generates a key, and so a new node, from the system's randomness.
    ///
    /// # Panics
    /// If the system has none.
    pub fn generate() -> Self {
        // Not from the thread's generator, whose state a forked process would share.
        Self::from_bytes(&Zeroizing::new(UnwrapErr(SysRng).random()))
    }

    /// Creates the key from its seed, the 32 bytes that RFC 8032 calls the private key.
    pub fn from_bytes(seed: &[u8; 32]) -> Self {
        Self(SigningKey::from_bytes(seed))
    }

    /// Returns the key of the node in the credentials that a transport is built with. Returns `None` if they
    /// have another key, as those with the certificate of an authority do.
    pub fn from_credentials(credentials: &Credentials) -> Option<Self> {
        Self::from_der(&credentials.key).filter(|key| key.node() == credentials.node)
    }

    /// Returns the seed, for a transport whose library proves the node with its own type of key. It is wiped
    /// from memory when dropped.
    pub fn to_bytes(&self) -> Zeroizing<[u8; 32]> {
        Zeroizing::new(self.0.to_bytes())
    }

    /// The id of the node, which is the public key.
    pub fn node(&self) -> NodeId {
        NodeId(self.0.verifying_key().to_bytes())
    }

    /// Reads a key from a file that [`save`](Self::save) or `openssl genpkey -algorithm ed25519`
    /// has written.
    ///
    /// # Errors
    /// [`Exposed`](crate::Error::Exposed) and [`Foreign`](crate::Error::Foreign) if other users can
    /// access the file (this is checked on Unix only), [`Malformed`](crate::Error::Malformed),
    /// [`Io`](crate::Error::Io).
    pub fn load(path: impl AsRef<Path>) -> Result<Self> {
        let text = key_file::read_secret(path.as_ref(), Content::OwnSecret)?;
        Self::parse(&text).ok_or_else(|| key_file::not_found(path.as_ref(), &text, NO_KEY))
    }

    /// Reads a key from the text of such a file, for example from a variable or a store of secrets.
    ///
    /// # Errors
    /// [`Text`](crate::Error::Text).
    pub fn from_pem(text: &str) -> Result<Self> {
        let lines = key_file::trimmed_lines(text);
        Self::parse(&lines)
            .ok_or_else(|| Error::Text { problem: key_file::pem_problem(&lines, NO_KEY) })
    }

    fn parse(text: &str) -> Option<Self> {
        SigningKey::from_pkcs8_pem(key_file::first_block(text)).ok().map(Self)
    }

    /// Returns the text that [`save`](Self::save) writes. It is wiped from memory when dropped.
    pub fn to_pem(&self) -> Zeroizing<String> {
        let pem = self.document().to_pem("PRIVATE KEY", LineEnding::LF);
        pem.expect("invariant: a key fits into PEM")
    }

    /// Writes the key to a new file that only its owner can read, as PKCS#8 in PEM.
    ///
    /// # Errors
    /// [`Exists`](crate::Error::Exists), [`Io`](crate::Error::Io). If the key could not be written
    /// completely, there is no file.
    pub fn save(&self, path: impl AsRef<Path>) -> Result<()> {
        key_file::create(path.as_ref(), &self.to_pem())
    }

    /// The key in PKCS#8, version 1. It has no public key, and every library reads it.
    fn document(&self) -> SecretDocument {
        let bytes = KeypairBytes { secret_key: self.0.to_bytes(), public_key: None };
        bytes.to_pkcs8_der().expect("invariant: a key fits into DER")
    }

    pub(crate) fn from_der(der: &[u8]) -> Option<Self> {
        SigningKey::from_pkcs8_der(der).ok().map(Self)
    }

    pub(crate) fn to_der(&self) -> Zeroizing<Vec<u8>> {
        self.document().to_bytes()
    }

    pub(crate) fn signing_key(&self) -> &SigningKey {
        &self.0
    }
}

impl fmt::Debug for SecretKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SecretKey(of {})", self.node())
    }
}

const NO_KEY: &str = "holds no Ed25519 key in PEM (PKCS#8); `rumormill keygen` makes one";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_public_half_is_that_of_rfc_8032() {
        // Section 7.1, test 1.
        let seed = hex("9d61b19deffd5a60ba844af492ec2cc44449c5697b326919703bac031cae7f60");
        let public = hex("d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a");
        assert_eq!(SecretKey::from_bytes(&seed).node(), NodeId(public));
    }

    #[test]
    fn credentials_yield_only_the_key_of_their_node() {
        let mut credentials = SecretKey::from_bytes(&[7; 32]).credentials();
        assert_eq!(*SecretKey::from_credentials(&credentials).unwrap().to_bytes(), [7; 32]);
        credentials.key = SecretKey::generate().to_der();
        assert!(SecretKey::from_credentials(&credentials).is_none());
        credentials.key.truncate(20);
        assert!(SecretKey::from_credentials(&credentials).is_none());
    }

    #[test]
    fn two_keys_are_two_nodes() {
        assert_ne!(SecretKey::generate().node(), SecretKey::generate().node());
    }

    #[test]
    fn nothing_secret_is_printed() {
        let key = SecretKey::from_bytes(&[0xab; 32]);
        let text = format!("{key:?}");
        assert_eq!(text, format!("SecretKey(of {})", key.node()));
    }

    fn hex(text: &str) -> [u8; 32] {
        std::array::from_fn(|at| u8::from_str_radix(&text[2 * at..2 * at + 2], 16).unwrap())
    }
}

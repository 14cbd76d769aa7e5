//! The secret of a cluster.

use std::{fmt, str::FromStr};

use rand::{RngExt, rand_core::UnwrapErr, rngs::SysRng};
use rumormill_identity::SecretKey;
use zeroize::Zeroizing;

use super::text::{Format, ParseError};

/// The secret of a cluster: a node that has it is a member. `rumormill secret` prints one.
///
/// Each node keeps its own key, and issues its own ticket with a key that is derived from the secret
/// and the name of the cluster. So no other node has to run for it to start. `Debug` does not show
/// the secret, and it is wiped from memory when dropped.
///
/// ```
/// # mod rumormill { pub use rumormill_endpoint::Secret; }
/// use rumormill::Secret;
///
/// # let text = Secret::generate().reveal();
/// // The text comes from a variable, a file or a store of secrets.
/// let secret: Secret = text.parse()?;
///
/// assert!("a password".parse::<Secret>().is_err());
/// # Ok::<(), rumormill_endpoint::ParseError>(())
/// ```
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(Zeroizing<[u8; 32]>);

impl Secret {
    /// Generates a secret from the system's randomness.
    ///
    /// # Panics
    /// If the system has none.
    pub fn generate() -> Self {
        Self(Zeroizing::new(UnwrapErr(SysRng).random()))
    }

    /// Returns the secret as text, which `parse` reads.
    pub fn reveal(&self) -> String {
        SECRET.encode(&*self.0).to_string()
    }

    /// Returns the key that signs the tickets of this cluster. Its id is for `admission.issuers` of nodes
    /// that do not have the secret.
    pub fn issuer(&self, cluster: &str) -> SecretKey {
        let mut hasher = blake3::Hasher::new_derive_key("rumormill 1 issuer of a secret");
        hasher.update(&*self.0).update(cluster.as_bytes());
        SecretKey::from_bytes(&Zeroizing::new(hasher.finalize().into()))
    }

    /// Returns 8 digits that tell secrets apart, and reveal nothing of them.
    #[doc(hidden)]
    pub fn fingerprint(&self) -> String {
        let [a, b, c, d, ..] = blake3::derive_key("rumormill 1 fingerprint of a secret", &*self.0);
        format!("{:08x}", u32::from_be_bytes([a, b, c, d]))
    }
}

impl FromStr for Secret {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        let bytes = <[u8; 32]>::try_from(SECRET.decode(text)?.as_slice());
        bytes.map(|bytes| Self(Zeroizing::new(bytes))).map_err(|_| SECRET.unknown_contents())
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

const SECRET: Format = Format::new("secret", "rmsecret", "rumormill secret");

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_survives_being_pasted() {
        let secret = Secret::generate();
        let text = secret.reveal();
        let (start, end) = text.split_at(30);
        for pasted in [format!("\u{feff}{text}\r\n"), format!("'{start}\n  {end}'")] {
            assert_eq!(pasted.parse(), Ok(secret.clone()));
        }
        assert_eq!(format!("{secret:?}"), "Secret(..)");
    }

    #[test]
    fn passwords_and_parts_of_secrets_are_refused() {
        let text = Secret::generate().reveal();
        for len in "rmsecret1".len()..text.len() {
            assert_eq!(text[..len].parse::<Secret>(), Err(ParseError::Checksum { what: "secret" }));
        }
        assert!(matches!("hunter2".parse::<Secret>(), Err(ParseError::Prefix { .. })));
    }

    #[test]
    fn each_cluster_has_its_own_issuer() {
        let secret = Secret::generate();
        assert_eq!(secret.issuer("a").node(), secret.issuer("a").node());
        assert_ne!(secret.issuer("a").node(), secret.issuer("b").node());
        assert_ne!(secret.issuer("a").node(), Secret::generate().issuer("a").node());
    }
}

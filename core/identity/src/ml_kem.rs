//! ML-KEM-768 (FIPS 203), the post-quantum half of the key exchanges of handshakes and of TLS.
//!
//! The randomness is an argument, so that test vectors can fix it. It has to be secret and fresh.

#[cfg(not(debug_assertions))]
use libcrux_ml_kem::mlkem768;
// Unoptimised, the code with vector instructions is slower, and takes over 500 KiB of stack.
#[cfg(debug_assertions)]
use libcrux_ml_kem::mlkem768::portable as mlkem768;
use libcrux_ml_kem::mlkem768::{MlKem768Ciphertext, MlKem768PrivateKey, MlKem768PublicKey};
use zeroize::Zeroizing;

/// The length of an encapsulation key, which one side sends.
pub const PUBLIC_KEY_LEN: usize = 1184;
/// The length of the ciphertext with which the other side replies.
pub const CIPHERTEXT_LEN: usize = 1088;

/// What both sides know afterwards.
pub type SharedSecret = Zeroizing<[u8; 32]>;

/// The secret of the side that begins. It serves one exchange.
pub struct DecapsulationKey(Box<Zeroizing<[u8; SECRET_KEY_LEN]>>);

impl DecapsulationKey {
    /// Returns a key, and the public key that belongs to it.
    pub fn generate(random: [u8; 64]) -> (Self, [u8; PUBLIC_KEY_LEN]) {
        let (secret, public) = mlkem768::generate_key_pair(random).into_parts();
        (Self(Box::new(Zeroizing::new(secret.into()))), public.into())
    }

    /// Returns the secret in a ciphertext. One that was changed gives another secret, and no error.
    pub fn decapsulate(&self, ciphertext: &[u8; CIPHERTEXT_LEN]) -> SharedSecret {
        let key = MlKem768PrivateKey::from(&**self.0);
        mlkem768::decapsulate(&key, &MlKem768Ciphertext::from(ciphertext)).into()
    }
}

/// Returns a ciphertext for a public key, and the secret in it. Returns `None` if the bytes are no valid key.
pub fn encapsulate(
    public_key: &[u8; PUBLIC_KEY_LEN],
    random: [u8; 32],
) -> Option<([u8; CIPHERTEXT_LEN], SharedSecret)> {
    let key = MlKem768PublicKey::from(public_key);
    if !mlkem768::validate_public_key(&key) {
        return None;
    }
    let (ciphertext, secret) = mlkem768::encapsulate(&key, random);
    Some((ciphertext.into(), secret.into()))
}

impl std::fmt::Debug for DecapsulationKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DecapsulationKey").finish_non_exhaustive()
    }
}

const SECRET_KEY_LEN: usize = 2400;

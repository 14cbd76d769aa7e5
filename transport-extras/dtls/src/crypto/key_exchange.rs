//! Key exchange on the curves that DTLS uses.

use std::fmt;

use dimpl::{
    CryptoError, CryptoOperation, NamedGroup,
    crypto::{ActiveKeyExchange, Buf, SupportedKxGroup},
};
use ring::{
    agreement::{
        Algorithm, ECDH_P256, ECDH_P384, EphemeralPrivateKey, UnparsedPublicKey, X25519,
        agree_ephemeral,
    },
    rand::SystemRandom,
};

use super::failed;

/// The curves, in the order in which they are offered.
pub(crate) const GROUPS: &[&dyn SupportedKxGroup] = &[
    &Group { name: NamedGroup::X25519, algorithm: &X25519 },
    &Group { name: NamedGroup::Secp256r1, algorithm: &ECDH_P256 },
    &Group { name: NamedGroup::Secp384r1, algorithm: &ECDH_P384 },
];

#[derive(Clone, Copy)]
struct Group {
    name: NamedGroup,
    algorithm: &'static Algorithm,
}

struct KeyExchange {
    group: Group,
    key: EphemeralPrivateKey,
    public_key: Buf,
}

impl SupportedKxGroup for Group {
    fn name(&self) -> NamedGroup {
        self.name
    }

    fn start_exchange(&self, mut buf: Buf) -> Result<Box<dyn ActiveKeyExchange>, CryptoError> {
        let key = EphemeralPrivateKey::generate(self.algorithm, &SystemRandom::new());
        let key = key.map_err(|_| failed(CryptoOperation::GenerateEphemeralKey))?;
        let public = key.compute_public_key();
        let public = public.map_err(|_| failed(CryptoOperation::ComputePublicKey))?;
        buf.clear();
        buf.extend_from_slice(public.as_ref());
        Ok(Box::new(KeyExchange { group: *self, key, public_key: buf }))
    }
}

impl ActiveKeyExchange for KeyExchange {
    fn pub_key(&self) -> &[u8] {
        &self.public_key
    }

    fn complete(self: Box<Self>, peer_pub: &[u8], out: &mut Buf) -> Result<(), CryptoError> {
        let Group { name, algorithm } = self.group;
        let peer_key = UnparsedPublicKey::new(algorithm, peer_pub);
        let agreed = agree_ephemeral(self.key, &peer_key, |secret| {
            out.clear();
            out.extend_from_slice(secret);
        });
        agreed.map_err(|_| CryptoError::InvalidPublicKey(name))
    }

    fn group(&self) -> NamedGroup {
        self.group.name
    }
}

impl fmt::Debug for Group {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.name)
    }
}

impl fmt::Debug for KeyExchange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyExchange").field("group", &self.group).finish_non_exhaustive()
    }
}

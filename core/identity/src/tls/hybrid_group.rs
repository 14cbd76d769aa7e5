//! The key exchange X25519MLKEM768 (draft-ietf-tls-ecdhe-mlkem), which the provider ring lacks.
//!
//! Both key shares and the secret are the part of ML-KEM-768, followed by that of X25519.

use ring::rand::{RandomlyConstructable, SystemRandom, generate};
use rustls::{
    Error, NamedGroup, PeerMisbehaved, ProtocolVersion,
    crypto::{
        ActiveKeyExchange, CompletedKeyExchange, SharedSecret, SupportedKxGroup,
        ring::kx_group::X25519,
    },
};

use crate::ml_kem::{self, DecapsulationKey};

/// X25519 with ML-KEM-768.
#[derive(Debug)]
pub(super) struct HybridGroup;

/// The exchange of a client that has sent its share.
struct ClientExchange {
    ml_kem: DecapsulationKey,
    x25519: Box<dyn ActiveKeyExchange>,
    share: Vec<u8>,
}

impl SupportedKxGroup for HybridGroup {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        let x25519 = X25519.start()?;
        let (ml_kem, public_key) = DecapsulationKey::generate(random()?);
        let share = [&public_key, x25519.pub_key()].concat();
        Ok(Box::new(ClientExchange { ml_kem, x25519, share }))
    }

    fn start_and_complete(&self, client_share: &[u8]) -> Result<CompletedKeyExchange, Error> {
        // X25519 checks the length of the rest.
        let (public_key, rest) = client_share.split_first_chunk().ok_or(INVALID_SHARE)?;
        let (ciphertext, secret) =
            ml_kem::encapsulate(public_key, random()?).ok_or(INVALID_SHARE)?;
        let x25519 = X25519.start_and_complete(rest)?;
        Ok(CompletedKeyExchange {
            group: self.name(),
            pub_key: [&ciphertext[..], &x25519.pub_key].concat(),
            secret: combine(&secret, &x25519.secret),
        })
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::X25519MLKEM768
    }

    fn usable_for_version(&self, version: ProtocolVersion) -> bool {
        version == ProtocolVersion::TLSv1_3
    }
}

impl ActiveKeyExchange for ClientExchange {
    fn complete(self: Box<Self>, server_share: &[u8]) -> Result<SharedSecret, Error> {
        let (ciphertext, rest) = server_share.split_first_chunk().ok_or(INVALID_SHARE)?;
        Ok(combine(&self.ml_kem.decapsulate(ciphertext), &self.x25519.complete(rest)?))
    }

    /// The client offers its X25519 key alone, too. So a server without the hybrid needs no retry.
    fn hybrid_component(&self) -> Option<(NamedGroup, &[u8])> {
        Some((self.x25519.group(), self.x25519.pub_key()))
    }

    fn complete_hybrid_component(self: Box<Self>, share: &[u8]) -> Result<SharedSecret, Error> {
        self.x25519.complete(share)
    }

    fn pub_key(&self) -> &[u8] {
        &self.share
    }

    fn group(&self) -> NamedGroup {
        HybridGroup.name()
    }
}

fn random<T: RandomlyConstructable>() -> Result<T, Error> {
    Ok(generate(&SystemRandom::new()).map_err(|_| Error::FailedToGetRandomBytes)?.expose())
}

fn combine(ml_kem: &ml_kem::SharedSecret, x25519: &SharedSecret) -> SharedSecret {
    [&ml_kem[..], x25519.secret_bytes()].concat().into()
}

const INVALID_SHARE: Error = Error::PeerMisbehaved(PeerMisbehaved::InvalidKeyShare);

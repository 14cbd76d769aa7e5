//! The cryptography provider of rustls, which a cargo feature chooses, and its key exchanges.

use std::sync::Arc;

#[cfg(all(feature = "aws-lc-rs", not(feature = "ring")))]
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::{
    CipherSuite, NamedGroup,
    client::{KeyShareSelection, KeyShareSelector, PostQuantumAndClassical},
    crypto::{CryptoProvider, SupportedKxGroup},
};

/// The cryptography provider: that of the cargo feature `ring` or `aws-lc-rs`, and ring if both are on.
///
/// With either one, its first key exchange is X25519MLKEM768. A server of rustls chooses that whenever
/// the client has it.
///
/// It prefers AES-128 with SHA-256, which is as strong as the keys of nodes. A handshake hashes much,
/// and SHA-384 takes longer. Dialers prefer X25519 to P-384 for the same reasons.
pub fn provider() -> Arc<CryptoProvider> {
    let mut provider = default_provider();
    let preferred = CipherSuite::TLS13_AES_128_GCM_SHA256;
    provider.cipher_suites.sort_by_key(|suite| suite.suite() != preferred);
    provider.kx_groups.sort_by_key(|group| match group.name() {
        NamedGroup::X25519MLKEM768 => 0,
        NamedGroup::X25519 => 1,
        _ => 2,
    });
    Arc::new(provider)
}

/// The [`provider()`] without the key exchange P-384, for listeners that nodes dial. For a client without
/// the hybrid, a server of rustls chooses that one if it can, even at the cost of a round trip.
pub fn listener_provider() -> Arc<CryptoProvider> {
    let mut provider = provider();
    Arc::make_mut(&mut provider).kx_groups.retain(|group| group.name() != NamedGroup::secp384r1);
    provider
}

/// Makes each dial send key shares for the hybrid and for X25519.
///
/// By default, rustls sends only the one that the server chose last. That costs a round trip after the
/// server was upgraded or rolled back, and where several servers have one address.
#[derive(Debug)]
pub(super) struct BothKeyShares;

impl KeyShareSelector for BothKeyShares {
    fn select_key_shares(
        &self,
        last_chosen: Option<usize>,
        groups: &[&'static dyn SupportedKxGroup],
    ) -> KeyShareSelection {
        let both = PostQuantumAndClassical.select_key_shares(None, groups);
        last_chosen.map_or(both, |index| both.with(index))
    }
}

#[cfg(feature = "ring")]
fn default_provider() -> CryptoProvider {
    #[expect(deprecated, reason = "ring lacks a post-quantum key exchange, which this adds")]
    let mut provider = rustls::crypto::ring::default_provider();
    provider.kx_groups.push(&super::hybrid_group::HybridGroup);
    provider
}

#[cfg(not(any(feature = "aws-lc-rs", feature = "ring")))]
fn default_provider() -> CryptoProvider {
    compile_error!(
        "TLS needs a provider of cryptography: enable the cargo feature `ring` or `aws-lc-rs`"
    )
}

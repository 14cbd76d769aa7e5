//! Tests of the choice of a key exchange, and of the shares of the hybrid one.

use std::sync::Arc;

use rumormill_identity::{
    ml_kem::{CIPHERTEXT_LEN, PUBLIC_KEY_LEN},
    tls::{listener_provider, provider},
};
use rumormill_testkit::{Authority, KeyType};
use rumormill_transport_api::Expect;
use rustls::{
    ClientConfig,
    HandshakeKind::{self, Full, FullWithHelloRetryRequest, Resumed},
    NamedGroup::{self, X25519, X25519MLKEM768, secp256r1},
    RootCertStore, ServerConfig,
    client::{KeyShareSelection, KeyShareSelector},
    crypto::{CryptoProvider, SupportedKxGroup},
    pki_types::PrivateKeyDer,
};

use super::{Handshake, PROTOCOL, handshake, handshake_of, issue, node, server_name, tls};

#[test]
fn a_resumed_session_has_a_hybrid_exchange_of_its_own() {
    let (dialer, listener) = (node(1), node(2));
    for kind in [Full, Resumed, Resumed] {
        assert_eq!(outcome(&handshake(&dialer, &listener, Expect::Any)), (X25519MLKEM768, kind));
    }
}

#[test]
fn no_dial_needs_a_retry_while_its_listener_is_upgraded_and_rolled_back() {
    let dialer = node(1);
    for group in [X25519, X25519, X25519MLKEM768, X25519MLKEM768, X25519] {
        let listener = node(2);
        let server = if group == X25519 {
            classical_server(listener.server())
        } else {
            listener.server().clone()
        };
        let name = server_name(&dialer, Expect::Any, 7946);
        assert_eq!(outcome(&handshake_of(dialer.client().clone(), server, name)), (group, Full));
    }
}

#[test]
fn a_client_without_the_hybrid_connects_without_a_retry() {
    for group in [X25519, secp256r1] {
        let attempt = dial_as_client(&[group], |_| ());
        assert_eq!(outcome(&attempt), (group, Full));
    }
}

#[test]
fn a_listener_insists_on_the_hybrid_if_the_client_has_it() {
    let attempt = dial_as_client(&[X25519, X25519MLKEM768], |it| it.kx_selector = &FirstShare);
    assert_eq!(outcome(&attempt), (X25519MLKEM768, FullWithHelloRetryRequest));
}

#[test]
fn each_half_of_the_servers_share_changes_the_secret() {
    for changed in [None, Some(0), Some(CIPHERTEXT_LEN)] {
        let client = hybrid().start().unwrap();
        let mut server = hybrid().start_and_complete(client.pub_key()).unwrap();
        if let Some(at) = changed {
            server.pub_key[at] ^= 1;
        }
        let secret = client.complete(&server.pub_key).unwrap();
        assert_eq!(secret.secret_bytes() == server.secret.secret_bytes(), changed.is_none());
    }
}

#[test]
fn invalid_shares_of_a_client_are_refused() {
    let valid = hybrid().start().unwrap().pub_key().to_vec();
    // Its numbers exceed the modulus (FIPS 203, section 7.2).
    let out_of_range = [&[0xff; PUBLIC_KEY_LEN], &valid[PUBLIC_KEY_LEN..]].concat();
    for share in damaged(&valid, PUBLIC_KEY_LEN).into_iter().chain([out_of_range]) {
        assert!(hybrid().start_and_complete(&share).is_err(), "{} bytes", share.len());
    }
}

#[test]
fn invalid_shares_of_a_server_are_refused() {
    let valid = hybrid().start_and_complete(hybrid().start().unwrap().pub_key()).unwrap().pub_key;
    for share in damaged(&valid, CIPHERTEXT_LEN) {
        assert!(hybrid().start().unwrap().complete(&share).is_err(), "{} bytes", share.len());
    }
}

/// Returns shares of wrong lengths, and one whose X25519 key has a small order.
fn damaged(valid: &[u8], ml_kem_len: usize) -> Vec<Vec<u8>> {
    let lens = [0, 32, ml_kem_len - 1, ml_kem_len, valid.len() - 1];
    let mut shares = lens.map(|len| valid[..len].to_vec()).to_vec();
    shares.push([valid, &[0]].concat());
    shares.push([&valid[..ml_kem_len], &[0; 32]].concat());
    shares
}

fn hybrid() -> &'static dyn SupportedKxGroup {
    group(X25519MLKEM768)
}

fn group(name: NamedGroup) -> &'static dyn SupportedKxGroup {
    *provider().kx_groups.iter().find(|group| group.name() == name).expect("the provider has it")
}

fn outcome(attempt: &Handshake) -> (NamedGroup, HandshakeKind) {
    assert_eq!((&attempt.dialer_error, &attempt.acceptor_error), (&None, &None));
    assert!(!attempt.server.is_handshaking());
    let group = attempt.client.negotiated_key_exchange_group().expect("the handshake is done");
    (group.name(), attempt.client.handshake_kind().expect("the handshake is done"))
}

/// Returns a server with the certificate of `listener`, and only classical key exchanges.
fn classical_server(listener: &ServerConfig) -> Arc<ServerConfig> {
    let mut provider = CryptoProvider::clone(&listener_provider());
    provider.kx_groups.retain(|group| group.name() != X25519MLKEM768);
    let builder = ServerConfig::builder_with_provider(provider.into());
    let builder = builder.with_safe_default_protocol_versions().expect("versions");
    builder.with_no_client_auth().with_cert_resolver(listener.cert_resolver.clone()).into()
}

/// Does a handshake between one of our listeners and a client that has only these key exchanges.
fn dial_as_client(groups: &[NamedGroup], change: impl FnOnce(&mut ClientConfig)) -> Handshake {
    let authority = Authority::generate();
    let listener = tls(issue(&authority, &["b.example"]));
    let own = authority.issue(&["a.example"], Authority::FAR_FUTURE, KeyType::P256);
    let mut roots = RootCertStore::empty();
    roots.add(authority.certificate().der.clone().into()).expect("a certificate");
    let kx_groups = groups.iter().copied().map(group).collect();
    let provider = CryptoProvider { kx_groups, ..CryptoProvider::clone(&provider()) };
    let key = PrivateKeyDer::try_from(own.key_der).expect("a key");
    let mut client = ClientConfig::builder_with_provider(provider.into())
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_root_certificates(roots)
        .with_client_auth_cert(vec![own.der.into()], key)
        .expect("a pair");
    client.alpn_protocols = vec![PROTOCOL.to_vec()];
    change(&mut client);
    handshake_of(client.into(), listener.server().clone(), "b.example".into())
}

/// Sends a share only for the key exchange that the client prefers.
#[derive(Debug)]
struct FirstShare;

impl KeyShareSelector for FirstShare {
    fn select_key_shares(
        &self,
        _: Option<usize>,
        _: &[&'static dyn SupportedKxGroup],
    ) -> KeyShareSelection {
        KeyShareSelection::new().with(0)
    }
}

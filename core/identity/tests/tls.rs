//! Tests of TLS handshakes between two nodes, without a socket between them.

#![cfg(feature = "tls")]

mod key_exchange;

use std::{sync::Arc, time::Duration};

use rcgen::{CertificateParams, KeyPair};
use rumormill_identity::{
    SecretKey,
    tls::{LiveCredentials, Sessions, Tls, handshake_error, provider},
};
use rumormill_testkit::{Authority, KeyType};
use rumormill_transport_api::{
    Addr, Context, Credentials, Error, Expect, NodeId, PeerIdentity, Target,
};
use rustls::{
    CipherSuite, ClientConfig, ClientConnection, HandshakeKind, NamedGroup, ServerConfig,
    ServerConnection, SignatureAlgorithm, SignatureScheme,
    client::Resumption,
    pki_types::{CertificateDer, PrivateKeyDer, UnixTime},
    server::ServerSessionMemoryCache,
    sign::{CertifiedKey, Signer, SigningKey, SingleCertAndKey},
    time_provider::TimeProvider,
};

const PROTOCOL: &[u8] = b"test/1";
const ADDR: &str = "tls://10.0.0.1:7946";

fn key(seed: u8) -> SecretKey {
    SecretKey::from_bytes(&[seed; 32])
}

fn tls(credentials: Credentials) -> Tls {
    let context = Context { credentials: Some(Arc::new(credentials)), ..Context::default() };
    Tls::new(&context, PROTOCOL, Sessions::Resumed).expect("usable credentials")
}

fn node(seed: u8) -> Tls {
    tls(key(seed).credentials())
}

fn target(expect: Expect) -> Target {
    Target { expect, ..Target::new(ADDR.parse().expect("an address")) }
}

/// Both ends of a handshake that went as far as it could.
struct Handshake {
    client: ClientConnection,
    server: ServerConnection,
    /// The first error of each side, if there was any.
    dialer_error: Option<rustls::Error>,
    acceptor_error: Option<rustls::Error>,
    name: String,
}

impl Handshake {
    fn listener_identity(&self, tls: &Tls, expect: Expect) -> Result<PeerIdentity, Error> {
        let certificates = self.client.peer_certificates().unwrap_or_default();
        tls.listener_identity(&target(expect), &self.name, certificates)
    }

    fn dialer_identity(&self, tls: &Tls) -> Result<PeerIdentity, Error> {
        tls.dialer_identity(self.server.peer_certificates().unwrap_or_default())
    }
}

fn handshake(dialer: &Tls, acceptor: &Tls, expect: Expect) -> Handshake {
    let name = server_name(dialer, expect, 7946);
    handshake_of(dialer.client().clone(), acceptor.server().clone(), name)
}

fn server_name(dialer: &Tls, expect: Expect, port: u16) -> String {
    let name = dialer.server_name(&target(expect), "10.0.0.1", ([10, 0, 0, 1], port).into());
    name.expect("a name")
}

fn handshake_of(dialer: Arc<ClientConfig>, acceptor: Arc<ServerConfig>, name: String) -> Handshake {
    let server_name = name.clone().try_into().expect("a name for TLS");
    let mut client = ClientConnection::new(dialer, server_name).expect("a client");
    let mut server = ServerConnection::new(acceptor).expect("a server");
    let (mut dialer, mut acceptor) = (None, None);
    for _ in 0..4 {
        pass(&mut client, &mut server, &mut acceptor);
        pass(&mut server, &mut client, &mut dialer);
    }
    Handshake { client, server, dialer_error: dialer, acceptor_error: acceptor, name }
}

fn pass<A, B>(from: &mut A, to: &mut B, error: &mut Option<rustls::Error>)
where
    A: TlsConnection,
    B: TlsConnection,
{
    let mut wire = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut wire);
    }
    let mut wire = wire.as_slice();
    while !wire.is_empty() && error.is_none() {
        to.read_tls(&mut wire);
        *error = to.process().err();
    }
}

/// The common interface of client and server connections.
trait TlsConnection {
    fn wants_write(&self) -> bool;
    fn write_tls(&mut self, wire: &mut Vec<u8>);
    fn read_tls(&mut self, wire: &mut &[u8]);
    fn process(&mut self) -> Result<(), rustls::Error>;
}

macro_rules! impl_tls_connection {
    ($($connection:ty),*) => {$(impl TlsConnection for $connection {
        fn wants_write(&self) -> bool {
            (**self).wants_write()
        }
        fn write_tls(&mut self, wire: &mut Vec<u8>) {
            (**self).write_tls(wire).expect("memory takes it");
        }
        fn read_tls(&mut self, wire: &mut &[u8]) {
            (**self).read_tls(wire).expect("memory gives it");
        }
        fn process(&mut self) -> Result<(), rustls::Error> {
            self.process_new_packets().map(drop)
        }
    })*};
}

impl_tls_connection!(ClientConnection, ServerConnection);

fn addr() -> Addr {
    ADDR.parse().expect("an address")
}

#[test]
fn each_side_learns_the_others_key() {
    let (a, b) = (node(1), node(2));
    for expect in [Expect::Any, Expect::Node(key(2).node())] {
        let attempt = handshake(&a, &b, expect.clone());
        assert_eq!((&attempt.dialer_error, &attempt.acceptor_error), (&None, &None));
        assert_eq!(
            attempt.listener_identity(&a, expect).unwrap(),
            PeerIdentity::Node(key(2).node())
        );
        assert_eq!(attempt.dialer_identity(&b).unwrap(), PeerIdentity::Node(key(1).node()));
        assert_eq!(attempt.client.alpn_protocol(), Some(PROTOCOL));
        assert_eq!(attempt.server.server_name(), None, "the name stays in the process");
    }
}

#[test]
fn an_unexpected_node_is_unproven_and_never_sees_our_certificate() {
    let (a, b) = (node(1), node(2));
    let attempt = handshake(&a, &b, Expect::Node(key(3).node()));
    let error = handshake_error(&addr(), &attempt.dialer_error.expect("the dialer notices"));
    assert!(matches!(error, Error::Unproven { .. }), "{error:?}");
    assert!(error.to_string().contains(&format!("it proved to be {}", key(2).node())), "{error}");
    assert!(attempt.server.peer_certificates().is_none());
    assert!(matches!(attempt.acceptor_error, Some(rustls::Error::AlertReceived(_))));
}

#[test]
fn a_second_handshake_is_resumed_and_proves_the_same() {
    let (a, b) = (node(1), node(2));
    let expected = Expect::Node(key(2).node());
    for (kind, expect) in [
        (HandshakeKind::Full, Expect::Any),
        (HandshakeKind::Resumed, Expect::Any),
        (HandshakeKind::Full, expected.clone()),
        (HandshakeKind::Resumed, expected),
    ] {
        let attempt = handshake(&a, &b, expect.clone());
        assert_eq!(attempt.client.handshake_kind(), Some(kind));
        assert_eq!(
            attempt.listener_identity(&a, expect).unwrap(),
            PeerIdentity::Node(key(2).node())
        );
        assert_eq!(attempt.dialer_identity(&b).unwrap(), PeerIdentity::Node(key(1).node()));
    }
}

#[test]
fn a_dialer_that_accepts_web_servers_resumes_no_session() {
    let (a, b) = (node(1), node(2));
    let client = Arc::new(a.client_of_nodes_and_web());
    for _ in 0..2 {
        let attempt = handshake_of(client.clone(), b.server().clone(), "b.example".into());
        assert_eq!(attempt.client.handshake_kind(), Some(HandshakeKind::Full));
    }
}

#[test]
fn a_session_with_one_node_proves_no_other() {
    let a = node(1);
    handshake(&a, &node(2), Expect::Any);
    let attempt = handshake(&a, &node(2), Expect::Node(key(3).node()));
    assert!(matches!(attempt.dialer_error, Some(rustls::Error::InvalidCertificate(_))));
    // Another node at the same address cannot use the ticket.
    let attempt = handshake(&a, &node(4), Expect::Any);
    assert_eq!(attempt.client.handshake_kind(), Some(HandshakeKind::Full));
    assert_eq!(
        attempt.listener_identity(&a, Expect::Any).unwrap(),
        PeerIdentity::Node(key(4).node())
    );
}

#[test]
fn without_sessions_every_handshake_is_full() {
    let context =
        Context { credentials: Some(Arc::new(key(1).credentials())), ..Context::default() };
    let a = Tls::new(&context, PROTOCOL, Sessions::Never).unwrap();
    for _ in 0..2 {
        let attempt = handshake(&a, &a, Expect::Any);
        assert_eq!(attempt.client.handshake_kind(), Some(HandshakeKind::Full));
    }
}

#[test]
fn a_dialer_keeps_sessions_with_1024_listeners() {
    let (a, b) = (node(1), node(2));
    let kind = |port| {
        let name = server_name(&a, Expect::Any, port);
        let attempt = handshake_of(a.client().clone(), b.server().clone(), name);
        attempt.client.handshake_kind().expect("a complete handshake")
    };
    assert!((0..1024).all(|port| kind(port) == HandshakeKind::Full));
    assert_eq!(kind(0), HandshakeKind::Resumed, "the oldest session");
}

#[test]
fn certificates_of_no_node_are_refused() {
    let ecdsa = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let certificate = CertificateParams::default().self_signed(&ecdsa).unwrap();
    let mut credentials = key(1).credentials();
    credentials.chain = vec![certificate.der().to_vec()];
    credentials.key = ecdsa.serialize_der().into();
    let (stranger, b) = (tls(credentials), node(2));
    let attempt = handshake(&b, &stranger, Expect::Any);
    assert!(attempt.dialer_error.is_some() && attempt.listener_identity(&b, Expect::Any).is_err());
    let attempt = handshake(&stranger, &b, Expect::Any);
    assert!(attempt.acceptor_error.is_some() && attempt.dialer_identity(&b).is_err());
}

/// Asserts that `honest` refuses `shown`, from a dialer and from a listener. These are like `peer`
/// in all else.
fn assert_refused(honest: &Tls, peer: &Tls, shown: CertifiedKey, expect: Expect) {
    let (shown, name) = (Arc::new(SingleCertAndKey::from(shown)), server_name(honest, expect, 1));
    let mut dialer = ClientConfig::clone(peer.client());
    dialer.client_auth_cert_resolver = shown.clone();
    let error = handshake_of(dialer.into(), honest.server().clone(), name.clone()).acceptor_error;
    assert!(matches!(error, Some(rustls::Error::InvalidCertificate(_))), "a dialer: {error:?}");
    let mut listener = ServerConfig::clone(peer.server());
    listener.cert_resolver = shown;
    let error = handshake_of(honest.client().clone(), listener.into(), name).dialer_error;
    assert!(matches!(error, Some(rustls::Error::InvalidCertificate(_))), "a listener: {error:?}");
}

#[test]
fn a_certificate_without_its_key_proves_nothing() {
    let (authority, name) = (Authority::generate(), "a.example");
    for ([own, stolen, thief], expect) in [
        ([1, 2, 3].map(|seed| key(seed).credentials()), Expect::Any),
        ([(); 3].map(|()| issue(&authority, &[name])), Expect::Name(name.into())),
    ] {
        let key = PrivateKeyDer::try_from(thief.key.to_vec()).unwrap();
        let key = provider().key_provider.load_private_key(key).unwrap();
        let shown = CertifiedKey::new(vec![stolen.chain[0].clone().into()], key);
        let live = LiveCredentials::new(own).unwrap();
        let mut context = Context { credentials: Some(live.credentials()), ..Context::default() };
        let fixed = Tls::new(&context, PROTOCOL, Sessions::Never).unwrap();
        context.extensions.insert(live);
        let replaceable = Tls::new(&context, PROTOCOL, Sessions::Never).unwrap();
        let thief = tls(thief);
        for honest in [fixed, replaceable] {
            assert_refused(&honest, &thief, shown.clone(), expect.clone());
        }
    }
}

/// With the neutral element as a key, valid signatures can be made without a secret key.
#[test]
fn a_small_order_key_proves_no_node() {
    let weak = CertificateParams::default().self_signed(&NeutralKey).unwrap().der().clone();
    assert_eq!(rumormill_identity::tls::node_of(&weak), None);
    let strong = CertificateDer::from(key(1).credentials().chain[0].clone());
    assert_eq!(rumormill_identity::tls::node_of(&strong), Some(key(1).node()));
    let shown = CertifiedKey::new(vec![weak], Arc::new(NeutralKey));
    assert_refused(&node(1), &node(2), shown, Expect::Any);
}

/// The neutral element of Ed25519 as a key.
#[derive(Debug)]
struct NeutralKey;

impl NeutralKey {
    /// Valid for each message: R is the neutral element, and S is 0.
    const SIGNATURE: [u8; 64] = {
        let mut signature = [0; 64];
        signature[0] = 1;
        signature
    };
}

impl rcgen::PublicKeyData for NeutralKey {
    fn der_bytes(&self) -> &[u8] {
        &Self::SIGNATURE[..32]
    }
    fn algorithm(&self) -> &'static rcgen::SignatureAlgorithm {
        &rcgen::PKCS_ED25519
    }
}

impl rcgen::SigningKey for NeutralKey {
    fn sign(&self, _: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        Ok(Self::SIGNATURE.into())
    }
}

impl SigningKey for NeutralKey {
    fn choose_scheme(&self, _: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        Some(Box::new(Self))
    }
    fn algorithm(&self) -> SignatureAlgorithm {
        SignatureAlgorithm::ED25519
    }
}

impl Signer for NeutralKey {
    fn sign(&self, _: &[u8]) -> Result<Vec<u8>, rustls::Error> {
        Ok(Self::SIGNATURE.into())
    }
    fn scheme(&self) -> SignatureScheme {
        SignatureScheme::ED25519
    }
}

#[test]
fn malformed_certificates_prove_nothing() {
    let whole = key(1).credentials().chain[0].clone();
    for cut in 0..whole.len() {
        let piece = CertificateDer::from(whole[..cut].to_vec());
        assert_eq!(rumormill_identity::tls::node_of(&piece), None);
    }
    for at in 0..whole.len() {
        let mut bent = whole.clone();
        bent[at] ^= 0x55;
        // The result does not matter, as long as there is no panic.
        let _: Option<NodeId> = rumormill_identity::tls::node_of(&CertificateDer::from(bent));
    }
}

#[test]
fn expectations_that_the_credentials_cannot_prove_are_errors() {
    let (nodes, names) = (node(1), tls(issue(&Authority::generate(), &["a.example"])));
    let name = |tls: &Tls, expect| {
        tls.server_name(&target(expect), "a.example", "10.0.0.1:1".parse().unwrap())
    };
    for (tls, expect) in [
        (&nodes, Expect::Name("a.example".into())),
        (&nodes, Expect::Uid(0)),
        (&names, Expect::Node(key(1).node())),
        (&names, Expect::Uid(0)),
    ] {
        let error = name(tls, expect).unwrap_err();
        assert!(matches!(error, Error::Unsupported { .. }), "{error:?}");
    }
    assert_eq!(name(&names, Expect::Any).unwrap(), "a.example");
    assert_eq!(name(&names, Expect::Name("b.example".into())).unwrap(), "b.example");
}

#[test]
fn credentials_that_tls_cannot_use_are_named() {
    let context = |change: fn(&mut Credentials)| {
        let mut credentials = key(1).credentials();
        change(&mut credentials);
        Context { credentials: Some(Arc::new(credentials)), ..Context::default() }
    };
    for (key, context, reason) in [
        ("key", context(|c| c.key = vec![1, 2, 3].into()), ""),
        ("cert", context(|c| c.key = key(2).credentials().key), "of another key"),
        ("cert", context(|c| c.chain.clear()), ""),
        ("cert", context(|c| c.chain = vec![vec![1]]), "no X.509 certificate of version 3"),
        ("ca", context(|c| c.authorities = vec![vec![1]]), ""),
    ] {
        let error = Tls::new(&context, PROTOCOL, Sessions::Resumed).unwrap_err();
        assert!(matches!(&error, Error::Option { key: named, .. } if **named == *key), "{error}");
        assert!(error.to_string().contains(reason), "{error}");
    }
    let error = Tls::new(&Context::default(), PROTOCOL, Sessions::Resumed).unwrap_err();
    assert!(matches!(error, Error::Unsupported { .. }), "{error}");
}

fn issue(authority: &Authority, names: &[&str]) -> Credentials {
    issue_until(authority, names, Authority::FAR_FUTURE)
}

fn issue_until(authority: &Authority, names: &[&str], year: i32) -> Credentials {
    let certificate = authority.issue(names, year, KeyType::P256);
    Credentials {
        node: key(9).node(),
        chain: vec![certificate.der],
        key: certificate.key_der.into(),
        authorities: vec![authority.certificate().der.clone()],
    }
}

#[test]
fn an_authority_proves_names_to_both_sides() {
    let authority = Authority::generate();
    let (a, b) = (tls(issue(&authority, &["a.example"])), tls(issue(&authority, &["b.example"])));
    let expect = Expect::Name("b.example".into());
    let attempt = handshake(&a, &b, expect.clone());
    assert_eq!((&attempt.dialer_error, &attempt.acceptor_error), (&None, &None));
    let identity = attempt.listener_identity(&a, expect).unwrap();
    assert_eq!(identity, PeerIdentity::Name("b.example".into()));
    assert_eq!(attempt.dialer_identity(&b).unwrap(), PeerIdentity::Name("a.example".into()));
}

/// A resumed session would go on for ever: TLS checks no certificate then, and sends a new ticket.
#[test]
fn a_certificate_that_expires_after_a_handshake_is_refused_at_the_next() {
    let (authority, name) = (Authority::generate(), "b.example");
    let lasting = tls(issue(&authority, &[name]));
    let expiring = tls(issue_until(&authority, &[name], 2030));
    // The holder of the expiring certificate would resume, so the other side alone has to refuse.
    let mut expiring_client = ClientConfig::clone(expiring.client());
    expiring_client.resumption = Resumption::default();
    let mut expiring_server = ServerConfig::clone(expiring.server());
    expiring_server.session_storage = ServerSessionMemoryCache::new(16);
    for (mut client, mut server) in [
        (ClientConfig::clone(lasting.client()), expiring_server),
        (expiring_client, ServerConfig::clone(lasting.server())),
    ] {
        for (hours, is_valid) in [(-30, true), (-20, true), (-1, true), (1, false), (20, false)] {
            let clock = Arc::new(Clock { hours_after_expiry: hours });
            (client.time_provider, server.time_provider) = (clock.clone(), clock);
            let attempt =
                handshake_of(client.clone().into(), server.clone().into(), name.to_owned());
            let is_refused = attempt.dialer_error.is_some() && attempt.acceptor_error.is_some();
            assert_eq!(is_refused, !is_valid, "{hours} h after the certificate has expired");
        }
    }
}

/// A clock that has stopped near the end of 2029.
#[derive(Debug)]
struct Clock {
    hours_after_expiry: i64,
}

impl TimeProvider for Clock {
    fn current_time(&self) -> Option<UnixTime> {
        let expiry = rcgen::date_time_ymd(2030, 1, 1).unix_timestamp();
        let now = (expiry + 3600 * self.hours_after_expiry).try_into().ok()?;
        Some(UnixTime::since_unix_epoch(Duration::from_secs(now)))
    }
}

#[test]
fn a_dialer_is_identified_by_its_first_name_that_is_no_wildcard() {
    let authority = Authority::generate();
    let dialer = tls(issue(&authority, &["*.example.com", "a.example.com", "b.example.com"]));
    let listener = tls(issue(&authority, &["b.example"]));
    let attempt = handshake(&dialer, &listener, Expect::Name("b.example".into()));
    let identity = attempt.dialer_identity(&listener).unwrap();
    assert_eq!(identity, PeerIdentity::Name("a.example.com".into()));
}

#[test]
fn listeners_without_a_valid_certificate_for_the_name_are_unproven() {
    let (authority, other) = (Authority::generate(), Authority::generate());
    let a = tls(issue(&authority, &["a.example"]));
    for (what, b, name) in [
        ("another name", issue(&authority, &["b.example"]), "c.example"),
        ("another authority", issue(&other, &["b.example"]), "b.example"),
        ("expired", issue_until(&authority, &["b.example"], 1999), "b.example"),
        ("a node", key(2).credentials(), "b.example"),
    ] {
        let attempt = handshake(&a, &tls(b), Expect::Name(name.into()));
        let error = handshake_error(&addr(), &attempt.dialer_error.expect(what));
        assert!(matches!(error, Error::Unproven { .. }), "{what}: {error:?}");
    }
}

#[test]
fn dialers_with_an_invalid_certificate_learn_the_reason() {
    let authority = Authority::generate();
    let listener = tls(issue(&authority, &["b.example"]));
    for (what, mut dialer, reason) in [
        ("foreign", issue(&Authority::generate(), &["a.example"]), "authority"),
        ("expired", issue_until(&authority, &["a.example"], 1999), "expired"),
        ("nameless", issue(&authority, &["10.0.0.1"]), "it needs a DNS name"),
        ("wild", issue(&authority, &["*.example.com"]), "it needs a DNS name"),
    ] {
        dialer.authorities = vec![authority.certificate().der.clone()];
        let attempt = handshake(&tls(dialer), &listener, Expect::Name("b.example".into()));
        assert!(attempt.acceptor_error.is_some(), "{what}");
        let error = handshake_error(&addr(), &attempt.dialer_error.expect(what));
        assert!(matches!(error, Error::Refused { .. }), "{what}: {error:?}");
        assert!(error.to_string().contains(reason), "{what}: {error}");
    }
}

#[test]
fn nodes_choose_the_fast_algorithms_without_a_retry() {
    let client = handshake(&node(1), &node(2), Expect::Node(key(2).node())).client;
    assert_eq!(client.negotiated_key_exchange_group().unwrap().name(), NamedGroup::X25519MLKEM768);
    let suite = client.negotiated_cipher_suite().unwrap().suite();
    assert_eq!(suite, CipherSuite::TLS13_AES_128_GCM_SHA256);
    assert_eq!(client.handshake_kind(), Some(HandshakeKind::Full));
}

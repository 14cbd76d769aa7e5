//! Tests of identities that are proven, and of the errors on both sides if they are not.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use quinn::{
    Endpoint, EndpointConfig, ServerConfig, TokioRuntime, crypto::rustls::QuicServerConfig,
};
use rumormill_identity::{
    SecretKey,
    tls::{Sessions, Tls},
};
use rumormill_testkit::{Authority, KeyType};
use rumormill_transport_api::{
    Addr, Context, Error, Expect, Idempotent, Listener, NodeId, PeerIdentity, Reader, Target,
    Transport, Writer,
};
use rumormill_transport_quic::{FACTORY, Quic, QuicConn, Settings};
use rustls::server::{ServerSessionMemoryCache, StoresServerSessions};

use crate::{
    quic::harness::{
        WAIT, accept, addr, connect, dial, echo, echo_server, error, listen, recv, send,
        short_wait, try_dial,
    },
    support::{RawDialer, context, quic},
};

fn transport(context: &Context) -> Quic {
    Quic::new(Settings::default(), context).expect("a transport")
}

fn expecting(to: &Addr, expect: Expect) -> Target {
    Target { expect, ..Target::new(to.clone()) }
}

#[tokio::test]
async fn both_sides_know_the_others_node() {
    let (client_context, server_context) = (context(), context());
    let node = |context: &Context| context.credentials.as_ref().unwrap().node;
    let (server, dialer) = (transport(&server_context), transport(&client_context));
    let mut listener = listen(&server, "").await;
    let (dialled, accepted) = connect(&dialer, &mut listener).await;
    assert_eq!(dialled.info.proof, Some(PeerIdentity::Node(node(&server_context))));
    assert_eq!(accepted.info.proof, Some(PeerIdentity::Node(node(&client_context))));
    assert!(dialled.info.caps.secure && accepted.info.caps.secure);
}

#[tokio::test]
async fn another_node_is_unproven_and_no_conn_is_accepted() {
    let server_context = context();
    let mut listener = listen(&transport(&server_context), "").await;
    let target = expecting(listener.addr(), Expect::Node(NodeId([7; 32])));
    let unproven = error(WAIT.soon(quic().dial(&target)).await);
    let node = server_context.credentials.as_ref().unwrap().node.to_string();
    assert!(
        matches!(&unproven, Error::Unproven { problem, .. } if problem.contains(&node)),
        "{unproven}"
    );
    WAIT.until(|| server_context.counters.conns_vanished.get() == 1).await;
    // The listener still accepts other conns.
    connect(&quic(), &mut listener).await;
}

#[tokio::test]
async fn without_credentials_nothing_is_built() {
    let refused = (FACTORY.build)(&Context::default()).err();
    assert!(matches!(refused, Some(Error::Unsupported { .. })), "{refused:?}");
    let mut with_options = context();
    with_options.options.insert("max_message", "1000");
    assert_eq!((FACTORY.build)(&with_options).unwrap().caps().max_message, 1000);
}

/// A certificate authority.
struct Pki {
    authority: Authority,
}

#[derive(Clone, Copy, PartialEq)]
enum Dates {
    Valid,
    Expired,
}

impl Pki {
    fn new() -> Self {
        Self { authority: Authority::generate() }
    }

    fn context(&self, name: &str, dates: Dates) -> Context {
        let year = if dates == Dates::Expired { 2020 } else { Authority::FAR_FUTURE };
        let certificate = self.authority.issue(&[name], year, KeyType::P256);
        let mut credentials = SecretKey::generate().credentials();
        credentials.chain = vec![certificate.der];
        credentials.key = certificate.key_der.into();
        credentials.authorities = vec![self.authority.certificate().der.clone()];
        Context { credentials: Some(Arc::new(credentials)), ..Context::default() }
    }
}

#[tokio::test]
async fn an_authority_proves_names() {
    let pki = Pki::new();
    let server = transport(&pki.context("there.example", Dates::Valid));
    let dialer = transport(&pki.context("here.example", Dates::Valid));
    let mut listener = listen(&server, "").await;
    let name = |name: &str| Expect::Name(name.into());
    let target = expecting(listener.addr(), name("there.example"));
    let mut dialled = dialer.dial(&target).await.unwrap();
    assert_eq!(dialled.info.proof, Some(PeerIdentity::Name("there.example".into())));
    send(&mut dialled.writer, ["hello"]).await;
    let accepted = accept(&mut listener).await;
    assert_eq!(accepted.info.proof, Some(PeerIdentity::Name("here.example".into())));
    let other = expecting(listener.addr(), name("elsewhere.example"));
    let unproven = error(dialer.dial(&other).await);
    assert!(matches!(unproven, Error::Unproven { .. }), "{unproven:?}");
    let node = expecting(listener.addr(), Expect::Node(NodeId([7; 32])));
    assert!(matches!(dialer.dial(&node).await, Err(Error::Unsupported { .. })));
}

/// With authorities each handshake checks the certificates, so nothing is accepted before that.
#[tokio::test]
async fn with_authorities_no_request_is_early() {
    let pki = Pki::new();
    let server = transport(&pki.context("there.example", Dates::Valid));
    let dialer = transport(&pki.context("here.example", Dates::Valid));
    let mut listener = listen(&server, "?early=1MiB").await;
    let name = Expect::Name("there.example".into());
    let target = Target { early: true, ..expecting(listener.addr(), name) };
    for _ in 0..2 {
        let request = Idempotent::new("lookup");
        let mut dialled = WAIT.soon(dialer.dial_with_request(&target, request)).await.unwrap();
        let mut accepted = accept(&mut listener).await;
        assert!(!accepted.info.early);
        assert_eq!(accepted.info.proof, Some(PeerIdentity::Name("here.example".into())));
        send(&mut accepted.writer, ["reply"]).await;
        assert_eq!(recv(&mut dialled.reader, 1).await, ["reply"]);
    }
}

#[tokio::test]
async fn a_listener_that_proves_nothing_is_unproven() {
    let (authority, other_authority) = (Pki::new(), Pki::new());
    let client_context = authority.context("here.example", Dates::Valid);
    for (what, server_context) in [
        ("expired", authority.context("there.example", Dates::Expired)),
        ("of another authority", other_authority.context("there.example", Dates::Valid)),
        ("of a node", context()),
    ] {
        let listener = listen(&transport(&server_context), "").await;
        let target = expecting(listener.addr(), Expect::Name("there.example".into()));
        let unproven = error(WAIT.soon(transport(&client_context).dial(&target)).await);
        assert!(matches!(unproven, Error::Unproven { .. }), "{what}: {unproven:?}");
        WAIT.until(|| server_context.counters.conns_vanished.get() == 1).await;
    }
    // Nodes do not accept certificates of an authority. Here the listener is the first to see one.
    let listener = listen(&transport(&client_context), "").await;
    let refused = error(try_dial(&quic(), listener.addr()).await);
    assert!(matches!(refused, Error::Refused { .. }), "{refused:?}");
}

/// The dialer's part of the handshake is done before the listener sees its certificate.
#[tokio::test]
async fn a_dialer_that_proves_nothing_is_refused() {
    let (authority, other_authority) = (Pki::new(), Pki::new());
    let server_context = authority.context("there.example", Dates::Valid);
    let mut expired = authority.context("here.example", Dates::Expired);
    expired.counters = Arc::default();
    for (hint, client_context) in
        [("expired", expired), ("authority", trusting(&authority, &other_authority))]
    {
        let server_context = Context { counters: Arc::default(), ..server_context.clone() };
        let listener = listen(&transport(&server_context), "").await;
        let target = expecting(listener.addr(), Expect::Name("there.example".into()));
        let refused = match WAIT.soon(transport(&client_context).dial(&target)).await {
            Err(refused) => refused,
            Ok(conn) => first_error(conn).await,
        };
        assert!(matches!(refused, Error::Refused { .. }), "{refused:?}");
        assert!(refused.to_string().contains(hint), "{refused}");
        WAIT.until(|| server_context.counters.conns_vanished.get() == 1).await;
    }
}

/// Returns the context of a node that trusts `trusted` and has a certificate of `issuer`.
fn trusting(trusted: &Pki, issuer: &Pki) -> Context {
    let context = issuer.context("here.example", Dates::Valid);
    let certified = context.credentials.expect("credentials");
    let mut credentials = SecretKey::generate().credentials();
    credentials.chain = certified.chain.clone();
    credentials.key = certified.key.clone();
    credentials.authorities = vec![trusted.authority.certificate().der.clone()];
    Context { credentials: Some(Arc::new(credentials)), ..Context::default() }
}

async fn first_error(mut conn: QuicConn) -> Error {
    WAIT.soon(conn.reader.recv(&mut Vec::new())).await.expect_err("it is refused")
}

#[tokio::test]
async fn the_refusal_also_reaches_a_writer() {
    let (authority, other_authority) = (Pki::new(), Pki::new());
    let listener = listen(&transport(&authority.context("there.example", Dates::Valid)), "").await;
    let target = expecting(listener.addr(), Expect::Name("there.example".into()));
    let Ok(mut conn) = transport(&trusting(&authority, &other_authority)).dial(&target).await
    else {
        return;
    };
    let refused = async {
        loop {
            if let Err(error) = conn.writer.send(&mut ["hello"].into_iter().collect()).await {
                return error;
            }
            short_wait().await;
        }
    };
    let refused = WAIT.soon(refused).await;
    assert!(matches!(refused, Error::Refused { .. }), "{refused:?}");
}

/// Returns a listener that uses quinn directly and negotiates `protocol`, and counts the sessions
/// that it resumes.
fn raw_listener(protocol: &[u8]) -> (Endpoint, Addr, Arc<Resumed>) {
    let tls = Tls::new(&context(), protocol, Sessions::Resumed).expect("credentials");
    let (mut crypto, resumed) = (rustls::ServerConfig::clone(tls.server()), Resumed::new());
    crypto.session_storage = resumed.clone();
    let crypto = QuicServerConfig::try_from(crypto).expect("a suite");
    let config = Some(ServerConfig::with_crypto(Arc::new(crypto)));
    let socket = std::net::UdpSocket::bind("127.0.0.1:0").expect("a socket");
    let runtime = Arc::new(TokioRuntime);
    let endpoint =
        Endpoint::new(EndpointConfig::default(), config, socket, runtime).expect("an endpoint");
    let at: SocketAddr = endpoint.local_addr().expect("an address");
    (endpoint, addr(format!("quic://{at}")), resumed)
}

#[tokio::test]
async fn another_alpn_is_a_protocol_error() {
    let (endpoint, to, _) = raw_listener(b"h3");
    let serving = tokio::spawn(async move { endpoint.accept().await.unwrap().await.map(drop) });
    let other = error(try_dial(&quic(), &to).await);
    assert!(
        matches!(other, Error::Protocol { .. }) && other.to_string().contains("ALPN"),
        "{other}"
    );
    assert!(serving.await.unwrap().is_err());
    // The same with the roles exchanged.
    let server_context = context();
    let listener = listen(&transport(&server_context), "").await;
    let dialer = RawDialer::with_protocol(b"h3");
    let connected = dialer.connect(listener.addr().clone()).await;
    assert!(connected.is_err());
    WAIT.until(|| server_context.counters.conns_vanished.get() == 1).await;
}

#[tokio::test]
async fn sessions_are_resumed_and_prove_the_same() {
    let (endpoint, to, resumed) = raw_listener(b"rumormill/1");
    let serving = tokio::spawn(async move {
        while let Some(incoming) = endpoint.accept().await {
            let connection = incoming.await.expect("a handshake");
            tokio::spawn(async move { connection.closed().await });
        }
    });
    let dialer = quic();
    let first = dial(&dialer, &to).await.info.proof;
    assert!(matches!(first, Some(PeerIdentity::Node(_))));
    let resuming = async {
        while resumed.count.load(Relaxed) < 3 {
            let conn = dial(&dialer, &to).await;
            assert_eq!(conn.info.proof, first);
            // The next session ticket arrives meanwhile.
            short_wait().await;
        }
    };
    WAIT.soon(resuming).await;
    serving.abort();
}

#[tokio::test]
async fn without_resumption_every_handshake_is_a_full_one() {
    let (endpoint, to, resumed) = raw_listener(b"rumormill/1");
    let serving = tokio::spawn(async move {
        while let Some(incoming) = endpoint.accept().await {
            let connection = incoming.await.expect("a handshake");
            tokio::spawn(async move { connection.closed().await });
        }
    });
    let settings = Settings { resumption: false, ..Settings::default() };
    let dialer = Quic::new(settings, &context()).expect("a transport");
    for _ in 0..3 {
        drop(dial(&dialer, &to).await);
        short_wait().await;
    }
    assert_eq!(resumed.count.load(Relaxed), 0);
    serving.abort();
}

#[tokio::test]
async fn a_resumed_session_proves_the_same_node_to_the_listener() {
    let client_context = context();
    let node = client_context.credentials.as_ref().unwrap().node;
    let (server, dialer) = (quic(), transport(&client_context));
    let mut listener = listen(&server, "").await;
    for _ in 0..5 {
        let (mut dialled, mut accepted) = connect(&dialer, &mut listener).await;
        assert_eq!(accepted.info.proof, Some(PeerIdentity::Node(node)));
        WAIT.soon(accepted.writer.close()).await.expect("closing");
        WAIT.soon(dialled.writer.close()).await.expect("closing");
    }
    let server = echo_server(&server, "").await;
    echo(&mut dial(&dialer, server.addr()).await, "at another port").await;
}

/// A session storage that counts resumed sessions.
#[derive(Debug)]
struct Resumed {
    sessions: Arc<ServerSessionMemoryCache>,
    count: AtomicUsize,
}

impl Resumed {
    fn new() -> Arc<Self> {
        Arc::new(Self { sessions: ServerSessionMemoryCache::new(64), count: AtomicUsize::new(0) })
    }
}

impl StoresServerSessions for Resumed {
    fn put(&self, key: Vec<u8>, value: Vec<u8>) -> bool {
        self.sessions.put(key, value)
    }

    fn get(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.sessions.get(key)
    }

    fn take(&self, key: &[u8]) -> Option<Vec<u8>> {
        let session = self.sessions.take(key);
        self.count.fetch_add(usize::from(session.is_some()), Relaxed);
        session
    }

    fn can_cache(&self) -> bool {
        true
    }
}

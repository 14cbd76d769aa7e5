//! Tests of handshakes that fail, on the side that can tell the reason.

use std::sync::Arc;

use rumormill_identity::SecretKey;
use rumormill_testkit::Certificate;
use rumormill_transport_api::{
    AnyConn, AnyListener, AnyTransport, Batch, Credentials, Error, Listener, Target, Transport,
    Writer,
};
use rumormill_transport_tcp::Tcp;
use rustls::{
    SignatureScheme,
    client::ResolvesClientCert,
    pki_types::{CertificateDer, PrivateKeyDer},
    sign::{CertifiedKey, SingleCertAndKey},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use crate::tls::{
    node::{Node, exchange, recv_to_end, while_accepting},
    raw_peer::{self, RawPeer, read_to_end, send_and_read_to_end, tcp},
};

/// A listener that gets invalid input. After each bad peer it must count one more failed handshake
/// and still serve others.
struct ListenerUnderTest {
    server: Node,
    listener: AnyListener,
    bad_peers: u64,
}

impl ListenerUnderTest {
    async fn new(options: &str) -> Self {
        let server = Node::new();
        let listener = server.listen_at(&format!("tls://127.0.0.1:0{options}")).await;
        Self { server, listener, bad_peers: 0 }
    }

    /// Sends `bytes`, closes, and returns the reply.
    async fn response_to(&mut self, bytes: &[u8]) -> Vec<u8> {
        let mut stream = tcp(self.listener.addr()).await;
        let reply =
            while_accepting(&mut self.listener, send_and_read_to_end(&mut stream, bytes)).await;
        self.assert_still_serving().await;
        reply
    }

    /// Does a handshake with an altered client configuration, and returns its error.
    async fn handshake_error(&mut self, alter: impl FnOnce(&mut RawPeer)) -> std::io::Error {
        let mut peer = RawPeer::of(&Node::new().credentials);
        alter(&mut peer);
        let addr = self.listener.addr().clone();
        let handshake = async {
            let mut tls = peer.connect(&addr).await?;
            // The listener decides last, after the dialer's part of the handshake is done.
            tls.read_u8().await
        };
        let error = while_accepting(&mut self.listener, handshake).await.unwrap_err();
        self.assert_still_serving().await;
        error
    }

    async fn assert_still_serving(&mut self) {
        self.bad_peers += 1;
        while_accepting(&mut self.listener, self.server.wait_for_failed_handshakes(self.bad_peers))
            .await;
        let state = format!("{:?}", self.listener);
        assert!(state.contains("pending: 0") || !state.contains("pending"), "{state}");
        let (mut one, mut other) = Node::new().connect(&mut self.listener).await;
        exchange(&mut one, &mut other).await;
    }
}

fn tls_error(error: &std::io::Error) -> String {
    error.get_ref().map(|inner| inner.to_string()).unwrap_or_default()
}

#[tokio::test]
async fn input_that_is_not_tls_gets_an_alert() {
    let mut tested = ListenerUnderTest::new("").await;
    // This is a fatal alert, such as decode_error or unexpected_message.
    let reply = tested.response_to(b"GET / HTTP/1.1\r\n\r\n").await;
    assert_eq!(reply.first_chunk(), Some(&[21, 3, 3, 0, 2, 2]), "{reply:02x?}");
    tested.response_to(b"").await;
    tested.response_to(&[0; 10_000]).await;
    // The listener must not wait for 4 GiB because a header announces them.
    tested.response_to(&[22, 3, 1, 0xff, 0xff, 1, 0xff, 0xff, 0xff]).await;
}

#[tokio::test]
async fn half_a_hello_is_no_handshake() {
    let mut tested = ListenerUnderTest::new("").await;
    let hello = RawPeer::of(&Node::new().credentials).hello();
    for len in [1, 5, 6, 100, hello.len() - 1] {
        assert_eq!(tested.response_to(&hello[..len]).await, b"", "{len}");
    }
    let reply = tested.response_to(&hello).await;
    assert_eq!(reply.first_chunk(), Some(&[22, 3, 3]), "a whole hello is answered");
}

#[tokio::test]
async fn a_tls_1_2_dialer_gets_a_protocol_version_alert() {
    let mut tested = ListenerUnderTest::new("").await;
    let reply = tested.response_to(&tls_1_2_client_hello()).await;
    assert_eq!(reply, [21, 3, 3, 0, 2, 2, 70], "a fatal alert, protocol_version");
}

#[tokio::test]
async fn a_dialer_with_another_alpn_gets_an_alert() {
    let mut tested = ListenerUnderTest::new("").await;
    let other = |peer: &mut RawPeer| peer.client.alpn_protocols = vec![b"h2".to_vec()];
    let error = tested.handshake_error(other).await;
    assert!(tls_error(&error).contains("NoApplicationProtocol"), "{error:?}");
    // A dialer that offers no protocol could go on with any.
    tested.handshake_error(|peer| peer.client.alpn_protocols.clear()).await;
}

#[tokio::test]
async fn dialers_without_a_valid_certificate_get_an_alert() {
    let mut tested = ListenerUnderTest::new("").await;
    let nothing = |peer: &mut RawPeer| {
        peer.client.client_auth_cert_resolver = Arc::new(NoCertificate);
    };
    let error = tested.handshake_error(nothing).await;
    assert!(tls_error(&error).contains("CertificateRequired"), "{error:?}");
    let another_kind = |peer: &mut RawPeer| {
        peer.client.client_auth_cert_resolver = Arc::new(certificate_without_node_key());
    };
    let error = tested.handshake_error(another_kind).await;
    assert!(tls_error(&error).contains("received fatal alert"), "{error:?}");
    let stolen = |peer: &mut RawPeer| {
        peer.client.client_auth_cert_resolver = Arc::new(stolen_certificate(&other_node()));
    };
    let error = tested.handshake_error(stolen).await;
    assert!(tls_error(&error).contains("received fatal alert"), "{error:?}");
}

#[tokio::test]
async fn a_handshake_that_stalls_ends_at_the_deadline() {
    let mut tested = ListenerUnderTest::new("?handshake=2s").await;
    let hello = RawPeer::of(&Node::new().credentials).hello();
    let mut streams = Vec::new();
    for input in [&b""[..], &hello[..20], &hello] {
        let mut stream = tcp(tested.listener.addr()).await;
        stream.write_all(input).await.unwrap();
        streams.push(stream);
    }
    let ending = async {
        for stream in &mut streams {
            read_to_end(stream).await;
        }
    };
    while_accepting(&mut tested.listener, ending).await;
    tested.bad_peers += streams.len() as u64 - 1;
    tested.assert_still_serving().await;
}

#[tokio::test]
async fn a_plaintext_dialer_is_no_conn() {
    let mut tested = ListenerUnderTest::new("").await;
    let addr = format!("tcp://{}", tested.listener.addr().rest()).parse().unwrap();
    let conn = AnyTransport::new(Tcp::default()).dial(&Target::new(addr)).await.unwrap();
    let AnyConn { mut reader, mut writer, .. } = conn;
    let mut batch: Batch = ["no hello"].into_iter().collect();
    writer.send(&mut batch).await.unwrap();
    let (arrived, end) = while_accepting(&mut tested.listener, recv_to_end(&mut reader)).await;
    let is_typed = matches!(end, Error::TooLarge { .. } | Error::Cut { .. });
    assert!(arrived.is_empty() && is_typed, "{arrived:?}, then {end:?}");
    tested.assert_still_serving().await;
}

/// Dials a listener that handles the stream with `serve`, and returns the error.
async fn dial_error<F>(serve: impl FnOnce(TcpStream) -> F) -> Error
where
    F: Future<Output = ()>,
{
    let (listener, addr) = raw_peer::listen().await;
    let serving = async {
        let (stream, _) = listener.accept().await.unwrap();
        serve(stream).await;
    };
    let client = Node::new();
    // A conn is dropped at once, since the server waits for its end.
    let dialling = async { client.dial(&addr).await.map(|conn| conn.info) };
    tokio::join!(dialling, serving).0.unwrap_err()
}

/// Dials a TLS listener with an altered configuration, and returns the error.
async fn dial_tls_error(alter: impl FnOnce(&mut RawPeer)) -> Error {
    let mut peer = RawPeer::of(&Node::new().credentials);
    alter(&mut peer);
    dial_error(async |stream| {
        let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(peer.server));
        if let Ok(mut tls) = acceptor.accept(stream).await {
            let _ = tls.read_u8().await;
        }
    })
    .await
}

#[tokio::test]
async fn a_listener_that_does_not_speak_tls_is_a_protocol_error() {
    let error = dial_error(async |mut stream| {
        stream.write_all(b"SSH-2.0-OpenSSH_9.2\r\n").await.unwrap();
        read_to_end(&mut stream).await;
    });
    let error = error.await;
    assert!(matches!(error, Error::Protocol { .. }), "{error:?}");
    assert!(error.to_string().contains("no TLS"), "{error}");
}

#[tokio::test]
async fn a_listener_that_closes_the_stream_is_unreachable() {
    for len in [0, 10] {
        let error = dial_error(async |mut stream| {
            let _ = stream.read_exact(&mut vec![0; len]).await;
        });
        let error = error.await;
        assert!(matches!(error, Error::Unreachable { .. }) && error.is_retryable(), "{error:?}");
    }
}

/// A `tcp` listener reads the hello as the length of a message, which is far too large, and closes
/// the stream.
#[tokio::test]
async fn a_plaintext_listener_is_unreachable() {
    let tcp = AnyTransport::new(Tcp::default());
    let mut listener = tcp.listen(&"tcp://127.0.0.1:0".parse().unwrap()).await.unwrap();
    let addr = format!("tls://{}", listener.addr().rest()).parse().unwrap();
    let client = Node::new();
    let serving = async {
        let AnyConn { mut reader, .. } = listener.accept().await.unwrap();
        recv_to_end(&mut reader).await.1
    };
    let (error, end) = tokio::join!(client.dial(&addr), serving);
    assert!(matches!(end, Error::TooLarge { .. }), "{end:?}");
    let error = error.map(|conn| conn.info).unwrap_err();
    assert!(matches!(error, Error::Unreachable { .. }), "{error:?}");
}

#[tokio::test]
async fn a_listener_with_another_alpn_is_a_protocol_error() {
    let other = dial_tls_error(|peer| peer.server.alpn_protocols = vec![b"h2".to_vec()]).await;
    let none = dial_tls_error(|peer| peer.server.alpn_protocols.clear()).await;
    for error in [other, none] {
        assert!(matches!(error, Error::Protocol { .. }), "{error:?}");
        assert!(error.to_string().contains("ALPN"), "{error}");
    }
}

#[tokio::test]
async fn a_tls_1_2_listener_is_a_protocol_error() {
    let error = dial_error(async |mut stream| {
        stream.read_u8().await.unwrap();
        stream.write_all(&tls_1_2_server_hello()).await.unwrap();
        read_to_end(&mut stream).await;
    });
    let error = error.await;
    assert!(matches!(error, Error::Protocol { .. }), "{error:?}");
    assert!(error.to_string().contains("TLS 1.3"), "{error}");
}

#[tokio::test]
async fn a_listener_without_a_nodes_key_is_refused() {
    // Our hello says that we accept no other keys, so it gives up by itself.
    let error =
        dial_tls_error(|peer| peer.server.cert_resolver = Arc::new(certificate_without_node_key()))
            .await;
    assert!(matches!(error, Error::Refused { .. }), "{error:?}");
    assert!(error.to_string().contains("asks for a certificate of an authority"), "{error}");
    let stolen = stolen_certificate(&other_node());
    let error = dial_tls_error(|peer| peer.server.cert_resolver = Arc::new(stolen)).await;
    assert!(matches!(error, Error::Unproven { .. }), "{error:?}");
}

/// A dropped dial leaves no conn behind, even if the listener has not replied.
#[tokio::test]
async fn a_dropped_dial_closes_its_socket() {
    let (listener, addr) = raw_peer::listen().await;
    let client = Node::new();
    let (mut stream, _) = tokio::select! {
        dialled = client.dial(&addr) => panic!("dialled {:?}", dialled.map(|conn| conn.info)),
        accepted = listener.accept() => accepted.unwrap(),
    };
    read_to_end(&mut stream).await;
}

#[derive(Debug)]
struct NoCertificate;

impl ResolvesClientCert for NoCertificate {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        None
    }

    fn has_certs(&self) -> bool {
        false
    }
}

/// Returns a certificate with a key of a type that nodes do not use.
fn certificate_without_node_key() -> SingleCertAndKey {
    let certificate = Certificate::self_signed("a.example");
    let secret = PrivateKeyDer::try_from(certificate.key_der).unwrap();
    let provider = rumormill_identity::tls::provider();
    CertifiedKey::from_der(vec![certificate.der.into()], secret, &provider).unwrap().into()
}

/// Returns the certificate of one node with the key of another.
fn stolen_certificate(from: &Credentials) -> SingleCertAndKey {
    let own = SecretKey::generate().credentials();
    let secret = PrivateKeyDer::try_from(own.key.to_vec()).unwrap();
    let key = rumormill_identity::tls::provider().key_provider.load_private_key(secret);
    let chain = vec![CertificateDer::from(from.chain[0].clone())];
    CertifiedKey::new(chain, key.unwrap()).into()
}

fn other_node() -> Credentials {
    SecretKey::generate().credentials()
}

/// Returns the hello of a client that supports TLS up to 1.2 (RFC 5246, section 7.4.1.2), with
/// ALPN.
fn tls_1_2_client_hello() -> Vec<u8> {
    let extensions: &[&[u8]] = &[
        &[0, 10, 0, 4, 0, 2, 0, 29],      // groups: x25519
        &[0, 13, 0, 6, 0, 4, 8, 7, 4, 3], // signatures: Ed25519, ECDSA on P-256
        &[0, 16, 0, 14, 0, 12, 11],       // ALPN, and then:
        b"rumormill/1",
    ];
    let extensions = extensions.concat();
    let len = u16::try_from(extensions.len()).unwrap().to_be_bytes();
    let ciphers = [0, 4, 0xc0, 0x2b, 0xc0, 0x2f];
    let body = [&[3, 3][..], &[7; 32], &[0], &ciphers, &[1, 0], &len, &extensions].concat();
    handshake(1, &body)
}

/// Returns the hello of a server that supports TLS up to 1.2.
fn tls_1_2_server_hello() -> Vec<u8> {
    handshake(2, &[&[3, 3][..], &[7; 32], &[0], &[0xc0, 0x2b], &[0], &[0, 0]].concat())
}

fn handshake(kind: u8, body: &[u8]) -> Vec<u8> {
    let len = |extra: usize| u16::try_from(body.len() + extra).unwrap().to_be_bytes();
    [&[22, 3, 3][..], &len(4), &[kind, 0], &len(0), body].concat()
}

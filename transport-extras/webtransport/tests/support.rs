//! What several tests need: a client of HTTP/3 that a test controls step by step.

use std::{
    any::Any,
    io,
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::Duration,
};

use quinn::{ClientConfig, Connection, Endpoint, RecvStream, SendStream};
use rumormill_identity::tls::provider;
use rumormill_testkit::Wait;
use rumormill_transport_api::{Addr, Error, Reader, Transport, bytes::Bytes};
use rumormill_transport_webtransport::{WebTransport, WtListener};
use rustls::{
    DigitallySignedStruct, SignatureScheme,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    pki_types::{CertificateDer, ServerName, UnixTime},
};
use tokio::io::Join;
use web_transport_proto::{ConnectRequest, ConnectResponse, Settings, http::StatusCode};

/// Shorter than the idle timeout, which would end a connection even if its close were lost.
pub(crate) const WAIT: Wait = Wait::within(Duration::from_secs(25));

/// Listens on the loopback interface, with these options.
pub(crate) async fn listen(options: &str) -> WtListener {
    let addr = format!("wt://127.0.0.1:0{options}").parse().expect("an address");
    WebTransport::default().listen(&addr).await.expect("a free port")
}

pub(crate) async fn recv(reader: &mut impl Reader) -> Result<Vec<Bytes>, Error> {
    let mut into = Vec::new();
    WAIT.soon(reader.recv(&mut into)).await.map(|()| into)
}

/// A client that accepts any certificate.
#[derive(Clone)]
pub(crate) struct RawClient {
    endpoint: Endpoint,
    config: ClientConfig,
    /// What has to stay open as long as the client.
    kept: Arc<Mutex<Vec<Box<dyn Any + Send>>>>,
}

impl RawClient {
    pub(crate) fn new() -> Self {
        let mut tls = rustls::ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&rustls::version::TLS13])
            .expect("TLS 1.3")
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(AnyCertificate))
            .with_no_client_auth();
        tls.alpn_protocols = vec![b"h3".to_vec()];
        let crypto = quinn::crypto::rustls::QuicClientConfig::try_from(tls).expect("a suite");
        let endpoint = Endpoint::client(SocketAddr::from(([127, 0, 0, 1], 0))).expect("a socket");
        let config = ClientConfig::new(Arc::new(crypto));
        Self { endpoint, config, kept: Arc::default() }
    }

    /// Opens a connection of QUIC, and nothing on it.
    pub(crate) async fn connect(&self, addr: &Addr) -> io::Result<Connection> {
        let to = addr.rest().parse().expect("a socket address");
        let connecting = self.endpoint.connect_with(self.config.clone(), to, "localhost");
        Ok(connecting.map_err(io::Error::other)?.await?)
    }

    /// Sends settings and a request on a connection. Returns the status if it is refused, and the streams
    /// of the request.
    pub(crate) async fn request(
        &self,
        connection: &Connection,
        request: &ConnectRequest,
    ) -> (Result<(), StatusCode>, (SendStream, RecvStream)) {
        self.send_settings(connection).await;
        let (mut send, mut recv) = connection.open_bi().await.expect("a stream");
        request.write(&mut send).await.expect("a request");
        let status = ConnectResponse::read(&mut recv).await.expect("a response").status;
        (if status.is_success() { Ok(()) } else { Err(status) }, (send, recv))
    }

    pub(crate) async fn send_settings(&self, connection: &Connection) {
        let mut settings = Settings::default();
        settings.enable_webtransport(1);
        let mut control = connection.open_uni().await.expect("a stream");
        settings.write(&mut control).await.expect("settings");
        self.keep(control);
    }

    /// Opens the stream of a session. The listener may not have answered yet.
    pub(crate) async fn dial(self, addr: Addr) -> io::Result<Join<RecvStream, SendStream>> {
        let connection = self.connect(&addr).await?;
        self.send_settings(&connection).await;
        let mut request = connection.open_bi().await?;
        get(&addr, "/").write(&mut request.0).await.map_err(io::Error::other)?;
        self.keep(request);
        let (mut send, recv) = connection.open_bi().await?;
        send.write_all(HEADER).await?;
        self.keep(connection);
        Ok(tokio::io::join(recv, send))
    }

    pub(crate) fn keep(&self, value: impl Any + Send) {
        self.kept.lock().expect("no panic").push(Box::new(value));
    }
}

/// Returns the request for a session at this path and query.
pub(crate) fn get(addr: &Addr, path: &str) -> ConnectRequest {
    let url = format!("https://{}{path}", addr.rest());
    ConnectRequest::new(url::Url::parse(&url).expect("a URL"))
}

/// What the stream of the first session begins with.
pub(crate) const HEADER: &[u8] = &[0x40, 0x41, 0x00];

#[derive(Debug)]
struct AnyCertificate;

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        provider().signature_verification_algorithms.supported_schemes()
    }
}

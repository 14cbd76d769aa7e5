//! How dialers know a listener: by hashes, or by an authority.

use std::sync::Arc;

use quinn::{Endpoint, ServerConfig, crypto::rustls::QuicServerConfig};
use ring::digest::{SHA256, digest};
use rumormill_identity::tls::provider;
use rumormill_testkit::Certificate;
use rumormill_transport_api::{Addr, Error, Expect, Listener, Target, Transport};
use rumormill_transport_webtransport::WebTransport;
use rustls::{
    pki_types::{CertificateDer, PrivateKeyDer},
    sign::{CertifiedKey, SingleCertAndKey},
};

use crate::support::{WAIT, listen};

async fn dial(addr: &str) -> Result<(), Error> {
    let target = addr.parse::<Addr>().expect("an address").into();
    WAIT.soon(WebTransport::default().dial(&target)).await.map(drop)
}

#[tokio::test]
async fn a_listener_is_known_by_the_hashes_in_its_address() {
    let mut listener = listen("").await;
    let addr = listener.addr().to_string();
    let bare = addr.split('?').next().unwrap().to_owned();
    let target = listener.addr().clone().into();
    let dialled = WAIT.soon(WebTransport::default().dial(&target)).await.unwrap();
    assert!(dialled.info.caps.secure);
    assert_eq!(WAIT.soon(listener.accept()).await.unwrap().info.proof, None);

    let error = dial(&format!("{bare}?cert_hash={}", "00".repeat(32))).await.unwrap_err();
    assert!(matches!(error, Error::Unproven { .. }), "{error:?}");
    assert!(error.to_string().contains("dial its current address"), "{error}");
    // Nodes verify each other above the transport.
    let conn = WAIT.soon(WebTransport::default().dial(&bare.parse::<Addr>().unwrap().into())).await;
    assert!(!conn.unwrap().info.caps.secure);
}

#[tokio::test]
async fn a_listener_with_the_certificate_but_not_its_key_is_refused() {
    let [own, other] = ["localhost"; 2].map(Certificate::self_signed);
    let certificate = CertificateDer::from(own.der);
    let hash: String =
        digest(&SHA256, &certificate).as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
    let other = PrivateKeyDer::try_from(other.key_der).unwrap();
    let other = provider().key_provider.load_private_key(other).unwrap();
    let shown = SingleCertAndKey::from(CertifiedKey::new(vec![certificate], other));
    let mut tls = rustls::ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .unwrap()
        .with_no_client_auth()
        .with_cert_resolver(Arc::new(shown));
    tls.alpn_protocols = vec![b"h3".to_vec()];
    let config = ServerConfig::with_crypto(Arc::new(QuicServerConfig::try_from(tls).unwrap()));
    let listener = Endpoint::server(config, ([127, 0, 0, 1], 0).into()).unwrap();
    let addr = format!("wt://{}?cert_hash={hash}", listener.local_addr().unwrap());
    let handshake = WAIT.soon(async { listener.accept().await.unwrap().await.map(drop) });
    let (dialled, accepted) = tokio::join!(dial(&addr), handshake);
    assert!(dialled.is_err() && accepted.is_err(), "{dialled:?}, {accepted:?}");
}

#[tokio::test]
async fn an_identity_cannot_be_expected() {
    let addr = listen("").await.addr().clone();
    let target = Target { expect: Expect::Name("localhost".into()), ..Target::new(addr) };
    let dialled = WAIT.soon(WebTransport::default().dial(&target)).await;
    assert!(matches!(dialled, Err(Error::Unsupported { .. })));
}

#[tokio::test]
async fn a_listener_is_known_by_its_authority() {
    let directory = tempfile::tempdir().unwrap();
    Certificate::self_signed("localhost").write(directory.path());
    let files = directory.path().display();
    let mut listener = listen(&format!("?cert={files}/cert.pem&key={files}/key.pem")).await;
    let addr = listener.addr().to_string();
    assert!(!addr.contains('?'), "{addr} needs no hash");
    tokio::spawn(async move { while listener.accept().await.is_ok() {} });
    let named = addr.replace("127.0.0.1", "localhost");
    dial(&format!("{named}?ca={files}/cert.pem")).await.unwrap();
    // The certificate has no such name.
    let error = dial(&format!("{addr}?ca={files}/cert.pem")).await.unwrap_err();
    assert!(matches!(error, Error::Unproven { .. }), "{error:?}");
}

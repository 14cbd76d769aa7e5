//! WebSocket over TLS: between nodes, with browsers, and through a reverse proxy that decrypts.

use std::sync::Arc;

use rumormill_identity::SecretKey;
use rumormill_testkit::{Certificate, soon};
use rumormill_transport_api::{
    Addr, AddrUse, Error, Expect, Listener, NodeId, PeerIdentity, Target, Transport, Writer,
};
use rumormill_transport_ws::wss::{Settings, Wss, WssListener};
use rustls::{ClientConfig, RootCertStore, pki_types::ServerName};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};
use tokio_rustls::TlsConnector;

use crate::{
    nginx,
    support::{recv, send},
};

fn node() -> (NodeId, Wss) {
    let key = SecretKey::generate();
    (key.node(), Wss::new(Settings::default(), Arc::new(key.credentials())).expect("a transport"))
}

async fn listen(node: &Wss, options: &str) -> WssListener {
    let addr = format!("wss://127.0.0.1:0{options}").parse().expect("an address");
    node.listen(&addr).await.expect("a free port")
}

#[tokio::test]
async fn nodes_prove_themselves_to_each_other() {
    let ((alice_id, alice), (bob_id, bob)) = (node(), node());
    let mut listener = listen(&alice, "").await;
    let target = Target { expect: Expect::Node(alice_id), ..Target::new(listener.addr().clone()) };
    let (dialled, accepted) = tokio::join!(soon(bob.dial(&target)), soon(listener.accept()));
    let (mut dialled, mut accepted) = (dialled.unwrap(), accepted.unwrap());
    assert_eq!(dialled.info.proof, Some(PeerIdentity::Node(alice_id)));
    assert_eq!(accepted.info.proof, Some(PeerIdentity::Node(bob_id)));
    send(&mut dialled.writer, "hello").await;
    assert_eq!(recv(&mut accepted.reader).await.unwrap(), ["hello"]);
    soon(accepted.writer.close()).await.unwrap();
    assert!(matches!(recv(&mut dialled.reader).await, Err(Error::Closed)));
    assert!(matches!(recv(&mut accepted.reader).await, Err(Error::Closed)));
    let other = Target { expect: Expect::Node(bob_id), ..target };
    let error = tokio::select! {
        error = soon(bob.dial(&other)) => error.map(drop).unwrap_err(),
        _ = listener.accept() => panic!("a dialer that expects another node was accepted"),
    };
    assert!(matches!(error, Error::Unproven { .. }), "{error:?}");
}

#[tokio::test]
async fn browsers_are_admitted_with_a_certificate_of_their_own() {
    let directory = tempfile::tempdir().unwrap();
    Certificate::self_signed("localhost").write(directory.path());
    let files = directory.path().display();
    let ((_, alice), (bob_id, bob)) = (node(), node());
    let mut listener = listen(&alice, &format!("?cert={files}/cert.pem&key={files}/key.pem")).await;
    let addr = listener.addr().clone();

    // A client that knows only the authority and shows no certificate, as browsers do.
    let mut roots = RootCertStore::empty();
    for authority in
        rumormill_identity::read_certificates(&directory.path().join("cert.pem")).unwrap()
    {
        roots.add(authority.into()).unwrap();
    }
    let provider = rumormill_identity::tls::provider();
    let client =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let client = client.unwrap().with_root_certificates(roots).with_no_client_auth();
    let browsing = async {
        let stream = TcpStream::connect(addr.rest().to_string()).await.unwrap();
        let name = ServerName::try_from("localhost").unwrap();
        let mut tls = TlsConnector::from(Arc::new(client)).connect(name, stream).await.unwrap();
        let port = addr.rest().rsplit_once(':').unwrap().1;
        let request = format!(
            "GET / HTTP/1.1\r\nOrigin: https://localhost:{port}\r\nConnection: Upgrade\r\n\
             Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
             Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
        );
        tls.write_all(request.as_bytes()).await.unwrap();
        let mut status = [0; 12];
        tls.read_exact(&mut status).await.unwrap();
        (status, tls)
    };
    let ((status, _tls), accepted) = tokio::join!(soon(browsing), soon(listener.accept()));
    assert_eq!(&status, b"HTTP/1.1 101");
    assert_eq!(accepted.unwrap().info.proof, None);

    let target = addr.into();
    let (dialled, accepted) = tokio::join!(soon(bob.dial(&target)), soon(listener.accept()));
    assert!(dialled.is_ok());
    assert_eq!(accepted.unwrap().info.proof, Some(PeerIdentity::Node(bob_id)));
}

#[tokio::test]
async fn a_url_without_a_port_accepts_no_node_of_unknown_key() {
    let ((alice_id, alice), (_, bob)) = (node(), node());
    let mut listener = listen(&alice, "").await;
    let socket = listener.addr().rest().parse().unwrap();
    let target = |url: &str| Target::new(url.parse::<Addr>().unwrap().resolved_to(socket).unwrap());
    tokio::spawn(async move { while listener.accept().await.is_ok() {} });
    assert!(soon(bob.dial(&target("wss://a.example:443"))).await.is_ok());
    let known = Target { expect: Expect::Node(alice_id), ..target("wss://a.example") };
    assert!(soon(bob.dial(&known)).await.is_ok());
    for url in ["wss://a.example", "wss://a.example:443?ca=system"] {
        let error = soon(bob.dial(&target(url))).await.map(drop).unwrap_err();
        // The latter on a system without authorities.
        assert!(matches!(error, Error::Unproven { .. } | Error::Option { .. }), "{error:?}");
    }
}

#[cfg(unix)]
#[tokio::test]
async fn a_renewal_that_has_failed_is_read_again() {
    use std::{fs, os::unix::fs::PermissionsExt};

    use rumormill_testkit::{Warnings, until};

    let warnings = Warnings::capture();
    let set_mode = |key, mode| fs::set_permissions(key, fs::Permissions::from_mode(mode)).unwrap();
    let directory = tempfile::tempdir().unwrap();
    Certificate::self_signed("localhost").write(directory.path());
    let (files, (_, alice)) = (directory.path().display(), node());
    let options = format!("?cert={files}/cert.pem&key={files}/key.pem");
    let mut listener = listen(&alice, &options).await;
    let addr = format!("{}?ca={files}/cert.pem", listener.addr()).parse::<Addr>().unwrap();
    let socket = listener.addr().rest().parse().unwrap();
    let target = Target::new(addr.with_host("localhost:1").unwrap().resolved_to(socket).unwrap());
    tokio::spawn(async move { while listener.accept().await.is_ok() {} });

    // The key is never usable before its mode is corrected, however slow this test is.
    let staged = tempfile::tempdir_in(directory.path()).unwrap();
    Certificate::self_signed("localhost").write(staged.path());
    set_mode(staged.path().join("key.pem"), 0o644);
    for name in ["key.pem", "cert.pem"] {
        fs::rename(staged.path().join(name), directory.path().join(name)).unwrap();
    }
    until(|| !warnings.find(&["the earlier certificate stays in use"]).is_empty()).await;
    let at: Addr = format!("wss://127.0.0.1:0{options}").parse().unwrap();
    assert!(alice.check_files(&at, AddrUse::Listen).is_err());
    assert!(soon(alice.dial(&target)).await.is_err(), "the dialer trusts only the new certificate");

    set_mode(directory.path().join("key.pem"), 0o600);
    alice.check_files(&at, AddrUse::Listen).unwrap();
    soon(async { while alice.dial(&target).await.is_err() {} }).await;
}

#[tokio::test]
async fn a_bundle_of_authorities_may_be_large() {
    let directory = tempfile::tempdir().unwrap();
    Certificate::self_signed("localhost").write(directory.path());
    let (path, unusable) = (
        directory.path().join("cert.pem"),
        "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n",
    );
    let at: Addr = format!("wss://a.example?ca={}", path.display()).parse().unwrap();
    let bundle = std::fs::read_to_string(&path).unwrap().repeat(1000) + unusable;
    for (bundle, is_usable) in [(&*bundle, true), (unusable, false)] {
        std::fs::write(&path, bundle).unwrap();
        assert_eq!(node().1.check_files(&at, AddrUse::Dial).is_ok(), is_usable);
    }
}

#[tokio::test]
async fn a_dialer_verifies_a_proxy_by_its_authority() {
    let directory = tempfile::tempdir().unwrap();
    Certificate::self_signed("localhost").write(directory.path());
    let files = directory.path().display();
    let mut listener = crate::support::listen("").await;
    let upstream = listener.addr().rest().to_string();
    let tls = format!(
        "ssl_certificate {files}/cert.pem;\nssl_certificate_key {files}/key.pem;\n\
         ssl_protocols TLSv1.3;\n"
    );
    let Some((_nginx, port)) = nginx::start(directory.path(), &upstream, &tls).await else {
        return;
    };
    let (_, bob) = node();
    let addr = format!("wss://localhost:{port}?path=/gossip&ca={files}/cert.pem");
    let target = Target::new(addr.parse().unwrap());
    let (dialled, accepted) = tokio::join!(soon(bob.dial(&target)), soon(listener.accept()));
    let (mut dialled, mut accepted) = (dialled.unwrap(), accepted.unwrap());
    assert_eq!(dialled.info.proof, Some(PeerIdentity::Name("localhost".into())));
    send(&mut dialled.writer, "hello").await;
    assert_eq!(recv(&mut accepted.reader).await.unwrap(), ["hello"]);

    let without_ca = format!("wss://localhost:{port}?path=/gossip").parse().unwrap();
    let error = soon(bob.dial(&Target::new(without_ca))).await.map(drop).unwrap_err();
    assert!(matches!(error, Error::Unproven { .. } | Error::Refused { .. }), "{error:?}");
}

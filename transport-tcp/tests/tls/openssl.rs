//! Tests with a client that shares no code with this project: `openssl s_client`.

use std::{path::Path, process::Stdio};

use rumormill_identity::tls::node_of;
use rumormill_testkit::soon;
use rumormill_transport_api::{AnyConn, Error, Listener, PeerIdentity, Reader};
use rustls::pki_types::{CertificateDer, pem::PemObject};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    process::{Child, Command},
};

use crate::tls::node::{Node, accept, close, recv_to_end, send, while_accepting};

/// Creates an Ed25519 key and a certificate for it. Returns `false` if `openssl` is not installed.
async fn create_key(directory: &Path) -> bool {
    let mut openssl = Command::new("openssl");
    openssl.current_dir(directory).args("req -x509 -nodes -newkey ed25519 -days 2".split(' '));
    openssl.args("-keyout key.pem -out cert.pem -subj /CN=stranger".split(' '));
    match soon(openssl.output()).await {
        Ok(output) if output.status.success() => true,
        Ok(output) => panic!("{}", String::from_utf8_lossy(&output.stderr)),
        Err(error) => {
            rumormill_testkit::skip(format!("`openssl` does not run: {error}"));
            false
        }
    }
}

fn client(directory: &Path, to: &str, options: &str) -> Child {
    let mut openssl = Command::new("openssl");
    openssl.current_dir(directory).args(["s_client", "-connect", to, "-quiet"]);
    openssl.args(options.split_whitespace());
    openssl.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    openssl.kill_on_drop(true).spawn().expect("a client")
}

const OPTIONS: &str = "-alpn rumormill/1 -key key.pem -cert cert.pem";

#[tokio::test]
async fn messages_go_both_ways() {
    let directory = tempfile::tempdir().unwrap();
    if !create_key(directory.path()).await {
        return;
    }
    let server = Node::new();
    let mut listener = server.listen().await;
    let to = listener.addr().rest().to_string();
    let mut openssl = client(directory.path(), &to, OPTIONS);
    let AnyConn { info, mut reader, mut writer } = accept(&mut listener).await;
    let certificate = CertificateDer::from_pem_file(directory.path().join("cert.pem")).unwrap();
    assert_eq!(info.proof, node_of(&certificate).map(PeerIdentity::Node));
    let (mut stdin, mut stdout) = (openssl.stdin.take().unwrap(), openssl.stdout.take().unwrap());
    stdin.write_all(b"\0\0\0\x05rumor\0\0\0\0\0\0\0\x01!").await.unwrap();
    stdin.flush().await.unwrap();
    let mut arrived = Vec::new();
    while arrived.len() < 3 {
        soon(reader.recv(&mut arrived)).await.unwrap();
    }
    assert_eq!(arrived, ["rumor", "", "!"]);
    send(&mut writer, "mill").await;
    let mut reply = [0; 8];
    soon(stdout.read_exact(&mut reply)).await.unwrap();
    assert_eq!(&reply, b"\0\0\0\x04mill");
    // It reads our close_notify and replies with its own.
    close(&mut writer).await;
    let (rest, end) = recv_to_end(&mut reader).await;
    assert!(rest.is_empty() && matches!(end, Error::Closed), "{rest:?}, then {end:?}");
    soon(openssl.wait()).await.unwrap();
}

#[tokio::test]
async fn openssl_reports_why_a_handshake_was_refused() {
    let directory = tempfile::tempdir().unwrap();
    if !create_key(directory.path()).await {
        return;
    }
    let server = Node::new();
    let mut listener = server.listen().await;
    let to = listener.addr().rest().to_string();
    let certificate = "-key key.pem -cert cert.pem";
    for (options, expected) in [
        (&*format!("{certificate} -alpn h2"), "no application protocol"),
        (&*format!("{OPTIONS} -tls1_2"), "protocol version"),
        ("-alpn rumormill/1", "certificate required"),
        (certificate, ""),
    ] {
        let client = client(directory.path(), &to, options);
        let output = while_accepting(&mut listener, client.wait_with_output()).await.unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(stderr.contains(expected), "{options}: {stderr}");
    }
    while_accepting(&mut listener, server.wait_for_failed_handshakes(4)).await;
}

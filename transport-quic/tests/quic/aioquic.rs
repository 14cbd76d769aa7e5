//! A test with a client that shares no code with this project: aioquic, in Python.

use std::{
    path::Path,
    process::{Command, Stdio},
};

use rumormill_identity::SecretKey;
use rumormill_transport_api::{Error, PeerIdentity};
use rumormill_transport_quic::{Quic, Settings};

use crate::{
    quic::harness::{WAIT, accept, listen, recv, recv_to_end, send},
    support::context,
};

fn has_aioquic() -> bool {
    let mut python = Command::new("python3");
    python.args(["-c", "import aioquic"]).stderr(Stdio::null());
    python.status().is_ok_and(|status| status.success())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_python_client_exchanges_messages() {
    if !has_aioquic() {
        return rumormill_testkit::skip("python3 has no aioquic");
    }
    let dir = tempfile::tempdir().unwrap();
    let key = SecretKey::generate();
    let (key_file, certificate_file) = (dir.path().join("node.key"), dir.path().join("node.crt"));
    key.save(&key_file).unwrap();
    std::fs::write(&certificate_file, key.certificate_pem()).unwrap();
    let server = Quic::new(Settings::default(), &context()).unwrap();
    let mut listener = listen(&server, "").await;
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/aioquic_client.py");
    let (host, port) =
        rumormill_transport_api::Listener::addr(&listener).rest().rsplit_once(':').expect("a port");
    let client = Command::new("python3")
        .arg(script)
        .args([host, port])
        .args([certificate_file, key_file])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut conn = accept(&mut listener).await;
    assert_eq!(conn.info.proof, Some(PeerIdentity::Node(key.node())));
    let received = recv(&mut conn.reader, 102).await;
    assert_eq!(
        (&received[0][..], received[1].len(), received[101].len()),
        (&b""[..], 1000, 100_000)
    );
    send(&mut conn.writer, received.into_iter().rev()).await;
    let (rest, end) = recv_to_end(&mut conn.reader).await;
    assert!(rest.is_empty() && matches!(end, Error::Closed), "{end:?}");
    WAIT.soon(rumormill_transport_api::Writer::close(&mut conn.writer)).await.unwrap();
    drop(conn);
    let ended = tokio::task::spawn_blocking(move || client.wait_with_output());
    let output = WAIT.soon(ended).await.unwrap().unwrap();
    let (out, err) =
        (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success() && out.trim() == "all came back", "{out}\n{err}");
}

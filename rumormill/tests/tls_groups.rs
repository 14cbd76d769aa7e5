//! The transports with TLS negotiate X25519MLKEM768, as seen on the wire, with each other and with Node.js.
#![cfg(feature = "default")]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod recorder;

use std::{
    io::{BufRead, BufReader},
    process::{Child, Command, Stdio},
    sync::{Arc, Mutex},
};

use rumormill::{
    Addr, Node, Protocol, Registry, Secret,
    identity::SecretKey,
    transport::{Idempotent, Limits, Reader, Server, Target, Transport, Writer, serve},
};
use rumormill_testkit::{Authority, KeyType, skip, soon};
use rustls::NamedGroup::{self, X25519, X25519MLKEM768, secp256r1};

use self::recorder::{Recorder, ServerHello};

#[tokio::test]
async fn nodes_negotiate_the_hybrid_over_each_transport() {
    for scheme in ["tls", "quic", "wss", "wt"] {
        let secret = Secret::generate();
        let builder = || Node::builder("groups", secret.clone());
        let echo = Protocol::bytes("echo/1", (), async |(), _, request| Ok(request));
        let server = builder().listen(format!("{scheme}://127.0.0.1:0")).serve(echo);
        let server = server.start().await.unwrap();
        let recorder = Recorder::before(&server.addresses()[0]).await;
        let client = builder().join_all([recorder.addr.clone()]).start().await.unwrap();
        soon(client.synced()).await;
        assert_eq!(soon(client.call_bytes(server.id(), "echo/1", "hi")).await.unwrap(), "hi");
        let hellos = recorder.hellos();
        assert_eq!(hellos.first(), Some(&full(X25519MLKEM768)), "{scheme}");
        assert!(hellos.iter().all(|hello| hello.group == X25519MLKEM768), "{scheme}: {hellos:?}");
    }
}

#[tokio::test]
async fn resumed_sessions_and_early_requests_have_the_hybrid() {
    for (listen, is_early) in
        [("tls://127.0.0.1:0", false), ("quic://127.0.0.1:0?early=1MiB", true)]
    {
        let were_early = Arc::<Mutex<Vec<bool>>>::default();
        let log = were_early.clone();
        let listener = registry().listen(&listen.parse().unwrap()).await.unwrap();
        let server = serve(listener, Limits::default(), move |info, message| {
            log.lock().unwrap().push(info.early);
            std::future::ready(Some(message))
        });
        let recorder = Recorder::before(server.addr()).await;
        let target = Target { early: true, ..Target::new(recorder.addr.clone()) };
        let dialer = registry().transport(target.addr.scheme()).unwrap();
        for _ in 0..2 {
            let dial = dialer.dial_with_request(&target, Idempotent::new("hi"));
            let mut conn = soon(dial).await.unwrap();
            soon(conn.reader.recv(&mut Vec::new())).await.unwrap();
            soon(conn.writer.close()).await.unwrap();
        }
        let resumed = ServerHello { is_resumed: true, ..full(X25519MLKEM768) };
        assert_eq!(recorder.hellos(), [full(X25519MLKEM768), resumed], "{listen}");
        assert_eq!(*were_early.lock().unwrap(), [false, is_early], "{listen}");
    }
}

#[tokio::test]
async fn node_js_connects_to_our_listeners_with_and_without_the_hybrid() {
    for (scheme, protocol) in [("tls", "rumormill/1"), ("wss", "http/1.1")] {
        let server = echo_server(&format!("{scheme}://127.0.0.1:0")).await;
        for (groups, expected) in
            [("auto", X25519MLKEM768), ("X25519", X25519), ("P-256", secp256r1)]
        {
            let recorder = Recorder::before(server.addr()).await;
            let port = recorder.port.to_string();
            let Some((_client, line)) = node_js(CLIENT, &[groups, protocol, &port]).await else {
                return;
            };
            assert_eq!(line, "connected", "{scheme} with {groups}");
            assert_eq!(recorder.hellos(), [full(expected)], "{scheme} with {groups}");
        }
    }
}

#[tokio::test]
async fn our_dialer_needs_no_retry_at_node_js_with_and_without_the_hybrid() {
    for (groups, expected) in [("auto", X25519MLKEM768), ("X25519:P-256", X25519)] {
        let Some((_server, port)) = node_js(SERVER, &[groups, "rumormill/1"]).await else { return };
        let recorder = Recorder::before(&format!("tls://127.0.0.1:{port}").parse().unwrap()).await;
        let mut conn = soon(registry().dial(&recorder.addr.clone().into())).await.unwrap();
        soon(conn.writer.send(&mut ["hi"].into_iter().collect())).await.unwrap();
        let mut replies = Vec::new();
        soon(conn.reader.recv(&mut replies)).await.unwrap();
        assert_eq!(replies, ["hi"]);
        assert_eq!(recorder.hellos(), [full(expected)], "{groups}");
    }
}

fn full(group: NamedGroup) -> ServerHello {
    ServerHello { group, is_resumed: false, is_retry: false }
}

fn registry() -> Registry {
    rumormill::registry().unwrap().with_credentials(SecretKey::generate().credentials().into())
}

async fn echo_server(listen: &str) -> Server {
    let addr: Addr = listen.parse().unwrap();
    let listener = registry().listen(&addr).await.unwrap();
    serve(listener, Limits::default(), async |_, message| Some(message))
}

/// A process that is killed when this is dropped.
struct Script(Child);

impl Drop for Script {
    fn drop(&mut self) {
        self.0.kill().and_then(|()| self.0.wait()).unwrap();
    }
}

/// Starts a script, and returns the first line that it prints. Returns `None` if Node.js is missing.
async fn node_js(script: &str, arguments: &[&str]) -> Option<(Script, String)> {
    let own = Authority::generate().issue(&["a.example"], Authority::FAR_FUTURE, KeyType::Ed25519);
    let mut node = Command::new("node");
    node.args(["--eval", &format!("{OPTIONS}\n{script}")]).args(arguments);
    node.env("CERT", &own.pem).env("KEY", &own.key_pem).stdout(Stdio::piped());
    let mut script = match node.spawn() {
        Ok(child) => Script(child),
        Err(error) => {
            skip(format!("`node` does not run: {error}"));
            return None;
        }
    };
    let mut lines = BufReader::new(script.0.stdout.take().unwrap()).lines();
    let line = soon(tokio::task::spawn_blocking(move || lines.next())).await.unwrap();
    Some((script, line.expect("the script has failed").unwrap()))
}

const OPTIONS: &str = "
    const tls = require('node:tls');
    const [, ecdhCurve, protocol, port] = process.argv;
    const { CERT: cert, KEY: key } = process.env;
    const options = { cert, key, ecdhCurve, ALPNProtocols: [protocol], rejectUnauthorized: false };";
const CLIENT: &str = "tls.connect(port, '127.0.0.1', options, () => console.log('connected'));";
const SERVER: &str = "
    const server = tls.createServer(options, (socket) => socket.on('error', () => {}).pipe(socket));
    server.listen(0, '127.0.0.1', () => console.log(String(server.address().port)));";

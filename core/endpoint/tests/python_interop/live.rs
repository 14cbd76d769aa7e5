//! Runs the cases of `live.py`: the peer in Python against an endpoint, over sockets of the loopback.

use std::{io::ErrorKind, sync::Arc, time::Duration};

use rumormill_endpoint::{Admission, Config, Endpoint, Inboxes, Rejected};
use rumormill_registry::Registry;
use rumormill_testkit::{skip, soon};
use rumormill_transport_api::Addr;
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    process::{Child, Command},
};

use super::{hex, key, script};

#[tokio::test]
async fn the_peer_dials() {
    run_in_each_form("dial").await;
}

#[tokio::test]
async fn the_peer_listens() {
    run_in_each_form("listen").await;
}

#[tokio::test]
async fn a_second_conn_uses_the_known_key() {
    run("known-key", "tcp", &[]).await;
    run("known-key", "udp", &[]).await;
}

#[tokio::test]
async fn a_known_key_keeps_its_sides() {
    run("dial-back", "tcp", &[]).await;
    run("listen-back", "tcp", &[]).await;
}

#[tokio::test]
async fn a_renewed_key_seals_and_the_old_one_still_opens() {
    run("renewal", "tcp", &[]).await;
    run("renewal", "udp", &[]).await;
}

#[tokio::test]
async fn a_channel_has_its_own_key_and_counters() {
    for scheme in ["tcp", "udp"] {
        run("dial-channel", scheme, &[]).await;
        run("accept-channel", scheme, &[]).await;
    }
}

#[tokio::test]
async fn both_implementations_refuse_a_faulty_handshake() {
    for fault in ["signature", "proof", "zero-share"] {
        run("faulty-dialer", "tcp", &["--fault", fault]).await;
        run("faulty-listener", "tcp", &["--fault", fault]).await;
    }
}

#[tokio::test]
async fn the_peer_refuses_another_node_than_it_has_dialled() {
    run("other-node", "tcp", &[]).await;
}

async fn run_in_each_form(case: &str) {
    for scheme in ["tcp", "udp"] {
        for options in [&[][..], &["--aes"]] {
            run(case, scheme, options).await;
        }
    }
}

/// Runs one case against a new endpoint.
async fn run(case: &str, scheme: &str, options: &[&str]) {
    let (endpoint, inboxes) = start();
    let addr = format!("{scheme}://127.0.0.1:0").parse().expect("an address");
    let addr = endpoint.listen(&addr).await.expect("a free port");
    let mut command = Command::from(script("live.py"));
    command.arg(case).arg(hex(&endpoint.node().0)).arg(addr.to_string()).args(options);
    let mut python = match command.kill_on_drop(true).spawn() {
        Err(error) if error.kind() == ErrorKind::NotFound => return skip("there is no python3"),
        python => python.expect("python3 starts"),
    };
    let replying = tokio::spawn(reply_to_pings(endpoint.clone(), inboxes));
    serve_commands(&endpoint, &mut python).await;
    let status = soon(python.wait()).await.expect("it ends");
    let name = format!("{case} over {scheme} with {options:?}");
    assert!(status.success(), "{name}: {status}");
    let snapshot = endpoint.snapshot();
    let faults = u64::from(options.contains(&"--fault"));
    assert_eq!(snapshot.rejected(Rejected::Forged), faults, "{name}");
    assert_eq!(snapshot.rejected(Rejected::Malformed), 0, "{name}");
    replying.abort();
}

fn start() -> (Arc<Endpoint>, Inboxes) {
    let factories = [rumormill_transport_tcp::FACTORY, rumormill_transport_udp::FACTORY];
    let registry = Arc::new(Registry::of(factories).expect("two schemes"));
    let mut config = Config::new("test", Admission::Open);
    config.timeouts.dial = PEER_TIMEOUT;
    config.timeouts.read = PEER_TIMEOUT;
    let (endpoint, inboxes) = Endpoint::start(registry, key(2), config).expect("a good config");
    (Arc::new(endpoint), inboxes)
}

async fn reply_to_pings(endpoint: Arc<Endpoint>, mut inboxes: Inboxes) {
    while let Some(message) = inboxes.bulk.recv().await {
        let text = message.bytes.strip_prefix(b"ping").expect("a ping");
        endpoint.reply(&message, [b"pong", text].concat()).expect("room for the reply");
    }
}

/// Runs each command that the script prints, and replies with a line, until the script ends.
async fn serve_commands(endpoint: &Endpoint, python: &mut Child) {
    let mut input = python.stdin.take().expect("it is piped");
    let mut lines = BufReader::new(python.stdout.take().expect("it is piped")).lines();
    while let Some(line) = soon(lines.next_line()).await.expect("text") {
        let (command, addr) = line.split_once(' ').expect("a command and an address");
        Box::pin(execute(endpoint, command, addr.parse().expect("an address"))).await;
        input.write_all(b"done\n").await.expect("the script waits for the line");
    }
}

async fn execute(endpoint: &Endpoint, command: &str, addr: Addr) {
    match command {
        "fail-to-connect" => assert!(endpoint.internals().connect_once(&addr).await.is_err()),
        "request" => {
            let peer = key(1).node();
            endpoint.set_peer_addrs(peer, vec![addr]).expect("room for a peer");
            let reply = endpoint.request(peer, "ping", PEER_TIMEOUT).await;
            assert_eq!(reply, Ok("pong".into()));
        }
        "send-to" => endpoint.send_to(&addr, "rumor").expect("room for a message"),
        _ => panic!("there is no command {command}"),
    }
}

/// Cryptography in plain Python is slow, and the machine may be busy.
const PEER_TIMEOUT: Duration = Duration::from_secs(30);

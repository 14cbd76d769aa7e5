//! Nodes whose interface has an MTU of 1,500, on a path that silently drops shorter packets.
#![cfg(all(feature = "default", target_os = "linux"))]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::{process::Command, time::Duration};

use rumormill::{Node, Protocol, Secret};
use rumormill_testkit::{in_namespaces, soon};
use tokio::{runtime::Runtime, task::JoinSet};

#[test]
fn packets_follow_their_path() {
    let schemes = [Some("udp"), cfg!(feature = "dtls").then_some("dtls")];
    in_namespaces(NETWORK, || {
        for scheme in schemes.into_iter().flatten() {
            for host in ["127.0.0.1", "[::1]"] {
                Runtime::new().unwrap().block_on(check(&format!("{scheme}://{host}:0")));
            }
        }
    });
}

/// The shares of ML-KEM are longer than a packet, in TLS and in the handshake of the nodes.
#[test]
fn handshakes_pass_a_narrow_path() {
    in_namespaces(NETWORK, || {
        for listen in [
            "tls://127.0.0.1:0",
            "tls://[::1]:0",
            "wss://127.0.0.1:0",
            "tcp://[::1]:0",
            "ws://127.0.0.1:0",
        ] {
            Runtime::new().unwrap().block_on(async {
                // Only a handshake passes a path that is narrower than IPv6 allows.
                set_limit(1000);
                let secret = Secret::generate();
                let server = start(listen, secret.clone(), None).await;
                let client = start(listen, secret.clone(), None).await;
                soon(client.endpoint().connect(&server.addresses()[0])).await.unwrap();

                set_limit(1280);
                let server = start(listen, secret.clone(), None).await;
                let client = start(listen, secret, Some(&server)).await;
                for len in [200, 5000] {
                    call(&client, &server, len, 1).await;
                }
            });
        }
    });
}

async fn check(listen: &str) {
    set_limit(1450);
    let secret = Secret::generate();
    let server = start(listen, secret.clone(), None).await;
    let client = start(listen, secret, Some(&server)).await;
    for len in [200, 1300, 5000] {
        call(&client, &server, len, 20).await;
    }

    set_limit(1500);
    let packets = || -> u64 {
        client.endpoint().snapshot().transports.iter().map(|transport| transport.frames_out).sum()
    };
    // A probe has to pass first, and gossip sends packets, too.
    soon(async {
        loop {
            let before = packets();
            call(&client, &server, 1300, 1).await;
            if packets() == before + 1 {
                break;
            }
        }
    })
    .await;

    set_limit(1280);
    for len in [200, 1300, 5000] {
        call(&client, &server, len, 20).await;
    }
}

async fn start(listen: &str, secret: Secret, seed: Option<&Node>) -> Node {
    let builder = Node::builder("narrow", secret)
        .listen(listen)
        .serve(Protocol::bytes("echo/1", (), async |(), _, request| Ok(request)))
        .join_all(seed.into_iter().flat_map(Node::addresses));
    let node = builder.start().await.unwrap();
    soon(node.synced()).await;
    node
}

/// Makes `count` calls at once, which all have to succeed.
async fn call(client: &Node, server: &Node, len: usize, count: u8) {
    let mut calls = JoinSet::new();
    for number in 0..count {
        let call = client.call_bytes(server.id(), "echo/1", vec![number; len]).timeout(DEADLINE);
        calls.spawn(async move { assert!(call.await.unwrap() == vec![number; len]) });
    }
    calls.join_all().await;
}

/// Has the path drop the packets that are longer than `len`.
fn set_limit(len: usize) {
    let rules = format!("flush chain inet t c; add rule inet t c meta length > {len} drop");
    let script = format!("PATH=$PATH:/usr/sbin; nft '{rules}'");
    assert!(Command::new("sh").args(["-ec", &script]).status().unwrap().success());
}

/// With `gso_max_segs 1`, the filter sees each packet as a wire would.
const NETWORK: &str = "PATH=$PATH:/usr/sbin
    ip link set lo up mtu 1500 gso_max_segs 1
    ip -6 route get ::1
    nft 'add table inet t; add chain inet t c { type filter hook prerouting priority -450; }'";
const DEADLINE: Duration = Duration::from_secs(30);

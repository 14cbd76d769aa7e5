//! Workers over TCP whose network goes away.

use std::{process::Command, time::Duration};

use rumormill_protocol::ErrorKind;
use rumormill_testkit::{in_namespaces, soon};
use serde_json::Value;
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines},
    net::{TcpSocket, TcpStream},
    runtime::Runtime,
    time::{interval, timeout},
};

use super::{
    DEADLINE,
    tokens::{FULL, TokenFiles, client},
};
use crate::Node;

/// A worker that only reads its stream, and has no timeout.
struct Worker(Lines<BufReader<TcpStream>>);

#[test]
fn a_worker_that_is_cut_off_gets_no_calls_and_stays_unless_another_takes_over() {
    in_namespaces(SET_UP, || Runtime::new().unwrap().block_on(run_outage()));
}

#[test]
fn an_unanswered_call_shows_that_a_worker_without_a_rival_is_cut_off() {
    in_namespaces(SET_UP, || {
        Runtime::new().unwrap().block_on(async {
            let node = TokenFiles::new().builder().start().await.unwrap();
            let _worker = Worker::start(&node, FAR, "a/1").await.unwrap();
            nft(&format!("add rule inet test input ip daddr {FAR} drop"));
            retry(async || is_refused(&node, "a/1").await.then_some(())).await;
        });
    });
}

async fn run_outage() {
    let node = TokenFiles::new().builder().start().await.unwrap();
    let mut sharing = Worker::start(&node, FAR, "shared/1&worker=old").await.unwrap();
    let open = node.call_bytes(node.id(), "shared/1", "open").timeout(10 * DEADLINE);
    let _open = tokio::spawn(open.into_future());
    soon(async { while !sharing.0.next_line().await.unwrap().unwrap().contains("open") {} }).await;
    let mut returning = Worker::start(&node, FAR, "returning/1").await.unwrap();
    let _vanishing = Worker::start(&node, FAR, "vanishing/1").await.unwrap();
    assert!(Worker::start(&node, NEAR, "vanishing/1").await.is_none());
    // This one reads nothing, so its receive buffer stays full.
    let _busy = Worker::start(&node, NEAR, "busy/1").await.unwrap();
    let long = node.call_bytes(node.id(), "busy/1", "x".repeat(1 << 20)).timeout(10 * DEADLINE);
    let _long = tokio::spawn(long.into_future());

    nft(&format!("add rule inet test input ip daddr {FAR} drop"));
    let mut successor = retry(async || Worker::start(&node, NEAR, "vanishing/1").await).await;
    successor.serve_calls(&node, "vanishing/1").await;
    retry(async || is_refused(&node, "returning/1").await.then_some(())).await;
    assert!(Worker::start(&node, NEAR, "busy/1").await.is_none());

    // A further worker gets all calls, and the open call takes none of its concurrency.
    retry(async || is_refused(&node, "shared/1").await.then_some(())).await;
    let healthy = Worker::start(&node, NEAR, "shared/1&worker=new&concurrency=3").await;
    let mut healthy = healthy.unwrap();
    healthy.serve_calls(&node, "shared/1").await;
    client(&node, FULL).post("/stop-serving?protocol=shared/1&worker=new", "").await.unwrap();

    nft("flush chain inet test input");
    for (worker, protocol) in [(&mut returning, "returning/1"), (&mut sharing, "shared/1")] {
        retry(async || (!is_refused(&node, protocol).await).then_some(())).await;
        worker.serve_calls(&node, protocol).await;
    }
}

impl Worker {
    /// Returns `None` if the protocol is taken.
    async fn start(node: &Node, host: &str, protocol: &str) -> Option<Self> {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(format!("{host}:0").parse().unwrap()).unwrap();
        let mut stream = socket.connect(node.operator().admin_tcp().unwrap()).await.unwrap();
        let request = format!(
            "POST /serve?protocol={protocol} HTTP/1.0\r\nAuthorization: Bearer {FULL}\r\n\r\n"
        );
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut lines = BufReader::new(stream).lines();
        let status = soon(lines.next_line()).await.unwrap().unwrap();
        (!status.contains("409")).then_some(Self(lines))
    }

    /// Makes several calls at once, and checks that this worker serves them all.
    async fn serve_calls(&mut self, node: &Node, protocol: &str) {
        let call = || node.call_bytes(node.id(), protocol, "wanted").timeout(DEADLINE);
        let results = [call(), call(), call()].map(|call| tokio::spawn(call.into_future()));
        let mut calls = Vec::<Value>::new();
        while calls.len() < results.len() {
            let line = soon(self.0.next_line()).await.unwrap().unwrap();
            if line.contains("wanted") {
                calls.push(serde_json::from_str(&line).unwrap());
            }
        }
        for call in calls {
            client(node, FULL).post(&format!("/reply?id={}", call["id"]), "").await.unwrap();
        }
        for result in results {
            result.await.unwrap().unwrap();
        }
    }
}

/// Whether the node refuses a call, instead of passing it to a worker.
async fn is_refused(node: &Node, protocol: &str) -> bool {
    let call = node.call_bytes(node.id(), protocol, "").timeout(Duration::from_secs(2));
    call.await.unwrap_err().kind() == Some(ErrorKind::Unavailable)
}

async fn retry<T>(mut attempt: impl AsyncFnMut() -> Option<T>) -> T {
    let mut ticks = interval(Duration::from_millis(100));
    let attempts = async {
        loop {
            ticks.tick().await;
            if let Some(value) = attempt().await {
                return value;
            }
        }
    };
    timeout(3 * DEADLINE, attempts).await.unwrap()
}

pub(super) fn nft(command: &str) {
    assert!(Command::new("nft").arg(command).status().unwrap().success());
}

const NEAR: &str = "127.0.0.1";
const FAR: &str = "127.0.0.2";
/// The short `rto_min` lets the retransmits of half a minute happen in seconds.
const SET_UP: &str = "export PATH=$PATH:/usr/sbin
    ip link set lo up
    ip route replace local 127.0.0.1 dev lo table local rto_min 10ms
    ip route replace local 127.0.0.2 dev lo table local rto_min 10ms
    nft 'add table inet test; add chain inet test input { type filter hook input priority 0; }'";

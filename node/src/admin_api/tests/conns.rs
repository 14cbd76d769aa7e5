//! Conns in bursts, conns that are kept alive, and quiet streams.

use std::time::Duration;

use serde_json::Value;
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    time::{Instant, timeout},
};

use super::tokens::{FULL, MemoryServer, TokenFiles, status};
use crate::admin::conns::Ingress;

async fn start() -> MemoryServer {
    MemoryServer::of(TokenFiles::new().builder().start().await.unwrap()).await
}

fn request(line: &str, headers: &str) -> String {
    format!("{line}\r\nAuthorization: Bearer {FULL}\r\n{headers}\r\n")
}

#[tokio::test(start_paused = true)]
async fn a_conn_that_gives_way_gets_a_status_and_the_others_stay() {
    let server = start().await;
    let start = format!("GET /healthz HTTP/1.1\r\nX: {}", "x".repeat(500));
    let mut conns = Vec::new();
    for _ in 0..=Ingress::Tcp.max_conns() {
        conns.push(server.send(&start).await);
    }
    let mut response = String::new();
    conns[0].read_to_string(&mut response).await.unwrap();
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    assert!(head.starts_with("HTTP/1.1 503") && head.ends_with(&format!("length: {}", body.len())));
    for conn in &mut conns[1..] {
        conn.write_all(b"\r\n\r\n").await.unwrap();
        assert_eq!(status(conn).await, "200");
    }
}

#[tokio::test(start_paused = true)]
async fn a_conn_is_kept_alive_for_a_client_that_asks_and_has_a_token() {
    let server = start().await;
    let asking = request("GET /healthz HTTP/1.1", "Connection: Keep-Alive\r\n");
    for (request, responses, seconds) in [
        (request("GET /healthz HTTP/1.1", ""), 1, 0),
        (asking.replace(FULL, "wrong"), 1, 0),
        (asking, 2, 30),
    ] {
        let start = Instant::now();
        let mut text = String::new();
        server.send(&request.repeat(2)).await.read_to_string(&mut text).await.unwrap();
        assert_eq!(
            (text.matches("200 OK").count(), start.elapsed().as_secs()),
            (responses, seconds)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_quiet_stream_has_heartbeats_and_each_line_stays_json() {
    let server = start().await;
    let mut stream = server.send(&request("POST /serve?protocol=a/1 HTTP/1.0", "")).await;
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n   ") {
        head.push(timeout(Duration::from_secs(3), stream.read_u8()).await.unwrap().unwrap());
    }
    let headers = format!("traceparent: 00-1-2-01\r\nbaggage: {}\r\n", "x".repeat(8192));
    let call = request("POST /call?protocol=a/1&among= HTTP/1.1", &headers);
    let _caller = server.send(&call).await;
    let line = BufReader::new(stream).lines().next_line().await.unwrap().unwrap();
    assert_eq!(
        serde_json::from_str::<Value>(&line).unwrap()["metadata"]["traceparent"],
        "00-1-2-01"
    );
}

#[tokio::test(start_paused = true)]
async fn the_released_example_for_python_gets_whole_lines_as_heartbeats() {
    let server = start().await;
    let request = request("POST /serve?protocol=a/1 HTTP/1.0", "Accept-Encoding: identity\r\n");
    let mut lines = BufReader::new(server.send(&request).await).lines();
    while !lines.next_line().await.unwrap().unwrap().is_empty() {}
    let line = timeout(Duration::from_secs(3), lines.next_line()).await.unwrap().unwrap().unwrap();
    assert!(line.contains(r#""event":"heartbeat""#), "{line}");
}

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
async fn a_conn_is_kept_alive_unless_its_client_may_read_to_its_end() {
    let server = start().await;
    let asking = request("GET /healthz HTTP/1.1", "Connection: Keep-Alive\r\n");
    for (request, responses, seconds) in [
        (request("GET /healthz HTTP/1.1", ""), 1, 0),
        (request("GET /healthz HTTP/1.0", "User-Agent: a\r\n"), 1, 0),
        (request("GET /healthz HTTP/1.1", "User-Agent: a\r\nConnection: close\r\n"), 1, 0),
        (asking.replace(FULL, "wrong"), 1, 0),
        (asking, 2, 641),
        (request("GET /healthz HTTP/1.1", "User-Agent: a\r\n"), 2, 641),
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

#[tokio::test(start_paused = true)]
async fn a_kept_conn_is_counted_if_it_is_cut_for_a_timeout_and_not_if_it_is_idle() {
    let server = start().await;
    let kept = request("GET /healthz HTTP/1.1", "Connection: keep-alive\r\n");
    let without_body = kept.clone() + &request("POST /tags HTTP/1.1", "Content-Length: 1\r\n");
    let _unread = server.send(&kept).await;
    let mut text = String::new();
    for request in [without_body, kept, request("GET /metrics HTTP/1.0", "")] {
        server.send(&request).await.read_to_string(&mut text).await.unwrap();
    }
    let count = text.lines().find_map(|it| it.strip_prefix("rumormill_admin_turned_away_total "));
    assert_eq!(count, Some("2"));
}

#[tokio::test(start_paused = true)]
async fn long_bodies_wait_for_room_while_short_ones_and_other_protocols_pass() {
    let server = start().await;
    let call = async |deadline: &str, len: usize| {
        let line = format!("POST /call?protocol=a/1&among=&deadline={deadline} HTTP/1.1");
        let headers = format!("Content-Length: {len}\r\nExpect: 100-continue\r\n");
        server.send(&request(&line, &headers)).await
    };
    // With the status 100, the node asks for the body.
    let mut admitted = Vec::new();
    for _ in 0..12 {
        let mut conn = call("1m", 8 << 20).await;
        assert_eq!(status(&mut conn).await, "100");
        admitted.push(conn);
    }
    let mut waiting = call("1m", 8 << 20).await;
    assert_eq!(status(&mut call("5s", 8 << 20).await).await, "503");
    assert_eq!(status(&mut call("1s", 1000).await).await, "100");
    let headers = "Content-Length: 8000000\r\nExpect: 100-continue\r\n";
    let nested = request("POST /call?protocol=b/1&among=&deadline=1s HTTP/1.1", headers);
    assert_eq!(status(&mut server.send(&nested).await).await, "100");
    admitted.pop();
    assert_eq!(timeout(Duration::from_secs(1), status(&mut waiting)).await.unwrap(), "100");
}

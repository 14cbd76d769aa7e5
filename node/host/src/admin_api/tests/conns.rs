//! Conns in bursts, conns that are kept alive, and quiet streams.

use std::{sync::Arc, time::Duration};

use rumormill_protocol::Protocol;
use rumormill_testkit::{soon, until};
use serde_json::Value;
use tokio::{
    io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader},
    net::TcpStream,
    sync::Semaphore,
    time::{Instant, timeout},
};

use super::tokens::{FULL, MemoryServer, TokenFiles, status};
use crate::{Node, admin::conns::Ingress};

pub(super) async fn start() -> MemoryServer {
    MemoryServer::of(TokenFiles::new().builder().start().await.unwrap()).await
}

pub(super) fn request(line: &str, headers: &str) -> String {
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
    server.assert_healthy_call().await;
}

#[tokio::test(start_paused = true)]
async fn a_conn_is_kept_alive_as_http_says_if_its_client_is_trusted() {
    let server = start().await;
    let asking = request("GET /healthz HTTP/1.1", "Connection: Keep-Alive\r\n");
    for (request, responses, seconds) in [
        (request("GET /healthz HTTP/1.0", ""), 1, 0),
        (request("GET /healthz HTTP/1.1", "Connection: close\r\n"), 1, 0),
        (asking.replace(FULL, "wrong"), 1, 0),
        (asking, 2, 641),
        (request("GET /healthz HTTP/1.1", ""), 2, 641),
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
    let mut stream = server.send(&request("GET /events?topic=a HTTP/1.0", "")).await;
    let mut head = Vec::new();
    while !head.ends_with(b"\n   ") {
        head.push(timeout(Duration::from_secs(3), stream.read_u8()).await.unwrap().unwrap());
    }
    let broadcast = request("POST /broadcast?topic=a HTTP/1.0", "Content-Length: 1\r\n") + "x";
    let _publisher = server.send(&broadcast).await;
    let line = BufReader::new(stream).lines().next_line().await.unwrap().unwrap();
    assert_eq!(serde_json::from_str::<Value>(&line).unwrap()["payload"]["text"], "x");
}

#[tokio::test(start_paused = true)]
async fn each_client_that_serves_gets_whole_lines_as_heartbeats() {
    for headers in ["", "User-Agent: curl/8\r\n", "Accept-Encoding: identity\r\n"] {
        let server = start().await;
        let stream = server.send(&request("POST /serve?protocol=a/1 HTTP/1.0", headers)).await;
        let mut lines = BufReader::new(stream).lines();
        while !lines.next_line().await.unwrap().unwrap().is_empty() {}
        let mut next = async || {
            let line = timeout(Duration::from_secs(3), lines.next_line()).await.unwrap();
            serde_json::from_str::<Value>(&line.unwrap().unwrap()).unwrap()
        };
        assert_eq!(next().await["event"], "heartbeat");

        let headers = format!("traceparent: 00-1-2-01\r\nbaggage: {}\r\n", "x".repeat(8192));
        let call = request("POST /call?protocol=a/1&among= HTTP/1.1", &headers);
        let _caller = server.send(&call).await;
        assert_eq!(next().await["metadata"]["traceparent"], "00-1-2-01");
    }
}

#[tokio::test(start_paused = true)]
async fn a_kept_conn_is_counted_if_it_is_cut_for_a_timeout_and_not_if_it_is_idle() {
    let server = start().await;
    let kept = request("GET /healthz HTTP/1.1", "Connection: keep-alive\r\n");
    let without_body = kept.clone() + &request("POST /tags HTTP/1.1", "Content-Length: 1\r\n");
    let _unread = server.send(&kept).await;
    server.assert_healthy_call().await;
    let mut text = String::new();
    for request in [without_body, kept, request("GET /metrics HTTP/1.0", "")] {
        server.send(&request).await.read_to_string(&mut text).await.unwrap();
    }
    let count = text.lines().find_map(|it| it.strip_prefix("rumormill_admin_turned_away_total "));
    assert_eq!(count, Some("2"));
}

#[tokio::test(start_paused = true)]
async fn an_error_closes_a_conn_only_if_its_body_is_unread() {
    let server = start().await;
    server.node.serve(Protocol::bytes("a/1", (), async |(), _, request| Err(request))).unwrap();
    for (query, expect, status, is_kept) in [
        ("protocol=a/1", "", "422", true),
        ("protocol=a/1", "Expect: 100-continue\r\n", "422", true),
        ("protocol=", "", "400", true),
        ("protocol=", "Expect: 100-continue\r\n", "400", false),
    ] {
        let headers = format!("Transfer-Encoding: chunked\r\n{expect}");
        let call = request(&format!("POST /call?among=&{query} HTTP/1.1"), &headers);
        let requests = call + "2\r\nno\r\n0\r\n\r\n" + &request("GET /healthz HTTP/1.1", "");
        let mut text = String::new();
        server.send(&requests).await.read_to_string(&mut text).await.unwrap();
        assert!(text.contains(&format!("HTTP/1.1 {status}")), "{text}");
        assert_eq!(text.contains("200 OK"), is_kept, "{text}");
    }
}

#[tokio::test]
async fn a_client_may_end_its_sending_direction_over_tcp() {
    let node = TokenFiles::new().builder().start().await.unwrap();
    let addr = node.operator().admin_tcp().unwrap();
    check_half_close(&node, async || TcpStream::connect(addr).await.unwrap()).await;
}

#[tokio::test]
async fn a_half_closed_client_gets_no_urgent_data() {
    let node = TokenFiles::new().builder().start().await.unwrap();
    node.serve(Protocol::bytes("a/1", (), async |(), _, _| std::future::pending().await)).unwrap();
    let mut conn = TcpStream::connect(node.operator().admin_tcp().unwrap()).await.unwrap();
    socket2::SockRef::from(&conn).set_out_of_band_inline(true).unwrap();
    let call = request("POST /call?protocol=a/1&among=&deadline=500ms HTTP/1.1", "");
    conn.write_all(call.as_bytes()).await.unwrap();
    conn.shutdown().await.unwrap();
    let mut text = String::new();
    soon(conn.read_to_string(&mut text)).await.unwrap();
    assert!(text.starts_with("HTTP/1.1 5"), "{text:?}");
}

#[tokio::test(start_paused = true)]
async fn a_stream_ends_at_once_if_its_client_ends_its_direction_later() {
    let server = start().await;
    let mut conn = server.send(&request("POST /serve?protocol=a/1 HTTP/1.1", "")).await;
    let mut text = String::new();
    timeout(Duration::from_secs(5), conn.read_to_string(&mut text)).await.unwrap_err();
    // A proxy passes the close of its client on in this way.
    conn.shutdown().await.unwrap();
    timeout(Duration::from_millis(50), conn.read_to_end(&mut Vec::new())).await.unwrap().unwrap();
}

#[cfg(unix)]
#[tokio::test]
async fn a_client_may_end_its_sending_direction_over_a_socket() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("private/admin.sock");
    let files = TokenFiles::new();
    let node = files.builder().set("admin.socket", path.display()).start().await.unwrap();
    check_half_close(&node, async || tokio::net::UnixStream::connect(&path).await.unwrap()).await;
}

/// Checks that such a client gets responses and streams, and that the call of one that has gone is cancelled.
async fn check_half_close<S: AsyncRead + AsyncWrite + Unpin>(
    node: &Node,
    connect: impl AsyncFn() -> S,
) {
    let replies = Arc::new(Semaphore::new(0));
    let reply = async |replies: Arc<Semaphore>, _, _| {
        replies.acquire().await.unwrap().forget();
        Ok(vec![b'x'; 1 << 20].into())
    };
    node.serve(Protocol::bytes("a/1", replies.clone(), reply)).unwrap();
    let send = async |line| {
        let mut conn = connect().await;
        conn.write_all(request(line, "").as_bytes()).await.unwrap();
        conn.shutdown().await.unwrap();
        conn
    };
    let read = async |mut conn: S| {
        let mut text = String::new();
        soon(conn.read_to_string(&mut text)).await.unwrap();
        text
    };
    let call = send("POST /call?protocol=a/1&among=&deadline=1m HTTP/1.1").await;
    let mut stream = BufReader::new(send("POST /serve?protocol=b/1 HTTP/1.0").await).lines();
    assert!(read(send("GET /healthz HTTP/1.1").await).await.ends_with("\r\n\r\nok\n"));
    assert_eq!(stream.next_line().await.unwrap().unwrap(), "HTTP/1.0 200 OK");
    replies.add_permits(1);
    let response = read(call).await;
    let (head, body) = response.split_once("\r\n\r\n").unwrap();
    assert!(head.starts_with("HTTP/1.1 200") && body.len() == 1 << 20, "{head}");

    let caller = send("POST /call?protocol=b/1&among=&deadline=1m HTTP/1.1").await;
    while !soon(stream.next_line()).await.unwrap().unwrap().contains(r#""event":"call""#) {}
    drop(stream);
    assert!(read(caller).await.contains("\"error\""), "the worker has gone");
    let mut gone = connect().await;
    let call = request("POST /call?protocol=a/1&among=&deadline=10m HTTP/1.1", "");
    let running = Arc::strong_count(&replies);
    gone.write_all(call.as_bytes()).await.unwrap();
    until(|| Arc::strong_count(&replies) > running).await;
    drop(gone);
    let only_own_conn = "\nrumormill_admin_conns 1\n";
    soon(async {
        while !read(send("GET /metrics HTTP/1.1").await).await.contains(only_own_conn) {}
    })
    .await;
}

//! The admin interface with invalid requests, missing tokens and many conns.

use std::{
    io::{ErrorKind, Read, Write},
    net::{Shutdown, TcpStream},
    os::unix::net::UnixStream,
    path::{Path, PathBuf},
    thread,
};

use rumormill::{Protocol, gossip::Event};
use rumormill_testkit::quick_or_full;
use tokio::{
    sync::broadcast::error::TryRecvError,
    task::spawn_blocking,
    time::{Instant, timeout},
};

use crate::program::{
    admin::{AdminNode, TOKEN, by_tcp},
    process::DEADLINE,
};

fn open(socket: &Path) -> UnixStream {
    let stream = UnixStream::connect(socket).expect("a conn");
    stream.set_read_timeout(Some(DEADLINE)).expect("a deadline");
    stream
}

/// Reads the whole response. The node may close the conn before it has read the request.
fn read_all(mut stream: &UnixStream) -> String {
    let mut response = Vec::new();
    let mut buffer = [0; 4096];
    loop {
        match stream.read(&mut buffer) {
            Ok(0) => break,
            Ok(length) => response.extend_from_slice(&buffer[..length]),
            Err(error) if error.kind() == ErrorKind::ConnectionReset => break,
            Err(error) => panic!("{error}"),
        }
    }
    String::from_utf8_lossy(&response).into_owned()
}

fn send(socket: &Path, request: &[u8]) -> String {
    let stream = open(socket);
    // The node may have closed the conn already.
    let _ = (&stream).write_all(request).and_then(|()| stream.shutdown(Shutdown::Write));
    read_all(&stream)
}

fn get(socket: &Path, path: &str) -> String {
    send(socket, format!("GET {path} HTTP/1.1\r\nHost: node\r\n\r\n").as_bytes())
}

fn status(response: &str) -> &str {
    response.split(' ').nth(1).unwrap_or("none")
}

fn serve_healthy_calls(node: &AdminNode) {
    let echo = Protocol::bytes("healthy/1", (), async |(), _, request| Ok(request));
    node.node.serve(echo).expect("a free name");
}

fn assert_healthy_call(socket: &Path, to: &str) {
    let request = format!("POST /call?protocol=healthy/1&deadline=1m&to={to} HTTP/1.1\r\n\r\n");
    let response = send(socket, request.as_bytes());
    assert_eq!(status(&response), "200", "{response}");
}

/// Runs blocking work while the node goes on.
async fn run_blocking<T: Send + 'static>(
    node: &AdminNode,
    work: impl FnOnce(PathBuf) -> T + Send + 'static,
) -> T {
    let socket = node.socket.clone();
    spawn_blocking(move || work(socket)).await.expect("work to its end")
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_http_requests_are_refused() {
    let node = AdminNode::start("wire", None).await;
    run_blocking(&node, |socket| {
        let head = |line: &str| format!("{line}\r\nHost: node\r\n\r\n");
        let long = "a".repeat(1 << 20);
        for (request, expected) in [
            (head("GET /healthz HTTP/1.1"), "200"),
            (head("HEAD /members HTTP/1.1"), "200"),
            (head("BREW /healthz HTTP/1.1"), "405"),
            (head("GET /../etc/passwd HTTP/1.1"), "404"),
            (head("GET nonsense"), "400"),
            ("\0\u{1}\u{2}\r\n\r\n".into(), "400"),
            (head(&format!("GET /{long} HTTP/1.1")), "431"),
            (format!("GET /healthz HTTP/1.1\r\nX-Long: {long}\r\n\r\n"), "431"),
            (format!("GET /healthz HTTP/1.1\r\n{}\r\n", "X: y\r\n".repeat(1000)), "431"),
            ("POST /broadcast HTTP/1.1\r\nContent-Length: -1\r\n\r\n".into(), "400"),
            ("POST /broadcast HTTP/1.1\r\nContent-Length: 99999999999\r\n\r\n".into(), "413"),
        ] {
            let response = send(&socket, request.as_bytes());
            let shown: String = request.chars().take(40).collect();
            let is_refused = expected != "200" && ["414", "none"].contains(&status(&response));
            assert!(status(&response) == expected || is_refused, "{shown}: {response}");
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_a_token_only_health_checks_are_served() {
    let node = AdminNode::start_with("tcp", None, by_tcp).await;
    let addr = node.node.operator().admin_tcp().unwrap();
    run_blocking(&node, move |_| {
        let send = |method: &str, path: &str, more: &str| {
            let mut stream = TcpStream::connect(addr).unwrap();
            let request = format!(
                "{method} {path} HTTP/1.1\r\nHost: node\r\nConnection: close\r\n{more}\r\n"
            );
            stream.write_all(request.as_bytes()).unwrap();
            let mut response = String::new();
            stream.read_to_string(&mut response).unwrap();
            response
        };
        assert!(send("GET", "/healthz", "").ends_with("\r\n\r\nok\n"));
        assert!(send("GET", "/readyz", "").ends_with("\r\n\r\nready\n"));
        let similar = [&TOKEN[..TOKEN.len() - 1], &format!("{TOKEN}x"), "", "0"];
        let wrong = similar.map(|token| format!("Authorization: Bearer {token}\r\n"));
        let basic = format!("Authorization: Basic {TOKEN}\r\n");
        let query = format!("/members?token={TOKEN}");
        let paths = ["/members", "/metrics", "/nothing", "/healthz/../members", &query];
        for path in paths.into_iter().chain(["//healthz", "/healthz%2f", "/HEALTHZ"]) {
            for more in wrong.iter().chain([&basic, &String::new()]) {
                let response = send("GET", path, more);
                assert_eq!(status(&response), "401", "{path} {more}: {response}");
                assert!(response.contains("www-authenticate: Bearer\r\n"), "{response}");
                assert!(!response.contains("GET /node"), "{response}");
            }
        }
        assert_eq!(status(&send("POST", "/leave", "")), "401");
        let right = format!("Authorization: bearer {TOKEN}\r\n");
        assert_eq!(status(&send("GET", "/members", &right)), "200");
        assert_eq!(status(&send("GET", "/nothing", &right)), "404");
    })
    .await;
    assert!(node.node.operator().is_ready());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_body_without_end_is_refused_at_the_limit() {
    let node = AdminNode::start_with("long", None, |builder, _| {
        builder.set("endpoint.max_message", "64KiB")
    });
    let node = node.await;
    serve_healthy_calls(&node);
    let response = run_blocking(&node, |socket| {
        let stream = open(&socket);
        let head = "POST /broadcast HTTP/1.1\r\nHost: node\r\nTransfer-Encoding: chunked\r\n\r\n";
        (&stream).write_all(head.as_bytes()).unwrap();
        assert_healthy_call(&socket, "long");
        let chunk = [b"4000\r\n".to_vec(), vec![b'x'; 0x4000], b"\r\n".to_vec()].concat();
        let writer = stream.try_clone().unwrap();
        let writing = thread::spawn(move || while (&writer).write_all(&chunk).is_ok() {});
        let response = read_all(&stream);
        stream.shutdown(Shutdown::Both).unwrap_or_default();
        writing.join().unwrap();
        response
    });
    let response = timeout(DEADLINE, response).await.unwrap();
    // The response may be lost if the node closes the conn while the body still comes.
    assert!(["413", "none"].contains(&status(&response)), "{response}");
    assert_eq!(status(&run_blocking(&node, |socket| get(&socket, "/healthz")).await), "200");
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_conns_make_room_and_are_closed() {
    let node = AdminNode::start("slow", None).await;
    serve_healthy_calls(&node);
    run_blocking(&node, |socket| {
        let slow: Vec<_> = (0..200)
            .map(|_| {
                let stream = open(&socket);
                (&stream).write_all(b"GET /heal").unwrap();
                stream
            })
            .collect();
        let start = Instant::now();
        assert_eq!(status(&get(&socket, "/healthz")), "200");
        assert_healthy_call(&socket, "slow");
        assert!(start.elapsed() < DEADLINE);
        // The node closes each of them in the end, with or without a response.
        assert!(slow.iter().all(|stream| ["none", "408"].contains(&status(&read_all(stream)))));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_disconnects_frees_its_permit() {
    let first = AdminNode::start("first", None).await;
    let second = AdminNode::start("second", Some(&first.node)).await;
    serve_healthy_calls(&second);
    run_blocking(&first, |socket| {
        // The other node never replies, so each request would keep its permit for minutes.
        for _ in 0..40 {
            let stream = open(&socket);
            let request = "POST /request?to=second&deadline=10m HTTP/1.1\r\nHost: node\r\n\
                           Content-Length: 4\r\n\r\nwell";
            (&stream).write_all(request.as_bytes()).unwrap();
            assert_healthy_call(&socket, "second");
        }
        let request = "POST /broadcast HTTP/1.1\r\nHost: node\r\nContent-Length: 2\r\n\r\nhi";
        let start = Instant::now();
        while status(&send(&socket, request.as_bytes())) != "200" {
            assert!(start.elapsed() < DEADLINE);
        }
    })
    .await;
    drop(second);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flood_of_requests_does_not_disturb_membership() {
    let first = AdminNode::start("first", None).await;
    let second = AdminNode::start("second", Some(&first.node)).await;
    let mut events = [first.node.gossip().events(), second.node.gossip().events()];
    serve_healthy_calls(&second);
    let flood = |socket: PathBuf| {
        let paths = ["/members", "/metrics", "/status", "/nothing"];
        let threads: Vec<_> = (0..8)
            .map(|_| {
                let socket = socket.clone();
                thread::spawn(move || {
                    for number in 0..quick_or_full(60, 250) {
                        let response = get(&socket, paths[number % 4]);
                        assert!(["200", "404"].contains(&status(&response)), "{response}");
                    }
                })
            })
            .collect();
        assert_healthy_call(&socket, "second");
        threads.into_iter().for_each(|thread| thread.join().unwrap());
    };
    run_blocking(&first, flood).await;
    for events in &mut events {
        loop {
            match events.try_recv() {
                Err(TryRecvError::Empty) => break,
                Ok(Event::Failed { node, .. }) => panic!("{node} was held to be gone"),
                Ok(_) => (),
                Err(error) => panic!("{error}"),
            }
        }
    }
    assert_eq!(first.node.gossip().members().len(), 1);
    assert!(first.node.gossip().members()[0].standing.is_live());
}

//! How a listener answers requests that open no conn, and what a dialer makes of other servers.

use rumormill_testkit::soon;
use rumormill_transport_api::{Error, Listener, Target, Transport};
use rumormill_transport_ws::Ws;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    select,
};

use crate::support::{echo, listen};

/// Sends a request to a listener, and returns all that it answers until it closes the stream.
async fn answer_to(options: &str, request: &[u8]) -> String {
    let listener = listen(options).await;
    let to = listener.addr().rest().replace("/events", "");
    let asking = async {
        let mut stream = TcpStream::connect(to).await.expect("a listener");
        stream.write_all(request).await.expect("sending");
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.expect("an answer");
        answer
    };
    select! {
        answer = soon(asking) => answer,
        () = echo(listener) => unreachable!("the server does not end"),
    }
}

#[tokio::test]
async fn other_requests_get_a_status_and_a_text() {
    let long = format!("GET / HTTP/1.1\r\nCookie: {}", "a".repeat(20_000));
    let upgrade = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
                   Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n";
    let foreign = format!("GET / HTTP/1.1\r\nOrigin: https://attacker.example\r\n{upgrade}\r\n");
    // A page whose name resolves to the listener has that name in both headers.
    let rebound =
        format!("GET / HTTP/1.1\r\nHost: a.example\r\nOrigin: http://a.example\r\n{upgrade}\r\n");
    let with_body =
        format!("POST / HTTP/1.1\r\nContent-Length: 50000\r\n\r\n{}", "b".repeat(50_000));
    for (request, status, hint) in [
        ("GET / HTTP/1.1\r\nHost: a\r\n\r\n", "426 Upgrade Required", "Upgrade: websocket\r\n"),
        ("GET /favicon.ico HTTP/1.1\r\n\r\n", "404 Not Found", "no WebSocket at this path"),
        ("HEAD / HTTP/1.1\r\n\r\n", "405 Method Not Allowed", "Allow: GET\r\n"),
        ("\x16\x03\x01", "400 Bad Request", "no valid request"),
        (&with_body, "405 Method Not Allowed", "Allow: GET\r\n"),
        (&foreign, "403 Forbidden", "may not connect"),
        (&rebound, "403 Forbidden", "may not connect"),
        (&long, "431 Request Header Fields Too Large", "too long"),
    ] {
        let answer = answer_to("", request.as_bytes()).await;
        assert!(answer.starts_with(&format!("HTTP/1.1 {status}\r\n")), "{answer}");
        assert!(answer.contains(hint), "{answer}");
    }
}

#[tokio::test]
async fn health_checks_get_200() {
    for (options, request, status) in [
        ("", "GET /healthz HTTP/1.1", 200),
        ("/events", "HEAD /health?from=balancer HTTP/1.0", 200),
        ("/events", "OPTIONS / HTTP/1.0", 200),
        ("?health=/", "GET / HTTP/1.1", 200),
        ("", "POST /health HTTP/1.1", 405),
        ("?health=", "GET /health HTTP/1.1", 404),
    ] {
        let answer = answer_to(options, format!("{request}\r\n\r\n").as_bytes()).await;
        assert!(answer.starts_with(&format!("HTTP/1.1 {status} ")), "{request}: {answer}");
    }
}

#[tokio::test]
async fn a_path_may_be_behind_the_port() {
    let listener = listen("/events").await;
    let addr = listener.addr().clone();
    assert!(addr.rest().ends_with("/events"), "{addr}");
    tokio::spawn(echo(listener));
    let as_option = addr.to_string().replace("/events", "?path=/events").parse().unwrap();
    for addr in [addr, as_option] {
        let target = Target::new(addr);
        assert_eq!(soon(Ws::default().dial(&target)).await.unwrap().info.remote, target.addr);
    }
}

#[tokio::test]
async fn half_a_request_is_dropped_at_the_deadline() {
    let answer = answer_to("?handshake=50ms", b"GET / HTTP/1.1\r\nHost:").await;
    assert_eq!(answer, "");
}

#[tokio::test]
async fn both_sides_need_the_same_path() {
    let listener = listen("?path=/gossip").await;
    let addr = listener.addr().clone();
    assert!(addr.to_string().ends_with("?path=/gossip"), "{addr}");
    tokio::spawn(echo(listener));
    let ws = Ws::default();
    assert_eq!(soon(ws.dial(&addr.clone().into())).await.unwrap().info.remote, addr);
    let error = soon(ws.dial(&addr.without_options().into())).await.unwrap_err();
    assert!(matches!(error, Error::Refused { .. }), "{error:?}");
    assert!(error.to_string().contains("set the option 'path'"), "{error}");
}

#[tokio::test]
async fn a_dialer_says_what_answers_instead_of_a_web_socket() {
    for (answer, expected) in [
        ("HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n", "speaks WebSocket"),
        ("HTTP/1.1 502 Bad Gateway\r\n\r\n", "no peer answers"),
        ("HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\n\r\n", "confirms the upgrade"),
        ("SSH-2.0-OpenSSH_9.2\r\n", "speaks WebSocket"),
        ("", "no peer answers"),
    ] {
        let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let target: Target =
            Target::new(format!("ws://{}", server.local_addr().unwrap()).parse().unwrap());
        let serving = async {
            let (mut stream, _) = server.accept().await.unwrap();
            let mut request = [0; 1024];
            assert_ne!(stream.read(&mut request).await.unwrap(), 0);
            stream.write_all(answer.as_bytes()).await.unwrap();
        };
        let ws = Ws::default();
        let (error, ()) = tokio::join!(soon(ws.dial(&target)), serving);
        let error = error.map(|_| ()).unwrap_err().to_string();
        assert!(error.contains(expected), "{answer:?}: {error}");
    }
}

//! Dialers behind a proxy, and listeners behind one that sends the PROXY protocol.

use std::time::Duration;

use rumormill_testkit::soon;
use rumormill_transport_api::{Addr, Error, Listener, Target, Transport, Writer, with_causes};
use rumormill_transport_ws::Ws;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, copy_bidirectional},
    net::{TcpListener, TcpStream},
    time::timeout,
};

use crate::support::{accept, listen, recv, send};

async fn read_head(stream: &mut TcpStream) -> String {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(soon(stream.read_u8()).await.expect("a head").into());
    }
    head
}

async fn proxy() -> (TcpListener, Target) {
    let proxy = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let addr =
        format!("ws://node.invalid/events?proxy=http://{}", proxy.local_addr().expect("bound"));
    (proxy, Target::new(addr.parse().expect("an address")))
}

#[tokio::test]
async fn a_dialer_asks_its_proxy_for_the_name() {
    let ((proxy, target), mut listener) = (proxy().await, listen("?path=/events").await);
    let behind = listener.addr().rest().to_owned();
    let heads = tokio::spawn(async move {
        let (mut stream, _) = proxy.accept().await.unwrap();
        let connect = read_head(&mut stream).await;
        stream.write_all(b"HTTP/1.0 200 Connection established\r\n\r\n").await.unwrap();
        let (request, mut behind) =
            (read_head(&mut stream).await, TcpStream::connect(behind).await.unwrap());
        behind.write_all(request.as_bytes()).await.unwrap();
        tokio::spawn(async move { copy_bidirectional(&mut stream, &mut behind).await });
        (connect, request)
    });
    let ws = Ws::default();
    let (dialled, mut accepted) = tokio::join!(soon(ws.dial(&target)), accept(&mut listener));
    let (mut dialled, (connect, request)) = (dialled.unwrap(), heads.await.unwrap());
    assert!(connect.starts_with("CONNECT node.invalid:80 HTTP/1.1\r\n"), "{connect}");
    assert!(request.starts_with("GET /events HTTP/1.1\r\nHost: node.invalid\r\n"), "{request}");
    assert_eq!(dialled.info.remote.to_string(), "ws://node.invalid:80/events");
    send(&mut dialled.writer, "hello").await;
    assert_eq!(recv(&mut accepted.reader).await.unwrap(), ["hello"]);
}

#[tokio::test]
async fn a_refusal_of_the_proxy_is_explained() {
    for (answer, is_retryable, hint) in [
        ("HTTP/1.1 407 Who?\r\n\r\n", false, "user:password"),
        ("HTTP/1.1 403 Forbidden\r\n\r\n", false, "NO_PROXY"),
        ("HTTP/1.1 503 Later\r\n\r\n", true, "answers 503"),
        ("SSH-2.0\r\n", true, "does not speak HTTP"),
    ] {
        let ((proxy, target), ws) = (proxy().await, Ws::default());
        let refuse = async {
            let (mut stream, _) = proxy.accept().await.unwrap();
            read_head(&mut stream).await;
            stream.write_all(answer.as_bytes()).await.unwrap();
        };
        let error: Error = tokio::join!(soon(ws.dial(&target)), refuse).0.unwrap_err();
        assert!(
            error.is_retryable() == is_retryable && with_causes(&error).contains(hint),
            "{error:?}"
        );
    }
}

#[tokio::test]
async fn only_listed_addresses_name_their_client() {
    let header = "PROXY TCP4 192.0.2.1 10.0.0.1 7 80\r\n";
    for (listed, header, is_accepted) in
        [("127.0.0.0/8", header, true), ("127.0.0.1", "", false), ("10.0.0.1", header, false)]
    {
        let mut listener = listen(&format!("?proxy_protocol={listed}")).await;
        // A proxy that is slow with another header holds up nothing.
        let mut slow = TcpStream::connect(listener.addr().rest()).await.unwrap();
        slow.write_all(b"PROXY ").await.unwrap();
        let mut stream = TcpStream::connect(listener.addr().rest()).await.unwrap();
        let request = format!(
            "{header}GET / HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
             Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
        );
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = Vec::new();
        let remote: Option<Addr> = tokio::select! {
            accepted = accept(&mut listener) => Some(accepted.info.remote),
            _ = stream.read_to_end(&mut answer) => None,
        };
        assert_eq!(remote, is_accepted.then(|| "ws://192.0.2.1:7".parse().unwrap()), "{listed}");
    }
}

#[tokio::test]
async fn pings_that_a_sender_has_not_read_lose_no_message() {
    // With this buffer, most of the message is still in the sender's kernel when it leaves.
    let mut listener = listen("?ping=500ms&recv_buffer=4KiB").await;
    let (ws, target) = (Ws::default(), Target::new(listener.addr().clone()));
    let (dialled, mut accepted) = tokio::join!(soon(ws.dial(&target)), accept(&mut listener));
    let mut dialled = dialled.unwrap();
    timeout(Duration::from_millis(600), recv(&mut accepted.reader)).await.unwrap_err();
    let message = vec![7; 30_000];
    send(&mut dialled.writer, message.clone()).await;
    soon(dialled.writer.close()).await.unwrap();
    drop(dialled);
    assert!(recv(&mut accepted.reader).await.unwrap() == [message]);
}

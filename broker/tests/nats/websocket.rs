//! NATS over WebSocket, with a client of another library.

use futures_util::{SinkExt, StreamExt};
use rumormill_broker::{Access, CutReason, Limits, TopicConfig};
use rumormill_testkit::{soon, until};
use rumormill_transport_api::Addr;
use tokio::net::TcpStream;
use tokio_tungstenite::{
    WebSocketStream, client_async,
    tungstenite::{Error, Message, client::IntoClientRequest},
};

use super::raw_client::{CONNECT, RawClient, any_topic, config, http, listen, publish, start};

type Socket = WebSocketStream<TcpStream>;

async fn open(addr: &Addr, origin: Option<&str>) -> Result<Socket, Error> {
    let mut request = format!("ws://{}/any/path", addr.rest()).into_client_request()?;
    if let Some(origin) = origin {
        request.headers_mut().insert("Origin", origin.parse().expect("a header"));
    }
    Ok(soon(client_async(request, TcpStream::connect(addr.rest()).await?)).await?.0)
}

async fn next(socket: &mut Socket) -> Message {
    soon(socket.next()).await.expect("a frame").expect("a valid one")
}

/// Sends operations and a `PING`. Returns all that comes before the `PONG`.
async fn exchange(socket: &mut Socket, ops: &str) -> String {
    socket.send(Message::binary(format!("{ops}PING\r\n"))).await.expect("the conn is open");
    let mut all = Vec::new();
    while !all.ends_with(b"PONG\r\n") {
        let Message::Binary(bytes) = next(socket).await else { panic!("no binary frame") };
        all.extend_from_slice(&bytes);
    }
    String::from_utf8_lossy(&all[..all.len() - "PONG\r\n".len()]).into()
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_over_websocket_and_tcp_get_each_others_messages() {
    let public = TopicConfig {
        publish: Access::Anybody,
        subscribe: Access::Anybody,
        ..TopicConfig::default()
    };
    let (test, addr) = start(config([(">", public)]), "").await;
    test.broker.set_connect_urls(std::slice::from_ref(&addr));
    let mut socket = open(&listen(&test, "nats+ws", "").await, None).await.expect("an upgrade");
    // Operations may end anywhere in a message, and may be text.
    socket.send(Message::text(format!("{CONNECT}SU"))).await.expect("the conn is open");
    let info = exchange(&mut socket, "B down 1\r\n").await;
    assert!(info.starts_with("INFO {") && !info.contains("connect_urls"), "{info}");
    let long = "x".repeat(1 << 20);
    let mut tcp = RawClient::with(&addr, &format!("SUB up 1\r\n{}", publish("down", &long))).await;
    let got = exchange(&mut socket, &publish("up", &long)).await;
    assert!(got == format!("MSG down 1 {}\r\n{long}\r\n", long.len()));
    assert!(tcp.message().await.2 == long);

    socket.send(Message::Ping("there?".into())).await.expect("the conn is open");
    assert_eq!(next(&mut socket).await, Message::Pong("there?".into()));
    socket.close(None).await.expect("the conn is open");
    assert!(next(&mut socket).await.is_close());
    until(|| test.broker.stats().closed == 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_error_arrives_before_the_close_frame() {
    let (test, _) = start(any_topic(Limits::default()), "").await;
    let mut socket = open(&listen(&test, "nats+ws", "").await, None).await.expect("an upgrade");
    exchange(&mut socket, CONNECT).await;
    socket.send(Message::binary("NONSENSE\r\n")).await.expect("the conn is open");
    assert_eq!(next(&mut socket).await, Message::binary("-ERR 'Unknown Protocol Operation'\r\n"));
    assert!(next(&mut socket).await.is_close());
}

#[tokio::test(flavor = "multi_thread")]
async fn only_listed_pages_may_connect() {
    let (test, _) = start(any_topic(Limits::default()), "").await;
    let addr = listen(&test, "nats+ws", "?origins=https://app.example").await;
    assert!(open(&addr, Some("https://app.example")).await.is_ok());
    let refused = open(&addr, Some("https://other.example")).await;
    assert!(matches!(refused, Err(Error::Http(response)) if response.status() == 403));
    until(|| test.broker.stats().cut.get(&CutReason::Unproven) == Some(&1)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn other_requests_get_a_status() {
    let (test, _) = start(any_topic(Limits::default()), "").await;
    let addr = listen(&test, "nats+ws", "").await;
    assert_eq!(http(&addr, "GET / HTTP/1.1").await.0, 426);
    // That was a health check.
    until(|| test.broker.stats().closed == 1).await;
    let upgrade =
        "GET / HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13";
    for key in ["no base64", "c2hvcnQ="] {
        assert_eq!(http(&addr, &format!("{upgrade}\r\nSec-WebSocket-Key: {key}")).await.0, 400);
    }
    assert_eq!(http(&addr, "CONNECT {}").await.0, 400);
    assert_eq!(http(&addr, &format!("GET / HTTP/1.1\r\na: {}", "b".repeat(20_000))).await.0, 431);
}

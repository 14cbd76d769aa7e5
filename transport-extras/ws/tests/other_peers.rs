//! Conns with another implementation of WebSocket.

use futures_util::{SinkExt, StreamExt};
use rumormill_testkit::soon;
use rumormill_transport_api::{Conn, Error, Listener, Writer, bytes::Bytes};
use rumormill_transport_ws::{WsConn, WsListener};
use tokio::net::TcpStream;
use tokio_tungstenite::{
    MaybeTlsStream, WebSocketStream, connect_async,
    tungstenite::{
        self, Message,
        client::IntoClientRequest,
        http::HeaderValue,
        protocol::{
            CloseFrame, Role,
            frame::{
                Frame,
                coding::{CloseCode, Data, OpCode},
            },
        },
    },
};

use crate::support::{accept, listen, recv, send};

type Client = WebSocketStream<MaybeTlsStream<TcpStream>>;

async fn connect(listener: &mut WsListener, origin: Option<&str>) -> (Client, WsConn) {
    let mut request =
        format!("ws://{}/", listener.addr().rest()).into_client_request().expect("a request");
    let headers = request.headers_mut();
    headers.insert("Sec-WebSocket-Protocol", HeaderValue::from_static("rumormill"));
    if let Some(origin) = origin {
        headers.insert("Origin", HeaderValue::from_str(origin).expect("an origin"));
    }
    let (client, conn) = tokio::join!(soon(connect_async(request)), accept(listener));
    let (client, response) = client.expect("a WebSocket");
    assert_eq!(response.headers()["Sec-WebSocket-Protocol"], "rumormill");
    (client, conn)
}

async fn next(client: &mut Client) -> Message {
    soon(client.next()).await.expect("a message").expect("an open conn")
}

#[tokio::test]
async fn messages_go_both_ways_until_either_side_closes() {
    let mut listener = listen("").await;
    let (mut client, Conn { mut reader, mut writer, .. }) = connect(&mut listener, None).await;
    for len in [0, 1, 125, 126, 65_535, 65_536, 1 << 20] {
        let message = Bytes::from(vec![len as u8; len]);
        let sending = soon(client.send(Message::Binary(message.clone())));
        let (sent, arrived) = tokio::join!(sending, recv(&mut reader));
        assert_eq!((sent.unwrap(), arrived.unwrap()), ((), vec![message.clone()]));
        let (_, received) = tokio::join!(send(&mut writer, message.clone()), next(&mut client));
        assert_eq!(received, Message::Binary(message));
    }
    soon(writer.close()).await.unwrap();
    assert!(matches!(next(&mut client).await, Message::Close(Some(_))));
    // tungstenite has replied, and waits until the server ends the stream.
    let (end, closed) = tokio::join!(soon(client.next()), recv(&mut reader));
    assert!(end.is_none() && matches!(closed, Err(Error::Closed)), "{end:?} {closed:?}");

    let (mut client, Conn { mut reader, mut writer, .. }) = connect(&mut listener, None).await;
    soon(client.send("last".as_bytes().to_vec().into())).await.unwrap();
    soon(client.close(None)).await.unwrap();
    assert_eq!(recv(&mut reader).await.unwrap(), ["last"]);
    assert!(matches!(recv(&mut reader).await, Err(Error::Closed)));
    assert!(matches!(
        soon(writer.send(&mut ["late"].into_iter().collect())).await,
        Err(Error::Closed)
    ));
    assert!(matches!(next(&mut client).await, Message::Close(Some(_))));
    assert!(soon(client.next()).await.is_none());
}

#[tokio::test]
async fn pings_are_answered_and_fragments_are_joined() {
    let mut listener = listen("").await;
    let (mut client, Conn { mut reader, writer: _writer, .. }) = connect(&mut listener, None).await;
    let binary = |part: &'static str, opcode, is_final| {
        Message::Frame(Frame::message(part, OpCode::Data(opcode), is_final))
    };
    soon(client.send(binary("one ", Data::Binary, false))).await.unwrap();
    soon(client.send(Message::Ping("are you there?".into()))).await.unwrap();
    soon(client.send(binary("message", Data::Continue, true))).await.unwrap();
    let (pong, arrived) = tokio::join!(next(&mut client), recv(&mut reader));
    assert_eq!(arrived.unwrap(), ["one message"]);
    assert_eq!(pong, Message::Pong("are you there?".into()));
}

#[tokio::test]
async fn an_idle_conn_gets_pings() {
    let mut listener = listen("?ping=20ms").await;
    let (mut client, mut conn) = connect(&mut listener, None).await;
    let pinged = async { [next(&mut client).await, next(&mut client).await] };
    tokio::select! {
        pings = pinged => assert!(pings.iter().all(Message::is_ping), "{pings:?}"),
        received = recv(&mut conn.reader) => panic!("{received:?}"),
    }
}

#[tokio::test]
async fn the_close_code_of_an_error_is_a_cut() {
    let mut listener = listen("").await;
    let (mut client, mut conn) = connect(&mut listener, None).await;
    let frame = CloseFrame { code: CloseCode::Size, reason: "too big".into() };
    soon(client.close(Some(frame))).await.unwrap();
    let Err(Error::Cut { source: Some(why) }) = recv(&mut conn.reader).await else {
        panic!("no cut")
    };
    assert!(why.to_string().contains("1009") && why.to_string().contains("too big"), "{why}");
}

#[tokio::test]
async fn a_violation_closes_the_conn_with_its_code() {
    let mut listener = listen("?max_message=1KiB").await;
    for (message, code, is_expected) in [
        (
            Message::text("hello"),
            CloseCode::Unsupported,
            (|error| matches!(error, Error::Protocol { .. })) as fn(&Error) -> bool,
        ),
        (Message::binary(vec![0; 1025]), CloseCode::Size, |error| {
            matches!(error, Error::TooLarge { len: 1025, max: 1024 })
        }),
        (
            Message::Frame(Frame::message("", OpCode::Data(Data::Continue), true)),
            CloseCode::Protocol,
            |error| matches!(error, Error::Protocol { .. }),
        ),
    ] {
        let (mut client, mut conn) = connect(&mut listener, None).await;
        soon(client.send(message)).await.unwrap();
        let error = recv(&mut conn.reader).await.unwrap_err();
        assert!(is_expected(&error), "{error:?}");
        match next(&mut client).await {
            Message::Close(Some(CloseFrame { code: received, .. })) => assert_eq!(received, code),
            other => panic!("{other:?} instead of {code:?}"),
        }
    }
}

#[tokio::test]
async fn pages_connect_only_if_their_origin_is_admitted() {
    let mut listener = listen("?origins=https://app.example").await;
    let own = format!("http://{}", listener.addr().rest());
    for origin in ["https://app.example", &own] {
        connect(&mut listener, Some(origin)).await;
    }
    let mut request = format!("ws://{}/", listener.addr().rest()).into_client_request().unwrap();
    request.headers_mut().insert("Origin", HeaderValue::from_static("https://attacker.example"));
    let refused = tokio::select! {
        refused = soon(connect_async(request)) => refused.map(drop).unwrap_err(),
        _ = listener.accept() => panic!("a page of another site was accepted"),
    };
    match refused {
        tungstenite::Error::Http(response) => assert_eq!(response.status(), 403),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_client_that_masks_nothing_is_refused() {
    let mut listener = listen("").await;
    let (client, Conn { mut reader, .. }) = connect(&mut listener, None).await;
    // A server's side of the same stream does not mask.
    let mut unmasked =
        WebSocketStream::from_raw_socket(client.into_inner(), Role::Server, None).await;
    soon(unmasked.send(Message::binary("hello"))).await.unwrap();
    assert!(matches!(recv(&mut reader).await, Err(Error::Protocol { .. })));
}

//! Clients that are no dialers of ours, and hostile ones.

use std::{net::SocketAddr, time::Duration};

use quinn::Connection;
use rumormill_transport_api::{Addr, Error, Listener, Reader, Transport, Writer};
use rumormill_transport_webtransport::{WebTransport, WtListener};
use tokio::{net::UdpSocket, time::timeout};
use web_transport_proto::ConnectRequest;

use crate::support::{HEADER, RawClient, WAIT, get, listen, recv};

/// Accepts conns until the test ends, and closes them.
fn serve(mut listener: WtListener) -> Addr {
    let addr = listener.addr().clone();
    tokio::spawn(async move { while listener.accept().await.is_ok() {} });
    addr
}

/// Returns the status with which a request is refused.
async fn refusal(client: &RawClient, addr: &Addr, request: &ConnectRequest) -> u16 {
    let connection = client.connect(addr).await.expect("a connection");
    let (response, _streams) = WAIT.soon(client.request(&connection, request)).await;
    response.expect_err("a refusal").as_u16()
}

#[tokio::test]
async fn requests_that_open_no_session_get_a_status() {
    let addr = serve(listen("?path=/chat&origins=https://a.example").await);
    let client = RawClient::new();
    let with_origin = |origin: &str| {
        let mut request = get(&addr, "/chat");
        request.headers.insert("origin", origin.parse().unwrap());
        request
    };
    assert_eq!(refusal(&client, &addr, &get(&addr, "/")).await, 404);
    assert_eq!(refusal(&client, &addr, &get(&addr, "/chat?datagrams=true")).await, 409);
    assert_eq!(refusal(&client, &addr, &with_origin("https://attacker.example")).await, 403);
    let connection = client.connect(&addr).await.unwrap();
    let request = with_origin("https://a.example");
    assert!(WAIT.soon(client.request(&connection, &request)).await.0.is_ok());
}

#[tokio::test]
async fn an_accepted_conn_may_be_forwarded() {
    let mut listener = listen("").await;
    let addr = listener.addr().clone();
    let client = RawClient::new();
    let connection = client.connect(&addr).await.unwrap();
    let (response, _request) = WAIT.soon(client.request(&connection, &get(&addr, "/"))).await;
    response.unwrap();
    let (mut send, _recv) = connection.open_bi().await.unwrap();
    send.write_all(HEADER).await.unwrap();
    assert!(WAIT.soon(listener.accept()).await.unwrap().info.forwarded);
}

/// Sends these bytes as a request, and returns the beginning of the response.
async fn respond(client: &RawClient, connection: &Connection, request: &[u8]) -> Vec<u8> {
    client.send_settings(connection).await;
    let (mut send, mut recv) = connection.open_bi().await.expect("a stream");
    send.write_all(request).await.expect("sending");
    send.finish().expect("an open stream");
    WAIT.soon(recv.read_to_end(1000)).await.expect("a response")
}

#[tokio::test]
async fn a_page_is_not_there_and_malformed_requests_are_refused() {
    let addr = serve(listen("").await);
    let client = RawClient::new();
    // GET / with the static table of QPACK, the beginning of a frame, and headers of 1 MiB.
    let get = [0x01, 0x08, 0x00, 0x00, 0xd1, 0xd7, 0xc1, 0x50, 0x01, b'a'];
    for (request, status) in
        [(&get[..], "501"), (&get[..5], "400"), (&[0x01, 0x80, 0x10, 0, 0], "400")]
    {
        let connection = client.connect(&addr).await.unwrap();
        let response = respond(&client, &connection, request).await;
        // Statuses that the static table lacks are plain text.
        let text = String::from_utf8_lossy(&response);
        let is_400 = status == "400" && response.contains(&0xff);
        assert!(text.contains(status) || is_400, "{response:x?}");
    }
}

#[tokio::test]
async fn silent_and_slow_clients_delay_nobody_and_are_dropped() {
    let listener = listen("?handshake=1s&handshakes=40").await;
    let addr = serve(listener);
    let client = RawClient::new();
    let mut stalled = Vec::new();
    for step in 0..60 {
        let connection = WAIT.soon(client.connect(&addr)).await.unwrap();
        if 0 < step % 3 {
            client.send_settings(&connection).await;
        }
        if step % 3 == 2 {
            // Half of the header of a stream.
            let (response, request) =
                WAIT.soon(client.request(&connection, &get(&addr, "/"))).await;
            response.unwrap();
            let (mut send, recv) = connection.open_bi().await.unwrap();
            send.write_all(&HEADER[..1]).await.unwrap();
            client.keep((request, send, recv));
        }
        stalled.push(connection);
    }
    WAIT.soon(WebTransport::default().dial(&addr.into())).await.unwrap();
    for connection in stalled {
        WAIT.soon(connection.closed()).await;
    }
}

/// The clients dial through a relay that passes on no reply, as if their address were forged.
#[tokio::test]
async fn many_pending_handshakes_make_clients_validate_their_address() {
    let listener: SocketAddr = serve(listen("?handshake=1m").await).rest().parse().unwrap();
    let (relay, client) = (UdpSocket::bind("127.0.0.1:0").await.unwrap(), RawClient::new());
    let addr: Addr = format!("wt://{}", relay.local_addr().unwrap()).parse().unwrap();
    for _ in 0..70 {
        let (client, addr) = (client.clone(), addr.clone());
        tokio::spawn(async move { client.connect(&addr).await });
    }
    WAIT.soon(async {
        let mut packet = [0; 2048];
        loop {
            let (len, from) = relay.recv_from(&mut packet).await.unwrap();
            if from != listener {
                relay.send_to(&packet[..len], listener).await.unwrap();
            } else if packet[0] & 0xb0 == 0xb0 {
                // A long header of the type Retry (RFC 9000, section 17.2.5).
                break;
            }
        }
    })
    .await;
}

#[tokio::test]
async fn a_client_has_one_stream_and_ends_its_session() {
    let mut listener = listen("").await;
    let addr = listener.addr().clone();
    let client = RawClient::new();
    let connection = client.connect(&addr).await.unwrap();
    let (response, mut request) = WAIT.soon(client.request(&connection, &get(&addr, "/"))).await;
    response.unwrap();
    let (mut send, _recv) = connection.open_bi().await.unwrap();
    send.write_all(HEADER).await.unwrap();
    send.write_all(b"\0\0\0\x02hi").await.unwrap();
    let mut conn = WAIT.soon(listener.accept()).await.unwrap();
    assert_eq!(recv(&mut conn.reader).await.unwrap(), ["hi"]);
    let another = timeout(Duration::from_millis(50), connection.open_bi()).await;
    assert!(another.is_err(), "a second stream was opened");
    request.0.finish().unwrap();
    assert!(matches!(recv(&mut conn.reader).await, Err(Error::Cut { .. })));
}

#[tokio::test]
async fn a_frame_beyond_the_limit_ends_the_conn() {
    let mut listener = listen("?max_message=1KiB").await;
    let addr = listener.addr().clone();
    let mut dialled = WAIT.soon(WebTransport::default().dial(&addr.into())).await.unwrap();
    let mut accepted = WAIT.soon(listener.accept()).await.unwrap();
    WAIT.soon(dialled.writer.send(&mut [vec![0; 1025]].into_iter().collect())).await.unwrap();
    let error = recv(&mut accepted.reader).await.unwrap_err();
    assert!(matches!(error, Error::TooLarge { len: 1025, max: 1024 }), "{error:?}");
}

#[tokio::test]
async fn a_dialer_is_told_why_it_was_refused() {
    let addr = serve(listen("?path=/chat").await).to_string();
    let dial = async |addr: String| {
        let target = addr.parse::<Addr>().unwrap().into();
        WAIT.soon(WebTransport::default().dial(&target)).await.map(drop).unwrap_err().to_string()
    };
    let error = dial(addr.replace("/chat", "/")).await;
    assert!(error.contains("set the option 'path'"), "{error}");
    let error = dial(format!("{addr}&datagrams=true")).await;
    assert!(error.contains("leave out the option 'datagrams'"), "{error}");
}

#[tokio::test]
async fn a_datagram_of_another_session_is_counted_and_skipped() {
    let mut listener = listen("?datagrams=true").await;
    let addr = listener.addr().clone();
    let client = RawClient::new();
    let connection = client.connect(&addr).await.unwrap();
    let request = get(&addr, "/?datagrams=true");
    let (response, _request) = WAIT.soon(client.request(&connection, &request)).await;
    response.unwrap();
    let mut conn = WAIT.soon(listener.accept()).await.unwrap();
    let mut into = Vec::new();
    let sending = async {
        loop {
            for datagram in [&b"\x01other"[..], b"", b"\0ours"] {
                connection.send_datagram(datagram.to_vec().into()).unwrap();
            }
            if timeout(Duration::from_millis(20), conn.reader.recv(&mut into)).await.is_ok() {
                return;
            }
        }
    };
    WAIT.soon(sending).await;
    assert!(into.iter().all(|message| message == "ours"), "{into:?}");
}

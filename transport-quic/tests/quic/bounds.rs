//! Tests of the limits of a listener, and of its counters.

use std::time::Duration;

use rumormill_transport_api::{Error, Listener, Transport};
use rumormill_transport_quic::{Quic, Settings};

use crate::{
    quic::harness::{WAIT, connect, dial, echo, echo_server, error, listen, short_wait, try_dial},
    support::{RawDialer, context, quic},
};

#[tokio::test]
async fn connections_beyond_the_limit_are_refused_until_there_is_room() {
    for options in ["?connections=2", "?source_connections=2"] {
        let context = context();
        let server = Quic::new(Settings::default(), &context).unwrap();
        let mut listener = listen(&server, options).await;
        let first = connect(&quic(), &mut listener).await;
        let _second = connect(&quic(), &mut listener).await;
        let third = quic();
        let busy = error(try_dial(&third, listener.addr()).await);
        assert!(matches!(busy, Error::Busy { .. }) && busy.is_retryable(), "{busy:?}");
        // A dialer that is not answered in time asks again, and is counted again.
        assert!(1 <= context.counters.conns_refused.get());
        drop(first);
        let target = listener.addr().clone().into();
        let room = async {
            while third.dial(&target).await.is_err() {
                short_wait().await;
            }
        };
        WAIT.soon(room).await;
    }
}

/// More handshakes succeed than there is room for. The dials beyond the limit get an error.
#[tokio::test]
async fn simultaneous_dials_beyond_the_limit_are_busy() {
    let context = context();
    let server = Quic::new(Settings::default(), &context).unwrap();
    let server = echo_server(&server, "?connections=3").await;
    let mut dials = tokio::task::JoinSet::new();
    for _ in 0..12 {
        let to = server.addr().clone();
        dials.spawn(async move {
            let dialer = quic();
            let mut conn = dialer.dial(&to.into()).await?;
            let mut batch = ["hello"].into_iter().collect();
            rumormill_transport_api::Writer::send(&mut conn.writer, &mut batch).await?;
            let mut arrived = Vec::new();
            rumormill_transport_api::Reader::recv(&mut conn.reader, &mut arrived).await?;
            Ok::<_, Error>(conn)
        });
    }
    let dials = WAIT.soon(dials.join_all()).await;
    let served = dials.iter().filter(|dial| dial.is_ok()).count();
    let busy = dials.iter().filter(|dial| matches!(dial, Err(Error::Busy { .. }))).count();
    assert_eq!((served, busy), (3, 9), "{dials:?}");
    assert!(9 <= context.counters.conns_refused.get());
}

/// Keep-alives prevent the idle timeout of a connection, but a connection without conns is closed
/// all the same.
#[tokio::test]
async fn a_connection_without_conns_is_closed() {
    let server = echo_server(&quic(), "?idle=3s&connections=1").await;
    let mut dialer = RawDialer::default();
    dialer.keep_alive = Some(Duration::from_millis(100));
    let connection = dialer.connect(server.addr().clone()).await.unwrap();
    WAIT.soon(connection.closed()).await;
    let mut conn = dial(&quic(), server.addr()).await;
    echo(&mut conn, "there is a place").await;
}

/// Conns may be silent for longer than the idle timeout of either side, even if that is shorter than
/// the interval of keep-alives.
#[tokio::test]
async fn silent_conns_stay_open() {
    let short = Settings { idle: Duration::from_secs(3), ..Settings::default() };
    let mut conns = Vec::new();
    for (settings, options) in [(short, ""), (Settings::default(), "?idle=3s"), (short, "?idle=3s")]
    {
        let dialer = Quic::new(settings, &context()).unwrap();
        let server = echo_server(&quic(), options).await;
        let mut conn = dial(&dialer, server.addr()).await;
        echo(&mut conn, "before").await;
        conns.push((conn, server));
    }
    let end = tokio::time::Instant::now() + Duration::from_secs(7);
    tokio::time::sleep_until(end).await;
    for (conn, _) in &mut conns {
        echo(conn, "after").await;
    }
}

/// Conns that are not accepted fill their connection. After that, further dials fail.
#[tokio::test]
async fn conns_that_are_not_accepted_are_bounded() {
    let server = quic();
    let mut listener = listen(&server, "?backlog=2&conns=8").await;
    let dialer = quic();
    let mut dialled = Vec::new();
    for _ in 0..8 {
        let mut conn = dial(&dialer, listener.addr()).await;
        crate::quic::harness::send(&mut conn.writer, ["hello"]).await;
        dialled.push(conn);
    }
    assert!(matches!(try_dial(&dialer, listener.addr()).await, Err(Error::Busy { .. })));
    for _ in 0..8 {
        crate::quic::harness::accept(&mut listener).await;
    }
}

#[tokio::test]
async fn packets_that_are_not_quic_are_ignored() {
    let context = context();
    let server = Quic::new(Settings::default(), &context).unwrap();
    let server = echo_server(&server, "").await;
    let peer = tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap();
    peer.connect(server.addr().rest()).await.unwrap();
    for len in 0..1200usize {
        // Short and long headers, with every type, and plain text.
        let noise: Vec<u8> =
            (0..len).map(|i| (i * 31 + len) as u8 | ((len % 3) as u8 * 64)).collect();
        peer.send(&noise).await.unwrap();
        peer.send(&b"GET / HTTP/1.1\r\n\r\n".repeat(1 + len / 20)).await.unwrap();
        if len % 100 == 0 {
            echo(&mut dial(&quic(), server.addr()).await, "unharmed").await;
        }
    }
    assert_eq!(context.counters.conns_refused.get(), 0);
    WAIT.until(|| context.counters.conns_evicted.get() == 0).await;
}

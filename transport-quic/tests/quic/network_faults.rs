//! Tests over paths that lose, delay and reorder packets, and of migration.

use std::time::Duration;

use bytes::Bytes;
use rumormill_transport_api::{Error, Listener, Writer};
use rumormill_transport_quic::{Quic, Settings};

use crate::{
    quic::{
        harness::{
            WAIT, accept, addr, dial, echo, echo_server, error, listen, recv, recv_to_end, send,
            try_dial,
        },
        proxy::{NetworkConditions, Proxy},
    },
    support::{context, quic},
};

#[tokio::test]
async fn a_conn_goes_on_when_the_address_of_its_dialer_changes() {
    let server = echo_server(&quic(), "").await;
    let proxy = Proxy::to(server.addr(), NetworkConditions::default()).await;
    let dialer = quic();
    let mut conn = dial(&dialer, &proxy.addr).await;
    echo(&mut conn, "before").await;
    for _ in 0..3 {
        proxy.change_port();
        for _ in 0..20 {
            echo(&mut conn, "after").await;
        }
    }
    // New conns use the connection at its new address.
    echo(&mut dial(&dialer, &proxy.addr).await, "beside").await;
    WAIT.soon(conn.writer.close()).await.expect("closing");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn everything_arrives_in_order_over_a_lossy_path() {
    let server = quic();
    // Packets that a handshake loses cost seconds.
    let mut listener = listen(&server, "?handshake=30s").await;
    let (delay, jitter) = (Duration::from_millis(50), Duration::from_millis(20));
    let proxy = Proxy::to(listener.addr(), NetworkConditions { loss: 5, delay, jitter }).await;
    let settings = Settings { handshake: Duration::from_secs(30), ..Settings::default() };
    let dialer = Quic::new(settings, &context()).unwrap();
    let mut dialled = dial(&dialer, &proxy.addr).await;
    let sent: Vec<Bytes> =
        (0..400u32).map(|n| n.to_be_bytes().repeat(1 + 2 * n as usize % 300).into()).collect();
    let sending = async {
        for chunk in sent.chunks(50) {
            send(&mut dialled.writer, chunk.iter().cloned()).await;
        }
        WAIT.soon(dialled.writer.close()).await.expect("closing");
    };
    let receiving = async {
        let mut accepted = accept(&mut listener).await;
        let (arrived, end) = recv_to_end(&mut accepted.reader).await;
        (arrived, end, accepted)
    };
    let ((), (arrived, end, mut accepted)) = tokio::join!(sending, receiving);
    assert!(arrived == sent, "{} messages arrived of {}", arrived.len(), sent.len());
    assert!(matches!(end, Error::Closed), "{end:?}");
    send(&mut accepted.writer, sent.iter().take(20).cloned()).await;
    assert_eq!(recv(&mut dialled.reader, 20).await, sent[..20]);
}

#[tokio::test]
async fn a_silent_peer_is_unreachable_after_the_handshakes_deadline() {
    let silent = tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let settings = Settings { handshake: Duration::from_millis(300), ..Settings::default() };
    let dialer = Quic::new(settings, &context()).unwrap();
    let to = addr(format!("quic://{}", silent.local_addr().unwrap()));
    let error = error(try_dial(&dialer, &to).await);
    assert!(matches!(error, Error::Unreachable { .. }) && error.is_retryable(), "{error:?}");
}

#[tokio::test]
async fn a_peer_that_vanishes_is_a_cut() {
    let server = echo_server(&quic(), "").await;
    let proxy = Proxy::to(server.addr(), NetworkConditions::default()).await;
    let settings = Settings { idle: Duration::from_secs(3), ..Settings::default() };
    let dialer = Quic::new(settings, &context()).unwrap();
    let mut conn = dial(&dialer, &proxy.addr).await;
    echo(&mut conn, "before").await;
    drop(proxy);
    let (_, end) = recv_to_end(&mut conn.reader).await;
    assert!(matches!(end, Error::Cut { .. }), "{end:?}");
    let closed = WAIT.soon(conn.writer.close()).await;
    assert!(matches!(closed, Err(Error::Cut { .. })), "{closed:?}");
}

#[tokio::test]
async fn long_messages_arrive_at_each_mtu() {
    for mtu in [1200, 1201, 6551, 9000] {
        let node = || Quic::new(Settings { mtu, ..Settings::default() }, &context()).unwrap();
        let server = echo_server(&node(), "").await;
        let mut conn = dial(&node(), server.addr()).await;
        let message = Bytes::from(vec![7; 500_000]);
        for _ in 0..4 {
            send(&mut conn.writer, [message.clone()]).await;
            assert!(recv(&mut conn.reader, 1).await.first() == Some(&message), "{mtu}");
        }
    }
}

//! Tests of how conns and connections end.

use std::time::Duration;

use bytes::Bytes;
use rumormill_transport_api::{Addr, Batch, Error, Listener, Transport, Writer};
use rumormill_transport_quic::{Quic, QuicListener, Settings};
use tokio::time::timeout;

use crate::{
    quic::harness::{
        WAIT, accept, addr, connect, dial, listen, listen_at_own_port, recv, recv_to_end, send,
        short_wait, try_dial,
    },
    support::quic,
};

/// The dialer closes and drops the only conn, and so the connection, without receiving.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_sent_before_a_close_arrive() {
    let (server, dialer) = (quic(), quic());
    let mut listener = listen(&server, "").await;
    let sent: Vec<Bytes> = (0..3000u32).map(|n| n.to_be_bytes().repeat(50).into()).collect();
    for round in 0..30 {
        let mut conn = dial(&dialer, listener.addr()).await;
        let receiving = async {
            let mut accepted = accept(&mut listener).await;
            // Nothing is read until the dialer has dropped the conn.
            let (arrived, end) = recv_to_end(&mut accepted.reader).await;
            assert!(arrived == sent, "{} of {} in round {round}", arrived.len(), sent.len());
            assert!(matches!(end, Error::Closed), "{end:?}");
        };
        let sending = async {
            for some in sent.chunks(700) {
                send(&mut conn.writer, some.iter().cloned()).await;
            }
            WAIT.soon(conn.writer.close()).await.expect("closing");
            drop(conn);
        };
        tokio::join!(sending, receiving);
    }
}

/// A conn can be accepted after its dialer and its connection are gone.
#[tokio::test]
async fn a_conn_can_be_accepted_after_its_connection_has_ended() {
    let (server, dialer) = (quic(), quic());
    let mut listener = listen(&server, "").await;
    for _ in 0..5 {
        let mut conn = dial(&dialer, listener.addr()).await;
        send(&mut conn.writer, ["the", "rumor"]).await;
        WAIT.soon(conn.writer.close()).await.expect("closing");
    }
    drop(dialer);
    for _ in 0..5 {
        let mut accepted = accept(&mut listener).await;
        let (arrived, end) = recv_to_end(&mut accepted.reader).await;
        assert_eq!(arrived, ["the", "rumor"]);
        assert!(matches!(end, Error::Closed), "{end:?}");
        // The peer has left, and no data is pending.
        WAIT.soon(accepted.writer.close()).await.expect("closing");
    }
}

#[tokio::test]
async fn a_dropped_half_is_noticed_by_the_other_end() {
    let (server, dialer) = (quic(), quic());
    let mut listener = listen(&server, "").await;
    let (dialled, mut accepted) = connect(&dialer, &mut listener).await;
    drop(dialled.writer);
    let (_, end) = recv_to_end(&mut accepted.reader).await;
    assert!(matches!(end, Error::Cut { .. }), "{end:?}");
    drop(dialled.reader);
    let stopped = async {
        loop {
            if let Err(error) = accepted.writer.send(&mut ["more"].into_iter().collect()).await {
                return error;
            }
            short_wait().await;
        }
    };
    let error = WAIT.soon(stopped).await;
    assert!(matches!(error, Error::Cut { .. }), "{error:?}");
}

/// Accepted conns go on after their listener is dropped. Further ones are refused at once.
#[tokio::test]
async fn a_dropped_listener_refuses_new_conns_and_keeps_accepted_ones() {
    let (server, dialer) = (quic(), quic());
    let mut listener = listen_at_own_port(&server).await;
    let to = listener.addr().clone();
    let (mut dialled, mut accepted) = connect(&dialer, &mut listener).await;
    let mut waiting = dial(&dialer, &to).await;
    send(&mut waiting.writer, ["too late"]).await;
    drop(listener);
    let (_, end) = recv_to_end(&mut waiting.reader).await;
    assert!(matches!(end, Error::Cut { .. }), "{end:?}");
    let mut late = dial(&dialer, &to).await;
    send(&mut late.writer, ["later"]).await;
    let (_, end) = recv_to_end(&mut late.reader).await;
    assert!(matches!(end, Error::Cut { .. }) && end.is_retryable(), "{end:?}");
    send(&mut dialled.writer, ["still here"]).await;
    assert_eq!(recv(&mut accepted.reader, 1).await, ["still here"]);
    send(&mut accepted.writer, ["so am I"]).await;
    assert_eq!(recv(&mut dialled.reader, 1).await, ["so am I"]);
    // Dropping the last half closes the connection, and then the socket.
    assert!(matches!(listen_later(&server, &to).await, Err(Error::InUse { .. })));
    drop(accepted);
    let (_, end) = recv_to_end(&mut dialled.reader).await;
    assert!(matches!(end, Error::Cut { .. }), "{end:?}");
    let free = async { while listen_later(&server, &to).await.is_err() {} };
    WAIT.soon(free).await;
}

/// Listens at `at` again after a short wait.
async fn listen_later(quic: &Quic, at: &Addr) -> Result<QuicListener, Error> {
    short_wait().await;
    quic.listen(at).await
}

/// A connection without conns is closed with its listener.
#[tokio::test]
async fn connections_without_conns_end_with_their_listener() {
    let (server, dialer) = (quic(), crate::support::RawDialer::default());
    let listener = listen(&server, "").await;
    let connection = dialer.connect(listener.addr().clone()).await.unwrap();
    drop(listener);
    WAIT.soon(connection.closed()).await;
}

/// A writer that waits for its reader does not block the other conns of the connection.
#[tokio::test]
async fn stopped_readers_do_not_block_other_conns() {
    let (server, dialer) = (quic(), quic());
    let mut listener = listen(&server, "").await;
    let mut stopped = Vec::new();
    for _ in 0..16 {
        let (mut dialled, accepted) = connect(&dialer, &mut listener).await;
        let mut much: Batch = (0..64).map(|_| vec![7; 64 << 10]).collect();
        tokio::select! {
            biased;
            _ = dialled.writer.send(&mut much) => panic!("nobody reads"),
            () = short_wait() => (),
        }
        stopped.push((dialled, accepted));
    }
    let (mut dialled, mut accepted) = connect(&dialer, &mut listener).await;
    let sent: Vec<Bytes> = (0..100).map(|n| vec![n; 50_000].into()).collect();
    let sending = send(&mut dialled.writer, sent.iter().cloned());
    let ((), arrived) = tokio::join!(sending, recv(&mut accepted.reader, 100));
    assert!(arrived == sent);
}

/// A transport loses its sockets when their runtime is shut down. The next dial opens a new one.
#[test]
fn a_transport_outlives_its_runtime() {
    let (server, dialer) = (quic(), quic());
    let mut old = Vec::new();
    for _ in 0..3 {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        old.push(runtime.block_on(async {
            let mut listener = listen(&server, "").await;
            (connect(&dialer, &mut listener).await, listener)
        }));
        drop(runtime);
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        for (_, listener) in &mut old {
            let finished = WAIT.soon(listener.accept()).await;
            assert!(matches!(finished, Err(Error::Finished)), "{finished:?}");
        }
    });
}

/// A killed program sends no close. When it runs again, its peers learn of it with the next packet
/// that they send, long before the idle timeout.
#[test]
fn a_restarted_node_resets_old_connections_at_once() {
    let context = crate::support::context();
    let server = || Quic::new(Settings::default(), &context).unwrap();
    let (dialer, killed) = (quic(), tokio::runtime::Runtime::new().unwrap());
    let mut listener = killed.block_on(listen_at_own_port(&server()));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let (mut dialled, accepted) = runtime.block_on(connect(&dialer, &mut listener));
    drop(killed);
    let to = listener.addr().clone();
    drop((accepted, listener));
    runtime.block_on(async {
        let new_listener = async {
            loop {
                match listen_later(&server(), &to).await {
                    Ok(listener) => return listener,
                    Err(error) => assert!(matches!(error, Error::InUse { .. }), "{error:?}"),
                }
            }
        };
        let mut new_listener = WAIT.soon(new_listener).await;
        send(&mut dialled.writer, ["are you there?"]).await;
        let reading = recv_to_end(&mut dialled.reader);
        let (_, end) = timeout(Duration::from_secs(20), reading).await.expect("at once");
        assert!(matches!(end, Error::Cut { .. }), "{end:?}");
        connect(&dialer, &mut new_listener).await;
    });
}

/// A program with another key cannot reset the connections of the killed one.
#[test]
fn dials_reach_a_new_node_at_the_address_of_a_killed_one() {
    let settings = Settings { idle: Duration::from_secs(3600), ..Settings::default() };
    let new_node = || Quic::new(settings, &crate::support::context()).unwrap();
    let dialer = new_node();
    let killed = tokio::runtime::Runtime::new().unwrap();
    let mut listener = killed.block_on(listen_at_own_port(&new_node()));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let (_keeps_connection, accepted) = runtime.block_on(connect(&dialer, &mut listener));
    drop(killed);
    let to = listener.addr().clone();
    drop((accepted, listener));
    let reach = async {
        let mut new_listener = loop {
            if let Ok(listener) = listen_later(&new_node(), &to).await {
                break listener;
            }
        };
        let mut dialled = Vec::new();
        while timeout(Duration::from_millis(100), new_listener.accept()).await.is_err() {
            let mut conn = dial(&dialer, &to).await;
            send(&mut conn.writer, ["are you there?"]).await;
            dialled.push(conn);
        }
    };
    runtime.block_on(async { WAIT.soon(reach).await });
}

#[tokio::test]
async fn dialling_port_zero_is_an_address_error() {
    let error = crate::quic::harness::error(try_dial(&quic(), &addr("quic://127.0.0.1:0")).await);
    assert!(matches!(error, Error::Address { .. }), "{error:?}");
}

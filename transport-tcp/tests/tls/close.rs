//! Tests of how conns end, and of what arrives before.

use std::sync::Arc;

use bytes::Bytes;
use rumormill_testkit::soon;
use rumormill_transport_api::{AnyConn, Batch, Error, Listener, Writer};
use tokio::{io::AsyncWriteExt, sync::Semaphore, task::JoinSet};

use crate::tls::{
    node::{Node, accept, close, recv_to_end, send},
    raw_peer::{self, RawPeer},
};

/// Dials, sends, closes, and drops the conn without receiving.
async fn send_and_close(client: Arc<Node>, to: String, messages: usize) {
    let conn = client.dial(&to.parse().expect("an address")).await;
    let AnyConn { mut writer, .. } = conn.expect("a conn");
    for part in 0..10 {
        let message = |n| Bytes::from(vec![part; 1000 + n]);
        let mut batch: Batch = (0..messages / 10).map(message).collect();
        soon(writer.send(&mut batch)).await.expect("sending");
    }
    close(&mut writer).await;
}

/// Checks that all messages of many conns arrive, although their dialers never receive. The server
/// reads only after the last of them is dropped. Until then, most of the messages are in the kernel
/// on the dialers' side.
async fn check_that_all_arrives(conns: usize, listen: &str, dial: &str) {
    let (server, client) = (Node::new(), Arc::new(Node::new()));
    let at = format!("tls://127.0.0.1:0?recv_buffer=8KiB&handshake=1m{listen}");
    let mut listener = server.listen_at(&at).await;
    let addr = format!("{}?send_buffer=512KiB{dial}", listener.addr());
    let (mut senders, mut readers) = (JoinSet::new(), JoinSet::new());
    let all_dropped = Arc::new(Semaphore::new(0));
    for _ in 0..conns {
        senders.spawn(send_and_close(client.clone(), addr.clone(), 100));
    }
    for _ in 0..conns {
        let (AnyConn { mut reader, .. }, all_dropped) =
            (accept(&mut listener).await, all_dropped.clone());
        readers.spawn(async move {
            let _ = all_dropped.acquire().await;
            recv_to_end(&mut reader).await
        });
    }
    while let Some(sent) = senders.join_next().await {
        sent.unwrap();
    }
    all_dropped.close();
    while let Some(read) = readers.join_next().await {
        let (arrived, end) = read.unwrap();
        assert!(matches!(end, Error::Closed), "{} arrived, then {end:?}", arrived.len());
        assert_eq!(arrived.len(), 100);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_of_dialers_that_never_receive_arrive() {
    check_that_all_arrives(500, "", "").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_of_dialers_that_never_receive_arrive_without_resumption() {
    check_that_all_arrives(50, "&resumption=false", "").await;
    check_that_all_arrives(50, "", "&resumption=false").await;
    check_that_all_arrives(50, "&resumption=false", "&resumption=false").await;
}

/// While one task closes the writer and another receives, both read from the socket.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn closing_loses_no_messages_of_the_reader() {
    let (server, client) = (Node::new(), Node::new());
    let mut listener = server.listen().await;
    for round in 0..100 {
        let (dialled, accepted) = client.connect(&mut listener).await;
        let (AnyConn { mut reader, mut writer, .. }, mut peer) = (dialled, accepted.writer);
        let sending = tokio::spawn(async move {
            let mut batch: Batch = (0..200).map(|n| Bytes::from(vec![n; 300])).collect();
            peer.send(&mut batch).await.expect("sending");
            close(&mut peer).await;
        });
        let receiving = tokio::spawn(async move { recv_to_end(&mut reader).await });
        let closing = tokio::spawn(async move { close(&mut writer).await });
        closing.await.unwrap();
        sending.await.unwrap();
        let (arrived, end) = receiving.await.unwrap();
        assert!(matches!(end, Error::Closed), "{end:?}");
        assert!(arrived.iter().map(|m| m[0]).eq(0..200), "{} in round {round}", arrived.len());
    }
}

#[tokio::test]
async fn close_does_not_wait_for_the_peers_program() {
    let (server, client) = (Node::new(), Node::new());
    let mut listener = server.listen().await;
    // The accepted conn is never read from, written to or closed.
    let (mut dialled, accepted) = client.connect(&mut listener).await;
    send(&mut dialled.writer, "that was all").await;
    close(&mut dialled.writer).await;
    let AnyConn { mut reader, mut writer, .. } = accepted;
    send(&mut writer, "late").await;
    drop(writer);
    let (arrived, end) = recv_to_end(&mut dialled.reader).await;
    assert!(arrived == ["late"] && matches!(end, Error::Cut { .. }), "{end:?}");
    let (arrived, end) = recv_to_end(&mut reader).await;
    assert!(arrived == ["that was all"] && matches!(end, Error::Closed), "{end:?}");
}

/// The listener drops the conn before it has accepted the client's certificate.
#[tokio::test]
async fn close_fails_if_the_listener_left_before_accepting() {
    let (server, client) = (Node::new(), Node::new());
    let (listener, addr) = raw_peer::listen().await;
    let peer = RawPeer::of(&server.credentials);
    for sends_a_message in [true, false] {
        let abandoning = abandon_handshake(&listener, &peer);
        let (dialled, ()) = tokio::join!(client.dial(&addr), abandoning);
        let mut writer = dialled.unwrap().writer;
        if sends_a_message {
            let mut batch: Batch = ["in vain"].into_iter().collect();
            // Whether this fails depends on timing.
            let _ = soon(writer.send(&mut batch)).await;
        }
        let closed = soon(writer.close()).await;
        assert_eq!(closed.is_ok(), !sends_a_message, "{closed:?}");
    }
}

/// Replies to the hello of a dialer, and closes the stream before it reads the rest of the
/// handshake.
async fn abandon_handshake(listener: &tokio::net::TcpListener, peer: &RawPeer) {
    let (mut stream, _) = listener.accept().await.expect("a conn");
    let mut session = rustls::ServerConnection::new(Arc::new(peer.server.clone())).unwrap();
    let mut hello = [0; 4096];
    let len = soon(tokio::io::AsyncReadExt::read(&mut stream, &mut hello)).await;
    session.read_tls(&mut &hello[..len.unwrap()]).unwrap();
    session.process_new_packets().unwrap();
    let mut reply = Vec::new();
    while session.wants_write() {
        session.write_tls(&mut reply).unwrap();
    }
    stream.write_all(&reply).await.unwrap();
}

//! Tests of dialers whose handshakes stall after the hello, more than the table has room for.
#![cfg(target_os = "linux")] // Linux has all of 127.0.0.0/8 on the loopback.

use std::future::ready;

use rumormill_testkit::soon;
use rumormill_transport_api::{Addr, Limits, Reader, serve};
use tokio::{
    io::AsyncWriteExt,
    net::{TcpSocket, TcpStream},
};

use crate::tls::{
    node::{Node, send},
    raw_peer::RawPeer,
};

/// Sends a hello from another address than that of the honest dialers.
async fn stalled_dialer(to: &Addr, hello: &[u8]) -> TcpStream {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.2:0".parse().unwrap()).unwrap();
    let mut stream = socket.connect(to.rest().parse().unwrap()).await.unwrap();
    stream.write_all(hello).await.unwrap();
    stream
}

async fn echo(to: &Addr) {
    let mut conn = Node::new().dial(to).await.unwrap();
    send(&mut conn.writer, "let me through").await;
    let mut arrived = Vec::new();
    soon(conn.reader.recv(&mut arrived)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stalled_handshakes_do_not_block_other_sources() {
    let (node, hello) = (Node::new(), RawPeer::of(&Node::new().credentials).hello());
    let listener = node.listen_at("tls://127.0.0.1:0?handshakes=256&handshake=30s").await;
    let server = serve(listener, Limits::default(), |_, message| ready(Some(message)));
    let mut stalled = Vec::new();
    for count in [100, 200, 300, 400] {
        while stalled.len() < count {
            stalled.push(stalled_dialer(server.addr(), &hello).await);
        }
        echo(server.addr()).await;
        // While the table has room, others are served beside the stalled handshakes. When it is
        // full, they replace those that have waited for a fifth of the deadline.
        assert_eq!(0 < node.counters.conns_evicted.get(), 256 < count, "at {count}");
        assert_eq!(node.counters.conns_vanished.get(), 0, "at {count} a deadline was waited for");
    }
}

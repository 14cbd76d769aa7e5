//! The steps that the tests are made of. Each has a timeout.

use std::{future::Future, net::SocketAddr, sync::Arc};

use bytes::Bytes;
use rumormill_testkit::soon;
use rumormill_transport_api::{
    Addr, Batch, Conn, Counters, Error, Listener, Reader, Result, Target, Transport, Writer,
};
use rumormill_transport_udp::{Settings, Udp, UdpListener, UdpReader, UdpWriter};
use tokio::net::UdpSocket;

pub(crate) type UdpConn = Conn<UdpReader, UdpWriter>;

/// Polls `future` once and drops it. Returns its output if it was ready.
pub(crate) async fn poll_once<T>(future: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        value = future => Some(value),
        () = std::future::ready(()) => None,
    }
}

pub(crate) fn addr(text: &str) -> Addr {
    text.parse().expect("an address")
}

pub(crate) fn socket_addr(addr: &Addr) -> SocketAddr {
    addr.rest().parse().expect("an address of a socket")
}

/// Returns a transport and its counters.
pub(crate) fn counted(settings: Settings) -> (Udp, Arc<Counters>) {
    let counters = Arc::<Counters>::default();
    (Udp::counted(settings, counters.clone()), counters)
}

pub(crate) async fn listen(udp: &Udp) -> UdpListener {
    udp.listen(&addr("udp://127.0.0.1:0")).await.expect("listening")
}

pub(crate) async fn dial(udp: &Udp, to: &Addr) -> Result<UdpConn> {
    soon(udp.dial(&Target::new(to.clone()))).await
}

pub(crate) async fn dial_from(udp: &Udp, from: &Addr, to: &Addr) -> Result<UdpConn> {
    let target = Target { from: Some(from.clone()), ..Target::new(to.clone()) };
    soon(udp.dial(&target)).await
}

pub(crate) async fn accept(listener: &mut UdpListener) -> UdpConn {
    soon(listener.accept()).await.expect("accepting")
}

/// Opens a conn and sends `hello` over it. Returns both ends.
pub(crate) async fn connect(udp: &Udp, listener: &mut UdpListener) -> (UdpConn, UdpConn) {
    let mut dialled = dial(udp, listener.addr()).await.expect("dialling");
    send(&mut dialled.writer, b"hello").await;
    let mut accepted = accept(listener).await;
    assert_eq!(recv(&mut accepted.reader).await, "hello");
    (dialled, accepted)
}

pub(crate) fn batch(messages: &[&[u8]]) -> Batch {
    messages.iter().map(|message| Bytes::copy_from_slice(message)).collect()
}

pub(crate) async fn send(writer: &mut UdpWriter, message: &[u8]) {
    soon(writer.send(&mut batch(&[message]))).await.expect("sending");
}

/// Returns the next message, which must be the only one.
pub(crate) async fn recv(reader: &mut UdpReader) -> Bytes {
    let mut into = Vec::new();
    soon(reader.recv(&mut into)).await.expect("receiving");
    assert_eq!(into.len(), 1, "{into:?}");
    into.remove(0)
}

/// Returns all messages until the conn ends, and the error that ended it.
pub(crate) async fn recv_to_end(reader: &mut UdpReader) -> (Vec<Bytes>, Error) {
    let mut into = Vec::new();
    loop {
        if let Err(error) = soon(reader.recv(&mut into)).await {
            return (into, error);
        }
    }
}

/// Returns a peer that is a bare UDP socket.
pub(crate) async fn raw_peer() -> UdpSocket {
    UdpSocket::bind("127.0.0.1:0").await.expect("binding")
}

pub(crate) async fn send_raw(peer: &UdpSocket, message: &[u8], to: &Addr) {
    peer.send_to(message, socket_addr(to)).await.expect("sending");
}

/// Accepts a conn of a new raw peer and reads its first message. Returns both ends.
pub(crate) async fn accept_raw_peer(listener: &mut UdpListener) -> (UdpSocket, UdpConn) {
    let peer = raw_peer().await;
    send_raw(&peer, b"hello", listener.addr()).await;
    let mut conn = accept(listener).await;
    assert_eq!(recv(&mut conn.reader).await, "hello");
    (peer, conn)
}

pub(crate) fn is_cut<T>(result: Result<T>) -> bool {
    matches!(result, Err(Error::Cut { .. }))
}

pub(crate) fn is_busy<T>(result: Result<T>) -> bool {
    matches!(result, Err(Error::Busy { .. }))
}

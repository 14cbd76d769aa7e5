//! Helpers to connect the hosts `a` and `b`, and to send and receive.

use std::{future::Future, time::Duration};

use bytes::Bytes;
use rumormill_transport_api::{
    Batch, Conn, Delivery, Error, Listener, Reader, Result, Target, Transport, Writer,
};
use rumormill_transport_mem::{Link, Mem, MemListener, MemReader, MemWriter, Network, Settings};
use tokio::time::Instant;

pub(crate) type TestConn = Conn<MemReader, MemWriter>;

pub(crate) const MS: Duration = Duration::from_millis(1);

pub(crate) fn mem_on(network: &Network, host: &str, delivery: Delivery) -> Mem {
    let host = host.into();
    Mem::new(network.clone(), Settings { host, delivery, ..Settings::default() })
}

pub(crate) fn target(addr: &str) -> Target {
    Target::new(addr.parse().unwrap())
}

pub(crate) async fn listen(mem: &Mem, addr: &str) -> MemListener {
    mem.listen(&addr.parse().unwrap()).await.unwrap()
}

/// Returns `a`'s end of a stream that it dialled, and `b`'s.
pub(crate) async fn streams(network: &Network) -> (TestConn, TestConn) {
    let mut listener = listen(&mem_on(network, "b", Delivery::Stream), "mem://b:0").await;
    let target = Target::new(listener.addr().clone());
    let dialed = mem_on(network, "a", Delivery::Stream).dial(&target).await.unwrap();
    (dialed, listener.accept().await.unwrap())
}

/// Returns `a`'s end of a datagram conn that it dialled, and `b`'s, on which one message has
/// arrived.
pub(crate) async fn datagrams(network: &Network) -> (TestConn, TestConn) {
    let mut listener = listen(&mem_on(network, "b", Delivery::Datagram), "mem://b:0").await;
    let target = Target::new(listener.addr().clone());
    let mut dialed = mem_on(network, "a", Delivery::Datagram).dial(&target).await.unwrap();
    send(&mut dialed, ["hello"]).await.unwrap();
    let mut accepted = listener.accept().await.unwrap();
    assert_eq!(recv(&mut accepted).await.unwrap(), ["hello"]);
    (dialed, accepted)
}

pub(crate) async fn send<M: Into<Bytes>>(
    conn: &mut TestConn,
    messages: impl IntoIterator<Item = M>,
) -> Result<()> {
    let mut batch: Batch = messages.into_iter().collect();
    let sent = conn.writer.send(&mut batch).await;
    assert!(batch.is_empty() || sent.is_err());
    sent
}

/// Returns the next messages.
pub(crate) async fn recv(conn: &mut TestConn) -> Result<Vec<Bytes>> {
    let mut arrived = Vec::new();
    conn.reader.recv(&mut arrived).await?;
    assert!(!arrived.is_empty());
    Ok(arrived)
}

/// Returns the next `count` messages, each with the time since `start`.
pub(crate) async fn recv_timed(
    conn: &mut TestConn,
    count: usize,
    start: Instant,
) -> Vec<(Duration, Bytes)> {
    let mut all = Vec::new();
    while all.len() < count {
        let arrived = recv(conn).await.unwrap();
        all.extend(arrived.into_iter().map(|message| (start.elapsed(), message)));
    }
    all
}

/// Returns all messages until none has arrived for an hour.
pub(crate) async fn recv_rest(conn: &mut TestConn) -> Vec<Bytes> {
    let mut all = Vec::new();
    while let Some(arrived) = soon(recv(conn)).await {
        all.extend(arrived.unwrap());
    }
    all
}

/// Returns the output of a future if it is ready within an hour of the paused clock.
pub(crate) async fn soon<T>(future: impl Future<Output = T>) -> Option<T> {
    tokio::time::timeout(Duration::from_secs(3600), future).await.ok()
}

/// Polls a future once and drops it. Returns its output if it was ready.
pub(crate) async fn poll_once<T>(future: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        output = future => Some(output),
        () = std::future::ready(()) => None,
    }
}

/// Returns messages that contain their numbers.
pub(crate) fn numbered(range: std::ops::Range<u32>) -> impl Iterator<Item = Vec<u8>> {
    range.map(|number| number.to_be_bytes().to_vec())
}

pub(crate) fn number(message: &Bytes) -> u32 {
    u32::from_be_bytes(message[..].try_into().unwrap())
}

pub(crate) fn slow(latency: Duration) -> Link {
    Link { latency, ..Link::default() }
}

pub(crate) fn assert_cut<T: std::fmt::Debug>(result: Result<T>) {
    assert!(matches!(result, Err(Error::Cut { .. })), "{result:?}");
}

pub(crate) fn assert_closed<T: std::fmt::Debug>(result: Result<T>) {
    assert!(matches!(result, Err(Error::Closed)), "{result:?}");
}

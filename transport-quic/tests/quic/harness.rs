//! The steps that the tests are made of. Each has a timeout.

use std::{
    fmt::Debug,
    sync::atomic::{AtomicU32, Ordering::Relaxed},
    time::Duration,
};

use bytes::Bytes;
use rumormill_testkit::Wait;
use rumormill_transport_api::{
    Addr, Batch, Error, Limits, Listener, Reader, Result, Server, Target, Transport, Writer, serve,
};
use rumormill_transport_quic::{Quic, QuicConn, QuicListener, QuicReader, QuicWriter};
use tokio::sync::Mutex;

/// The address at which the tests listen.
pub(crate) const LISTEN_ADDR: &str = "quic://127.0.0.1:0";

/// Held by tests that use the whole machine, so that only one of them runs at a time.
pub(crate) static HEAVY: Mutex<()> = Mutex::const_new(());

/// No longer than the idle timeout, which would end a connection even if its close were lost.
pub(crate) const WAIT: Wait = Wait::within(Duration::from_secs(30)).every(Duration::from_millis(5));

/// Waits for a short time between two checks of a condition.
pub(crate) async fn short_wait() {
    tokio::time::sleep_until(tokio::time::Instant::now() + Duration::from_millis(5)).await;
}

pub(crate) fn addr(text: impl AsRef<str>) -> Addr {
    text.as_ref().parse().expect("an address")
}

pub(crate) async fn listen(quic: &Quic, options: &str) -> QuicListener {
    quic.listen(&addr(format!("{LISTEN_ADDR}{options}"))).await.expect("listening")
}

/// Listens at a port below the range from which systems choose ports. So no other program is given
/// it while the test has no listener there.
pub(crate) async fn listen_at_own_port(quic: &Quic) -> QuicListener {
    static COUNT: AtomicU32 = AtomicU32::new(0);
    loop {
        let number = std::process::id().wrapping_add(COUNT.fetch_add(1, Relaxed));
        let at = addr(format!("quic://127.0.0.1:{}", 20_000 + number % 10_000));
        match quic.listen(&at).await {
            Err(Error::InUse { .. }) => (),
            listener => return listener.expect("listening"),
        }
    }
}

/// Starts a server that echoes messages.
pub(crate) async fn echo_server(quic: &Quic, options: &str) -> Server {
    let limits = Limits { max_conns: 10_000, ..Limits::default() };
    serve(listen(quic, options).await, limits, |_, message| std::future::ready(Some(message)))
}

pub(crate) async fn try_dial(quic: &Quic, to: &Addr) -> Result<QuicConn> {
    WAIT.soon(quic.dial(&Target::new(to.clone()))).await
}

pub(crate) async fn dial(quic: &Quic, to: &Addr) -> QuicConn {
    try_dial(quic, to).await.expect("dialling")
}

pub(crate) async fn accept(listener: &mut QuicListener) -> QuicConn {
    WAIT.soon(listener.accept()).await.expect("accepting")
}

/// Opens a conn and sends `hello` over it. Returns both ends.
pub(crate) async fn connect(quic: &Quic, listener: &mut QuicListener) -> (QuicConn, QuicConn) {
    let mut dialled = dial(quic, listener.addr()).await;
    send(&mut dialled.writer, ["hello"]).await;
    let mut accepted = accept(listener).await;
    assert_eq!(recv(&mut accepted.reader, 1).await, ["hello"]);
    (dialled, accepted)
}

pub(crate) async fn send<M: Into<Bytes>>(
    writer: &mut QuicWriter,
    messages: impl IntoIterator<Item = M>,
) {
    let mut batch: Batch = messages.into_iter().collect();
    WAIT.soon(writer.send(&mut batch)).await.expect("sending");
}

/// Returns the next `count` messages.
pub(crate) async fn recv(reader: &mut QuicReader, count: usize) -> Vec<Bytes> {
    let mut arrived = Vec::new();
    while arrived.len() < count {
        WAIT.soon(reader.recv(&mut arrived)).await.expect("receiving");
    }
    arrived
}

/// Returns all messages until the conn ends, and the error that ended it.
pub(crate) async fn recv_to_end(reader: &mut QuicReader) -> (Vec<Bytes>, Error) {
    let mut arrived = Vec::new();
    loop {
        if let Err(end) = WAIT.soon(reader.recv(&mut arrived)).await {
            return (arrived, end);
        }
    }
}

pub(crate) async fn echo(conn: &mut QuicConn, text: &'static str) {
    send(&mut conn.writer, [text]).await;
    assert_eq!(recv(&mut conn.reader, 1).await, [text]);
}

/// Returns the error in `result`, which must be one.
pub(crate) fn error<T: Debug>(result: Result<T>) -> Error {
    result.expect_err("this must fail")
}

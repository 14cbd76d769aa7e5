//! Pairs of connected conns, and the operations that the checks consist of.

use std::{future::Future, pin::pin, time::Duration};

use bytes::Bytes;
use rumormill_transport_api::{
    Addr, AnyConn, AnyListener, AnyReader, AnyTransport, AnyWriter, Batch, Caps, Delivery, Error,
    Listener, Reader, Target, Transport, Writer,
};
use tokio::{task::JoinSet, time::timeout};

use crate::Fixture;

/// Both ends of a conn, and the listener that accepted it.
pub(crate) struct Pair {
    pub(crate) listener: AnyListener,
    pub(crate) dialer: AnyConn,
    pub(crate) accepted: AnyConn,
}

impl Fixture {
    pub(crate) fn caps(&self) -> Caps {
        self.transport.caps()
    }

    pub(crate) fn is_stream(&self) -> bool {
        self.caps().delivery == Delivery::Stream
    }

    pub(crate) async fn listen(&self) -> AnyListener {
        let listener = soon("listening", self.transport.listen(&self.listen)).await;
        listener.unwrap_or_else(|error| panic!("listening at {}: {error:?}", self.listen))
    }

    /// Returns the instance of the transport that dials.
    pub(crate) fn dialling(&self) -> &AnyTransport {
        self.dial_from.as_ref().unwrap_or(&self.transport)
    }

    pub(crate) fn dialer(&self) -> Dialer {
        Dialer { transport: self.dialling().clone(), listen: self.listen.clone() }
    }

    pub(crate) async fn dial(&self, to: &Addr) -> AnyConn {
        soon("dialling", self.dialer().dial(to)).await
    }

    pub(crate) async fn pair(&self) -> Pair {
        let mut listener = self.listen().await;
        let (dialer, accepted) = self.connect(&mut listener).await;
        Pair { listener, dialer, accepted }
    }

    /// Dials and sends the first message, from which some listeners learn of the conn.
    pub(crate) async fn dial_and_send_hello(&self, to: &Addr) -> AnyConn {
        let mut dialer = self.dial(to).await;
        send(&mut dialer.writer, [HELLO]).await;
        dialer
    }

    /// Dials and sends [`HELLO`] in tasks, since a handshake may wait for a call of `accept`.
    pub(crate) fn spawn_dials(&self, count: usize, to: &Addr) -> JoinSet<AnyConn> {
        let mut dials = JoinSet::new();
        for _ in 0..count {
            let dialer = self.dialer();
            let to = to.clone();
            dials.spawn(async move {
                let mut conn = dialer.dial(&to).await;
                send(&mut conn.writer, [HELLO]).await;
                conn
            });
        }
        dials
    }

    /// Opens another conn. On datagrams, copies of [`HELLO`] may still arrive.
    pub(crate) async fn connect(&self, listener: &mut AnyListener) -> (AnyConn, AnyConn) {
        let to = listener.addr().clone();
        if !self.is_stream() {
            return self.connect_by_repeating(listener, &to).await;
        }
        let (dialer, mut accepted) = tokio::join!(self.dial_and_send_hello(&to), accept(listener));
        let hello = recv_some(&mut accepted.reader).await;
        assert_eq!(hello, [HELLO], "the first message was not what was sent");
        (dialer, accepted)
    }

    async fn connect_by_repeating(
        &self,
        listener: &mut AnyListener,
        to: &Addr,
    ) -> (AnyConn, AnyConn) {
        // A handshake may wait for a call of `accept`.
        let mut dialling = pin!(self.dial_and_send_hello(to));
        let mut dialer = tokio::select! {
            biased;
            dialer = &mut dialling => dialer,
            accepted = listener.accept() => {
                let accepted = accepted.expect("accepting");
                return (dialling.await, accepted);
            }
        };
        for _ in 0..MAX_SENDS {
            if let Ok(accepted) = timeout(RESEND_DELAY, listener.accept()).await {
                return (dialer, accepted.expect("accepting"));
            }
            send(&mut dialer.writer, [HELLO]).await;
        }
        panic!("no conn arrived, greeted {MAX_SENDS} times");
    }
}

/// A dialer that can be moved to a task of its own.
pub(crate) struct Dialer {
    transport: AnyTransport,
    listen: Addr,
}

impl Dialer {
    /// Dials from the transport's own socket. If that already has a conn to `to`, dials from the
    /// socket of a new listener, which outlives the listener.
    pub(crate) async fn dial(&self, to: &Addr) -> AnyConn {
        let target = Target::new(to.clone());
        let conn = match self.transport.dial(&target).await {
            Err(Error::Busy { .. }) if self.transport.caps().delivery == Delivery::Datagram => {
                let listener = self
                    .transport
                    .listen(&self.listen)
                    .await
                    .expect("listening to dial from there");
                let target = Target { from: Some(listener.addr().clone()), ..target };
                self.transport.dial(&target).await
            }
            conn => conn,
        };
        conn.unwrap_or_else(|error| panic!("dialling {to}: {error:?}"))
    }
}

pub(crate) async fn accept(listener: &mut AnyListener) -> AnyConn {
    soon("accepting", listener.accept()).await.expect("accepting")
}

/// Awaits a future, and panics after a timeout.
pub(crate) async fn soon<T>(doing: &str, future: impl Future<Output = T>) -> T {
    match timeout(STEP_TIMEOUT, future).await {
        Ok(value) => value,
        Err(_) => panic!("{doing} took longer than {STEP_TIMEOUT:?}"),
    }
}

/// Lets other tasks run for a moment, to check that something does *not* happen.
#[expect(clippy::disallowed_methods, reason = "the kit is a driver")]
pub(crate) async fn pause(span: Duration) {
    tokio::time::sleep(span).await;
}

/// Waits until `condition` holds.
pub(crate) async fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let holds = async {
        while !condition() {
            pause(Duration::from_millis(5)).await;
        }
    };
    soon(what, holds).await;
}

/// Sends messages in one batch.
pub(crate) async fn send<M: Into<Bytes>>(
    writer: &mut AnyWriter,
    messages: impl IntoIterator<Item = M>,
) {
    let mut batch: Batch = messages.into_iter().collect();
    let sent = soon("sending", writer.send(&mut batch)).await;
    sent.unwrap_or_else(|error| panic!("sending: {error:?}"));
    assert!(batch.is_empty(), "send left messages in the batch");
}

/// Returns the messages of the next `recv`.
pub(crate) async fn recv_some(reader: &mut AnyReader) -> Vec<Bytes> {
    let mut into = Vec::new();
    let received = soon("receiving", reader.recv(&mut into)).await;
    received.unwrap_or_else(|error| panic!("receiving: {error:?}"));
    assert!(!into.is_empty(), "recv returned without a message");
    into
}

/// Returns the next `count` messages of a stream.
pub(crate) async fn recv_count(reader: &mut AnyReader, count: usize) -> Vec<Bytes> {
    let mut all = Vec::with_capacity(count);
    while all.len() < count {
        all.extend(recv_some(reader).await);
    }
    assert!(all.len() == count, "{} messages arrived of {count} sent", all.len());
    all
}

/// Returns all messages until the conn ends, and the error at the end.
pub(crate) async fn recv_to_end(reader: &mut AnyReader) -> (Vec<Bytes>, Error) {
    let mut all = Vec::new();
    loop {
        if let Err(end) = soon("waiting for the end", reader.recv(&mut all)).await {
            return (all, end);
        }
    }
}

/// Sends `messages` until each of them has arrived: once on a stream, and at least once on
/// datagrams, which may be lost, duplicated and reordered. No other message may arrive.
pub(crate) async fn exchange(
    delivery: Delivery,
    writer: &mut AnyWriter,
    reader: &mut AnyReader,
    messages: &[Bytes],
) {
    match delivery {
        Delivery::Stream => {
            let sending = send(writer, messages.iter().cloned());
            let ((), arrived) = tokio::join!(sending, recv_count(reader, messages.len()));
            assert!(arrived == messages, "{}", difference(&arrived, messages));
        }
        Delivery::Datagram => {
            for message in messages {
                resend_until_it_arrives(writer, reader, message, messages).await;
            }
        }
    }
}

/// Sends the last of `messages` as [`exchange`] does. On datagrams, copies of the earlier ones may
/// still arrive.
pub(crate) async fn exchange_last(
    delivery: Delivery,
    writer: &mut AnyWriter,
    reader: &mut AnyReader,
    messages: &[Bytes],
) {
    let Some((last, _)) = messages.split_last() else { return };
    match delivery {
        Delivery::Stream => exchange(delivery, writer, reader, std::slice::from_ref(last)).await,
        Delivery::Datagram => resend_until_it_arrives(writer, reader, last, messages).await,
    }
}

async fn resend_until_it_arrives(
    writer: &mut AnyWriter,
    reader: &mut AnyReader,
    message: &Bytes,
    sent: &[Bytes],
) {
    for attempt in 0..MAX_SENDS {
        // Ever later, since a busy machine delivers late, and more messages would keep it busy.
        let resend_delay = RESEND_DELAY * (1 + attempt as u32);
        let arrived = send_and_recv(writer, reader, message, resend_delay).await;
        let unexpected = arrived.iter().find(|got| *got != HELLO && !sent.contains(got));
        let len = unexpected.map_or(0, Bytes::len);
        assert!(unexpected.is_none(), "a message of {len} bytes arrived that was never sent");
        if arrived.contains(message) {
            return;
        }
    }
    panic!("a message of {} bytes never arrived, sent {MAX_SENDS} times", message.len());
}

/// Sends `message`, and receives until none has arrived for `resend_delay`.
async fn send_and_recv(
    writer: &mut AnyWriter,
    reader: &mut AnyReader,
    message: &Bytes,
    resend_delay: Duration,
) -> Vec<Bytes> {
    let mut arrived = Vec::new();
    let mut is_sent = false;
    let mut sending = pin!(send(writer, [message.clone()]));
    while !(is_sent && arrived.contains(message)) {
        tokio::select! {
            biased;
            () = &mut sending, if !is_sent => is_sent = true,
            received = timeout(resend_delay, reader.recv(&mut arrived)) => match received {
                Ok(received) => received.unwrap_or_else(|error| panic!("receiving: {error:?}")),
                Err(_) if is_sent => break,
                Err(_) => (),
            },
        }
    }
    arrived
}

/// Describes the first difference between two lists of messages, shortened.
pub(crate) fn difference(arrived: &[Bytes], sent: &[Bytes]) -> String {
    let at = arrived.iter().zip(sent).take_while(|(a, b)| a == b).count();
    let show = |list: &[Bytes]| {
        list.get(at).map(|m| format!("{} bytes {:?}", m.len(), m.slice(..m.len().min(16))))
    };
    format!(
        "{} messages arrived of {}; number {at} was {:?} instead of {:?}",
        arrived.len(),
        sent.len(),
        show(arrived),
        show(sent)
    )
}

/// Creates a message of `len` bytes that begins with its number, if it is long enough, and differs
/// from others.
pub(crate) fn message(number: u64, len: usize) -> Bytes {
    const PERIOD: usize = 256;
    let byte = |i: usize| (i as u8).wrapping_mul(31).wrapping_add(number as u8);
    // Copying is fast in an unoptimised build, too.
    let filler = Vec::from_iter((0..len.min(PERIOD)).map(byte)).repeat(len.div_ceil(PERIOD));
    let mut message = [&number.to_be_bytes(), &filler[..]].concat();
    message.truncate(len);
    message.into()
}

/// Polls `future` once and drops it. Returns its output if it was ready.
pub(crate) async fn poll_once<T>(future: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        value = future => Some(value),
        () = std::future::ready(()) => None,
    }
}

/// Whether an error means the end of a conn.
pub(crate) fn is_end(error: &Error) -> bool {
    matches!(error, Error::Closed | Error::Cut { .. })
}

/// Sends small messages until the writer reports the end of the conn.
pub(crate) async fn send_until_error(writer: &mut AnyWriter) -> Error {
    let sending = async {
        loop {
            let mut batch: Batch = [HELLO].into_iter().collect();
            if let Err(error) = writer.send(&mut batch).await {
                return error;
            }
            pause(Duration::from_millis(1)).await;
        }
    };
    soon("noticing that the peer is gone", sending).await
}

/// The first message of a dialer.
pub(crate) const HELLO: &[u8] = b"hello";
/// The timeout of each step that a transport does by itself. Tests for Windows run under wine, which
/// passes every packet through one slow process.
const STEP_TIMEOUT: Duration = Duration::from_secs(if cfg!(windows) { 120 } else { 20 });
/// How long to wait for a datagram before it is sent again.
const RESEND_DELAY: Duration = Duration::from_millis(20);
/// How often a datagram is sent at most. If one in two is lost, the probability that all are lost
/// is 2⁻¹⁰⁰.
const MAX_SENDS: usize = 100;

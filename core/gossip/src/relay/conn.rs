//! Carries the streams of a conn that another member relays.

use std::{io, time::Duration};

use bytes::{BufMut, BytesMut};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream},
    time::{Instant, sleep_until},
};

use crate::relay::{
    any_conn::Streams,
    carried::MIN_BYTES_PER_SECOND,
    inner::RelayedConn,
    message::{Body, MAX_DATA},
    rate_limit::RateLimit,
    window::{ReceiveWindow, SendWindow},
};

/// The state of both streams of a conn.
struct StreamState {
    sent: SendWindow,
    received: ReceiveWindow,
    base_rate: RateLimit,
    /// What the relay has said in the latest ack.
    has_headroom: bool,
    /// When the endpoint has ended its stream.
    ended: Option<Instant>,
    /// The room for the next bytes of the endpoint. It grows while the conn is busy, so that an idle
    /// one holds next to nothing.
    read_len: usize,
}

impl RelayedConn {
    /// Carries the streams of the endpoint until both have ended, or the conn is closed.
    pub(super) async fn run(mut self, streams: Streams) {
        let Streams { mut outgoing, incoming } = streams;
        let mut incoming = Some(incoming);
        let mut buffer = BytesMut::new();
        let mut state = StreamState::new(Instant::now());
        while !self.is_closed && !state.is_finished(Instant::now()) {
            let now = Instant::now();
            let room = state.room(now);
            let has_ready = !state.received.ready().is_empty();
            buffer.reserve(room.min(state.read_len));
            let mut free = (&mut buffer).limit(room);
            // Cancel-safe: reading and writing happen in the poll that returns.
            tokio::select! {
                biased;
                arrived = self.arrived.recv() => match arrived {
                    Some(body) => self.handle(body, &mut state),
                    None => return,
                },
                written = write(&mut incoming, state.received.ready()), if has_ready => {
                    let count = written.unwrap_or_else(|_| {
                        incoming = None;
                        0
                    });
                    state.received.take(count, Instant::now());
                }
                read = outgoing.read_buf(&mut free), if room > 0 => match read {
                    Ok(count) if count > 0 => {
                        self.send(state.send(&mut buffer));
                    }
                    _ => self.send(state.end()),
                },
                () = sleep_until(state.next_wake(now)) => (),
            }
            if state.received.is_finished() {
                incoming = None;
            }
            state.due(Instant::now()).into_iter().flatten().for_each(|body| self.send(body));
        }
    }

    fn handle(&mut self, body: Body, state: &mut StreamState) {
        let now = Instant::now();
        match body {
            Body::Data { offset, bytes } => state.received.receive(offset, &bytes, now),
            Body::End { offset } => state.received.receive_end(offset, now),
            Body::Ack { received, taken, has_headroom } => {
                state.has_headroom = has_headroom;
                let lost = state.sent.on_ack(received, taken, now);
                lost.into_iter().for_each(|body| self.send(body));
            }
            Body::Close(_) => self.is_closed = true,
            Body::Open | Body::Accept | Body::Unknown(_) => (),
        }
    }
}

impl StreamState {
    fn new(now: Instant) -> Self {
        Self {
            sent: SendWindow::new(now),
            received: ReceiveWindow::default(),
            base_rate: RateLimit::new(BASE_BYTES_PER_SECOND, MAX_BURST, now),
            has_headroom: false,
            ended: None,
            read_len: MIN_READ,
        }
    }

    /// Returns how many bytes may be read from the endpoint now.
    fn room(&self, now: Instant) -> usize {
        // Beyond the base rate, a conn takes only what the relay and the links can spare.
        let has_spare = self.has_headroom && self.sent.has_spare_room();
        let may_send = self.ended.is_none() && (has_spare || self.base_rate.is_ready(now));
        if may_send { self.sent.room().min(MAX_DATA) } else { 0 }
    }

    fn send(&mut self, buffer: &mut BytesMut) -> Body {
        let bytes = buffer.split().freeze();
        let now = Instant::now();
        let is_busy = bytes.len() >= self.read_len.min(self.sent.room());
        self.read_len = if is_busy { MAX_DATA } else { MIN_READ };
        self.base_rate.try_take(bytes.len(), now);
        self.sent.send(bytes, now)
    }

    fn end(&mut self) -> Body {
        let now = Instant::now();
        self.ended = Some(now);
        self.sent.end(now)
    }

    /// Whether both sides have taken everything, or the other one gives no sign of life.
    fn is_finished(&self, now: Instant) -> bool {
        let Some(ended) = self.ended else { return self.sent.is_silent(now) };
        let is_done = self.sent.is_settled() && self.received.is_finished();
        is_done || ended + LINGER_TIMEOUT <= now
    }

    /// Returns when there is something to do even if nothing happens.
    fn next_wake(&self, now: Instant) -> Instant {
        let linger = self.ended.map(|ended| ended + LINGER_TIMEOUT);
        let is_paused = self.ended.is_none() && !self.base_rate.is_ready(now);
        let paused = is_paused.then(|| self.base_rate.ready_at(now));
        let due = [self.received.ack_at(), self.sent.timeout_at(), linger, paused];
        due.into_iter().flatten().min().unwrap_or(now + MAX_SLEEP)
    }

    /// Returns the messages that are due.
    fn due(&mut self, now: Instant) -> [Option<Body>; 2] {
        let is_due = |at: Option<Instant>| at.is_some_and(|at| at <= now);
        let ack = is_due(self.received.ack_at()).then(|| self.received.ack());
        let again = is_due(self.sent.timeout_at()).then(|| self.sent.on_timeout(now));
        [ack, again]
    }
}

/// Writes some of the bytes. If the endpoint receives no more, they are dropped.
async fn write(stream: &mut Option<DuplexStream>, bytes: &[u8]) -> io::Result<usize> {
    match stream {
        Some(stream) => stream.write(bytes).await,
        None => Ok(bytes.len()),
    }
}

/// The bytes per second that a member may always send over a relayed conn. The limit of a relay also
/// counts acks and what is sent again.
const BASE_BYTES_PER_SECOND: usize = MIN_BYTES_PER_SECOND / 4 * 3;
const MAX_BURST: Duration = Duration::from_millis(100);
/// How long the other end may go on after the endpoint has ended its stream.
const LINGER_TIMEOUT: Duration = Duration::from_secs(20);
const MAX_SLEEP: Duration = Duration::from_secs(3600);
/// The room for the next bytes of the endpoint while the conn is not busy.
const MIN_READ: usize = 2 << 10;

//! The half of a conn that receives.

use std::{
    any::Any,
    future::poll_fn,
    io,
    mem::{self, MaybeUninit},
    pin::{Pin, pin},
    task::{Context, Poll, ready},
    time::Duration,
};

use rumormill_primitives::buffer_pool;
use rumormill_transport_api::{
    Error, EventLoop, Framing, MAX_RECV, Reader, Result,
    bytes::{Buf, BufMut, Bytes, BytesMut},
    excerpt,
};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf},
    runtime::Handle,
};
use tungstenite::protocol::frame::coding::CloseCode;

use crate::{
    frame::{Header, Kind, MAX_HEADER, Role, Violation, apply_mask},
    keep_alive::{KeepAlive, UnreadInput},
    output::{Half, SharedOutput},
};

/// The [`Reader`] of a WebSocket conn over the halves `R` and `W` of a stream. It replies to pings
/// and to the peer's close, so keep a call of `recv` pending.
#[derive(Debug)]
pub struct WsReader<R, W> {
    /// `None` only while the reader is dropped.
    stream: Option<R>,
    /// Wraps the stream in [`UnreadInput`]. `drop` cannot, since it lacks the bounds.
    leave_unread: fn(R) -> Box<dyn Any + Send>,
    keep_alive: Option<KeepAlive>,
    output: SharedOutput<W>,
    role: Role,
    framing: Framing,
    buffer: BytesMut,
    /// The frames so far of a message that consists of several.
    fragments: Option<BytesMut>,
    /// Whether the last read returned many small messages, so that the next one gets a whole buffer
    /// at once.
    is_busy: bool,
    /// Whether a control frame may wait in the output.
    owes_control: bool,
    finished: bool,
    event_loop: Option<EventLoop>,
}

/// The end of the messages that have arrived.
enum Stop {
    /// The peer has sent its close frame, with which the reader ends.
    Closed(Box<Error>),
    /// The next frame lacks at least so many bytes.
    Missing(usize),
}

impl<R, W> WsReader<R, W> {
    /// Creates a reader. `buffer` has the bytes that arrived together with the handshake.
    pub(crate) fn new(
        stream: R,
        output: SharedOutput<W>,
        role: Role,
        framing: Framing,
        buffer: BytesMut,
    ) -> Self
    where
        R: AsyncRead + Unpin + Send + 'static,
    {
        Self {
            stream: Some(stream),
            leave_unread: |stream| Box::new(UnreadInput(stream)),
            keep_alive: None,
            output,
            role,
            framing,
            buffer,
            fragments: None,
            is_busy: false,
            owes_control: false,
            finished: false,
            event_loop: None,
        }
    }

    pub(crate) fn in_event_loop(mut self, event_loop: Option<EventLoop>) -> Self {
        self.event_loop = event_loop;
        self
    }

    pub(crate) fn with_pings(mut self, interval: Option<Duration>) -> Self {
        self.keep_alive = interval.map(KeepAlive::new);
        self
    }

    /// Moves complete messages from the buffer to `into`, at most [`MAX_RECV`]. If there are any, a
    /// close frame behind them is left for the next call.
    fn split(&mut self, into: &mut Vec<Bytes>) -> std::result::Result<Stop, Violation> {
        let before = into.len();
        while into.len() - before < MAX_RECV {
            let Some(header) = Header::parse(&self.buffer, self.role)? else {
                return Ok(Stop::Missing(1));
            };
            self.check(&header)?;
            let missing = (header.header_len + header.len).saturating_sub(self.buffer.len());
            if missing > 0 {
                return Ok(Stop::Missing(missing));
            }
            if header.kind == Kind::Close && before < into.len() {
                break;
            }
            self.buffer.advance(header.header_len);
            let mut payload = self.buffer.split_to(header.len);
            if let Some(mask) = header.mask {
                apply_mask(&mut payload, mask, 0);
            }
            match header.kind {
                Kind::Binary if header.is_final => into.push(payload.freeze()),
                Kind::Binary | Kind::Continuation => into.extend(self.join(payload, &header)),
                Kind::Close => return Ok(Stop::Closed(end_of(&payload)?.into())),
                Kind::Ping => {
                    self.output.lock().encoder.push_pong(Bytes::copy_from_slice(&payload));
                    self.owes_control = true;
                }
                Kind::Pong => (),
            }
        }
        Ok(Stop::Missing(0))
    }

    /// Checks a header against the limit and the frames before it, as soon as it has arrived.
    fn check(&self, header: &Header) -> std::result::Result<(), Violation> {
        let before = self.fragments.as_ref().map_or(0, BytesMut::len);
        let max = self.framing.max_message;
        match (header.kind, &self.fragments) {
            (Kind::Binary, Some(_)) => {
                Err(Violation::protocol("a message ends before the next one begins"))
            }
            (Kind::Continuation, None) => Err(Violation::protocol("a message begins as binary")),
            (Kind::Binary | Kind::Continuation, _) if max < before.saturating_add(header.len) => {
                Err(Violation::too_large(before.saturating_add(header.len), max))
            }
            _ => Ok(()),
        }
    }

    /// Adds a frame to a message of several, and returns the message if it is complete.
    fn join(&mut self, payload: BytesMut, header: &Header) -> Option<Bytes> {
        let fragments = self.fragments.get_or_insert_default();
        fragments.extend_from_slice(&payload);
        if header.is_final { self.fragments.take().map(BytesMut::freeze) } else { None }
    }

    /// Reserves room for the next read, unless there is enough.
    ///
    /// The buffer grows as bytes arrive, at most to twice its content, and never because of a
    /// header alone.
    fn make_room(&mut self, missing: usize) {
        let len = self.buffer.len();
        let capacity = self.framing.buffer.get();
        let room = self.buffer.capacity() - len;
        if room < MIN_SPARE_CAPACITY || (room < missing && len < MIN_SPARE_CAPACITY) {
            let needed = (len + missing + MAX_HEADER).clamp(capacity, 2 * len.max(capacity));
            self.buffer.reserve(needed - len);
        }
    }
}

impl<R: AsyncRead + Unpin, W: AsyncWrite + Unpin> WsReader<R, W> {
    fn poll_recv(&mut self, cx: &mut Context<'_>, into: &mut Vec<Bytes>) -> Poll<Result<()>> {
        let before = into.len();
        loop {
            let stop = match self.split(into) {
                Ok(stop) => stop,
                Err(violation) => {
                    self.output.lock().fail(&violation);
                    self.try_write_control(cx);
                    return Err(violation.error).into();
                }
            };
            if self.owes_control {
                self.try_write_control(cx);
            }
            match stop {
                _ if before < into.len() => return Ok(()).into(),
                Stop::Closed(end) => {
                    self.output.lock().end();
                    self.try_write_control(cx);
                    self.output.lock().try_shutdown(cx);
                    return Err(*end).into();
                }
                Stop::Missing(missing) => {
                    // Cancel-safe: bytes land in `self.buffer` or nowhere.
                    let filled = self.poll_fill(cx, missing);
                    self.keep_alive(cx, filled.is_ready());
                    if ready!(filled)? == 0 {
                        let source = Some(io::ErrorKind::UnexpectedEof.into());
                        return Err(Error::Cut { source }).into();
                    }
                }
            }
        }
    }

    /// Notes input, or else sends a ping if one is due.
    fn keep_alive(&mut self, cx: &mut Context<'_>, has_input: bool) {
        let Some(keep_alive) = &mut self.keep_alive else { return };
        if has_input {
            keep_alive.on_input();
        } else if keep_alive.is_due(cx) {
            self.output.lock().encoder.push_ping();
            self.try_write_control(cx);
        }
    }

    /// Writes what the output has, as far as the stream takes it now. A failure is the writer's: this
    /// half learns from its own reads that the conn has ended.
    fn try_write_control(&mut self, cx: &mut Context<'_>) {
        self.owes_control = self.output.lock().poll_flush(Half::Reader, cx).is_pending();
    }

    fn poll_fill(&mut self, cx: &mut Context<'_>, missing: usize) -> Poll<io::Result<usize>> {
        if self.buffer.capacity() == 0 && !self.is_busy {
            return self.poll_first(cx);
        }
        if self.buffer.capacity() == 0 {
            self.buffer = buffer_pool::take_read();
        }
        self.make_room(missing);
        // Long messages are read up to the next header and no further: additional data would have
        // to be moved when the buffer grows.
        let is_long = MIN_SPARE_CAPACITY < missing;
        let limit = if is_long { missing + MAX_HEADER } else { usize::MAX };
        let mut room = (&mut self.buffer).limit(limit);
        let filled = pin!(stream(&mut self.stream).read_buf(&mut room)).poll(cx);
        match &filled {
            Poll::Ready(Ok(read)) => self.is_busy = !is_long && SCRATCH_LEN <= *read,
            Poll::Ready(Err(_)) => (),
            Poll::Pending if self.buffer.is_empty() => {
                buffer_pool::keep_read(mem::take(&mut self.buffer), self.framing.buffer.get());
            }
            Poll::Pending => (),
        }
        filled
    }

    /// Reads into a buffer on the stack while the conn is idle, so that idle conns hold no buffer.
    fn poll_first(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let mut scratch = [MaybeUninit::<u8>::uninit(); SCRATCH_LEN];
        let mut scratch = ReadBuf::uninit(&mut scratch);
        ready!(Pin::new(stream(&mut self.stream)).poll_read(cx, &mut scratch))?;
        let arrived = scratch.filled();
        self.is_busy = arrived.len() == SCRATCH_LEN;
        if self.is_busy {
            self.buffer.reserve(self.framing.buffer.get().max(SCRATCH_LEN));
        }
        self.buffer.extend_from_slice(arrived);
        Poll::Ready(Ok(arrived.len()))
    }
}

impl<R, W> Reader for WsReader<R, W>
where
    R: AsyncRead + Unpin + Send + 'static,
    W: AsyncWrite + Unpin + Send + 'static,
{
    // The stream keeps the waker.
    const WAKES_AFTER_DROP: bool = true;

    async fn recv(&mut self, into: &mut Vec<Bytes>) -> Result<()> {
        if self.finished {
            return Err(Error::Closed);
        }
        let result = poll_fn(|cx| self.poll_recv(cx, into)).await;
        if result.is_err() {
            self.finished = true;
            self.buffer = BytesMut::new();
            self.fragments = None;
        }
        result
    }

    fn runtime(&self) -> Option<&Handle> {
        self.event_loop.as_ref().map(EventLoop::runtime)
    }
}

impl<R, W> Drop for WsReader<R, W> {
    fn drop(&mut self) {
        self.output.lock().unread_input = self.stream.take().map(self.leave_unread);
    }
}

fn stream<R>(stream: &mut Option<R>) -> &mut R {
    stream.as_mut().expect("invariant: only `drop` takes the stream")
}

/// Returns the error with which a reader ends: [`Error::Closed`] after a normal end, and else
/// [`Error::Cut`] with the code and the reason of the close frame (RFC 6455, sections 5.5.1 and 7.4).
fn end_of(payload: &[u8]) -> std::result::Result<Error, Violation> {
    let (code, reason) = match payload.split_first_chunk() {
        Some((code, reason)) => (u16::from_be_bytes(*code), reason),
        None if payload.is_empty() => return Ok(Error::Closed),
        None => return Err(Violation::protocol("a close code has two bytes")),
    };
    let meaning = match code {
        // Browsers send 1001 when their page is closed.
        1000 | 1001 => None,
        1002 => Some("it has found an error in the protocol"),
        1003 | 1007 => Some("it does not accept such a message"),
        1008 => Some("its policy forbids the connection"),
        1009 => Some("a message is too long for it; raise its max_message"),
        1010 => Some("it needs an extension"),
        1011 => Some("it has an internal error"),
        1012..=1014 => Some("it is not available at the moment"),
        3000..=4999 => Some("its application has ended the connection"),
        _ => return Err(Violation::protocol("a close code is one that may be sent")),
    };
    let Ok(reason) = str::from_utf8(reason) else {
        let error = Error::protocol("the reason in a close frame is UTF-8");
        return Err(Violation { code: CloseCode::Invalid, error });
    };
    let Some(meaning) = meaning else { return Ok(Error::Closed) };
    let reason =
        if reason.is_empty() { String::new() } else { format!(" ('{}')", excerpt(reason)) };
    let problem = format!("the peer closed it with code {code}: {meaning}{reason}");
    Ok(Error::Cut { source: Some(io::Error::new(io::ErrorKind::ConnectionAborted, problem)) })
}

/// Below this capacity, reading into the same buffer costs more system calls than a new buffer
/// costs.
const MIN_SPARE_CAPACITY: usize = 4 << 10;
/// The length of the stack buffer of idle conns.
const SCRATCH_LEN: usize = 4 << 10;

#[cfg(test)]
mod tests {
    use rumormill_transport_api::with_causes;

    use super::*;

    fn end(code: u16, reason: &[u8]) -> std::result::Result<Error, CloseCode> {
        end_of(&[&code.to_be_bytes()[..], reason].concat()).map_err(|violation| violation.code)
    }

    #[test]
    fn only_normal_codes_are_a_clean_end() {
        assert!(matches!(end_of(b""), Ok(Error::Closed)));
        assert!([1000, 1001].iter().all(|code| matches!(end(*code, b"bye"), Ok(Error::Closed))));
        for code in [1002, 1009, 1011, 1014, 3000, 4999] {
            let text = with_causes(&end(code, b"a\nb").unwrap());
            assert!(
                text.contains(&format!("code {code}")) && text.ends_with(r"('a\nb')"),
                "{text}"
            );
        }
    }

    #[test]
    fn malformed_frames_are_violations() {
        assert!(end_of(&[3]).is_err());
        for code in [0, 999, 1004, 1005, 1006, 1015, 2999, 5000] {
            assert_eq!(end(code, b"").unwrap_err(), CloseCode::Protocol, "{code}");
        }
        assert_eq!(end(1000, b"\xff").unwrap_err(), CloseCode::Invalid);
    }
}

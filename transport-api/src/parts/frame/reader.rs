//! The reader of framed byte streams.
//!
//! An idle connection holds no buffer: the first read after a pause goes to the stack, and only a
//! connection that fills this gets one. A long message is read up to its end and the next header,
//! so nothing has to be moved afterwards. The buffer grows to at most twice what has arrived of this
//! message, or of an earlier one.

use std::{
    future::{Future, poll_fn},
    io,
    mem::{self, MaybeUninit},
    pin::{Pin, pin},
    task::{Context, Poll, ready},
};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use rumormill_primitives::{buffer_pool, long_buffers};
use tokio::{
    io::{AsyncRead, AsyncReadExt, ReadBuf},
    runtime::Handle,
};

use super::{FrameLimits, Framing, HEADER_LEN};
use crate::{Error, EventLoop, MAX_RECV, Reader, ReceivedBatch, Result, received::Run};

/// The [`Reader`] of a framed byte stream.
///
/// A clean end of the stream between two messages is [`Error::Closed`], and one inside a message is
/// [`Error::Cut`].
#[derive(Debug)]
pub struct FrameReader<R> {
    stream: R,
    limits: FrameLimits,
    buffer: BytesMut,
    /// Whether the last read returned many small messages, so that the next one gets a whole buffer
    /// at once.
    is_busy: bool,
    /// The length of the longest message that has arrived.
    longest: usize,
    finished: bool,
    event_loop: Option<EventLoop>,
}

impl<R> FrameReader<R> {
    /// Creates a reader of messages from `stream`.
    pub fn new(stream: R, framing: Framing) -> Self {
        Self {
            stream,
            limits: framing.into(),
            buffer: BytesMut::new(),
            is_busy: false,
            longest: 0,
            finished: false,
            event_loop: None,
        }
    }

    /// Notes in which loop the stream is registered, and keeps that loop running.
    #[must_use]
    pub fn in_event_loop(self, event_loop: Option<EventLoop>) -> Self {
        Self { event_loop, ..self }
    }

    /// Returns the first bytes of the message that was [`TooLarge`](Error::TooLarge), at most 512 with its
    /// header. They may be no message at all but text, which an error can quote.
    pub fn refused(&self) -> &[u8] {
        if self.finished { &self.buffer } else { &[] }
    }

    /// Moves complete messages from the buffer to `into`, and returns their number.
    fn split(&mut self, into: &mut Vec<Bytes>) -> Result<usize> {
        for count in 0..MAX_RECV {
            match self.missing()? {
                0 => {
                    let len = self.buffer.get_u32() as usize;
                    into.push(self.split_message(len));
                }
                _ => return Ok(count),
            }
        }
        Ok(MAX_RECV)
    }

    /// Removes the next message, which is complete, from the buffer.
    fn split_message(&mut self, len: usize) -> Bytes {
        self.longest = self.longest.max(len);
        let behind = self.buffer.len() - len;
        if len < LONG_MESSAGE || MIN_SPARE_CAPACITY < behind {
            return self.split_to(len);
        }
        // It gets the buffer for itself, so that its receiver can decrypt it in place.
        let rest = BytesMut::from(&self.buffer[len..]);
        let mut message = mem::replace(&mut self.buffer, rest);
        message.truncate(len);
        message.freeze()
    }

    /// Removes the next bytes from the buffer. What is behind them may be used for the next read. If
    /// that is nothing, they take the buffer along, which costs less than to share it.
    fn split_to(&mut self, len: usize) -> Bytes {
        if len == self.buffer.capacity() {
            mem::take(&mut self.buffer).freeze()
        } else {
            self.buffer.split_to(len).freeze()
        }
    }

    /// Moves complete messages from the buffer to `into` in one block, and returns their number.
    fn split_block(&mut self, into: &mut ReceivedBatch) -> Result<usize> {
        let runs = into.begin_block();
        let mut run_count = 0;
        let mut count = 0;
        let mut end = 0;
        while count < MAX_RECV
            && let Some(run) = next_run(&self.buffer[end..], MAX_RECV - count)
            && run.len <= self.limits.max_message()
        {
            runs.push(Run { start: end + HEADER_LEN, ..run });
            end += run.count * run.stride;
            count += run.count;
            run_count += 1;
        }
        if count == 0 {
            // A message beyond the limit is an error only now, when there is no other before it.
            self.missing()?;
        } else {
            into.end_block(self.split_to(end), run_count, count);
        }
        Ok(count)
    }

    /// Returns how many bytes the next message still lacks, as far as its header has arrived.
    fn missing(&self) -> Result<usize> {
        let Some(header) = self.buffer.first_chunk::<HEADER_LEN>() else {
            return Ok(HEADER_LEN - self.buffer.len());
        };
        let len = u32::from_be_bytes(*header) as usize;
        let max = self.limits.max_message();
        if len <= max {
            Ok((HEADER_LEN + len).saturating_sub(self.buffer.len()))
        } else {
            Err(Error::TooLarge { len, max })
        }
    }

    /// Returns the error for an end of the stream at this point.
    fn eof_error(&self) -> Error {
        if self.buffer.is_empty() {
            Error::Closed
        } else {
            Error::Cut { source: Some(io::ErrorKind::UnexpectedEof.into()) }
        }
    }

    /// Reserves room for the next read, unless there is enough.
    ///
    /// The buffer grows as bytes arrive, at most to twice its content. A header alone is believed only
    /// up to the length of a message that has arrived before.
    fn make_room(&mut self, missing: usize) {
        let len = self.buffer.len();
        let capacity = self.limits.buffer();
        // If no message refers to the buffer, its beginning is free again.
        let whole = capacity.saturating_sub(len).max(missing);
        if len < MIN_SPARE_CAPACITY && whole <= capacity && self.buffer.try_reclaim(whole) {
            return;
        }
        let room = self.buffer.capacity() - len;
        if room < missing
            && (capacity..=self.longest + MIN_SPARE_CAPACITY).contains(&(len + missing))
        {
            let mut long = long_buffers::take(len + missing + HEADER_LEN + MIN_SPARE_CAPACITY);
            long.extend_from_slice(&self.buffer);
            let mut short = mem::replace(&mut self.buffer, Bytes::from(long).into());
            short.clear();
            buffer_pool::keep_read(short, capacity);
        } else if room < MIN_SPARE_CAPACITY || (room < missing && len < MIN_SPARE_CAPACITY) {
            let needed = (len + missing + HEADER_LEN).clamp(capacity, 2 * len.max(capacity));
            self.reserve(needed);
        }
    }

    /// Makes room for `total` bytes. A long message takes its buffer along, which comes back through the pool.
    fn reserve(&mut self, total: usize) {
        if !self.buffer.try_reclaim(total - self.buffer.len()) {
            let mut longer = long_buffers::take(total);
            longer.extend_from_slice(&self.buffer);
            self.buffer = Bytes::from(longer).into();
        }
    }
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    /// Waits until `split` has taken messages from the buffer, or fails.
    async fn recv_by(&mut self, split: impl FnMut(&mut Self) -> Result<usize>) -> Result<()> {
        if self.finished {
            return Err(Error::Closed);
        }
        let result = self.recv_or_end(split).await;
        if let Err(error) = &result {
            self.finished = true;
            let is_refused = matches!(error, Error::TooLarge { .. });
            let kept = if is_refused { self.buffer.len().min(MAX_REFUSED) } else { 0 };
            self.buffer = self.buffer[..kept].into();
        }
        result
    }

    async fn recv_or_end(
        &mut self,
        mut split: impl FnMut(&mut Self) -> Result<usize>,
    ) -> Result<()> {
        while split(self)? == 0 {
            // Cancel-safe: bytes land in `self.buffer` or nowhere.
            if poll_fn(|cx| self.poll_fill(cx)).await? == 0 {
                return Err(self.eof_error());
            }
        }
        Ok(())
    }

    fn poll_fill(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        if self.buffer.capacity() == 0 && !self.is_busy {
            return self.poll_first(cx);
        }
        if self.buffer.capacity() == 0 {
            self.buffer = buffer_pool::take_read();
        }
        let missing = self.missing().unwrap_or(0);
        self.make_room(missing);
        // Long messages are read up to the next header and no further: additional data would have
        // to be moved when the buffer grows.
        let is_long = MIN_SPARE_CAPACITY < missing;
        let limit = if is_long { missing + HEADER_LEN } else { usize::MAX };
        let mut room = (&mut self.buffer).limit(limit);
        let filled = pin!(self.stream.read_buf(&mut room)).poll(cx);
        match &filled {
            Poll::Ready(Ok(read)) => self.is_busy = !is_long && SCRATCH_LEN <= *read,
            Poll::Ready(Err(_)) => (),
            Poll::Pending if self.buffer.is_empty() => {
                buffer_pool::keep_read(mem::take(&mut self.buffer), self.limits.buffer());
            }
            Poll::Pending => (),
        }
        filled
    }

    /// Reads into a buffer on the stack while the conn is idle, so that idle conns hold no buffer.
    fn poll_first(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let mut scratch = [MaybeUninit::<u8>::uninit(); SCRATCH_LEN];
        let mut scratch = ReadBuf::uninit(&mut scratch);
        ready!(Pin::new(&mut self.stream).poll_read(cx, &mut scratch))?;
        let arrived = scratch.filled();
        self.is_busy = arrived.len() == SCRATCH_LEN;
        if self.is_busy {
            self.buffer = buffer_pool::take_read();
            self.reserve(self.limits.buffer().max(SCRATCH_LEN));
        }
        self.buffer.extend_from_slice(arrived);
        Poll::Ready(Ok(arrived.len()))
    }
}

impl<R: AsyncRead + Unpin + Send + 'static> Reader for FrameReader<R> {
    // The stream keeps the waker.
    const WAKES_AFTER_DROP: bool = true;

    async fn recv(&mut self, into: &mut Vec<Bytes>) -> Result<()> {
        self.recv_by(|reader| reader.split(into)).await
    }

    async fn recv_batch(&mut self, into: &mut ReceivedBatch) -> Result<()> {
        self.recv_by(|reader| reader.split_block(into)).await
    }

    fn runtime(&self) -> Option<&Handle> {
        self.event_loop.as_ref().map(EventLoop::runtime)
    }
}

/// Returns the first messages of `bytes` that have the same length, if one is complete.
///
/// Where the next header is depends on the length in the one before, and a processor has to wait for
/// that. Within a run it can go ahead, because there the length is known.
fn next_run(bytes: &[u8], max: usize) -> Option<Run> {
    let header = bytes.first_chunk::<HEADER_LEN>()?;
    let len = u32::from_be_bytes(*header) as usize;
    let stride = HEADER_LEN.checked_add(len)?;
    let mut count = 1;
    let mut rest = bytes.get(stride..)?;
    while count < max
        && rest.first_chunk() == Some(header)
        && let Some(behind) = rest.get(stride..)
    {
        rest = behind;
        count += 1;
    }
    Some(Run { start: HEADER_LEN, len, stride, count })
}

/// Below this capacity, reading into the same buffer costs more system calls than a new buffer
/// costs.
const MIN_SPARE_CAPACITY: usize = 4 << 10;
/// The length from which a message gets a buffer for itself, if little else is in it.
const LONG_MESSAGE: usize = 16 << 10;
/// How much of a refused message is kept: more than an excerpt shows.
const MAX_REFUSED: usize = 512;
/// The length of the stack buffer of idle conns.
const SCRATCH_LEN: usize = 4 << 10;

//! The two halves of a WebSocket, which read and write the stream of its payloads.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use rumormill_primitives::sync::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tungstenite::protocol::frame::{
    FrameHeader,
    coding::{CloseCode, Control, Data, OpCode},
};

use super::Decoder;
use crate::nats::stream::{ReadHalf, WriteHalf};

/// Wraps the halves of a stream after the upgrade. One task has to poll both, since the reader writes
/// pongs, and a socket keeps one waker for writing.
pub(super) fn split(reader: ReadHalf, writer: WriteHalf) -> (ReadHalf, WriteHalf) {
    let output = Arc::new(Mutex::new(Output { writer, frames: Vec::new(), is_closed: false }));
    let reader = Reader { reader, decoder: Decoder::default(), output: output.clone() };
    (Box::pin(reader), Box::pin(Writer(output)))
}

struct Reader {
    reader: ReadHalf,
    decoder: Decoder,
    output: Arc<Mutex<Output>>,
}

struct Writer(Arc<Mutex<Output>>);

struct Output {
    writer: WriteHalf,
    /// What is not written yet.
    frames: Vec<u8>,
    /// Whether the close frame was added, after which no other one may follow.
    is_closed: bool,
}

impl Reader {
    /// Answers the last ping once earlier frames are written. The writer reports errors.
    fn answer_ping(&mut self, cx: &mut Context<'_>) {
        let mut output = self.output.lock();
        if matches!(output.poll_flush(cx), Poll::Ready(Ok(())))
            && let Some(ping) = self.decoder.ping.take()
        {
            output.push(OpCode::Control(Control::Pong), &[IoSlice::new(&ping)]);
            drop(output.poll_flush(cx));
        }
    }

    fn on_violation(&self, rule: &str, cx: &mut Context<'_>) -> io::Error {
        let mut output = self.output.lock();
        output.close(CloseCode::Protocol);
        drop(output.poll_flush(cx));
        io::Error::new(io::ErrorKind::InvalidData, format!("a rule of WebSocket is broken: {rule}"))
    }
}

impl AsyncRead for Reader {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = into.filled().len();
        while into.filled().len() == before {
            self.answer_ping(cx);
            if let Some(end) = self.decoder.end {
                return Poll::Ready(end.map_err(|rule| self.on_violation(rule, cx)));
            }
            ready!(self.reader.as_mut().poll_read(cx, into))?;
            if into.filled().len() == before {
                break;
            }
            let len = self.decoder.decode(&mut into.filled_mut()[before..]);
            into.set_filled(before + len);
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Writer {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut output = self.0.lock();
        ready!(output.poll_flush(cx))?;
        Poll::Ready(Ok(output.push(OpCode::Data(Data::Binary), slices)))
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.lock().poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut output = self.0.lock();
        output.close(CloseCode::Normal);
        ready!(output.poll_flush(cx))?;
        output.writer.as_mut().poll_shutdown(cx)
    }
}

impl Output {
    /// Appends a frame with the first bytes of the slices. Returns how many these are.
    fn push(&mut self, opcode: OpCode, slices: &[IoSlice<'_>]) -> usize {
        if self.is_closed {
            return 0;
        }
        let len = slices.iter().map(|slice| slice.len()).sum::<usize>().min(MAX_PAYLOAD_LEN);
        let header = FrameHeader { opcode, ..FrameHeader::default() };
        self.frames.reserve(header.len(len as u64) + len);
        header.format(len as u64, &mut self.frames).expect("invariant: a vector takes all bytes");
        let end = self.frames.len() + len;
        for slice in slices {
            self.frames.extend_from_slice(&slice[..slice.len().min(end - self.frames.len())]);
        }
        len
    }

    fn close(&mut self, code: CloseCode) {
        self.push(OpCode::Control(Control::Close), &[IoSlice::new(&u16::from(code).to_be_bytes())]);
        self.is_closed = true;
    }

    fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.frames.is_empty() {
            match ready!(self.writer.as_mut().poll_write(cx, &self.frames))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                len => drop(self.frames.drain(..len)),
            }
        }
        // An idle conn holds no buffer.
        self.frames = Vec::new();
        self.writer.as_mut().poll_flush(cx)
    }
}

/// The longest payload of a frame that is sent. Clients buffer whole frames.
const MAX_PAYLOAD_LEN: usize = 64 << 10;

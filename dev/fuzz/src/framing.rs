//! The framing of byte streams, which `tcp`, `tls`, `quic` and `unix` share.

use std::{
    io,
    num::NonZeroUsize,
    pin::{Pin, pin},
    task::{Context, Poll, Waker},
};

use bytes::Bytes;
use rumormill_transport_api::{Error, FrameReader, Framing, Reader};
use tokio::io::{AsyncRead, ReadBuf};

/// Reads messages from a stream that arrives in pieces, whose length the first byte sets.
///
/// # Panics
/// If the messages or the end are other ones than by the specification.
pub fn framing(input: &[u8]) {
    let Some((piece, wire)) = input.split_first() else { return };
    let piece = usize::from(*piece) + 1;
    let stream = PieceStream { wire: Bytes::copy_from_slice(wire), piece };
    let framing = Framing { max_message: MAX_MESSAGE, buffer: BUFFER };
    let (mut reader, mut received) = (FrameReader::new(stream, framing), Vec::new());
    let error = loop {
        if let Err(error) = ready(reader.recv(&mut received)) {
            break error;
        }
    };
    let (expected, rest) = split(wire);
    assert_eq!(received, expected);
    let is_long =
        rest.first_chunk().is_some_and(|len| MAX_MESSAGE < u32::from_be_bytes(*len) as usize);
    match error {
        Error::TooLarge { max: MAX_MESSAGE, .. } => assert!(is_long),
        Error::Closed => assert!(rest.is_empty()),
        Error::Cut { .. } => assert!(!is_long && !rest.is_empty()),
        other => panic!("{other:?}"),
    }
}

/// The maximum length of a message, which some inputs exceed.
const MAX_MESSAGE: usize = 1000;
const BUFFER: NonZeroUsize = NonZeroUsize::new(1024).expect("invariant: it is not zero");

/// Returns the complete messages of a stream, and what follows them.
fn split(mut wire: &[u8]) -> (Vec<&[u8]>, &[u8]) {
    let mut messages = Vec::new();
    while let Some((len, rest)) = wire.split_first_chunk() {
        let len = u32::from_be_bytes(*len) as usize;
        if MAX_MESSAGE < len || rest.len() < len {
            break;
        }
        let (message, rest) = rest.split_at(len);
        messages.push(message);
        wire = rest;
    }
    (messages, wire)
}

/// Returns the result of a future that never waits.
pub(crate) fn ready<T>(future: impl Future<Output = T>) -> T {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => result,
        Poll::Pending => panic!("the stream has bytes or has ended, and nothing was read"),
    }
}

/// A byte stream of which each read returns a piece.
pub(crate) struct PieceStream {
    pub(crate) wire: Bytes,
    pub(crate) piece: usize,
}

impl AsyncRead for PieceStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let len = self.piece.min(self.wire.len()).min(into.remaining());
        into.put_slice(&self.wire.split_to(len));
        Poll::Ready(Ok(()))
    }
}

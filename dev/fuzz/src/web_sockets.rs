//! Requests and frames of WebSocket, as a listener reads them.

use std::num::NonZeroUsize;

use bytes::Bytes;
use rumormill_transport_api::{Error, Framing, Reader};
use rumormill_transport_ws::__fuzz::{answer, reader};
use tokio::io::sink;

use crate::framing::{PieceStream, ready};

/// Answers a request, and reads frames from a stream that arrives in pieces, whose length the first
/// byte sets.
///
/// # Panics
/// If the answer is no response of HTTP, a message is too long, or the messages and the end depend on
/// the pieces.
pub fn web_sockets(input: &[u8]) {
    let Some((piece, wire)) = input.split_first() else { return };
    assert!(answer(wire).starts_with(b"HTTP/1.1 "));
    let (messages, end) = read(wire, usize::from(*piece) + 1);
    assert!(messages.iter().all(|message| message.len() <= MAX_MESSAGE));
    assert_eq!(read(wire, wire.len().max(1)), (messages, end));
}

/// Returns the messages of a stream, and how it ended.
fn read(wire: &[u8], piece: usize) -> (Vec<Bytes>, String) {
    let stream = PieceStream { wire: Bytes::copy_from_slice(wire), piece };
    let framing = Framing { max_message: MAX_MESSAGE, buffer: BUFFER };
    let (mut reader, mut received) = (reader(stream, sink(), framing), Vec::new());
    loop {
        match ready(reader.recv(&mut received)) {
            Ok(()) => (),
            Err(
                error @ (Error::Closed
                | Error::Cut { .. }
                | Error::Protocol { .. }
                | Error::TooLarge { .. }),
            ) => return (received, error.to_string()),
            Err(other) => panic!("{other:?}"),
        }
    }
}

/// The maximum length of a message, which some inputs exceed.
const MAX_MESSAGE: usize = 1000;
const BUFFER: NonZeroUsize = NonZeroUsize::new(1024).expect("invariant: it is not zero");

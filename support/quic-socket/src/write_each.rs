//! Vectored writes to the streams of quinn.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    task::{Context, Poll},
};

use tokio::io::AsyncWrite;

/// Implements `poll_write_vectored` for a stream that takes one slice at a time, as those of quinn do. The
/// next slice is written as long as the stream takes them whole.
pub fn poll_write_each<W: AsyncWrite>(
    mut stream: Pin<&mut W>,
    cx: &mut Context<'_>,
    slices: &[IoSlice<'_>],
) -> Poll<io::Result<usize>> {
    let mut written = 0;
    for slice in slices.iter().filter(|slice| !slice.is_empty()) {
        match stream.as_mut().poll_write(cx, slice) {
            Poll::Ready(Ok(taken)) if taken == slice.len() => written += taken,
            Poll::Ready(Ok(taken)) => return Poll::Ready(Ok(written + taken)),
            // The next call returns the error again.
            Poll::Ready(Err(_)) | Poll::Pending if written > 0 => break,
            unwritten => return unwritten,
        }
    }
    Poll::Ready(Ok(written))
}

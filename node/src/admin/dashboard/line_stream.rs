//! The events of a node, as the body of a response.

use std::{
    convert::Infallible,
    pin::Pin,
    task::{Context, Poll},
};

use bytes::{Bytes, BytesMut};
use hyper::body::{Body, Frame};

use crate::admin::client::Lines;

/// Passes on the lines of an event stream, until it ends.
pub(super) struct LineStream {
    /// `None` after the end.
    next: Option<NextLine>,
}

type NextLine = Pin<Box<dyn Future<Output = (Option<Bytes>, Lines)> + Send>>;

impl LineStream {
    pub(super) fn new(lines: Lines) -> Self {
        Self { next: Some(Box::pin(next(lines))) }
    }
}

impl Body for LineStream {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let Some(future) = &mut self.next else { return Poll::Ready(None) };
        let Poll::Ready((line, lines)) = future.as_mut().poll(context) else {
            return Poll::Pending;
        };
        self.next = line.is_some().then(|| -> NextLine { Box::pin(next(lines)) });
        Poll::Ready(line.map(|line| {
            let mut bytes = BytesMut::from(line);
            bytes.extend_from_slice(b"\n");
            Ok(Frame::data(bytes.freeze()))
        }))
    }
}

async fn next(mut lines: Lines) -> (Option<Bytes>, Lines) {
    (lines.next().await, lines)
}

//! The pings by which an idle conn outlasts the idle timeouts of proxies.

use std::{
    mem,
    pin::Pin,
    task::{Context, Poll, Waker},
    time::Duration,
};

use tokio::{
    io::{AsyncRead, ReadBuf},
    time::{Instant, Sleep, sleep_until},
};

/// Decides when a ping is due: after each interval in which nothing has arrived.
#[derive(Debug)]
pub(crate) struct KeepAlive {
    interval: Duration,
    /// Created by the first wait, so that it belongs to the runtime that reads.
    timer: Option<Pin<Box<Sleep>>>,
    has_received: bool,
}

/// The stream of a reader that was dropped. It is kept until the writer is dropped, too, and then read
/// empty: an unread ping would make the kernel reset the connection and drop what it has not sent yet.
pub(crate) struct UnreadInput<R: AsyncRead + Unpin>(pub(crate) R);

impl KeepAlive {
    pub(crate) fn new(interval: Duration) -> Self {
        Self { interval, timer: None, has_received: false }
    }

    pub(crate) fn on_input(&mut self) {
        self.has_received = true;
    }

    /// Returns whether a ping is due, and wakes the task when the next one may be.
    pub(crate) fn is_due(&mut self, cx: &mut Context<'_>) -> bool {
        let next = || Instant::now() + self.interval;
        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep_until(next())));
        let mut is_due = false;
        while timer.as_mut().poll(cx).is_ready() {
            is_due |= !mem::take(&mut self.has_received);
            timer.as_mut().reset(next());
        }
        is_due
    }
}

impl<R: AsyncRead + Unpin> Drop for UnreadInput<R> {
    fn drop(&mut self) {
        let mut bytes = [0; 4096];
        let mut cx = Context::from_waker(Waker::noop());
        for _ in 0..MAX_FINAL_READS {
            let mut buffer = ReadBuf::new(&mut bytes);
            let read = Pin::new(&mut self.0).poll_read(&mut cx, &mut buffer);
            if !matches!(read, Poll::Ready(Ok(()))) || buffer.filled().is_empty() {
                break;
            }
        }
    }
}

/// Enough for the pings of hours. With more input, the connection is reset.
const MAX_FINAL_READS: usize = 64;

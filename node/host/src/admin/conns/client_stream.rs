//! The stream of a conn, which notices a client that has stopped reading or has gone.
//!
//! A client may end its sending direction after its request, as `nc -N` does. That reads like the end of a client that
//! has gone, whose request should be cancelled. So hyper sees the end only when writing fails too, or the response is out.

use std::{
    io::{self, IoSlice},
    mem,
    pin::Pin,
    sync::atomic::Ordering::Relaxed,
    task::{Context, Poll, ready},
    time::Duration,
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Instant, Interval, MissedTickBehavior, interval_at},
};
use tracing::debug;

use super::{AdminListener, Conn};

/// The stream of a client, as hyper gets it.
pub(super) struct ClientStream<'a, L: AdminListener> {
    inner: &'a mut L::Stream,
    conn: &'a Conn,
    /// Set once the client has ended its sending direction. No event shows when it closes the other one.
    checks: Option<Interval>,
    /// The bytes of [`RESPONSE_START`] that the client has got before hyper has written them.
    sent_ahead: usize,
}

impl<'a, L: AdminListener> ClientStream<'a, L> {
    pub(super) fn new(inner: &'a mut L::Stream, conn: &'a Conn) -> Self {
        Self { inner, conn, checks: None, sent_ahead: 0 }
    }

    /// Waits until a client that sends no more does not read either.
    fn poll_gone(&mut self, context: &mut Context<'_>) -> Poll<()> {
        // A client that goes on reading ends its direction right after its request. Behind a proxy, writes fail too
        // late to keep calls from a worker that has gone.
        let is_late = |start: &Instant| start.elapsed() > HALF_CLOSE_TIMEOUT;
        if self.checks.is_none() && self.conn.stream_start.get().is_some_and(is_late) {
            return Poll::Ready(());
        }
        let checks = self.checks.get_or_insert_with(|| {
            debug!("a client of the admin API has ended its direction before its response");
            let mut checks = interval_at(Instant::now() + CHECK_INTERVAL, CHECK_INTERVAL);
            checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            checks
        });
        // An empty write sends nothing, but fails if the other end is known to be closed.
        while !matches!(Pin::new(&mut *self.inner).poll_write(context, &[]), Poll::Ready(Err(_))) {
            ready!(checks.poll_tick(context));
            // Over TCP only data provokes a reset, and a proxy needs several writes. Streams have heartbeats for that.
            if self.conn.is_handling.load(Relaxed)
                && !self.conn.is_write_blocked.load(Relaxed)
                && let Some(byte) = RESPONSE_START.get(self.sent_ahead..=self.sent_ahead)
            {
                match Pin::new(&mut *self.inner).poll_write(context, byte) {
                    Poll::Ready(Ok(written)) => self.sent_ahead += written,
                    Poll::Ready(Err(_)) => break,
                    Poll::Pending => (),
                }
            }
        }
        Poll::Ready(())
    }
}

impl<L: AdminListener> AsyncRead for ClientStream<'_, L> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let room = buffer.remaining();
        ready!(Pin::new(&mut *self.inner).poll_read(context, buffer))?;
        if L::HAS_HALF_CLOSE && buffer.remaining() == room && self.conn.owes_response() {
            ready!(self.poll_gone(context));
        }
        Poll::Ready(Ok(()))
    }
}

impl<L: AdminListener> AsyncWrite for ClientStream<'_, L> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if self.sent_ahead > 0 {
            debug_assert!(slices.first().is_some_and(|head| head.starts_with(RESPONSE_START)));
            return Poll::Ready(Ok(mem::take(&mut self.sent_ahead)));
        }
        let written = Pin::new(&mut *self.inner).poll_write_vectored(context, slices);
        self.conn.is_write_blocked.store(written.is_pending(), Relaxed);
        written
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.inner).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.inner).poll_shutdown(context)
    }
}

/// What each response begins with. Urgent data would provoke a reset too, but it stalls a proxy that uses `splice`,
/// as that of Docker does.
const RESPONSE_START: &[u8] = b"HTTP/1.";
/// How long after the start of a stream its client may end its sending direction, and go on reading.
const HALF_CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// How soon the node notices that a client has gone which had ended its sending direction.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

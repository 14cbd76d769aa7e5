//! A session of WebTransport, which the halves of its conn share.
//!
//! The reader notices the end of the session, so no connection needs a task of its own.

use std::{
    sync::OnceLock,
    task::{Context, Poll, ready},
};

use quinn::{Connection, ConnectionError, RecvStream, SendStream, StoppedError, VarInt};
use rumormill_identity::tls::WatchGuard;
use rumormill_primitives::sync::{Mutex, MutexGuard};

use crate::{http3::ControlStreams, sockets::SocketLease};

/// The only session of its connection, which is closed when the last half of the conn is dropped.
pub(crate) struct Session {
    connection: Connection,
    _control: ControlStreams,
    /// The streams of the request. The session ends when a peer ends its own.
    request: Mutex<SendStream>,
    response: Mutex<RecvStream>,
    /// How the peer has ended the session, as far as [`poll_end`](Self::poll_end) has seen.
    end: OnceLock<SessionEnd>,
    /// `None` if the session was accepted.
    _lease: Option<SocketLease>,
    /// `None` without mutual TLS.
    _watch: Option<WatchGuard>,
}

/// How a peer has ended the session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SessionEnd {
    Closed,
    Cut,
}

impl Session {
    /// `streams` are those of the request for the session.
    pub(crate) fn new(
        connection: Connection,
        control: ControlStreams,
        (request, response): (SendStream, RecvStream),
    ) -> Self {
        Self {
            connection,
            _control: control,
            request: Mutex::new(request),
            response: Mutex::new(response),
            end: OnceLock::new(),
            _lease: None,
            _watch: None,
        }
    }

    pub(crate) fn with_lease(mut self, lease: SocketLease) -> Self {
        self._lease = Some(lease);
        self
    }

    pub(crate) fn with_watch(mut self, watch: Option<WatchGuard>) -> Self {
        self._watch = watch;
        self
    }

    pub(crate) fn connection(&self) -> &Connection {
        &self.connection
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.end.get().is_some()
    }

    /// Waits until the peer ends the session. What it sends before (capsules, RFC 9297) has no meaning
    /// here.
    pub(crate) fn poll_end(&self, cx: &mut Context<'_>) -> Poll<SessionEnd> {
        if let Some(end) = self.end.get() {
            return Poll::Ready(*end);
        }
        let mut discarded = [0; 256];
        let read = ready!(lock(&self.response).poll_read(cx, &mut discarded));
        let end = match read {
            Ok(0) => SessionEnd::Closed,
            Ok(_) => {
                // A peer that sends much does not keep this task.
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            Err(_) => SessionEnd::Cut,
        };
        Poll::Ready(*self.end.get_or_init(|| end))
    }

    /// Ends the session, and waits until the peer has received that. Datagrams that wait are sent
    /// before. Cancel-safe: the next call waits again.
    pub(crate) async fn close(&self) -> Result<(), ConnectionError> {
        let stopped = {
            let mut request = lock(&self.request);
            // This fails only if it has been finished.
            let _ = request.finish();
            request.stopped()
        };
        match stopped.await {
            Err(StoppedError::ConnectionLost(error)) if !is_closed(&error) => Err(error),
            _ => Ok(()),
        }
    }

    /// Ends the session as one that was cut.
    pub(crate) fn cut(&self) {
        // This fails only if the peer has ended it.
        let _ = lock(&self.request).reset(REQUEST_CANCELLED);
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        // This loses nothing: a closed writer has waited for the peer's acknowledgement, and any other
        // is cut.
        self.connection.close(NO_ERROR, b"");
    }
}

/// Whether the peer has closed the connection because it needs it no more.
pub(crate) fn is_closed(error: &ConnectionError) -> bool {
    matches!(error, ConnectionError::ApplicationClosed(close) if close.error_code == NO_ERROR)
}

fn lock<T>(stream: &Mutex<T>) -> MutexGuard<'_, T> {
    stream.lock()
}

/// Why connections and streams end (RFC 9114, section 8.1).
pub(crate) const NO_ERROR: VarInt = VarInt::from_u32(0x100);
pub(crate) const REQUEST_CANCELLED: VarInt = VarInt::from_u32(0x10c);

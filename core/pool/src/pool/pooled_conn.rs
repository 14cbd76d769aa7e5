//! A conn that was checked out of a pool.
//!
//! If it breaks or stays silent in use, the idle connections to the same target are closed, so a peer that has
//! vanished causes one uncertain reply.

use std::{fmt, mem, thread, time::Duration, vec};

use bytes::Bytes;
use rumormill_transport_api::{
    Addr, AnyConn, Batch, Error as TransportError, Info, Reader, Target, Writer,
};
use tokio::time::{Instant, timeout_at};

use crate::{
    pool::{
        Idempotency,
        error::Error,
        inner::{ActiveConn, CheckoutPermit, Dial, Health, Release, deadline_after, health},
        stats::Ended,
    },
    transport_stats::{ConnFailure, Direction, Latency, TransportCounters},
};

/// A conn that was checked out of a pool. Dropping it returns it.
///
/// [`request`](Self::request) sends a request and waits for its one reply. After such uses the
/// dropped conn is kept for reuse. If a use failed, timed out or was cancelled, a late reply may
/// still arrive, so the conn is closed instead; so it is if it is dropped by a panic.
///
/// For other protocols there are [`send`](Self::send), [`recv`](Self::recv) and the underlying
/// [`conn`](Self::conn). Only their user knows when no more messages are due, and then returns the
/// conn with [`give_back`](Self::give_back); if it is dropped without that, it is closed.
pub struct PooledConn {
    permit: CheckoutPermit,
    /// `Some` until this is dropped.
    conn_in_use: Option<ActiveConn>,
    state: UseState,
    /// Messages that arrived together with the last received one.
    arrived: vec::IntoIter<Bytes>,
}

/// How a conn was used, which decides whether it can be reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum UseState {
    /// Only for requests that got their replies.
    Reusable,
    /// By `send`, `recv` or `conn`: only the user can tell.
    Manual,
    /// For a use that is not finished, or was cancelled.
    Unfinished,
    /// For a use that has failed.
    Broken(Ended),
}

/// Why a request has no reply.
pub(super) struct RequestFailure {
    pub(super) error: Error,
    /// Whether the conn is dead, instead of the time too short or the request too long.
    pub(super) is_dead: bool,
    /// Whether the peer may have received the request.
    pub(super) was_sent: bool,
}

impl PooledConn {
    pub(super) fn new((permit, active): (CheckoutPermit, ActiveConn)) -> Self {
        let state = UseState::Reusable;
        let arrived = Vec::new().into_iter();
        Self { permit, conn_in_use: Some(active), state, arrived }
    }

    /// Returns the target of the conn.
    pub fn target(&self) -> &Target {
        self.permit.target()
    }

    /// Returns what is known about the conn.
    pub fn info(&self) -> &Info {
        &self.conn_in_use().open.conn.info
    }

    /// Whether the conn was used before this checkout.
    pub fn is_reused(&self) -> bool {
        self.conn_in_use().reused_at.is_some()
    }

    /// Sends a request and waits for the message that replies to it.
    ///
    /// The reply may share memory with other messages: copy it to keep it for long.
    ///
    /// # Errors
    /// [`Error::Broken`], [`Error::Conn`], [`Error::Timeout`], [`Error::TooLarge`] and
    /// [`Error::Unsolicited`]: the request was not sent. [`Error::Uncertain`]: it may have been.
    ///
    /// # Cancel safety
    /// Dropping the future closes the conn.
    pub async fn request(
        &mut self,
        request: impl Into<Bytes>,
        within: Duration,
    ) -> Result<Bytes, Error> {
        let deadline = deadline_after(within);
        self.check_silent()?;
        self.request_until(request.into(), deadline).await.map_err(|failure| failure.error)
    }

    /// Sends a message. After this, the conn is only reused if [`give_back`](Self::give_back) is
    /// called.
    ///
    /// It waits while the peer does not read, without a timeout.
    ///
    /// # Errors
    /// [`Error::Broken`], [`Error::Conn`], [`Error::TooLarge`].
    ///
    /// # Cancel safety
    /// Dropping the future may lose the message, and closes the conn.
    pub async fn send(&mut self, message: impl Into<Bytes>) -> Result<(), Error> {
        let before = self.begin()?;
        let mut batch = Batch::from_iter([message]);
        let len = batch.bytes();
        let sent = self.conn_in_use_mut().open.conn.writer.send(&mut batch).await;
        match sent {
            Ok(()) => {
                self.counters().moved(Direction::Out, 1, len);
                self.conn_in_use_mut().open.has_unconfirmed = true;
                self.state = UseState::Manual;
            }
            Err(TransportError::TooLarge { len, max }) => {
                self.state = before;
                return Err(Error::TooLarge { len, max });
            }
            Err(error) => return Err(self.failed(error)),
        }
        Ok(())
    }

    /// Waits for a message. After this, the conn is only reused if [`give_back`](Self::give_back)
    /// is called.
    ///
    /// # Errors
    /// [`Error::Broken`], [`Error::Conn`].
    ///
    /// # Cancel safety
    /// Dropping the future closes the conn.
    pub async fn recv(&mut self) -> Result<Bytes, Error> {
        if let Some(message) = self.arrived.next() {
            return Ok(message);
        }
        self.begin()?;
        let mut arrived = Vec::new();
        let received = self.conn_in_use_mut().open.conn.reader.recv(&mut arrived).await;
        self.count_arrived(&arrived);
        self.arrived = arrived.into_iter();
        match (self.arrived.next(), received) {
            (Some(message), Ok(())) => {
                self.state = UseState::Manual;
                Ok(message)
            }
            (Some(message), Err(_)) => {
                self.state = UseState::Broken(Ended::Unhealthy);
                Ok(message)
            }
            (None, received) => Err(self.failed(received.err().unwrap_or(TransportError::Closed))),
        }
    }

    /// Returns the underlying conn, for everything that the other methods cannot do. After this, it
    /// is only reused if [`give_back`](Self::give_back) is called. Messages that
    /// [`recv`](Self::recv) has received but not returned yet are not in it. Its messages
    /// are not counted in the metrics of the transport.
    pub fn conn(&mut self) -> &mut AnyConn {
        if self.state == UseState::Reusable {
            self.state = UseState::Manual;
        }
        let open = &mut self.conn_in_use_mut().open;
        open.has_unconfirmed = true;
        &mut open.conn
    }

    /// Returns the conn to the pool for reuse. The caller guarantees that every reply was received,
    /// and that no future of its halves was dropped before it was ready.
    ///
    /// The conn is closed nevertheless if a use has failed, or if it has messages that were not
    /// received.
    pub fn give_back(mut self) {
        if self.state == UseState::Manual {
            self.state = match self.arrived.len() {
                0 => UseState::Reusable,
                _ => UseState::Broken(Ended::Unhealthy),
            };
        }
    }

    /// Sends a request over a conn that was silent just now, and waits for the reply.
    pub(super) async fn request_until(
        &mut self,
        request: Bytes,
        deadline: Instant,
    ) -> Result<Bytes, RequestFailure> {
        let since = Instant::now();
        let remaining = deadline.saturating_duration_since(since);
        if remaining.is_zero() && !self.conn_in_use().has_request {
            return Err(self.timeout(remaining).into());
        }
        let before = self.begin()?;
        let ActiveConn { open, has_request, .. } = self.conn_in_use_mut();
        let unsent = (!mem::take(has_request)).then_some(request);
        let mut batch = Batch::from_iter(unsent);
        let mut arrived = Vec::new();
        let exchange = async {
            let (messages, bytes) = (batch.len(), batch.bytes());
            open.conn.writer.send(&mut batch).await?;
            open.counters.moved(Direction::Out, messages, bytes);
            open.conn.reader.recv(&mut arrived).await
        };
        // Cancel-safe: the state is `Unfinished` until the one reply has arrived.
        let result = timeout_at(deadline, exchange).await;
        self.state = UseState::Broken(Ended::Dirty);
        let was_sent = batch.is_empty();
        self.count_arrived(&arrived);
        match (arrived.pop(), result) {
            (Some(reply), Ok(Ok(()))) if arrived.is_empty() => {
                self.counters().record_latency(Latency::RoundTrip, since.elapsed());
                // Messages arrive in order, so the reply confirms the earlier ones, too.
                self.conn_in_use_mut().open.has_unconfirmed = false;
                self.state = before;
                Ok(reply)
            }
            (Some(last), _) => {
                self.state = UseState::Broken(Ended::Unhealthy);
                Ok(arrived.into_iter().next().unwrap_or(last))
            }
            (None, Ok(Err(TransportError::TooLarge { len, max }))) if !was_sent => {
                self.state = before;
                Err(Error::TooLarge { len, max }.into())
            }
            (None, Ok(result)) => {
                Err(self.conn_failed(result.err().unwrap_or(TransportError::Closed), was_sent))
            }
            (None, Err(_)) if was_sent => Err(self.reply_timeout(remaining)),
            (None, Err(_)) => Err(self.timeout(remaining).into()),
        }
    }

    /// Replaces a dead conn by a new one.
    pub(super) async fn redial(mut self, deadline: Instant) -> Result<Self, Error> {
        if let Some(dead) = self.conn_in_use.take() {
            self.permit.release(dead, Release::Drop(Ended::Unhealthy));
        }
        self.conn_in_use = Some(self.permit.dial(deadline, Dial::Retried { early: None }).await?);
        self.state = UseState::Reusable;
        Ok(self)
    }

    /// Checks that no message has arrived which would be taken for the reply to the next request.
    fn check_silent(&mut self) -> Result<(), Error> {
        if matches!(self.state, UseState::Unfinished | UseState::Broken(_)) {
            return Err(Error::Broken);
        }
        let has_more = self.arrived.len() > 0;
        match health(&mut self.conn_in_use_mut().open.conn.reader) {
            Health::Good if !has_more => Ok(()),
            Health::Ended(error) if !has_more => Err(self.failed(error)),
            _ => {
                self.state = UseState::Broken(Ended::Unhealthy);
                Err(Error::Unsolicited { addr: self.addr() })
            }
        }
    }

    /// Sets the state to `Unfinished` until the use has succeeded. Returns the state before.
    fn begin(&mut self) -> Result<UseState, Error> {
        match self.state {
            UseState::Unfinished | UseState::Broken(_) => Err(Error::Broken),
            _ => Ok(mem::replace(&mut self.state, UseState::Unfinished)),
        }
    }

    fn failed(&mut self, source: TransportError) -> Error {
        if !matches!(source, TransportError::Closed) {
            self.counters().broke(ConnFailure::Cut);
        }
        self.state = UseState::Broken(Ended::Unhealthy);
        Error::Conn { addr: self.addr(), source }
    }

    fn conn_failed(&mut self, source: TransportError, was_sent: bool) -> RequestFailure {
        match (self.failed(source), was_sent) {
            (Error::Conn { addr, source }, true) => {
                RequestFailure { error: Error::Uncertain { addr, source }, is_dead: true, was_sent }
            }
            (error, _) => error.into(),
        }
    }

    fn reply_timeout(&self, after: Duration) -> RequestFailure {
        let source = TransportError::Timeout { doing: "waiting for an answer".into(), after };
        let error = Error::Uncertain { addr: self.addr(), source };
        RequestFailure { error, is_dead: false, was_sent: true }
    }

    fn timeout(&self, after: Duration) -> Error {
        Error::Timeout { addr: self.addr(), after }
    }

    fn count_arrived(&self, messages: &[Bytes]) {
        self.counters().moved(Direction::In, messages.len(), messages.iter().map(Bytes::len).sum());
    }

    fn counters(&self) -> &TransportCounters {
        &self.conn_in_use().open.counters
    }

    fn addr(&self) -> Box<Addr> {
        Box::new(self.target().addr.clone())
    }

    fn conn_in_use(&self) -> &ActiveConn {
        self.conn_in_use.as_ref().expect(CONN_IN_USE)
    }

    fn conn_in_use_mut(&mut self) -> &mut ActiveConn {
        self.conn_in_use.as_mut().expect(CONN_IN_USE)
    }
}

impl Drop for PooledConn {
    fn drop(&mut self) {
        let Some(active) = self.conn_in_use.take() else { return };
        let release = match self.state {
            UseState::Broken(why) => Release::Drop(why),
            UseState::Unfinished => Release::Cancel,
            _ if thread::panicking() => Release::Cancel,
            UseState::Manual => Release::Close,
            UseState::Reusable => Release::Keep,
        };
        self.permit.release(active, release);
    }
}

impl fmt::Debug for PooledConn {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut debug = f.debug_struct("Lease");
        debug.field("target", self.target()).field("used", &self.state).finish_non_exhaustive()
    }
}

impl RequestFailure {
    /// Whether it is safe and useful to repeat the request over a new conn.
    pub(super) fn may_retry(&self, idempotency: Idempotency) -> bool {
        self.is_dead && (!self.was_sent || idempotency == Idempotency::Idempotent)
    }

    /// Returns the error to report after a failed retry. If one of the two requests may have been
    /// sent, that matters more.
    pub(super) fn or(self, second: Self) -> Error {
        if self.was_sent && !second.was_sent { self.error } else { second.error }
    }
}

/// Nothing was sent.
impl From<Error> for RequestFailure {
    fn from(error: Error) -> Self {
        let is_dead = matches!(error, Error::Conn { .. });
        Self { error, is_dead, was_sent: false }
    }
}

const CONN_IN_USE: &str = "invariant: it has a conn until it is dropped";

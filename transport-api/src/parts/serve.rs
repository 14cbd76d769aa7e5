//! A server that calls a function for each message.

mod accept;
mod descriptors;

use std::{
    future::{Future, poll_fn},
    mem,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use rumormill_primitives::{Rate, task::Boxed};
use tokio::{
    runtime::Handle,
    sync::{Semaphore, watch},
    task::{JoinHandle, JoinSet},
    time::{Instant, Sleep, sleep_until, timeout, timeout_at},
};

pub use self::{
    accept::{Backoff, accept_next},
    descriptors::warn_if_descriptors_are_exhausted,
};
use crate::{Addr, Batch, Conn, End, Error, Info, Listener, Reader, Result, Timeouts, Writer};

/// Limits of a [`Server`].
///
/// Later versions may add fields, so build it from another value: `Limits { field, ..base }`.
// Complete: programs build it with `..base`, which `#[non_exhaustive]` forbids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The maximum number of conns that are served at once. While it is reached, a new conn takes the
    /// place of one that has been idle for two seconds, and further dialers wait in the backlog of the transport.
    /// It does not apply to conns
    /// without an end ([`End::None`]): the transport bounds these itself and drops the one that has
    /// been silent longest, while this limit would let dialers that send a single message block all
    /// others.
    pub max_conns: usize,
    /// The timeout after which a conn without a new message is cut off.
    pub idle: Duration,
    /// The timeout for sending replies, after which the conn is cut off.
    pub write: Duration,
}

impl Default for Limits {
    /// 1,000 conns, 90 s idle, 5 s to write.
    fn default() -> Self {
        Self { max_conns: 1000, idle: Duration::from_secs(90), write: Timeouts::lan().write }
    }
}

/// Counters of a [`Server`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ServerStats {
    /// Accepted conns.
    pub accepted: u64,
    /// Attempts to accept that failed.
    pub failed_accepts: u64,
    /// Messages handed to the handler.
    pub messages: u64,
    /// Messages that arrived after the stop and were discarded.
    pub discarded: u64,
    /// Conns that were cut off because of a timeout, or while idle to make room for a new one.
    pub stalled: u64,
    /// Conns that were cut off because they had not ended by the deadline of the stop. Their
    /// messages are not in the other counters.
    pub aborted: u64,
}

/// A running server. Dropping it cuts off all of its conns at once.
#[derive(Debug)]
pub struct Server {
    addr: Addr,
    stop: watch::Sender<Option<Instant>>,
    task: JoinHandle<ServerStats>,
}

impl Server {
    /// Returns the address that the server listens on, as bound.
    pub fn addr(&self) -> &Addr {
        &self.addr
    }

    /// Waits until the listener is [finished](Error::Finished) and all of its conns have ended, which most
    /// listeners never are.
    pub async fn finished(&self) {
        // All conns hold a receiver.
        self.stop.closed().await;
    }

    /// Stops accepting and closes every conn after its pending replies. Then waits until the peers
    /// have closed too, where the transport reports that, and cuts off the remaining conns after
    /// `deadline`.
    ///
    /// Not cancel-safe: dropping the future cuts off all conns, as dropping the server does.
    pub async fn stop(mut self, deadline: Duration) -> ServerStats {
        self.stop.send_replace(Some(Instant::now() + deadline));
        (&mut self.task).await.unwrap_or_default()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Serves `listener` until it is stopped: calls `handler` with each message and sends the reply, if
/// there is one, over the same conn.
///
/// Messages of one conn are handled one after the other, in order, and those of different conns
/// concurrently. A handler that panics ends only its conn. It runs where the conn lives
/// ([`Reader::runtime`]): in one of the listener's event loops, if it has any, and otherwise in the
/// runtime in which this is called. There has to be one.
pub fn serve<L, H, F>(listener: L, limits: Limits, handler: H) -> Server
where
    L: Listener,
    H: Fn(Arc<Info>, Bytes) -> F + Send + Sync + 'static,
    F: Future<Output = Option<Bytes>> + Send + 'static,
{
    let (stop, stopped) = watch::channel(None);
    let addr = listener.addr().clone();
    let task = tokio::spawn(accept_all(listener, limits, Arc::new(handler), stopped));
    Server { addr, stop, task }
}

type StopReceiver = watch::Receiver<Option<Instant>>;

async fn accept_all<L, H, F>(
    mut listener: L,
    limits: Limits,
    handler: Arc<H>,
    mut stopped: StopReceiver,
) -> ServerStats
where
    L: Listener,
    H: Fn(Arc<Info>, Bytes) -> F + Send + Sync + 'static,
    F: Future<Output = Option<Bytes>> + Send + 'static,
{
    let mut total = ServerStats::default();
    let mut backoff = Backoff::default();
    let mut conns = JoinSet::new();
    let mut max_conns = limits.max_conns;
    // The conn that has been idle longest takes a permit, and ends.
    let evictions = Arc::new(Semaphore::new(0));
    let mut waiting = None;
    loop {
        tokio::select! {
            biased;
            _ = stopped.changed() => break,
            Some(stats) = conns.join_next() => total.add(stats.unwrap_or_default()),
            conn = accept_next(&mut listener, &mut backoff), if waiting.is_none() => {
                let Ok(conn) = conn else { break };
                total.accepted += 1;
                if conn.info.caps.end == End::None {
                    max_conns = usize::MAX;
                }
                evictions.add_permits(usize::from(conns.len() >= max_conns));
                waiting = Some(conn);
            }
        }
        if let Some(conn) = waiting.take_if(|_| conns.len() < max_conns) {
            // Another conn may have ended by itself.
            evictions.forget_permits(1);
            let runtime = conn.reader.runtime().cloned().unwrap_or_else(Handle::current);
            let served =
                serve_conn(conn, limits, handler.clone(), stopped.clone(), evictions.clone());
            conns.spawn_on(served, &runtime);
        }
    }
    drop(waiting);
    total.failed_accepts = backoff.failures();
    drop(listener);
    drain(conns, total, stopped).await
}

/// Waits for the remaining conns, or until the deadline of the stop if there is one.
async fn drain(
    mut conns: JoinSet<ServerStats>,
    mut total: ServerStats,
    mut stopped: StopReceiver,
) -> ServerStats {
    loop {
        let deadline = *stopped.borrow_and_update();
        tokio::select! {
            biased;
            stats = conns.join_next() => match stats {
                Some(stats) => total.add(stats.unwrap_or_default()),
                None => return total,
            },
            () = until(deadline) => {
                total.aborted = conns.len() as u64;
                return total;
            }
            Ok(()) = stopped.changed() => (),
        }
    }
}

async fn until(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

async fn serve_conn<R, W, H, F>(
    conn: Conn<R, W>,
    limits: Limits,
    handler: Arc<H>,
    stopped: StopReceiver,
    evictions: Arc<Semaphore>,
) -> ServerStats
where
    R: Reader,
    W: Writer,
    H: Fn(Arc<Info>, Bytes) -> F,
    F: Future<Output = Option<Bytes>>,
{
    let Conn { info, reader, writer } = conn;
    let mut conn = ServedConn { info: Arc::new(info), reader, writer, arrived: Vec::new() };
    let mut stats = ServerStats::default();
    let idle = limits.idle.min(MAX_IDLE);
    let mut interrupts = Interrupts::new(wait_for_stop(stopped.clone()), idle, evictions);
    // A stop also ends a conn whose messages never cease, and which never waits.
    while matches!(stopped.has_changed(), Ok(false)) {
        let received = {
            let mut receiving = pin!(conn.reader.recv(&mut conn.arrived));
            poll_fn(|cx| match receiving.as_mut().poll(cx) {
                Poll::Pending => interrupts.poll(cx).map(|()| None),
                received => received.map(Some),
            })
            .await
        };
        // A conn whose handler runs must not be given an eviction.
        interrupts.end = None;
        // Both allocations end with the batch, so that an idle conn has none.
        let mut replies = Batch::default();
        for message in mem::take(&mut conn.arrived) {
            stats.messages += 1;
            replies.extend(handler(conn.info.clone(), message).await);
            if MAX_REPLY_BATCH_BYTES <= replies.bytes()
                && write(&mut conn.writer, &mut replies, limits, &mut stats).await.is_err()
            {
                return stats;
            }
        }
        if write(&mut conn.writer, &mut replies, limits, &mut stats).await.is_err() {
            return stats;
        }
        match received {
            Some(Ok(())) => interrupts.renew(),
            Some(Err(_)) => break,
            None if matches!(stopped.has_changed(), Ok(true)) => break,
            None => {
                stats.stalled += 1;
                return stats;
            }
        }
    }
    let closed = timeout(limits.write, conn.writer.close()).await;
    if matches!(closed, Ok(Ok(()))) && conn.info.caps.end != End::None {
        stats.discarded = read_to_end(conn.reader, stopped).await;
    }
    stats
}

/// What each message of a conn needs. It is in one line of the cache if the halves are boxed: with many
/// conns, none of it is in the cache when a message arrives.
#[repr(align(64))]
struct ServedConn<R, W> {
    info: Arc<Info>,
    reader: R,
    writer: W,
    arrived: Vec<Bytes>,
}

async fn wait_for_stop(mut stopped: StopReceiver) {
    // An error means that the server was dropped, which aborts this task.
    let _ = stopped.wait_for(Option::is_some).await;
}

async fn wait_for_eviction(evictions: Arc<Semaphore>, until: Instant) {
    if let Ok(Ok(permit)) = timeout_at(until, evictions.acquire()).await {
        tracing::debug!("an idle conn is cut off to make room for a new one");
        permit.forget();
    }
}

async fn write(
    writer: &mut impl Writer,
    replies: &mut Batch,
    limits: Limits,
    stats: &mut ServerStats,
) -> Result<()> {
    if replies.is_empty() {
        return Ok(());
    }
    let mut sending = pin!(writer.send(replies));
    // Most replies are sent at once, and need no timer.
    if let Poll::Ready(sent) = poll_fn(|cx| Poll::Ready(sending.as_mut().poll(cx))).await {
        return sent;
    }
    match timeout(limits.write, sending).await {
        Ok(sent) => sent,
        Err(_) => {
            stats.stalled += 1;
            Err(Error::Timeout { doing: "sending replies".into(), after: limits.write })
        }
    }
}

/// Reads until the peer closes. On several transports, unread input destroys replies in flight.
async fn read_to_end(mut reader: impl Reader, stopped: StopReceiver) -> u64 {
    let deadline = *stopped.borrow();
    let mut discarded = 0;
    let mut arrived = Vec::new();
    let deadline = deadline.unwrap_or_else(Instant::now);
    while let Ok(Ok(())) = timeout_at(deadline, reader.recv(&mut arrived)).await {
        discarded += arrived.drain(..).len() as u64;
    }
    discarded
}

impl ServerStats {
    fn add(&mut self, conn: Self) {
        self.messages += conn.messages;
        self.discarded += conn.discarded;
        self.stalled += conn.stalled;
    }
}

/// What ends a conn that waits for messages: the stop of its server, and silence.
///
/// A task that serves a conn has one wait for each, and polls them only if no message has woken it.
/// With many conns, both are in no cache when a message arrives. So they are also kept apart from what
/// each message needs.
struct Interrupts<S> {
    stop: Pin<Box<S>>,
    timer: Pin<Box<Sleep>>,
    /// When the timer fires, which may be before `deadline`.
    timer_fires: Instant,
    /// From when on the conn may be evicted.
    deadline: Instant,
    idle: Duration,
    evictions: Arc<Semaphore>,
    /// After the deadline, waits for an eviction or for the rest of `idle`.
    end: Option<Boxed<()>>,
    /// Whether both waits were polled, so that they wake the task.
    is_registered: bool,
    /// Whether a message was handled before the timer fired, and the waits were not polled since.
    is_renewed: bool,
}

impl<S: Future<Output = ()>> Interrupts<S> {
    /// The first message has the time `idle`.
    fn new(stop: S, idle: Duration, evictions: Arc<Semaphore>) -> Self {
        let deadline = Instant::now() + idle.min(MIN_EVICTED_IDLE);
        Self {
            idle,
            evictions,
            end: None,
            stop: Box::pin(stop),
            timer: Box::pin(sleep_until(deadline)),
            timer_fires: deadline,
            deadline,
            is_registered: false,
            is_renewed: false,
        }
    }

    /// Notes that a message was handled, and that the next one has the time `idle`.
    fn renew(&mut self) {
        let now = Instant::now();
        self.is_renewed = self.is_registered && now < self.timer_fires;
        self.deadline = now + self.idle.min(MIN_EVICTED_IDLE);
    }

    /// Polls after a poll for messages. The caller checks for a stop before that one.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        // The timer had not fired when the message was handled. If it has since, the task is polled again.
        if mem::take(&mut self.is_renewed) {
            return Poll::Pending;
        }
        self.is_registered = true;
        if self.stop.as_mut().poll(cx).is_ready() {
            return Poll::Ready(());
        }
        loop {
            ready!(self.timer.as_mut().poll(cx));
            if self.deadline <= self.timer_fires {
                let until = self.deadline + self.idle.saturating_sub(MIN_EVICTED_IDLE);
                let end = self.end.get_or_insert_with(|| {
                    Box::pin(wait_for_eviction(self.evictions.clone(), until))
                });
                return end.as_mut().poll(cx);
            }
            self.timer_fires = self.deadline;
            self.timer.as_mut().reset(self.deadline);
        }
    }
}

/// The size of the pending replies at which they are sent, in bytes.
const MAX_REPLY_BATCH_BYTES: usize = 256 << 10;
/// A conn that was used more recently does not give way, since its next request may be under way.
const MIN_EVICTED_IDLE: Duration = Duration::from_secs(2);
/// A century, beyond which the time of a deadline could overflow.
const MAX_IDLE: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);
/// How often a failure that goes on is logged.
const MAX_REPORTS: Rate = Rate::new(1, Duration::from_secs(60), 1);

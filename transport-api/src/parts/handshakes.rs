//! Concurrent handshakes with the dialers of a listener, within bounds.

mod table;

use std::{
    collections::HashMap,
    fmt,
    future::{Future, pending},
    net::IpAddr,
    pin::Pin,
    sync::Arc,
    time::Duration,
};

use tokio::{
    task::{AbortHandle, Id, JoinError, JoinSet},
    time::{Instant, sleep_until, timeout},
};

use self::table::{HandshakeId, HandshakeTable};
use crate::{Counters, Error, Result, with_causes};

/// The pending handshakes of one [`Listener`](crate::Listener), which run concurrently.
///
/// A transport whose handshake waits for the network keeps its dialers here from their arrival
/// until [`accept`](crate::Listener::accept) returns the conn. Slow, silent or hostile dialers do
/// not block others:
///
/// - A *silent* dialer has not sent anything yet. It stays in a large table until the deadline.
///   When the table is full, a new dialer replaces the oldest silent one of the source with the
///   most silent dialers.
/// - A *queued* dialer has sent its hello and waits for one of 64 slots, in which handshakes run. A
///   source gets a slot only while more slots are free than it holds. A single source therefore
///   gets half of the slots, and others find free ones. A dialer may wait for four deadlines, since
///   this side causes the delay. But when the table is full of queued dialers, the oldest one is
///   dropped after a fifth of the deadline to make room.
/// - A dialer that *has a slot* is never dropped for others. The deadline starts anew, and only it
///   ends the handshake.
///
/// A source is an IPv4 address, or the upper half of an IPv6 address, since one host controls the
/// whole lower half. [`Counters::conns_evicted`] counts dialers that were dropped for others, and
/// [`Counters::conns_vanished`] those that failed, left or were too slow.
///
/// Dropping the table ends all handshakes. They continue without calls of [`step`](Self::step), but
/// only `step` gives slots to queued dialers.
///
/// ```
/// # use std::{future::ready, io, net::SocketAddr};
/// # use rumormill_transport_api::{AcceptErrors, Error, Handshakes, Result};
/// # use tokio::io::DuplexStream;
/// # struct Socket;
/// # impl Socket {
/// #     async fn accept(&mut self) -> io::Result<(DuplexStream, SocketAddr)> {
/// #         Err(io::ErrorKind::Other.into())
/// #     }
/// # }
/// # struct Conn;
/// # async fn hello(stream: DuplexStream) -> Result<DuplexStream> { Ok(stream) }
/// # async fn handshake(stream: DuplexStream) -> Result<Conn> { Ok(Conn) }
/// # struct ExampleListener { socket: Socket, handshakes: Handshakes<Conn> }
/// # impl ExampleListener {
/// async fn accept(&mut self) -> Result<Conn> {
///     let mut errors = AcceptErrors::default();
///     loop {
///         tokio::select! {
///             biased;
///             conn = self.handshakes.step() => if let Some(conn) = conn {
///                 return Ok(conn);
///             },
///             accepted = self.socket.accept(), if self.handshakes.has_room() => {
///                 let (stream, from) = match accepted {
///                     Ok(accepted) => accepted,
///                     Err(error) if errors.concerns_conn(&error) => continue,
///                     Err(error) => return Err(Error::io("accepting", error)),
///                 };
///                 self.handshakes.start(from.ip(), async move {
///                     let stream = hello(stream).await?;
///                     Ok(handshake(stream))
///                 });
///             }
///         }
///     }
/// }
/// # }
/// ```
pub struct Handshakes<T> {
    table: HandshakeTable<AbortHandle, QueuedHandshake<T>>,
    running: HashMap<Id, HandshakeTask>,
    tasks: JoinSet<Result<Progress<T>>>,
    deadline: Duration,
    counters: Arc<Counters>,
}

type JoinResult<T> = std::result::Result<(Id, Result<Progress<T>>), JoinError>;
type HandshakeFuture<T> = Pin<Box<dyn Future<Output = Result<T>> + Send>>;

struct QueuedHandshake<T> {
    since: Instant,
    handshake: HandshakeFuture<T>,
}

/// A silent dialer or one that has a slot. Both have a task.
struct HandshakeTask {
    id: HandshakeId,
    stage: Stage,
}

#[derive(Clone, Copy)]
enum Stage {
    Silent,
    Handshaking,
}

enum Progress<T> {
    HelloReceived(HandshakeFuture<T>),
    Done(T),
}

impl<T: Send + 'static> Handshakes<T> {
    /// Creates a table for `max` dialers, at least one. `deadline` bounds the time until a dialer
    /// sends its hello, and again the time of its handshake. It is at most an hour.
    pub fn new(max: usize, deadline: Duration, counters: Arc<Counters>) -> Self {
        let table = HandshakeTable::new(max, MAX_RUNNING_HANDSHAKES);
        let deadline = deadline.min(MAX_DEADLINE);
        Self { table, running: HashMap::new(), tasks: JoinSet::new(), deadline, counters }
    }

    /// Whether there is room for another dialer. If not, leave it in the backlog of the socket
    /// until [`step`](Self::step) returns.
    pub fn has_room(&self) -> bool {
        !self.table.is_full()
    }

    /// Starts a handshake with a dialer at `from`.
    ///
    /// `hello` resolves when the dialer has sent enough to get a slot, and returns the future of
    /// the remaining handshake. If a transport learns of a dialer only from its hello, as in QUIC,
    /// that is at once: `ready(Ok(handshake))`. Must be called inside a tokio runtime. Without
    /// [room](Self::has_room) the dialer is refused ([`Counters::conns_refused`]).
    pub fn start<H, S>(&mut self, from: IpAddr, hello: H)
    where
        H: Future<Output = Result<S>> + Send + 'static,
        S: Future<Output = Result<T>> + Send + 'static,
    {
        if !self.has_room() {
            return self.counters.conns_refused.add(1);
        }
        if let Some(evicted) = self.table.evict_silent() {
            self.running.remove(&evicted.id());
            evicted.abort();
            self.counters.conns_evicted.add(1);
        }
        let hello = async {
            hello
                .await
                .map(|handshake| Progress::HelloReceived(Box::pin(handshake) as HandshakeFuture<T>))
        };
        let task = self.spawn(Box::pin(hello));
        let id = self.table.insert_silent(from, task.clone());
        self.running.insert(task.id(), HandshakeTask { id, stage: Stage::Silent });
    }

    /// Waits until a handshake is done and returns its conn, or until another change and returns
    /// `None`. After that there may be [room](Self::has_room). Waits forever while there are no
    /// handshakes.
    ///
    /// # Cancel safety
    /// Dropping the future loses no conn: the next call returns it.
    pub async fn step(&mut self) -> Option<T> {
        let queue_timeout = self.queue_timeout();
        let expires_at = self.table.first_waiting().map(|waiting| waiting.since + queue_timeout);
        tokio::select! {
            biased;
            // Cancel-safe: `join_next_with_id` is, and nothing is awaited after it.
            Some(joined) = self.tasks.join_next_with_id() => self.on_task_ended(joined),
            () = until(expires_at) => {
                self.drop_oldest_queued(queue_timeout);
                None
            }
        }
    }

    fn spawn(&mut self, progress: HandshakeFuture<Progress<T>>) -> AbortHandle {
        let after = self.deadline;
        self.tasks.spawn(async move {
            let timed_out = |_| Error::Timeout { doing: "a handshake".into(), after };
            timeout(after, progress).await.map_err(timed_out)?
        })
    }

    fn on_task_ended(&mut self, joined: JoinResult<T>) -> Option<T> {
        let (task, outcome) = match joined {
            Ok((task, outcome)) => (task, outcome.map_err(|error| with_causes(&error))),
            Err(panicked) => (panicked.id(), Err(panicked.to_string())),
        };
        // An evicted dialer has no entry, whatever the result of its task.
        let HandshakeTask { id, stage } = self.running.remove(&task)?;
        let conn = match outcome {
            Ok(Progress::HelloReceived(handshake)) => {
                self.table.queue(id, QueuedHandshake { since: Instant::now(), handshake });
                None
            }
            Ok(Progress::Done(conn)) => {
                self.table.release_slot(id);
                Some(conn)
            }
            Err(problem) => {
                match stage {
                    Stage::Silent => self.table.remove_silent(id),
                    Stage::Handshaking => self.table.release_slot(id),
                }
                self.count_failed(id, &problem);
                None
            }
        };
        self.fill_slots();
        conn
    }

    fn fill_slots(&mut self) {
        while let Some((id, QueuedHandshake { handshake, .. })) = self.table.take_slot() {
            let task = self.spawn(Box::pin(async { handshake.await.map(Progress::Done) }));
            self.running.insert(task.id(), HandshakeTask { id, stage: Stage::Handshaking });
        }
    }

    /// Returns how long a dialer may wait for a slot.
    fn queue_timeout(&self) -> Duration {
        if self.table.is_full() { self.deadline / 5 } else { self.deadline * 4 }
    }

    fn drop_oldest_queued(&mut self, queue_timeout: Duration) {
        let Some(id) = self.table.pop_oldest_waiting() else { return };
        if queue_timeout < self.deadline {
            self.counters.conns_evicted.add(1)
        } else {
            self.count_failed(id, "no slot became free in time")
        }
    }

    fn count_failed(&self, id: HandshakeId, problem: &str) {
        tracing::debug!(from = %id.source, problem, "a handshake failed");
        self.counters.conns_vanished.add(1);
    }
}

async fn until(instant: Option<Instant>) {
    match instant {
        Some(instant) => sleep_until(instant).await,
        None => pending().await,
    }
}

impl<T> fmt::Debug for Handshakes<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handshakes")
            .field("pending", &self.table.len())
            .field("deadline", &self.deadline)
            .finish_non_exhaustive()
    }
}

/// The number of slots. A handshake takes a fraction of a millisecond of work, and otherwise waits
/// for the network.
const MAX_RUNNING_HANDSHAKES: usize = 64;
/// The maximum deadline. It keeps later instants within the range of the clock.
const MAX_DEADLINE: Duration = Duration::from_secs(3600);

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    #[test]
    fn a_failure_is_reported_with_its_causes() {
        let error = Error::io("shaking hands", io::Error::other("expired"));
        assert_eq!(with_causes(&error), "shaking hands failed: expired");
    }
}

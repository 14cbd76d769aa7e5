//! Streams of bytes between two nodes.

pub(crate) mod driver;
pub(crate) mod incoming;
mod peer;
pub(crate) mod slots;
pub(crate) mod table;

mod congestion;
mod recv_buffer;
mod send_buffer;

use std::{
    fmt, io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use rumormill_transport_api::NodeId;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tracing::debug;

use self::{driver::Driver, slots::HandlerSlot};
use crate::{
    caller::Caller,
    dispatcher::Dispatcher,
    error::{Error, ErrorKind},
    handlers::Origin,
    metadata::Metadata,
    tasks::{Tasks, TrackedStream},
    wire::Status,
};

/// A stream of bytes in both directions between two nodes, like a TCP connection.
///
/// It works over every transport and through relays, and goes on when the route changes. The writer
/// waits while the reader is a window behind: 256 KiB at first, and up to 8 MiB. All windows together grow by
/// at most 64 MiB for one member, and 256 MiB for the node. Streams keep only so much in flight that a call to
/// the same member waits for about one more round trip. While nothing else is sent, they may queue 2 ms.
///
/// `shutdown` ends the writing direction, and returns once the other node has all bytes. It also succeeds if the
/// other side has got them, and has already shut down and dropped its end. A stream that
/// is dropped before its `shutdown` is reset, so a reader gets the end of the stream only if it is complete. Errors
/// are [`io::Error`]s that wrap an [`Error`].
///
/// Bytes that were written before a `flush` arrive before that reset: the reader gets them, and then
/// [`ConnectionReset`](io::ErrorKind::ConnectionReset). A flush waits for no ack. Instead, the dropped stream goes on
/// sending **while its node runs**, and gives up after a minute without progress. A leave waits for it until its
/// deadline. While dropped streams have a backlog, a flush to the same node waits until its own bytes have been sent.
pub struct Stream {
    pub(crate) driver: Arc<Driver>,
    peer: NodeId,
    protocol: Box<str>,
    metadata: Metadata,
    pub(crate) tasks: Arc<Tasks>,
    slot: Option<Arc<HandlerSlot>>,
    earlier_hand_overs: u32,
}

impl Stream {
    /// Wraps a stream that is in the table, and starts its task. The task ends with the stream, and at
    /// the latest when the table fails all streams.
    pub(crate) fn start(
        dispatcher: &Dispatcher,
        peer: Origin,
        driver: Arc<Driver>,
        protocol: &str,
        metadata: Metadata,
        slot: Option<Arc<HandlerSlot>>,
        tracked: Option<Arc<TrackedStream>>,
    ) -> Self {
        let table = dispatcher.streams.clone();
        driver.state.lock().is_tracked = tracked.is_some();
        let running = driver.clone();
        let held = slot.as_ref().map(|slot| slot.0.clone());
        held.iter().for_each(|slot| slot.on_started(driver.clone(), &metadata));
        dispatcher.tasks.spawn(async move {
            running.run(peer.session).await;
            if running.is_lingering() {
                let error = running.state.lock().error;
                debug!(peer = %peer.node, ?error, "a dropped stream has ended before its bytes were acked");
                table.count_abandoned();
            }
            if let Some(slot) = held {
                slot.on_ended();
                if running.has_failed() {
                    slot.orphan();
                }
            }
            table.remove(peer.node, running.id());
            drop(tracked);
        });
        let tasks = dispatcher.tasks.clone();
        let earlier_hand_overs = tasks.hand_overs();
        Self {
            driver,
            peer: peer.node,
            protocol: protocol.into(),
            metadata,
            tasks,
            slot,
            earlier_hand_overs,
        }
    }

    /// Waits until the stream is over: both directions have ended, the other side has dropped it, or its node
    /// has ended. Unlike a read, this also notices a peer that goes after it has ended its own direction.
    ///
    /// The future does not borrow the stream. Cancel-safe.
    ///
    /// ```
    /// # use rumormill_protocol::Stream;
    /// # use tokio::io::AsyncWriteExt;
    /// # async fn next_line() -> Vec<u8> { Vec::new() }
    /// async fn tail(_state: (), mut stream: Stream) {
    ///     loop {
    ///         tokio::select! {
    ///             line = next_line() => if stream.write_all(&line).await.is_err() { return },
    ///             () = stream.closed() => return,
    ///         }
    ///     }
    /// }
    /// ```
    pub fn closed(&self) -> impl Future<Output = ()> + Send + use<> {
        let driver = self.driver.clone();
        async move { driver.ended().await }
    }

    /// Waits until this node drains: it leaves, or its program or `rumormill drain` has made it `Draining`. Callers
    /// have had time to learn of that, so a stream that they open again goes to another member. A stream that never
    /// ends by itself holds a leave up until its deadline, and is then cut off.
    ///
    /// For a stream that is opened to a drained node all the same, as by its id, this waits until the node leaves.
    ///
    /// The future does not borrow the stream. Cancel-safe.
    ///
    /// ```
    /// # use rumormill_protocol::Stream;
    /// # use tokio::io::AsyncWriteExt;
    /// # async fn next_line() -> Vec<u8> { Vec::new() }
    /// async fn tail(_state: (), mut stream: Stream) {
    ///     loop {
    ///         tokio::select! {
    ///             line = next_line() => if stream.write_all(&line).await.is_err() { return },
    ///             () = stream.draining() => return stream.shutdown().await.unwrap_or_default(),
    ///         }
    ///     }
    /// }
    /// ```
    pub fn draining(&self) -> impl Future<Output = ()> + Send + use<> {
        self.tasks.clone().draining(self.earlier_hand_overs)
    }

    /// The node at the other end.
    pub fn peer(&self) -> NodeId {
        self.peer
    }

    /// The opener, from which the handler's own requests can [inherit](crate::PendingCall::inherit) the metadata.
    /// At the opener, it is a caller that has gone.
    pub fn caller(&self) -> Caller {
        let handler = self.slot.as_ref().map(|slot| slot.handler()).unwrap_or_default();
        Caller {
            node: self.peer,
            deadline: None,
            handler,
            has_metadata: !self.metadata.is_empty(),
            earlier_hand_overs: self.earlier_hand_overs,
        }
    }

    /// The name of the protocol.
    pub fn protocol(&self) -> &str {
        &self.protocol
    }

    /// The metadata with which the other node has opened the stream. They are empty at the opener.
    pub fn metadata(&self) -> &Metadata {
        &self.metadata
    }

    fn error(&self, kind: ErrorKind) -> io::Error {
        let io_kind = match kind {
            ErrorKind::Reset => io::ErrorKind::ConnectionReset,
            ErrorKind::Timeout => io::ErrorKind::TimedOut,
            _ => io::ErrorKind::ConnectionAborted,
        };
        io::Error::new(io_kind, Error::new(kind, self.peer, &self.protocol))
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut state = self.driver.state.lock();
        let before = into.remaining();
        loop {
            let bytes = state.recv.read(into.remaining());
            if bytes.is_empty() {
                break;
            }
            into.put_slice(&bytes);
        }
        self.driver.resize_window(&mut state);
        let polled = if into.remaining() < before || before == 0 || state.recv.is_complete() {
            Poll::Ready(Ok(()))
        } else if let Some(kind) = state.error {
            Poll::Ready(Err(self.error(kind)))
        } else {
            state.reader = Some(cx.waker().clone());
            Poll::Pending
        };
        let ack = state.recv.due_ack().filter(|_| !state.recv.is_complete());
        drop(state);
        self.driver.send_ack(ack);
        polled
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let mut state = self.driver.state.lock();
        if let Some(kind) = state.error {
            return Poll::Ready(Err(self.error(kind)));
        }
        if state.send.is_shut_down() {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        let len = state.send.write(bytes);
        if len == 0 && !bytes.is_empty() {
            state.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        drop(state);
        self.driver.data.notify_one();
        Poll::Ready(Ok(len))
    }

    /// Marks the written bytes, so that they are sent even if the stream is dropped. It does not wait for their
    /// ack, which would cost each message a round trip.
    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut state = self.driver.state.lock();
        state.send.flush();
        if state.send.unsent_len() == 0 {
            return Poll::Ready(Ok(()));
        }
        if let Some(kind) = state.error {
            return Poll::Ready(Err(self.error(kind)));
        }
        // Each new stream takes some bytes at once, so nothing else holds back a writer that drops each of them.
        if self.driver.peer.has_backlog() {
            state.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut state = self.driver.state.lock();
        if state.send.is_done() || state.is_closed_by_peer() {
            return Poll::Ready(Ok(()));
        }
        if let Some(kind) = state.error {
            return Poll::Ready(Err(self.error(kind)));
        }
        state.send.shut_down();
        state.writer = Some(cx.waker().clone());
        self.driver.data.notify_one();
        Poll::Pending
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        // A handler that has not decided may have had an effect, so its opener must not try another member.
        self.driver.reply_to_open(Status::Ok.encode());
        let mut state = self.driver.state.lock();
        state.is_dropped = true;
        let is_over = state.is_over();
        drop(state);
        // The stream's task would send the last message only after the program has opened its next stream.
        if is_over {
            self.driver.send_last();
        }
        self.driver.control.notify_one();
    }
}

impl fmt::Debug for Stream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Stream")
            .field("peer", &self.peer)
            .field("protocol", &self.protocol)
            .finish()
    }
}

//! The state of an open stream, and the task that sends its pieces, acks and probes.

use std::{pin::pin, sync::Arc, task::Waker, time::Duration};

use rumormill_endpoint::SendError;
use rumormill_transport_api::sync::Mutex;
use tokio::{
    sync::{Notify, OwnedSemaphorePermit, Semaphore},
    time::{Instant, sleep_until},
};

use super::{
    recv_buffer::{RecvBuffer, Violation},
    send_buffer::SendBuffer,
};
use crate::{
    error::ErrorKind,
    link::Link,
    wire::{Ack, Data, Message},
};

/// What a stream's handle, its driver and the read loop share.
pub(crate) struct Driver {
    link: Link,
    /// The id of the stream at its peer.
    remote_id: u64,
    peer: Arc<PeerStreams>,
    pub(super) state: Mutex<State>,
    /// Wake the loop that sends acks and probes, and the one that sends pieces.
    pub(super) control: Notify,
    pub(super) data: Notify,
}

/// What all streams to one peer share.
pub(crate) struct PeerStreams {
    /// Streams take turns with this lock. It has the positions of the last pieces in the endpoint's
    /// queue, which holds no more than these, so that calls do not wait behind a long transfer.
    turn: tokio::sync::Mutex<[u64; MAX_QUEUED_PIECES]>,
    /// The bytes by which windows may still grow: those of this peer, and those of the node.
    growth: [Arc<Semaphore>; 2],
}

pub(super) struct State {
    pub(super) send: SendBuffer,
    pub(super) recv: RecvBuffer,
    pub(super) error: Option<ErrorKind>,
    pub(super) is_dropped: bool,
    pub(super) reader: Option<Waker>,
    pub(super) writer: Option<Waker>,
    /// What the window has taken of `PeerStreams::growth`.
    grown: Vec<OwnedSemaphorePermit>,
    last_heard: Instant,
    /// Since when the next probe is awaited, and how many were sent without progress.
    probe_since: Instant,
    probes: u32,
}

impl PeerStreams {
    pub(crate) fn new(node_growth: Arc<Semaphore>) -> Self {
        let growth = [Arc::new(Semaphore::new(MAX_PEER_GROWTH)), node_growth];
        Self { turn: tokio::sync::Mutex::default(), growth }
    }
}

impl Driver {
    pub(crate) fn new(link: Link, remote_id: u64, peer: Arc<PeerStreams>) -> Self {
        let now = Instant::now();
        let state = Mutex::new(State {
            send: SendBuffer::new(remote_id, link.max_message()),
            recv: RecvBuffer::new(),
            error: None,
            is_dropped: false,
            reader: None,
            writer: None,
            grown: Vec::new(),
            last_heard: now,
            probe_since: now,
            probes: 0,
        });
        Self { link, remote_id, peer, state, control: Notify::new(), data: Notify::new() }
    }

    pub(crate) fn on_data(&self, data: Data) {
        self.on_heard(|state| {
            if state.error.is_none() && state.recv.on_data(data) == Err(Violation) {
                state.error = Some(ErrorKind::Reset);
            }
        });
    }

    pub(crate) fn on_ack(&self, ack: Ack) {
        self.on_heard(|state| {
            if state.send.on_ack(ack, state.last_heard) {
                (state.probe_since, state.probes) = (state.last_heard, 0);
            }
        });
    }

    pub(crate) fn on_reset(&self, received: u64) {
        self.on_ack(Ack { received, gap_end: 0, limit: 0 });
        self.fail(ErrorKind::Reset);
    }

    /// Ends the stream with an error, unless it has one.
    pub(crate) fn fail(&self, kind: ErrorKind) {
        self.on_heard(|state| {
            state.error.get_or_insert(kind);
            state.send.clear();
        });
    }

    /// Runs until both directions have ended, or the stream has failed or was dropped.
    pub(crate) async fn run(&self) {
        let failure = tokio::select! {
            biased;
            result = self.control_loop() => result.err(),
            kind = self.data_loop() => Some(kind),
            kind = self.link.ended() => Some(kind),
        };
        failure.into_iter().for_each(|kind| self.fail(kind));
    }

    /// Returns the last message of a stream that has ended: an ack if it was complete, or else a reset.
    pub(crate) fn last_message(&self) -> Message {
        let mut state = self.state.lock();
        let (stream, ack) = (self.remote_id, state.recv.take_ack());
        if state.send.is_done() && state.recv.is_complete() {
            Message::Ack { stream, ack }
        } else {
            Message::Reset { stream, received: ack.received }
        }
    }

    /// Sends a short message. One that is dropped is made up for by a probe.
    pub(crate) fn send(&self, message: &Message) {
        self.link.send_or_drop(message.encode());
    }

    /// Lets the window grow, if it is due and both the peer and the node have the memory.
    pub(super) fn grow(&self, State { recv, grown, .. }: &mut State) {
        recv.grow(|bytes| {
            let reserve =
                |growth: &Arc<Semaphore>| growth.clone().try_acquire_many_owned(bytes as u32);
            let [Ok(of_peer), Ok(of_node)] = self.peer.growth.each_ref().map(reserve) else {
                return false;
            };
            grown.extend([of_peer, of_node]);
            true
        });
    }

    /// Changes the state for a message of the peer, and wakes all that may wait for it.
    fn on_heard(&self, change: impl FnOnce(&mut State)) {
        let mut state = self.state.lock();
        state.last_heard = Instant::now();
        change(&mut state);
        let (wakers, has_next) =
            ([state.reader.take(), state.writer.take()], state.send.has_next());
        drop(state);
        wakers.into_iter().flatten().for_each(Waker::wake);
        self.control.notify_one();
        if has_next {
            self.data.notify_one();
        }
    }

    async fn control_loop(&self) -> Result<(), ErrorKind> {
        let mut timer = pin!(sleep_until(Instant::now()));
        loop {
            let (ack, probe, next) = {
                let mut state = self.state.lock();
                if state.is_over() {
                    return Ok(());
                }
                let probe = state.take_probe(Instant::now())?;
                (state.recv.is_ack_due().then(|| state.recv.take_ack()), probe, state.probe_at())
            };
            let stream = self.remote_id;
            ack.into_iter().for_each(|ack| self.send(&Message::Ack { stream, ack }));
            probe.into_iter().for_each(|data| self.send(&Message::Data { stream, data }));
            // A timer that is early costs less than one for each piece.
            if next < timer.deadline() || timer.is_elapsed() {
                timer.as_mut().reset(next);
            }
            tokio::select! {
                biased;
                () = self.control.notified() => (),
                () = &mut timer => (),
            }
        }
    }

    async fn data_loop(&self) -> ErrorKind {
        loop {
            while !self.state.lock().send.has_next() {
                self.data.notified().await;
            }
            match self.send_piece().await {
                // The ack of a probe reports a piece that found no room as missing.
                Ok(()) | Err(SendError::Full) => (),
                Err(SendError::UnknownPeer) => return ErrorKind::PeerGone,
                Err(error) => return ErrorKind::of_send(error),
            }
        }
    }

    async fn send_piece(&self) -> Result<(), SendError> {
        let mut positions = self.peer.turn.lock().await;
        if let Link::Remote(sender) = &self.link {
            sender.wait_until_taken(positions[0]).await?;
        }
        let (piece, writer) = {
            let (mut state, now) = (self.state.lock(), Instant::now());
            if !state.send.awaits_ack() {
                (state.probe_since, state.probes) = (now, 0);
                self.control.notify_one();
            }
            let piece = if state.error.is_none() { state.send.next(now) } else { None };
            (piece, state.writer.take())
        };
        writer.into_iter().for_each(Waker::wake);
        piece.map_or(Ok(()), |piece| self.link.send(piece))?;
        if let Link::Remote(sender) = &self.link {
            positions[0] = sender.position();
            positions.rotate_left(1);
        }
        Ok(())
    }
}

impl State {
    fn is_over(&self) -> bool {
        let is_unread = self.is_dropped || self.recv.is_complete();
        self.error.is_some()
            || (self.send.is_done() && is_unread)
            || (self.is_dropped && !self.send.is_shut_down())
    }

    fn probe_at(&self) -> Instant {
        let back_off = self.send.probe_timeout() * (1 << self.probes.min(8));
        if self.send.awaits_ack() {
            self.probe_since + back_off.min(MAX_PROBE_TIMEOUT)
        } else {
            self.probe_since.max(self.last_heard) + KEEP_ALIVE
        }
    }

    fn take_probe(&mut self, now: Instant) -> Result<Option<Data>, ErrorKind> {
        if now < self.probe_at() {
            return Ok(None);
        }
        // A node that was paused has not asked for a while, so it asks before it gives up.
        if now - self.last_heard >= SILENCE_TIMEOUT && self.probe_since > self.last_heard {
            return Err(ErrorKind::Timeout);
        }
        (self.probe_since, self.probes) = (now, self.probes.saturating_add(1));
        Ok(Some(self.send.probe()))
    }
}

const MAX_QUEUED_PIECES: usize = 3;
/// The bytes by which the windows of one peer's streams grow. Beyond it, they keep their size.
const MAX_PEER_GROWTH: usize = 64 << 20;
const MAX_PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// An idle stream asks this often whether its peer still has it, since a reset can be lost.
const KEEP_ALIVE: Duration = Duration::from_secs(15);
const SILENCE_TIMEOUT: Duration = Duration::from_secs(60);

//! The state of an open stream, and the task that sends its pieces and probes.
//!
//! A dropped stream lingers, as a closed socket does, until its peer has acked the flushed bytes. Only then is it
//! reset, since a reset could overtake a lost piece. The writer never gets ahead of the peer's window, so that
//! window bounds these bytes, and their ack does not wait for the reader.

use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::Waker,
    time::Duration,
};

use bytes::Bytes;
use rumormill_endpoint::{SendError, named::NamedKind};
use rumormill_primitives::sync::Mutex;
use tokio::{
    sync::{Notify, OwnedSemaphorePermit},
    time::{Instant, sleep_until},
};

use super::{
    congestion::Sample,
    peer::PeerStreams,
    recv_buffer::{RecvBuffer, Violation},
    send_buffer::SendBuffer,
};
use crate::{
    error::ErrorKind,
    link::{Link, ReplyTo},
    wire::{Ack, Data, Message, Status},
};

/// What a stream's handle, its driver and the read loop share.
pub(crate) struct Driver {
    pub(crate) link: Link,
    /// The id of the stream at its peer.
    remote_id: u64,
    pub(super) peer: Arc<PeerStreams>,
    pub(super) state: Mutex<State>,
    opening: Mutex<Opening>,
    /// Wake the loop that sends probes, and the one that sends pieces.
    pub(super) control: Notify,
    pub(super) data: Notify,
    /// Wakes those that wait for the end of the stream.
    ended: Notify,
    has_sent_last: AtomicBool,
}

/// The reply to the request that opens a stream.
pub(crate) enum Opening {
    /// The handler has not decided yet.
    Awaited(ReplyTo),
    Accepted,
    Declined(Bytes),
}

pub(super) struct State {
    pub(super) send: SendBuffer,
    pub(super) recv: RecvBuffer,
    pub(super) error: Option<ErrorKind>,
    pub(super) is_dropped: bool,
    /// Whether the stream is one of the program. No leave or close waits for those of rumormill.
    pub(super) is_tracked: bool,
    pub(super) reader: Option<Waker>,
    pub(super) writer: Option<Waker>,
    /// The memory that the window has reserved.
    grown: Vec<OwnedSemaphorePermit>,
    last_heard: Instant,
    /// When the peer has last acked further bytes, or the wait for its ack has begun.
    advanced_at: Instant,
    /// Whether the peer has sent a piece or a reset, and so has accepted the stream.
    is_accepted: bool,
    /// Since when the next probe is awaited, and how many were sent without progress.
    probe_since: Instant,
    probes: u32,
    /// When the loop that sends probes wakes at the latest.
    wakes_at: Instant,
}

impl Driver {
    pub(crate) fn new(
        link: Link,
        remote_id: u64,
        peer: Arc<PeerStreams>,
        opening: Opening,
    ) -> Self {
        let now = Instant::now();
        let mut send = SendBuffer::new(remote_id, link.max_message());
        if matches!(link, Link::Remote(_)) {
            send.set_link_piece(link.status().map_or(INITIAL_PIECE, |status| status.max_piece));
        }
        let state = Mutex::new(State {
            send,
            recv: RecvBuffer::new(),
            error: None,
            is_dropped: false,
            is_tracked: false,
            reader: None,
            writer: None,
            grown: Vec::new(),
            last_heard: now,
            advanced_at: now,
            is_accepted: false,
            probe_since: now,
            probes: 0,
            wakes_at: now,
        });
        Self {
            link,
            remote_id,
            peer,
            state,
            opening: Mutex::new(opening),
            control: Notify::new(),
            data: Notify::new(),
            ended: Notify::new(),
            has_sent_last: AtomicBool::new(false),
        }
    }

    /// The id of the stream at this node.
    pub(crate) fn id(&self) -> u64 {
        self.remote_id ^ 1
    }

    /// Sends the reply to the opener, if that still waits for one.
    pub(crate) fn reply_to_open(&self, reply: Bytes) {
        let is_ok = reply == Status::Ok.encode();
        let decided = if is_ok { Opening::Accepted } else { Opening::Declined(reply.clone()) };
        let mut opening = self.opening.lock();
        match std::mem::replace(&mut *opening, decided) {
            Opening::Awaited(reply_to) => {
                drop(opening);
                reply_to.send_now(reply);
                // Data that has arrived while the open was waiting has got no ack yet.
                let ack = self.state.lock().recv.take_ack();
                self.send_ack((ack.gap_end > 0).then_some(ack));
            }
            earlier => *opening = earlier,
        }
    }

    /// Returns the reply that the opener was sent; `None` until the handler has decided.
    pub(crate) fn open_reply(&self) -> Option<Bytes> {
        match &*self.opening.lock() {
            Opening::Awaited(_) => None,
            Opening::Accepted => Some(Status::Ok.encode()),
            Opening::Declined(reply) => Some(reply.clone()),
        }
    }

    /// Returns the reply with which the handler has declined the stream.
    pub(crate) fn refusal(&self) -> Option<Bytes> {
        self.open_reply().filter(|reply| *reply != Status::Ok.encode())
    }

    /// Sends the whole outgoing direction before the stream runs, as far as the peer's window allows. Cancel-safe:
    /// [`written`](Self::written) counts what the stream has taken.
    pub(crate) async fn send_early(&self, mut bytes: &[u8]) {
        loop {
            let has_next = {
                let mut state = self.state.lock();
                while let len @ 1.. = state.send.write(bytes) {
                    bytes = &bytes[len..];
                }
                if bytes.is_empty() {
                    state.send.shut_down();
                }
                state.has_next()
            };
            // The stream's task repeats a piece that was not queued, or finds the same error.
            if !has_next || self.send_piece().await.is_err() {
                return;
            }
        }
    }

    /// The bytes that were written so far.
    pub(crate) fn written(&self) -> u64 {
        self.state.lock().send.written()
    }

    pub(crate) fn is_accepted(&self) -> bool {
        self.state.lock().is_accepted
    }

    /// Whether the stream has ended before both of its directions were complete.
    pub(crate) fn has_failed(&self) -> bool {
        let state = self.state.lock();
        state.error.is_some() && !(state.send.is_done() && state.recv.is_complete())
    }

    /// Whether the program has dropped the stream, and the peer has not acked all that was flushed or shut down.
    pub(crate) fn is_lingering(&self) -> bool {
        let state = self.state.lock();
        state.is_tracked && state.is_dropped && !state.send.is_delivered()
    }

    /// Returns since when the stream is over, or this side has ended it and waits only for the last ack.
    pub(super) fn ending_since(&self, now: Instant) -> Option<Instant> {
        let state = self.state.lock();
        if state.is_over() {
            return Some(now);
        }
        let has_ended = state.is_dropped || state.send.is_shut_down();
        (has_ended && !state.send.is_done() && state.send.unsent_len() == 0)
            .then_some(state.advanced_at)
    }

    /// Waits until the stream is over. Cancel-safe.
    pub(crate) async fn ended(&self) {
        let ended = self.ended.notified();
        if !self.state.lock().is_over() {
            ended.await;
        }
    }

    pub(crate) fn on_data(&self, data: Data) {
        self.peer.congestion.lock().on_received(data.bytes.len() as u64);
        let mut state = self.state.lock();
        state.last_heard = Instant::now();
        state.is_accepted = true;
        if state.error.is_none() && state.recv.on_data(data) == Err(Violation) {
            drop(state);
            return self.fail(ErrorKind::Reset);
        }
        self.resize_window(&mut state);
        let reader = state.reader.take();
        let ack = state.recv.due_ack();
        let is_over = state.is_over();
        drop(state);
        reader.into_iter().for_each(Waker::wake);
        if is_over {
            self.control.notify_one();
        } else {
            self.send_ack(ack);
        }
    }

    pub(crate) fn on_ack(&self, mut ack: Ack) {
        let status = self.link.status();
        let mut state = self.state.lock();
        if let Some(status) = status {
            state.send.set_link_piece(status.max_piece);
            // The endpoint sends a lost frame again. If it gives up, a later ack still shows the gap.
            if status.is_recovering {
                ack.gap_end = 0;
            }
        }
        let now = Instant::now();
        let unacked = state.send.unacked();
        let had_probed = state.probes > 0;
        let position = state.send.acked();
        let (has_progress, sample) = state.send.on_ack(ack, now);
        state.last_heard = now;
        if state.send.acked() > position {
            state.advanced_at = now;
        }
        if has_progress {
            state.probe_since = now;
            state.probes = 0;
        }
        let acked = unacked - state.send.unacked();
        let may_write = state.send.has_room() || state.send.is_done();
        let writer = state.writer.take_if(|_| may_write);
        let is_due = had_probed || state.is_over() || state.probe_at() < state.wakes_at;
        let has_missing = state.send.has_missing();
        drop(state);
        let ack_delay = status.map_or(Duration::ZERO, |status| status.ack_delay);
        let sample = sample.map(|sample| Sample { ack_delay, ..sample });
        self.peer.on_acked(&self.link, acked, sample, now);
        writer.into_iter().for_each(Waker::wake);
        if is_due {
            self.control.notify_one();
        }
        if has_missing {
            self.data.notify_one();
        }
    }

    pub(crate) fn on_reset(&self, received: u64) {
        self.state.lock().is_accepted = true;
        self.on_ack(Ack { received, gap_end: 0, limit: 0 });
        self.fail(ErrorKind::Reset);
    }

    /// Ends the stream with an error, unless it has one.
    pub(crate) fn fail(&self, kind: ErrorKind) {
        let mut state = self.state.lock();
        state.error.get_or_insert(kind);
        let wakers = [state.reader.take(), state.writer.take()];
        drop(state);
        self.give_up_unacked();
        wakers.into_iter().flatten().for_each(Waker::wake);
        self.control.notify_one();
    }

    /// Runs until both directions have ended, the stream has failed, or it was dropped and has lingered. It
    /// belongs to one session of the peer, and fails when that ends.
    pub(crate) async fn run(&self, session: u64) {
        let heard = self.state.lock().last_heard;
        let failure = tokio::select! {
            biased;
            result = self.control_loop() => result.err(),
            kind = self.data_loop() => Some(kind),
            kind = self.link.ended(session, heard) => Some(kind),
        };
        match failure {
            Some(kind) => self.fail(kind),
            None => self.give_up_unacked(),
        }
        self.ended.notify_waiters();
    }

    /// Returns the last message of a stream that has ended: an ack if it was complete, or else a reset.
    pub(crate) fn last_message(&self) -> Message {
        let mut state = self.state.lock();
        let stream = self.remote_id;
        let ack = state.recv.take_ack();
        if state.send.is_done() && state.recv.is_complete() {
            Message::Ack { stream, ack }
        } else {
            Message::Reset { stream, received: ack.received }
        }
    }

    /// Sends the last message, unless it was sent.
    pub(super) fn send_last(&self) {
        if !self.has_sent_last.swap(true, Relaxed) {
            self.send(&self.last_message());
        }
    }

    /// Sends a short message. One that is dropped is made up for by a probe.
    pub(crate) fn send(&self, message: &Message) {
        // The opener takes any message for a sign that the stream is open.
        if !matches!(*self.opening.lock(), Opening::Accepted) {
            return;
        }
        let send = || self.link.send_or_drop(message.encode()).then_some(()).ok_or(());
        self.peer.send(send).unwrap_or_default();
    }

    /// Sends an ack, if there is one. The state must not be locked.
    pub(super) fn send_ack(&self, ack: Option<Ack>) {
        ack.into_iter().for_each(|ack| self.send(&Message::Ack { stream: self.remote_id, ack }));
    }

    /// Lets the window grow if that is due and there is memory, and frees one that is not used.
    pub(super) fn resize_window(&self, State { recv, grown, .. }: &mut State) {
        if recv.shrink() {
            return grown.clear();
        }
        recv.grow(|bytes| self.peer.reserve(bytes).map(|permits| grown.extend(permits)).is_some());
    }

    /// Frees the bytes that will not be sent any more, and their part of the congestion window.
    pub(crate) fn give_up_unacked(&self) {
        let unacked = self.state.lock().send.clear();
        self.peer.on_acked(&self.link, unacked, None, Instant::now());
    }

    async fn control_loop(&self) -> Result<(), ErrorKind> {
        let mut timer = pin!(sleep_until(Instant::now()));
        let mut dropped = None;
        loop {
            let probe = {
                let mut state = self.state.lock();
                if state.is_over() {
                    return Ok(());
                }
                let now = Instant::now();
                let probe = state.take_probe(now)?;
                let mut due = state.probe_at();
                if state.is_dropped {
                    let (dropped_at, _) = dropped.get_or_insert_with(|| {
                        (now, self.peer.add_backlog(state.send.unsent_len()))
                    });
                    // A peer that answers probes could otherwise keep a stream that has no owner for ever.
                    let linger_end = self.last_progress(&state).max(*dropped_at) + LINGER_TIMEOUT;
                    if now >= linger_end {
                        return Err(ErrorKind::Timeout);
                    }
                    due = due.min(linger_end);
                }
                // A timer that is early costs less than one for each piece.
                if due < timer.deadline() || timer.is_elapsed() {
                    state.wakes_at = due;
                    timer.as_mut().reset(state.wakes_at);
                }
                probe
            };
            let stream = self.remote_id;
            probe.into_iter().for_each(|data| self.send(&Message::Data { stream, data }));
            tokio::select! {
                biased;
                () = self.control.notified() => (),
                () = &mut timer => (),
            }
        }
    }

    /// Returns when the stream has last come closer to its end.
    fn last_progress(&self, state: &State) -> Instant {
        if state.send.awaits_ack() {
            return state.advanced_at;
        }
        // It waits for its turn, which comes closer with each ack of another stream.
        state.advanced_at.max(self.peer.congestion.lock().advanced_at())
    }

    async fn data_loop(&self) -> ErrorKind {
        loop {
            while !self.state.lock().has_next() {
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
        // Missing pieces need no turn: the window may be full of them.
        let turn = tokio::select! {
            biased;
            turn = self.peer.turn() => Some(turn),
            () = self.missing() => None,
        };
        self.link.wait_for_room().await?;
        let mut kind = NamedKind::Message;
        let (piece, writer) = {
            let mut state = self.state.lock();
            let now = Instant::now();
            if !state.send.awaits_ack() {
                state.advanced_at = now;
                state.probe_since = now;
                state.probes = 0;
                if now + state.send.probe_timeout() < state.wakes_at {
                    self.control.notify_one();
                }
            }
            let mut piece = state.send.next_missing(now);
            if piece.is_none() && turn.is_some() && state.error.is_none() {
                let mut congestion = self.peer.congestion.lock();
                piece = state.send.next(&mut congestion, now);
                if congestion.take_flush() {
                    kind = NamedKind::Flushed;
                }
            }
            // A flush may wait for the last piece, even if that fills the window.
            let may_go_on = state.send.has_room() || state.send.unsent_len() == 0;
            (piece, state.writer.take_if(|_| may_go_on))
        };
        writer.into_iter().for_each(Waker::wake);
        piece.map_or(Ok(()), |piece| self.peer.send(|| self.link.send(kind, piece)))
    }

    /// Waits until a piece may have to be retransmitted. Cancel-safe.
    async fn missing(&self) {
        while !self.state.lock().send.has_missing() {
            self.data.notified().await;
        }
    }
}

impl State {
    fn has_next(&self) -> bool {
        self.error.is_none() && self.send.has_next()
    }

    /// Whether the peer has all bytes, has ended its own direction, and has then dropped the stream.
    pub(super) fn is_closed_by_peer(&self) -> bool {
        self.error == Some(ErrorKind::Reset) && self.recv.is_complete() && self.send.is_acked()
    }

    pub(super) fn is_over(&self) -> bool {
        self.error.is_some()
            || (self.send.is_done() && self.recv.is_complete())
            || (self.is_dropped && self.send.is_delivered())
    }

    fn probe_at(&self) -> Instant {
        let back_off = self.send.probe_timeout() * (1 << self.probes.min(8));
        if self.send.awaits_ack() {
            self.probe_since + back_off.min(MAX_PROBE_TIMEOUT)
        } else if self.send.has_unused_window() {
            self.probe_since + MAX_PROBE_TIMEOUT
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
        self.probe_since = now;
        self.probes = self.probes.saturating_add(1);
        Ok(Some(self.send.probe()))
    }
}

/// The length of a piece while there is no conn whose speed is known.
const INITIAL_PIECE: usize = 4 << 10;

const MAX_PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// An idle stream asks this often whether its peer still has it, since a reset can be lost.
const KEEP_ALIVE: Duration = Duration::from_secs(15);
const SILENCE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a dropped stream goes on without progress. It is then reset, and counted.
const LINGER_TIMEOUT: Duration = Duration::from_secs(60);

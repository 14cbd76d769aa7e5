//! The read loop of a conn: opens the frames of its peer, and delivers their messages.

use std::{
    future::{Future, poll_fn},
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    task::{Context, Wake, Waker},
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use rumormill_transport_api::{
    AnyReader, Error as TransportError, Reader, long_buffers, sync::Mutex,
};
use tokio::time::{Instant, sleep_until};

use crate::{
    ack::{Ack, AckUrgency},
    conn::{
        context::{CloseReason, ConnContext},
        coop::CoopBudget,
        input_limiter::InputLimiter,
        link::ABORTED,
    },
    flow::Arriving,
    frame::{Frame, Lane, opened_frame::OpenedFrame},
    handshake::message::{HandshakeMessage, StatelessReset},
    seal::OpenError,
    session::{EncryptedHead, Position, Sequence, exchange},
    stats::{
        Rejected,
        transport::{ConnFailure, Direction},
    },
};

/// Tells from the wake-ups of a reader that bytes arrive, although no frame is complete.
///
/// On a slow or shared link one frame can take seconds, and its sender closes a conn without acks. A
/// transport shows only whole frames, but it wakes its reader for each part.
#[derive(Default)]
struct Arrivals {
    waker: Arc<CountingWaker>,
    /// When the first of the counted wake-ups was noticed.
    since: Option<Instant>,
}

#[derive(Default)]
struct CountingWaker {
    count: AtomicU32,
    task: Mutex<Option<Waker>>,
}

impl ConnContext<'_> {
    /// Receives frames until the conn ends, is silent for too long, or its peer misbehaves.
    pub(crate) async fn read(
        &self,
        reader: &mut AnyReader,
        mut input_limiter: InputLimiter,
        mut arrived: Vec<Bytes>,
    ) -> CloseReason {
        let mut budget = CoopBudget::default();
        let cost = self.frame_cost();
        let mut ended = None;
        let mut memory = BytesMut::new();
        let mut sequence = self.sequence.clone();
        let mut arrivals = (!self.is_lossy()).then(Arrivals::default);
        let mut timer = pin!(sleep_until(Instant::now() + IDLE_GRACE_PERIOD));
        loop {
            let bytes = arrived.iter().map(Bytes::len).sum();
            self.counters.moved(Direction::In, arrived.len(), bytes);
            budget.observe(self.peer.outbox.taken(Lane::Urgent), Instant::now());
            budget.consume(bytes).await;
            if arrived.len() > 1 && !self.is_authenticated_by_transport() {
                memory.reserve(bytes.min(MAX_MEMORY));
            }
            for whole in arrived.drain(..) {
                let len = whole.len();
                let handled = self.handle(whole, &mut input_limiter, &mut sequence, &mut memory);
                if handled.await.is_err_and(|why| !self.tolerates(why, &mut input_limiter)) {
                    return CloseReason::Broken(ConnFailure::Misbehaved);
                }
                if self.link.state() == ABORTED {
                    return CloseReason::LocallyClosed;
                }
                budget.consume_frame(len, cost).await;
            }
            if let Some(ended) = ended {
                return ended;
            }
            // A conn that waits holds no buffers.
            memory = BytesMut::new();
            let silent = self.link.idle_at(self.endpoint.config.idle) + IDLE_GRACE_PERIOD;
            let ack_due = self.link.pending_acks().due();
            let until = ack_due.unwrap_or(silent);
            // Putting a timer off costs little, and saves a wake-up for an ack that has left with a frame.
            // Bringing it forward costs more, so it is not moved to the idle deadline.
            if ack_due.is_some() || until < timer.deadline() || timer.is_elapsed() {
                timer.as_mut().reset(until);
            }
            let received = tokio::select! {
                biased;
                received = self.recv(reader, &mut arrived, arrivals.as_mut()) => Ok(received),
                () = &mut timer => Err(()),
            };
            match received {
                Ok(Ok(())) => (),
                // Frames that arrived before the end are valid.
                Ok(Err(error)) => ended = Some(close_reason(&error)),
                // Frames may have been sent meanwhile.
                Err(())
                    if self.link.idle_at(self.endpoint.config.idle) + IDLE_GRACE_PERIOD
                        <= Instant::now() =>
                {
                    return CloseReason::Broken(ConnFailure::Silent);
                }
                Err(()) if Instant::now() < until => (),
                Err(()) => {
                    if self.link.pending_acks().make_due() {
                        self.link.wake();
                    }
                }
            }
        }
    }

    /// Receives frames. With `arrivals`, the peer gets acks while a long one is under way. Cancel-safe.
    async fn recv(
        &self,
        reader: &mut AnyReader,
        into: &mut Vec<Bytes>,
        arrivals: Option<&mut Arrivals>,
    ) -> Result<(), TransportError> {
        let Some(arrivals) = arrivals else { return reader.recv(into).await };
        let on_progress = || {
            self.link.pending_acks().on_progress(Instant::now());
            if self.peer.with_conns(|conns| conns.served_by(self.link)).has(Lane::Heavy) {
                self.endpoint.gossip_flows.on_backlog(
                    Arriving::Pieces,
                    usize::MAX,
                    PROGRESS_INTERVAL,
                );
            }
            self.link.wake();
        };
        arrivals.watch(reader.recv(into), on_progress).await
    }

    /// Counts a refused frame. Returns whether the conn may go on.
    fn tolerates(&self, why: Rejected, input_limiter: &mut InputLimiter) -> bool {
        tracing::trace!(?why, "refused a frame");
        self.endpoint.counters.rejected(why);
        // A frame that is sent again after its conn has broken has its place in the sequence.
        if self.is_sequenced() && !matches!(why, Rejected::Replayed | Rejected::Old) {
            tracing::warn!(
                node = %self.peer.node, remote = %self.info.remote, ?why,
                "closed a connection whose frames were altered, dropped or reordered on the way"
            );
            return false;
        }
        input_limiter.tolerates(why)
    }

    async fn handle(
        &self,
        whole: Bytes,
        input_limiter: &mut InputLimiter,
        sequence: &mut Option<Sequence>,
        memory: &mut BytesMut,
    ) -> Result<(), Rejected> {
        if let Some(head) = EncryptedHead::parse(&whole).map_err(|_| Rejected::Malformed)? {
            let number = (head.lane, head.counter);
            let len = whole.len();
            let opened =
                self.open_encrypted(head, sequence.as_mut().map(Sequence::advance), whole, memory);
            if opened.is_ok() {
                input_limiter.on_opened();
            }
            return self.on_opened(number, len, opened).await;
        }
        if let Some(reply) = input_limiter.repeated_reply(&whole) {
            self.link.queue_handshake(reply);
            return Ok(());
        }
        if let Some(message) = HandshakeMessage::parse(&whole).map_err(|_| Rejected::Malformed)? {
            return self.on_handshake_message(&message, whole.len(), input_limiter);
        }
        if exchange::is_message(&whole) {
            return Err(Rejected::Unexpected);
        }
        let frame =
            Frame::parse(long_buffers::keep_after_use(whole)).map_err(|_| Rejected::Malformed)?;
        let require = self.unencrypted().ok_or(Rejected::Unsigned)?;
        let opened = input_limiter.open(&self.session.opener, &frame, require);
        self.on_opened((frame.lane, frame.counter), frame.whole().len(), opened).await
    }

    /// Opens a frame that is encrypted with a session key. A frame is copied into `memory` if other
    /// messages share its buffer.
    fn open_encrypted(
        &self,
        head: EncryptedHead,
        position: Option<Position>,
        whole: Bytes,
        memory: &mut BytesMut,
    ) -> Result<OpenedFrame, Rejected> {
        let lane = head.lane;
        let counter = head.counter;
        let opener = &self.session.opener;
        let key = self.session.keys.find(head.key).ok_or(Rejected::Elsewhere)?;
        // In a sequence, even a frame that is not needed any more has to be the genuine one.
        if !self.is_sequenced() {
            opener.check_counter(lane, counter)?;
        }
        let payloads = match whole.try_into_mut() {
            Ok(mut own) => {
                key.open_in_place(head, position, &mut own)?;
                long_buffers::keep_after_use(own.freeze())
            }
            Err(shared) => {
                memory.clear();
                memory.extend_from_slice(&shared);
                key.open_in_place(head, position, memory)?;
                memory.split().freeze()
            }
        };
        let frame = OpenedFrame::read(payloads, lane).map_err(|_| Rejected::Malformed)?;
        opener.advance(lane, counter)?;
        self.session.keys.opened(&key);
        Ok(frame)
    }

    /// Handles a frame that was opened or refused.
    async fn on_opened(
        &self,
        (lane, counter): (Lane, u64),
        len: usize,
        opened: Result<OpenedFrame, Rejected>,
    ) -> Result<(), Rejected> {
        let is_retransmit =
            matches!(opened, Err(Rejected::Replayed)) && self.is_retransmit(lane, counter);
        let ack = |urgency| self.queue_ack(lane, counter, len, urgency);
        match &opened {
            Ok(frame) => {
                tracing::trace!(?lane, counter, payloads = frame.count, "received a frame");
                if frame.has_backlog() {
                    let pause = self.link.pending_acks().on_backlog(Instant::now());
                    if lane == Lane::Heavy {
                        self.endpoint.gossip_flows.on_backlog(Arriving::Messages, len, pause);
                    }
                }
                ack(frame.ack_urgency(self.is_lossy()));
                self.abort_dead_conn(lane);
                frame.acks().for_each(|ack| self.on_ack(ack, frame.arrivals[ack.lane as usize]));
            }
            // The frame has arrived, over this conn or another, and its sender has to know.
            Err(Rejected::Replayed) => ack(AckUrgency::Again),
            // Over datagrams, an attacker can have made the frame.
            Err(Rejected::Old) if !self.is_lossy() => ack(AckUrgency::Again),
            Err(_) => (),
        }
        if is_retransmit {
            tracing::trace!(?lane, counter, "the frame has arrived over another conn before");
            return Ok(());
        }
        let mut frame = opened?;
        // The write loop runs in this task, so the ack leaves only after the piece is stored.
        if let Some(piece) = frame.piece.take() {
            for message in self.reassemble(lane, piece) {
                self.deliver(message).await;
            }
        }
        self.deliver(frame).await;
        Ok(())
    }

    /// Whether a frame that was opened before comes from the peer itself, which sends unacked frames
    /// again when one conn replaces another. That is no fault, so it is not counted as one.
    fn is_retransmit(&self, lane: Lane, counter: u64) -> bool {
        if self.is_sequenced() || self.is_authenticated_by_transport() {
            return true;
        }
        // A third party can repeat datagrams, too, so only the first of each on a new conn passes.
        self.is_lossy() && self.link.is_young() && !self.link.pending_acks().has(lane, counter)
    }

    fn queue_ack(&self, lane: Lane, counter: u64, len: usize, urgency: AckUrgency) {
        if self.link.pending_acks().on_received(lane, counter, len, urgency, Instant::now()) {
            self.link.wake();
        }
    }

    /// Aborts the conn that this side would use for `lane`, if the peer uses this one instead. The
    /// peer has noticed that the other conn is dead; without this, messages would wait there until
    /// this side notices it, too.
    fn abort_dead_conn(&self, lane: Lane) {
        let link = self.peer.with_conns(|conns| conns.peer_uses(self.link, lane));
        if let Some(link) = link {
            tracing::debug!(?lane, dead = %link.remote(), "the peer has left another conn");
            link.abort();
        }
    }

    fn on_ack(&self, ack: &Ack, arrival: Option<u32>) {
        let mut sent_frames = self.link.sent_frames();
        let was_full = sent_frames.is_full() || sent_frames.is_window_full();
        let outcome = sent_frames.on_ack(ack, arrival, &self.ack_timeouts, Instant::now());
        if ack.lane == Lane::Bulk {
            self.peer.outbox.follow(Some(sent_frames.pacer()));
        }
        drop(sent_frames);
        self.endpoint.counters.carried(outcome.carried);
        self.note_acked_frame(outcome.longest);
        outcome.lost.iter().for_each(|frame| self.peer.give_up_frame(frame));
        for piece in &outcome.pieces {
            if let Some(message) = self.peer.outbox.on_piece_acked(ack.lane, *piece) {
                self.endpoint.counters.carried(message.class.one_message());
                self.peer
                    .requests
                    .claim(message.kind.request_id(&message.bytes), self.session.theirs.session);
            }
        }
        // There may be room for more frames, or some of the earlier ones are lost.
        if was_full || self.is_lossy() || !outcome.pieces.is_empty() {
            self.link.wake();
        }
    }

    /// Handles a handshake message. After the handshake, only datagrams may bring one: after a
    /// restart of the peer, for example.
    fn on_handshake_message(
        &self,
        message: &HandshakeMessage,
        len: usize,
        input_limiter: &InputLimiter,
    ) -> Result<(), Rejected> {
        if !self.is_lossy() {
            return Err(Rejected::Unexpected);
        }
        match message {
            HandshakeMessage::Hello(hello) => {
                match self.endpoint.challenge(self.info, hello, len) {
                    Some(challenge) => self.link.queue_handshake(challenge.encode(0)),
                    None if input_limiter.is_replay(&hello.nonce) => {
                        return Err(Rejected::Replayed);
                    }
                    // The address of the peer is validated, and it starts a new handshake.
                    None => {
                        tracing::debug!("the peer starts a new handshake");
                        self.link.abort();
                    }
                }
            }
            HandshakeMessage::Stale(StatelessReset { tag, echo })
                if (*tag == self.session.sealer.tag()
                    || self.session.keys.find(*tag).is_some())
                    && self.link.sent_frames().on_stateless_reset(echo) =>
            {
                tracing::debug!("the peer has restarted, and cannot open the frames for it");
                self.link.abort();
            }
            // Late duplicates of replies.
            HandshakeMessage::Challenge(_)
            | HandshakeMessage::Answer(_)
            | HandshakeMessage::Stale(_) => {
                return Err(Rejected::Unexpected);
            }
        }
        Ok(())
    }
}

fn close_reason(error: &TransportError) -> CloseReason {
    match error {
        TransportError::Closed => CloseReason::Clean,
        TransportError::Protocol { .. } | TransportError::TooLarge { .. } => {
            CloseReason::Broken(ConnFailure::Misbehaved)
        }
        _ => CloseReason::Broken(ConnFailure::Cut),
    }
}

impl From<OpenError> for Rejected {
    fn from(error: OpenError) -> Self {
        match error {
            OpenError::Elsewhere => Self::Elsewhere,
            OpenError::Forged => Self::Forged,
            OpenError::Malformed(_) => Self::Malformed,
            OpenError::Old => Self::Old,
            OpenError::Replayed => Self::Replayed,
            OpenError::Unsigned => Self::Unsigned,
        }
    }
}

impl Arrivals {
    /// Runs `recv`, and calls `on_progress` about once a second while it is woken without a result.
    /// Cancel-safe if `recv` is.
    async fn watch<T>(&mut self, recv: impl Future<Output = T>, on_progress: impl Fn()) -> T {
        let mut recv = pin!(recv);
        let waker = Waker::from(self.waker.clone());
        let received = poll_fn(|context| {
            let earlier = self.waker.task.lock().replace(context.waker().clone());
            drop(earlier);
            let poll = recv.as_mut().poll(&mut Context::from_waker(&waker));
            if poll.is_pending() && self.has_progress() {
                self.reset();
                on_progress();
            }
            poll
        });
        let received = received.await;
        self.reset();
        received
    }

    fn has_progress(&mut self) -> bool {
        let count = self.waker.count.load(Relaxed);
        if count == 0 {
            return false;
        }
        let passed = self.since.get_or_insert_with(Instant::now).elapsed();
        // A conn that shares a slow link gets few packets, but pings come at longer intervals.
        let least = if passed < 2 * PROGRESS_INTERVAL { 2 } else { MIN_WAKE_UPS };
        passed >= PROGRESS_INTERVAL && count >= least
    }

    fn reset(&mut self) {
        self.waker.count.store(0, Relaxed);
        self.since = None;
    }
}

impl Wake for CountingWaker {
    fn wake(self: Arc<Self>) {
        self.count.fetch_add(1, Relaxed);
        let task = self.task.lock().take();
        task.into_iter().for_each(Waker::wake);
    }
}

/// The most memory that is allocated at once for opened frames.
const MAX_MEMORY: usize = 64 << 10;
/// How much longer the read loop waits than the write loop before it closes an idle conn.
const IDLE_GRACE_PERIOD: Duration = Duration::from_secs(5);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// Fewer may be pings of the transport, which must not keep an idle conn open.
const MIN_WAKE_UPS: u32 = 8;

//! The read loop of a conn: opens the frames of its peer, and delivers their messages.

use std::{
    future::{Future, poll_fn},
    io::ErrorKind::UnexpectedEof,
    mem::{replace, take},
    pin::{Pin, pin},
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use rumormill_pool::{ConnFailure, internal::Direction};
use rumormill_primitives::long_buffers;
use rumormill_transport_api::{AnyReader, Error as TransportError, Reader};
use tokio::time::{Instant, sleep_until};

use crate::{
    ack::{AckUrgency, AnyAck},
    conn::{
        context::{CloseReason, ConnContext},
        coop::CoopBudget,
        input_limiter::InputLimiter,
    },
    frame::{Frame, Lane, partial_frames::PartialFrames, piece::MAX_SHORT_MESSAGE},
    handshake_message::{HandshakeMessage, StatelessReset},
    link::{ABORTED, OPEN, state::ConnState},
    opened_frame::OpenedFrame,
    peer::conns::ConnRole,
    seal::OpenError,
    session::{CachedKey, EncryptedHead, Sequence, exchange},
    stats::Rejected,
};

/// Tells from the wake-ups of a reader that bytes arrive, although no frame is complete.
///
/// On a slow or shared link one frame can take seconds, and its sender closes a conn without acks. A
/// transport shows only whole frames, but it wakes its reader for each part.
#[derive(Default)]
struct Arrivals {
    wake_ups: u32,
    /// When the first of the counted wake-ups was noticed.
    since: Option<Instant>,
    last: Option<Instant>,
}

/// What opens the encrypted frames of a conn.
struct Decryption {
    /// The session key of the last frame.
    key: CachedKey,
    /// The position of the next frame.
    sequence: Sequence,
    /// A frame is copied here if other messages share its buffer.
    memory: BytesMut,
}

/// What the acks of a conn need to know of an opened frame.
struct Received {
    lane: Lane,
    counter: u64,
    len: usize,
    urgency: AckUrgency,
    /// Whether its sender has more under way.
    has_backlog: bool,
}

impl ConnContext {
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
        let mut decryption = Decryption {
            key: CachedKey::default(),
            sequence: self.sequence.clone(),
            memory: BytesMut::new(),
        };
        let mut arrivals = Arrivals::default();
        let mut partial_frames = PartialFrames::new(self.max_frame);
        let mut had_due = false;
        let mut narrow_lanes =
            [Lane::Heavy, Lane::Bulk].map(|lane| self.is_lossy().then_some(lane));
        let mut timer = pin!(sleep_until(Instant::now() + IDLE_GRACE_PERIOD));
        loop {
            let bytes = arrived.iter().map(Bytes::len).sum();
            self.counters.moved(Direction::In, arrived.len(), bytes);
            let now = Instant::now();
            budget.observe(self.peer.outbox.urgent_taken(), now);
            if self.is_lossy() {
                self.join_fragments(&mut arrived, &mut partial_frames, now);
            }
            budget.consume(bytes).await;
            if arrived.len() > 1 && !self.is_encrypted_by_transport() {
                decryption.memory.reserve(bytes.min(MAX_MEMORY));
            }
            for whole in arrived.drain(..) {
                let len = whole.len();
                let is_bulk = whole.get(LANE_OFFSET) == Some(&Lane::Bulk.byte());
                // Most datagrams only carry probes, so a replay window grows with the first frame of its lane.
                for lane in &mut narrow_lanes {
                    if let Some(lane) =
                        lane.take_if(|it| whole.get(LANE_OFFSET) == Some(&it.byte()))
                    {
                        self.session.opener.widen(lane);
                    }
                }
                let handled = {
                    let mut handling =
                        pin!(self.handle(whole, &mut input_limiter, &mut decryption));
                    // A conn and its successor may read the same frames on two threads. One poll opens a frame
                    // and takes its turn at the inbox, and the next frame must not get between these steps.
                    poll_fn(|context| {
                        let _opening = is_bulk.then(|| self.session.opening_bulk.lock());
                        handling.as_mut().poll(context)
                    })
                    .await
                };
                if handled.is_err_and(|why| !self.tolerates(why, &mut input_limiter)) {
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
            decryption.memory = BytesMut::new();
            let (silent, ack_due) = {
                let state = self.link.lock();
                (self.silent_at(&state), state.pending_acks.due())
            };
            let until = match ack_due {
                Some(due) if self.is_lossy() => self.shared.config.clock.tick_before(due),
                _ => ack_due.unwrap_or(silent),
            };
            // A timer that is only put off still wakes the process at its former time.
            if replace(&mut had_due, ack_due.is_some()) && ack_due.is_none() && self.is_lossy() {
                timer.set(sleep_until(until));
            }
            // Putting a timer off costs little, and saves a wake-up for an ack that has left with a frame.
            // Bringing it forward costs more, so it is not moved to the idle deadline.
            if ack_due.is_some() || until < timer.deadline() || timer.is_elapsed() {
                timer.as_mut().reset(until);
            }
            let received = async {
                tokio::select! {
                    biased;
                    received = reader.recv(&mut arrived) => Ok(received),
                    () = &mut timer => Err(()),
                }
            };
            let received = arrivals.watch(pin!(received), || self.on_progress()).await;
            match received {
                Ok(Ok(())) => arrivals = Arrivals::default(),
                // Frames that arrived before the end are valid.
                Ok(Err(error)) => ended = Some(self.on_read_error(&error)),
                // Frames may have been sent meanwhile.
                Err(()) if self.silent_at(&self.link.lock()) <= Instant::now() => {
                    return CloseReason::Broken(ConnFailure::Silent);
                }
                Err(()) if Instant::now() < until => (),
                Err(()) => {
                    if self.link.lock().pending_acks.make_due() {
                        self.link.wake();
                    }
                }
            }
        }
    }

    /// Replaces the fragments among these datagrams by the frames that they complete.
    fn join_fragments(&self, arrived: &mut Vec<Bytes>, frames: &mut PartialFrames, now: Instant) {
        frames.expire(now);
        arrived.retain_mut(|datagram| match frames.add(take(datagram), now) {
            Ok(Some(whole)) => {
                *datagram = whole;
                true
            }
            Ok(None) => false,
            Err(error) => {
                tracing::trace!(%error, "refused a fragment");
                self.shared.counters.rejected(Rejected::Malformed);
                false
            }
        });
    }

    /// Returns when the peer would have closed the conn as idle, if it were still there.
    fn silent_at(&self, state: &ConnState) -> Instant {
        state.idle_at(self.shared.config.idle) + IDLE_GRACE_PERIOD
    }

    /// Has the peer of a stream get acks while a long frame is under way.
    fn on_progress(&self) {
        // Frequent pings of a transport look like a frame that never ends.
        let is_endless = self.link.lock().last_frame.elapsed() / 2 > self.shared.config.idle;
        if self.is_lossy() || is_endless {
            return;
        }
        self.link.lock().pending_acks.on_progress(Instant::now());
        if self.link.lanes().has(Lane::Heavy) {
            self.shared.gossip_flows.on_part(self.peer.node(), PROGRESS_INTERVAL);
        }
        self.link.wake();
    }

    /// Counts a refused frame. Returns whether the conn may go on.
    fn tolerates(&self, why: Rejected, input_limiter: &mut InputLimiter) -> bool {
        tracing::trace!(?why, "refused a frame");
        self.shared.counters.rejected(why);
        // A frame that is sent again after its conn has broken has its place in the sequence.
        if self.is_sequenced() && !matches!(why, Rejected::Replayed | Rejected::Old) {
            tracing::warn!(
                node = %self.peer.node(), remote = %self.info.remote, ?why,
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
        decryption: &mut Decryption,
    ) -> Result<(), Rejected> {
        if let Some(head) = EncryptedHead::parse(&whole).map_err(|_| Rejected::Malformed)? {
            let number = (head.lane, head.counter);
            let len = whole.len();
            let opened = self.open_encrypted(head, whole, decryption);
            if opened.is_ok() {
                input_limiter.on_opened();
            }
            return self.on_opened(number, len, opened).await;
        }
        if let Some(reply) = input_limiter.repeated_reply(&whole) {
            reply.iter().for_each(|part| self.link.queue_handshake(part.clone()));
            return Ok(());
        }
        // The rest of a confirmation that was repeated.
        if self.is_lossy() && exchange::parts::is_share(&whole) {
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

    /// Opens a frame that is encrypted with a session key.
    fn open_encrypted(
        &self,
        head: EncryptedHead,
        whole: Bytes,
        Decryption { key, sequence, memory }: &mut Decryption,
    ) -> Result<OpenedFrame, Rejected> {
        let position = sequence.advance();
        let lane = head.lane;
        let counter = head.counter;
        let opener = &self.session.opener;
        let key = self.session.keys.opening(head.key, key).ok_or(Rejected::Elsewhere)?;
        // In a sequence, even a frame that is not needed any more has to be the genuine one.
        if !self.is_sequenced() {
            opener.check_counter(lane, counter)?;
        }
        let payloads = match whole.try_into_mut() {
            Ok(mut own) => {
                key.open_in_place(position, &mut own)?;
                long_buffers::keep_after_use(own.freeze())
            }
            Err(shared) => {
                memory.clear();
                memory.extend_from_slice(&shared);
                key.open_in_place(position, memory)?;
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
        let mut frame = match opened {
            Ok(frame) => frame,
            Err(why) => return self.on_refused((lane, counter), len, why),
        };
        tracing::trace!(?lane, counter, payloads = frame.count, "received a frame");
        let received = Received {
            lane,
            counter,
            len,
            urgency: frame.ack_urgency(self.is_lossy()),
            has_backlog: frame.has_backlog(),
        };
        if frame.piece.as_ref().is_some_and(|piece| self.refuses(lane, piece)) {
            // The acks of later frames would cover this one, and their messages would overtake it.
            tracing::debug!(?lane, "closing: the beginning of a long message was not kept");
            self.link.abort();
            return Ok(());
        }
        let long_message = frame.piece.as_ref().map(|piece| (piece.id, piece.total));
        // A piece is stored first. A sender may flush the ack at once, and the peer go on over another conn.
        let complete = frame.piece.take().map(|piece| self.reassemble(lane, piece));
        self.abort_dead_conn(lane, counter);
        let arrival = self.on_received(received, &frame);
        for message in complete.into_iter().flatten() {
            self.deliver(message, arrival).await;
        }
        if frame.has_messages() {
            self.deliver(frame, arrival).await;
        }
        // Probes share a conn of datagrams, so that is not paused for a message which is soon over.
        let needs_room = |len| lane == Lane::Bulk && (!self.is_lossy() || len > MAX_SHORT_MESSAGE);
        if let Some((id, len)) = long_message.filter(|(_, len)| needs_room(*len)) {
            self.reserve_for_rest(id, len).await;
        }
        Ok(())
    }

    /// Notes a frame for its ack, and handles the acks in it. Returns the time of its arrival.
    fn on_received(&self, received: Received, frame: &OpenedFrame) -> Instant {
        let Received { lane, counter, len, urgency, has_backlog } = received;
        let mut state = self.link.lock();
        let now = Instant::now();
        self.note_arrival(&mut state, now);
        if urgency != AckUrgency::No {
            state.last_frame = now;
        }
        if has_backlog {
            state.pending_acks.on_backlog(now);
            if lane == Lane::Heavy {
                self.shared.gossip_flows.on_backlog();
            }
        }
        if state.pending_acks.on_received(lane, counter, len, urgency, now) {
            self.link.wake();
        }
        for ack in frame.acks() {
            self.on_ack(&mut state, ack, frame.arrivals[ack.lane() as usize], now);
        }
        now
    }

    /// A new stream begins with all unacked frames of the last one, and the peer's first ack is behind them.
    fn note_arrival(&self, state: &mut ConnState, now: Instant) {
        if state.sent_frames.last_ack().is_none() && !self.is_lossy()
// A stream that has been idle has no ack either, but its beginning is over.
&& now - state.pending_acks.last_busy() < self.shared.config.timeouts.read
        {
            state.pending_acks.on_busy(now);
        }
    }

    /// Acks a refused frame if it has arrived before, over this conn or another. Its sender has to know that.
    fn on_refused(
        &self,
        (lane, counter): (Lane, u64),
        len: usize,
        why: Rejected,
    ) -> Result<(), Rejected> {
        // Over datagrams, an attacker can have made a frame that is old.
        if why != Rejected::Replayed && (why != Rejected::Old || self.is_lossy()) {
            return Err(why);
        }
        let mut state = self.link.lock();
        let is_retransmit = why == Rejected::Replayed && self.is_retransmit(&state, lane, counter);
        self.note_arrival(&mut state, Instant::now());
        if state.pending_acks.on_received(lane, counter, len, AckUrgency::Again, Instant::now()) {
            self.link.wake();
        }
        if !is_retransmit {
            return Err(why);
        }
        tracing::trace!(?lane, counter, "the frame has arrived over another conn before");
        Ok(())
    }

    /// Whether a frame that was opened before comes from the peer itself, which sends unacked frames
    /// again when one conn replaces another. That is no fault, so it is not counted as one.
    fn is_retransmit(&self, state: &ConnState, lane: Lane, counter: u64) -> bool {
        if self.is_sequenced() || self.is_authenticated_by_transport() {
            return true;
        }
        // A third party can repeat datagrams, too, so only the first of each on a new conn passes.
        self.is_lossy() && self.link.is_young() && !state.pending_acks.has(lane, counter)
    }

    /// Aborts the conn that this side would use for `lane`, if the peer uses this one instead. The
    /// peer has noticed that the other conn is dead; without this, messages would wait there until
    /// this side notices it, too.
    fn abort_dead_conn(&self, lane: Lane, counter: u64) {
        if self.link.lanes().has(lane) {
            return;
        }
        // On a full link, this frame may be many seconds old, and the peer long back on the other conn.
        let own = self.peer.with_conns(|conns| conns.link(ConnRole::of(lane)).cloned());
        if own.is_some_and(|own| own.lock().pending_acks.has_later(lane, counter)) {
            return;
        }
        let link = self.peer.with_conns(|conns| conns.peer_uses(&self.link, lane));
        if let Some(link) = link {
            tracing::debug!(?lane, dead = %link.remote(), "the peer has left another conn");
            link.abort();
            // Otherwise only the peer would dial datagrams again, and find out whether they are blocked.
            if lane == Lane::Urgent {
                self.shared.dials.restore_if_worse(&self.peer, ConnRole::Packets);
            }
        }
    }

    fn on_ack(&self, state: &mut ConnState, ack: &AnyAck, arrival: Option<u32>, now: Instant) {
        let sent_frames = &mut state.sent_frames;
        let was_full =
            sent_frames.is_full() || sent_frames.is_window_full() || sent_frames.is_held_back();
        let round_trip = sent_frames.window().rtt().latest();
        let outcome = sent_frames.on_ack(ack, arrival, now);
        // Timeouts grow with the latest round trip. If a pause has held this ack up, they would stay long for as long
        // as the conn is idle, and a lost path would be noticed late. Another ack shows whether the link is slow.
        if sent_frames.window().rtt().latest() > round_trip + MAX_ROUND_TRIP_JUMP
            && sent_frames.is_settled()
        {
            tracing::debug!(before = ?round_trip, "the round trip has jumped, and is measured again");
            sent_frames.request_probe();
            self.link.wake();
        }
        match ack.lane() {
            Lane::Bulk => self.peer.outbox.follow(Some(sent_frames.window())),
            Lane::Heavy => self.peer.outbox.set_addressed_window(sent_frames.window().size()),
            Lane::Urgent => (),
        }
        self.shared.counters.carried(outcome.carried);
        self.note_acked_frame(outcome.longest);
        for piece in &outcome.pieces {
            if let Some(message) = self.peer.outbox.on_piece_acked(ack.lane(), *piece) {
                self.shared.counters.carried(message.class.one_message());
                self.peer
                    .requests
                    .claim(message.kind.request_id(&message.bytes), self.session.theirs.session);
            }
        }
        // There may be room for more frames, a close may wait for this ack, or earlier frames are lost.
        if was_full
            || self.shared.tasks.is_closed()
            || self.is_lossy()
            || !outcome.pieces.is_empty()
        {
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
                match self.shared.challenge(&self.info, hello, len) {
                    Some(challenge) => self.link.queue_handshake(challenge.encode(0)),
                    None if input_limiter.is_replay(&hello.nonce) => {
                        return Err(Rejected::Replayed);
                    }
                    // The address of the peer is validated, and it starts a new handshake.
                    None => {
                        tracing::debug!("the peer starts a new handshake");
                        if hello.claim.party.node != self.peer.node() {
                            self.peer.with_routes(|it| it.on_other_node(&self.info.remote));
                        }
                        self.on_new_process();
                    }
                }
            }
            HandshakeMessage::Stale(StatelessReset { tag, echo })
                if (*tag == self.session.sealer.tag()
                    || self.session.keys.find(*tag).is_some())
                    && self.link.lock().sent_frames.on_stateless_reset(echo) =>
            {
                tracing::debug!("the peer has restarted, and cannot open the frames for it");
                self.on_new_process();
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

    /// Ends a conn of datagrams whose other side has lost its state. Its address has led to the peer until now, so
    /// it is evidence of a crash if another node answers there.
    fn on_new_process(&self) {
        self.peer.with_routes(|routes| routes.set_answered(&self.info.remote, true));
        self.link.abort();
    }

    fn on_read_error(&self, error: &TransportError) -> CloseReason {
        let is_end_of_file = match error {
            TransportError::Cut { source: Some(source) } => source.kind() == UnexpectedEof,
            _ => matches!(error, TransportError::Closed),
        };
        self.link.lock().has_end_of_file = is_end_of_file && self.link.state() == OPEN;
        close_reason(error)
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
    /// The read loop is polled only for its own wake-ups.
    async fn watch<F: Future>(
        &mut self,
        mut recv: Pin<&mut F>,
        on_progress: impl Fn(),
    ) -> F::Output {
        let mut is_woken = false;
        poll_fn(|context| {
            let poll = recv.as_mut().poll(context);
            if poll.is_pending() && replace(&mut is_woken, true) && self.on_wake_up() {
                *self = Self::default();
                on_progress();
            }
            poll
        })
        .await
    }

    /// Counts a wake-up without a frame. Returns whether there were enough to show progress.
    fn on_wake_up(&mut self) -> bool {
        // Wake-ups so far apart are pings of the transport, and must not add up.
        if self.last.is_some_and(|last| last.elapsed() > 3 * PROGRESS_INTERVAL) {
            *self = Self::default();
        }
        self.last = Some(Instant::now());
        self.wake_ups = self.wake_ups.saturating_add(1);
        let passed = self.since.get_or_insert_with(Instant::now).elapsed();
        // A conn that shares a slow link gets few packets, but pings come at longer intervals.
        let least = if passed < 2 * PROGRESS_INTERVAL { 2 } else { MIN_WAKE_UPS };
        passed >= PROGRESS_INTERVAL && self.wake_ups >= least
    }
}

/// Where the head of a frame has its lane, whether it is encrypted or not.
const LANE_OFFSET: usize = 2;
/// The most memory that is allocated at once for opened frames.
const MAX_MEMORY: usize = 64 << 10;
/// How much longer the read loop waits than the write loop before it closes an idle conn.
const IDLE_GRACE_PERIOD: Duration = Duration::from_secs(5);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// Fewer may be pings of the transport, which must not keep an idle conn open.
const MIN_WAKE_UPS: u32 = 8;
/// By how much an ack may be slower than the one before it, without a probe that confirms it.
const MAX_ROUND_TRIP_JUMP: Duration = Duration::from_millis(500);

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn pings_of_the_transport_are_no_progress() {
        let mut arrivals = Arrivals::default();
        for _ in 0..20 {
            tokio::time::advance(Duration::from_secs(4)).await;
            // The timer, the peer's ping, and the pong.
            assert!((0..3).all(|_| !arrivals.on_wake_up()));
        }
    }
}

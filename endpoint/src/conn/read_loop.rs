//! The read loop of a conn: opens the frames of its peer, and delivers their messages.

use std::{
    future::{Future, poll_fn},
    pin::pin,
    task::Poll,
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use rumormill_transport_api::{AnyReader, Error as TransportError, Reader};
use tokio::time::{Instant, sleep_until, timeout};

use crate::{
    ack::{Ack, AckUrgency},
    conn::{
        context::{CloseReason, ConnContext},
        coop::CoopBudget,
        input_limiter::InputLimiter,
        link::ABORTED,
    },
    frame::{Class, Frame, Lane, opened_frame::OpenedFrame},
    handshake::message::{HandshakeMessage, StatelessReset},
    inbox::message_batch::MessageBatch,
    peer::RequestOutcome,
    seal::OpenError,
    session::{EncryptedHead, exchange},
    stats::{
        Rejected,
        transport::{ConnFailure, Direction, Latency},
    },
};

impl ConnContext<'_> {
    /// Receives frames until the conn ends, is silent for too long, or its peer misbehaves.
    pub(crate) async fn read(
        &self,
        reader: &mut AnyReader,
        mut input_limiter: InputLimiter,
        mut arrived: Vec<Bytes>,
    ) -> CloseReason {
        let (mut budget, cost) = (CoopBudget::default(), self.frame_cost());
        let (mut ended, mut memory) = (None, BytesMut::new());
        let mut timer = pin!(sleep_until(Instant::now() + IDLE_GRACE_PERIOD));
        loop {
            let bytes = arrived.iter().map(Bytes::len).sum();
            self.counters.moved(Direction::In, arrived.len(), bytes);
            budget.observe(self.peer.outbox.taken(Lane::Urgent), Instant::now());
            budget.consume(bytes).await;
            if 1 < arrived.len() && !self.is_authenticated_by_transport() {
                memory.reserve(bytes.min(MAX_MEMORY));
            }
            for whole in arrived.drain(..) {
                let (len, mut is_tolerated) = (whole.len(), true);
                if let Err(why) = self.handle(whole, &mut input_limiter, &mut memory).await {
                    tracing::trace!(?why, len, "refused a frame");
                    self.endpoint.counters.rejected(why);
                    is_tolerated = input_limiter.tolerates(why);
                }
                if !is_tolerated {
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
            let until = self.link.pending_acks().due().unwrap_or(silent);
            // A timer that is early costs less than one for each batch.
            if until < timer.deadline() || timer.is_elapsed() {
                timer.as_mut().reset(until);
            }
            let received = tokio::select! {
                biased;
                received = reader.recv(&mut arrived) => Ok(received),
                () = &mut timer => Err(()),
            };
            match received {
                Ok(Ok(())) => (),
                // Frames that arrived before the end are valid.
                Ok(Err(error)) => {
                    ended = Some(match error {
                        TransportError::Closed => CloseReason::Clean,
                        TransportError::Protocol { .. } | TransportError::TooLarge { .. } => {
                            CloseReason::Broken(ConnFailure::Misbehaved)
                        }
                        _ => CloseReason::Broken(ConnFailure::Cut),
                    });
                }
                // Frames may have been sent meanwhile.
                Err(())
                    if self.link.idle_at(self.endpoint.config.idle) + IDLE_GRACE_PERIOD
                        <= Instant::now() =>
                {
                    return CloseReason::Broken(ConnFailure::Silent);
                }
                Err(()) if Instant::now() < until => (),
                Err(()) => {
                    self.link.pending_acks().make_due();
                    self.link.wake();
                }
            }
        }
    }

    async fn handle(
        &self,
        whole: Bytes,
        input_limiter: &mut InputLimiter,
        memory: &mut BytesMut,
    ) -> Result<(), Rejected> {
        if let Some(head) = EncryptedHead::parse(&whole).map_err(|_| Rejected::Malformed)? {
            let (number, len) = ((head.lane, head.counter), whole.len());
            let opened = self.open_encrypted(head, whole, memory);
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
        let frame = Frame::parse(whole).map_err(|_| Rejected::Malformed)?;
        let require = self.unencrypted().ok_or(Rejected::Unsigned)?;
        let opened = input_limiter.open(&self.session.opener, &frame, require);
        self.on_opened((frame.lane, frame.counter), frame.whole().len(), opened).await
    }

    /// Opens a frame that is encrypted with a session key. A frame is copied into `memory` if other
    /// messages share its buffer.
    fn open_encrypted(
        &self,
        head: EncryptedHead,
        whole: Bytes,
        memory: &mut BytesMut,
    ) -> Result<OpenedFrame, Rejected> {
        let (lane, counter, opener) = (head.lane, head.counter, &self.session.opener);
        let key = self.session.keys.find(head.key).ok_or(Rejected::Elsewhere)?;
        opener.check_counter(lane, counter)?;
        let opened = match whole.try_into_mut() {
            Ok(mut own) => {
                key.open_in_place(head, &mut own)?;
                own.freeze()
            }
            Err(shared) => {
                memory.clear();
                memory.extend_from_slice(&shared);
                key.open_in_place(head, memory)?;
                memory.split().freeze()
            }
        };
        let payloads = opened.slice(EncryptedHead::LEN..);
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
        let ack = |urgency| self.queue_ack((lane, counter), len, urgency);
        match &opened {
            Ok(frame) => {
                tracing::trace!(?lane, counter, payloads = frame.count, "received a frame");
                ack(frame.ack_urgency(self.is_lossy()));
                self.abort_dead_conn(lane);
                frame.acks().for_each(|ack| self.on_ack(ack));
            }
            // The frame has arrived, over this conn or another, and its sender has to know.
            Err(Rejected::Replayed) => ack(AckUrgency::Again),
            // Over datagrams, an attacker can have made the frame.
            Err(Rejected::Old) if !self.is_lossy() => ack(AckUrgency::Again),
            Err(_) => (),
        }
        self.deliver(opened?).await;
        Ok(())
    }

    fn queue_ack(&self, (lane, counter): (Lane, u64), len: usize, urgency: AckUrgency) {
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

    fn on_ack(&self, ack: &Ack) {
        let mut sent_frames = self.link.sent_frames();
        let was_full = sent_frames.is_full();
        let outcome = sent_frames.on_ack(ack, &self.ack_timeouts, Instant::now());
        drop(sent_frames);
        self.endpoint.counters.carried(outcome.carried);
        outcome.lost.iter().for_each(|frame| self.peer.give_up_frame(frame));
        // There may be room for more frames, or some of the earlier ones are lost.
        if was_full || self.is_lossy() {
            self.link.wake();
        }
    }

    async fn deliver(&self, frame: OpenedFrame) {
        for (id, reply) in frame.replies() {
            if let Some(sent_at) = self.peer.complete_request(id, RequestOutcome::Reply(reply)) {
                self.counters.record_latency(Latency::RoundTrip, sent_at.elapsed());
            }
        }
        for (class, messages) in frame.batches(self.peer.node, &self.via) {
            self.deliver_messages(class, messages).await;
        }
    }

    /// Delivers messages of one class. If that takes long, the peer is told that this side is
    /// alive. Its acks are not read meanwhile.
    async fn deliver_messages(&self, class: Class, messages: MessageBatch) {
        let mut delivery = pin!(self.endpoint.inbox(class).deliver(messages));
        let delivered = poll_fn(|context| Poll::Ready(delivery.as_mut().poll(context)));
        if delivered.await.is_ready() {
            return;
        }
        let interval =
            self.endpoint.config.timeouts.read.min(self.endpoint.config.timeouts.write) / 4;
        self.link.sent_frames().on_read_paused(Instant::now());
        while timeout(interval, &mut delivery).await.is_err() {
            self.link.sent_frames().on_read_paused(Instant::now());
            self.link.pending_acks().repeat_all(Instant::now());
            self.link.wake();
        }
        self.link.sent_frames().on_read_paused(Instant::now());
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

/// The most memory that is allocated at once for opened frames.
const MAX_MEMORY: usize = 64 << 10;
/// How much longer the read loop waits than the write loop before it closes an idle conn.
const IDLE_GRACE_PERIOD: Duration = Duration::from_secs(5);

//! The write loop of a conn: takes the queued messages of its peer, seals and sends them.
//!
//! The loop yields to other tasks after a bounded amount of work, and sooner while there is urgent
//! traffic. A task that is always ready would delay control messages by hundreds of milliseconds.

mod fill;

use std::{pin::Pin, sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_identity::SIGNATURE_LEN;
use rumormill_transport_api::{AnyWriter, Batch, Delivery, Writer, long_buffers};
use tokio::{
    task::yield_now,
    time::{Instant, Sleep, sleep_until, timeout, timeout_at},
};

use crate::{
    conn::{
        context::{CloseReason, ConnContext},
        coop::CoopBudget,
        link::{ABORTED, DRAINING, OPEN, Scope},
        sent_frames::{NextAction, SentFrame},
    },
    frame::{
        Class, HEAD, Kind, Lane, MAX_ACK_BYTES, MESSAGE_HEAD, encoded_payloads::EncodedPayloads,
        piece::MAX_SHORT_MESSAGE,
    },
    peer::{
        conns::{ConnRole, Lanes},
        outbox::long::SentPiece,
        retransmits::Retransmit,
    },
    session::{Sequence, SessionKey},
    stats::transport::{ConnFailure, Direction},
};

/// The write loop of a conn.
pub(crate) struct WriteLoop<'a> {
    context: &'a ConnContext<'a>,
    /// Identifies the conn among those of the endpoint.
    id: u64,
    /// The lane of frames without messages, such as probes.
    lane: Lane,
    /// The length of the longest frame that both sides accept.
    max_frame: usize,
    batch: Batch,
    /// The payloads of the next frame.
    payloads: EncodedPayloads,
    /// The piece among them, if there is one.
    piece: Option<SentPiece>,
    /// Those of them whose senders [watch them](crate::Endpoint::send_in_flow).
    watched: Vec<Bytes>,
    /// The lanes that share the window, the one whose turn it is first.
    turns: [Lane; 2],
    budget: CoopBudget,
    /// The session key that encrypts the frames; `None` if they are signed.
    sealing: Option<Arc<SessionKey>>,
    sequence: Option<Sequence>,
    /// Until when what is too long for datagrams waits for a stream, in each lane.
    stream_deadlines: [Option<Instant>; 3],
    /// Whether the peer could dial a stream to this node when the conn began.
    accepts_streams: bool,
    /// Whether the last frame with bulk messages had several.
    has_coalesced: bool,
    /// Ends the wait for something to do.
    timer: Pin<Box<Sleep>>,
    is_timer_over: bool,
}

impl<'a> WriteLoop<'a> {
    pub(crate) fn new(context: &'a ConnContext<'a>, lane: Lane, max_frame: usize) -> Self {
        Self {
            context,
            id: context.endpoint.next_request_id(),
            lane,
            max_frame,
            batch: Batch::default(),
            payloads: EncodedPayloads::default(),
            budget: CoopBudget::default(),
            piece: None,
            watched: Vec::new(),
            turns: [Lane::Heavy, Lane::Bulk],
            sealing: None,
            sequence: context.sequence.clone(),
            stream_deadlines: [None; 3],
            accepts_streams: context.endpoint.accepts_streams(),
            has_coalesced: false,
            timer: Box::pin(sleep_until(Instant::now())),
            is_timer_over: true,
        }
    }

    /// Sends the queued messages until the conn is drained, aborted, idle, silent or broken.
    pub(crate) async fn run(&mut self, writer: &mut AnyWriter) -> CloseReason {
        let ConnContext { endpoint, peer, link, .. } = self.context;
        loop {
            if self.expects_more() {
                yield_now().await;
            }
            let now = Instant::now();
            self.budget.observe(peer.outbox.taken(Lane::Urgent), now);
            let lost = link.sent_frames().take_lost(&self.context.ack_timeouts, now);
            if !lost.is_empty() {
                tracing::trace!(frames = lost.len(), "lost");
                lost.iter().for_each(|frame| peer.give_up_frame(frame));
                lost.iter().for_each(|frame| self.context.note_lost_frame(frame.wire_len));
                if let Some(frame) = lost.iter().find(|frame| frame.piece.is_some()) {
                    self.give_up_pieces(frame.lane);
                }
            }
            if link.state() == OPEN {
                endpoint.report_lost_replies(peer);
            }
            if self.is_lossy() && link.state() == OPEN && link.sent_frames().has_lost_piece() {
                tracing::debug!("a piece was given up, so the acks of later ones cannot count");
                return CloseReason::LocallyClosed;
            }
            let mut next = link.sent_frames().next_action(&self.context.ack_timeouts, now);
            if next == NextAction::Silent {
                // The ack may be queued behind frames that keep arriving. If only this direction is dead,
                // the peer's window ends them.
                let busy_until =
                    link.pending_acks().last_busy() + self.context.ack_timeouts.silence();
                if busy_until <= now {
                    return CloseReason::Broken(ConnFailure::Silent);
                }
                next = NextAction::Wait(Some(busy_until));
            }
            if matches!(next, NextAction::Wait(_))
                && self.is_timer_over
                && self.keep_alive_at().is_some_and(|due| due <= now)
            {
                tracing::trace!("kept alive");
                endpoint.try_untried_routes(peer, ConnRole::of(self.lane));
                next = NextAction::Probe;
            }
            if !self.choose_key(now) {
                tracing::debug!("a new session key has to be agreed on");
                peer.set_key_lost_at(now);
                return CloseReason::LocallyClosed;
            }
            self.gather(next, now);
            if link.state() == ABORTED {
                return CloseReason::LocallyClosed;
            }
            if !self.batch.is_empty() {
                let bytes = self.batch.bytes();
                self.budget.consume_frame(bytes, self.context.frame_cost()).await;
                if let Err(why) = self.send(writer).await {
                    return CloseReason::Broken(why);
                }
                self.budget.consume(bytes).await;
                // A close that begins now ends the wait, and then the last acks are sent.
                if let Some(next) = self.next_wait(now)
                    && !self.wait(next).await
                {
                    link.drain();
                }
                continue;
            }

            match link.state() {
                OPEN if self.wait(next).await => (),
                // Pending acks are sent before the close, or the peer would send its frames again.
                OPEN => link.drain(),
                DRAINING => {
                    return match timeout(endpoint.config.timeouts.write, writer.close()).await {
                        Ok(Ok(())) => CloseReason::Clean,
                        Ok(Err(_)) => CloseReason::Broken(ConnFailure::Cut),
                        Err(_) => CloseReason::Broken(ConnFailure::Silent),
                    };
                }
                _ => return CloseReason::LocallyClosed,
            }
        }
    }

    /// Whether other tasks that are ready may add to the next frame. tokio runs a woken task next, so
    /// without a yield each of their messages would cost a system call. A single caller, whose frames
    /// take turns with those of the peer, does not wait.
    fn expects_more(&self) -> bool {
        let ConnContext { peer, link, .. } = self.context;
        self.lane == Lane::Bulk
            && (self.has_coalesced || !link.pending_acks().has_new())
            && peer.outbox.has_little_bulk()
    }

    /// Chooses the session key for the next frames. Returns false if none may be used any more: the
    /// handshake of the next conn agrees on another one.
    fn choose_key(&mut self, now: Instant) -> bool {
        let ConnContext { endpoint, peer, session, link, key, .. } = self.context;
        let Some(own) = key else { return true };
        let now = endpoint.config.clock.moment_at(now);
        self.sealing = session.keys.sealing(own, now);
        let is_due = self.sealing.as_ref().is_some_and(|sealing| sealing.is_due(now));
        if is_due && link.dialer() == endpoint.us.node && link.scope() != Scope::Relayed {
            endpoint.renew_key(peer, session, ConnRole::of(self.lane), now);
        }
        self.sealing.is_some()
    }

    /// Sends the batch. A peer that does not read, but sends acks, is waited for.
    async fn send(&mut self, writer: &mut AnyWriter) -> Result<(), ConnFailure> {
        let ConnContext { endpoint, link, counters, .. } = self.context;
        let frames = self.batch.len();
        let bytes = self.batch.bytes();
        let mut sending = std::pin::pin!(writer.send(&mut self.batch));
        let since = Instant::now();
        let mut until = since + endpoint.config.timeouts.write;
        let sent = loop {
            match timeout_at(until, &mut sending).await {
                Ok(sent) => break sent,
                Err(_) => {
                    let sent_frames = link.sent_frames();
                    let progress = sent_frames.last_ack().map_or(since, |ack| ack.max(since));
                    let transfer_time = sent_frames.transfer_time();
                    let later = progress + endpoint.config.timeouts.write + transfer_time;
                    if later <= until {
                        return Err(ConnFailure::Silent);
                    }
                    until = later;
                }
            }
        };
        sent.map_err(|_| ConnFailure::Cut)?;
        counters.moved(Direction::Out, frames, bytes);
        endpoint.counters.carried(link.sent_frames().carried());
        Ok(())
    }

    /// Returns how long to wait after a batch was sent; `None` if there is more to do now. What
    /// happens from now on ends the wait.
    fn next_wait(&self, now: Instant) -> Option<NextAction> {
        let ConnContext { peer, link, ack_timeouts, .. } = self.context;
        if link.state() != OPEN || !peer.outbox.has_none() || !peer.retransmits().is_empty() {
            return None;
        }
        let next = link.sent_frames().next_action(ack_timeouts, now);
        matches!(next, NextAction::Wait(_)).then_some(next)
    }

    /// Waits until there is something to do. Returns false if the conn was idle for so long that it
    /// may be closed.
    async fn wait(&mut self, next: NextAction) -> bool {
        let ConnContext { endpoint, peer, link, .. } = self.context;
        // A conn that waits holds no key.
        self.sealing = None;
        // Each lane notifies a single task, which must be that of the conn that carries it.
        let lanes = self.lanes();
        let ready = |lane| peer.outbox.ready(lane);
        let changed = async {
            tokio::select! {
                biased;
                () = link.changed() => (),
                () = ready(Lane::Urgent), if lanes.has(Lane::Urgent) => (),
                () = ready(Lane::Heavy), if lanes.has(Lane::Heavy) => (),
                () = ready(Lane::Bulk), if lanes.has(Lane::Bulk) => (),
            }
        };
        let due = match next {
            NextAction::Wait(due) => due,
            _ => None,
        };
        let due = self.stream_deadlines.into_iter().chain([due]).flatten().min();
        // A timer that is early costs less than one for each wait. While it runs, messages can only
        // put off when the conn is idle.
        let until = if self.is_timer_over {
            let latest = Instant::now() + self.keep_alive_interval();
            let until = latest.min(link.idle_at(endpoint.config.idle));
            Some(due.into_iter().chain(self.keep_alive_at()).fold(until, Instant::min))
        } else {
            due.filter(|due| *due < self.timer.deadline())
        };
        if let Some(until) = until {
            self.timer.as_mut().reset(until);
        }
        self.is_timer_over = false;
        tokio::select! {
            biased;
            () = changed => true,
            () = &mut self.timer => {
                self.is_timer_over = true;
                long_buffers::expire();
                Instant::now() < link.idle_at(endpoint.config.idle)
            }
        }
    }

    /// Returns when to send a probe so that neither side nor a NAT between them takes the conn for
    /// idle; `None` if the conn may be closed then.
    fn keep_alive_at(&self) -> Option<Instant> {
        let ConnContext { endpoint, peer, link, .. } = self.context;
        let interval = if peer.depends_on(link) {
            self.keep_alive_interval()
        } else {
            peer.is_watched_over(link).then_some(endpoint.config.idle / 2)?
        };
        let is_kept = link.state() == OPEN && !endpoint.conn_limiter.is_crowded();
        is_kept.then(|| link.idle_at(interval))
    }

    fn keep_alive_interval(&self) -> Duration {
        KEEP_ALIVE_INTERVAL.min(self.context.endpoint.config.idle / 2)
    }

    /// Fills the batch: handshake messages, unacked frames of other conns, a frame of messages, and
    /// acks or a probe if they are due.
    fn gather(&mut self, next: NextAction, now: Instant) {
        let ConnContext { link, .. } = self.context;
        while let Some(message) = link.next_handshake() {
            self.batch.push(message);
        }
        if next == NextAction::Retransmit {
            link.sent_frames()
                .take_retransmits(now)
                .into_iter()
                .for_each(|frame| self.batch.push(frame));
        }
        self.send_retransmits(now);
        if let Some(lane) = self.fill(now) {
            let has_acks = self.has_room() && self.add_acks(lane);
            let is_ack_eliciting = !(has_acks && lane == Lane::Urgent);
            self.seal(lane, is_ack_eliciting, now);
        }
        if self.is_lossy() {
            self.watch_too_long(now);
        }
        let is_due = {
            let mut pending_acks = link.pending_acks();
            pending_acks.is_due() || (link.state() == DRAINING && pending_acks.make_due())
        };
        let is_probe = matches!(next, NextAction::Probe | NextAction::Retransmit);
        if is_probe {
            let class = self.lane.classes()[0];
            let mut sent_frames = link.sent_frames();
            self.payloads.push(class, Kind::Probe, &vec![0; sent_frames.take_padding()]);
            sent_frames.on_probe_sent(now);
        }
        if is_probe || (is_due && self.add_acks(self.lane)) {
            self.seal(self.lane, is_probe, now);
        }
    }

    /// Adds the pending acks to a frame of `lane`. Returns whether there were any.
    fn add_acks(&mut self, lane: Lane) -> bool {
        let ConnContext { link, offer, .. } = self.context;
        link.pending_acks().take(lane.classes()[0], offer.features, &mut self.payloads)
    }

    /// Adds a probe to a frame of messages if the window needs its ack. Returns whether the peer acks the
    /// frame at once.
    fn ask_for_ack(&mut self, lane: Lane) -> bool {
        if self.piece.is_some() {
            return true;
        }
        let len = HEAD + self.payloads.len() + MESSAGE_HEAD + SIGNATURE_LEN;
        let is_needed = lane != Lane::Urgent
            && self.payloads.messages() != [0; 3]
            && len <= self.max_frame
            && self.context.link.sent_frames().pacer().needs_ack(len);
        if is_needed {
            self.payloads.push(lane.classes()[0], Kind::Probe, &[]);
        }
        is_needed
    }

    fn seal(&mut self, lane: Lane, is_ack_eliciting: bool, now: Instant) {
        let ConnContext { endpoint, peer, session, link, .. } = self.context;
        let sealer = &session.sealer;
        let is_prompt = self.ask_for_ack(lane);
        let payloads = std::mem::take(&mut self.payloads);
        let count = payloads.count();
        let messages = payloads.messages();
        if lane == Lane::Bulk {
            self.has_coalesced = messages[Class::Bulk as usize] > 1;
        }
        let is_encrypted_by_transport = self.context.is_authenticated_by_transport();
        let mut position = None;
        let (counter, frame) = match self.sealing.as_ref().filter(|_| !is_encrypted_by_transport) {
            Some(key) => {
                let counter = sealer.next_counter(lane);
                position = self.sequence.as_mut().map(Sequence::advance);
                let Some(frame) = key.seal_payloads((lane, counter), position, payloads) else {
                    tracing::warn!(node = %peer.node, "renewing a key that has refused a nonce");
                    endpoint.counters.uncertain(messages);
                    key.retire();
                    return link.abort();
                };
                (counter, frame)
            }
            None => {
                let sign = self.sealing.is_none().then_some(&endpoint.key);
                sealer.seal_payloads(lane, payloads, sign)
            }
        };
        tracing::trace!(?lane, counter, payloads = count, "sending a frame");
        // A frame that only has acks may get lost.
        if is_ack_eliciting || messages != [0; 3] {
            let sent_frame = SentFrame::new(lane, counter, frame.clone(), now)
                .with(messages, is_ack_eliciting)
                .with_piece(self.piece.take())
                .with_prompt_ack(is_prompt)
                .holding(std::mem::take(&mut self.watched))
                .sealed_with(&self.sealing, position);
            link.on_sent(sent_frame);
        }
        self.batch.push(frame);
    }

    /// Sends the unacked frames of closed conns.
    fn send_retransmits(&mut self, now: Instant) {
        let ConnContext { endpoint, peer, link, .. } = self.context;
        if peer.retransmits().is_empty() {
            return;
        }
        let mut unopened = Vec::new();
        let mut count = 0;
        // The write loop is woken when there is room for more.
        while count < MAX_RETRANSMITS && !self.is_full() {
            let lanes = self.fitting_lanes();
            let Some(retransmit) = peer.retransmits().next(lanes, self.max_retransmit()) else {
                break;
            };
            match self.retransmit(retransmit, now) {
                Some(retransmit) => unopened.push(retransmit),
                None => count += 1,
            }
        }
        if !unopened.is_empty() {
            peer.requeue_unopened(&unopened);
            endpoint.dial_for_all(peer);
        }
        if count == MAX_RETRANSMITS {
            link.wake();
        } else if count > 0 && link.sent_frames().is_window_full() && peer.retransmits().is_empty()
        {
            // These frames were sealed for a larger window, and may not ask for their ack.
            link.probe();
        }
    }

    /// Sends a frame of a closed conn, or gives it up. Returns it if the peer could not open it:
    /// its messages are then sent in a new frame.
    fn retransmit(&mut self, retransmit: Retransmit, now: Instant) -> Option<Retransmit> {
        let ConnContext { peer, session, link, .. } = self.context;
        let lane = retransmit.sent_frame.lane;
        let counter = retransmit.sent_frame.counter;
        if !Arc::ptr_eq(&retransmit.session, session) {
            if retransmit.is_unopened() {
                return Some(retransmit);
            }
            peer.give_up_frame(&retransmit.sent_frame);
            return None;
        }
        // On a stream, an older frame after newer ones would break their order.
        let in_order = self.is_lossy() || link.sent_frames().is_before(lane, counter);
        let mut sent_frame = retransmit.sent_frame;
        let len = sent_frame.len();
        let is_hopeless =
            len > MAX_SHORT_MESSAGE && sent_frame.failed_conns >= MAX_LONG_RETRANSMITS;
        if is_hopeless {
            tracing::warn!(node = %peer.node, len, "gave up a long frame: no connection has carried it");
        }
        let frame = match &self.sealing {
            _ if !in_order || len > self.max_frame || is_hopeless => None,
            // The transport of its first conn may have encrypted the frame, or a key that the peer lacks.
            Some(key)
                if !(self.context.is_authenticated_by_transport() && sent_frame.is_plain()) =>
            {
                sent_frame.encrypt(key, self.sequence.as_mut())
            }
            _ => sent_frame.bytes.clone(),
        };
        match frame {
            Some(frame) => {
                tracing::trace!(?lane, counter, "sending a frame of another conn again");
                link.on_sent(sent_frame.again(now));
                self.batch.push(frame);
            }
            None => peer.give_up_frame(&sent_frame),
        }
        None
    }

    /// Whether a stream has to wait for acks before it sends more messages.
    fn is_full(&self) -> bool {
        let ConnContext { link, .. } = self.context;
        !self.is_lossy() && link.state() == OPEN && link.sent_frames().is_full()
    }

    /// Returns the lanes that the conn carries now.
    fn lanes(&self) -> Lanes {
        self.context.peer.with_conns(|conns| conns.served_by(self.context.link))
    }

    /// Whether the acks fit into the frame with the messages. They do not if a single message is
    /// already too long for a packet.
    fn has_room(&self) -> bool {
        let max_len = match self.context.info.caps.delivery {
            Delivery::Stream => self.max_frame,
            Delivery::Datagram => self.context.info.caps.packet.min(self.max_frame),
        };
        self.payloads.is_empty()
            || HEAD + self.payloads.len() + MAX_ACK_BYTES + SIGNATURE_LEN <= max_len
    }

    fn is_lossy(&self) -> bool {
        self.context.is_lossy()
    }
}

/// How long the only conn to a peer may be idle. Many NATs forget a UDP mapping after 30 s.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(25);
/// The maximum number of frames of closed conns in a batch.
const MAX_RETRANSMITS: usize = 256;
/// How often a long frame is sent again. It begins anew each time, and holds up all frames behind it.
const MAX_LONG_RETRANSMITS: u8 = 4;

//! The write loop of a conn: sends what its senders have not flushed, and what is due at some time.
//!
//! The loop yields to other tasks after a bounded amount of work, and sooner while there is urgent
//! traffic. A task that is always ready would delay control messages by hundreds of milliseconds.

use std::{
    future::poll_fn,
    mem::{replace, take},
    pin::{Pin, pin},
    sync::Arc,
    task::Poll,
    time::Duration,
};

use rumormill_pool::ConnFailure;
use rumormill_primitives::long_buffers;
use rumormill_transport_api::{AnyWriter, Batch, Writer};
use tokio::{
    task::yield_now,
    time::{Instant, Sleep, sleep_until, timeout, timeout_at},
};

use crate::{
    conn::{
        context::{CloseReason, ConnContext},
        coop::CoopBudget,
        sender::FrameSender,
    },
    frame::Lane,
    link::{
        ABORTED, DRAINING, OPEN,
        sent_frames::NextAction,
        state::{ConnState, Write},
    },
    peer::{conns::ConnRole, dialer::DialEvent, unsent::GiveUp},
    stats::Dropped,
};

/// The write loop of a conn. Dropping it drops the writer, so no sender flushes the conn afterwards.
pub(crate) struct WriteLoop<'a> {
    context: &'a Arc<ConnContext>,
    budget: CoopBudget,
    /// Ends the wait for something to do.
    timer: Pin<Box<Sleep>>,
    is_timer_over: bool,
    /// Whether anything was due when the timer was last set.
    had_due: bool,
    /// Whether a probe has asked for the last acks before a close.
    has_probed_for_close: bool,
}

/// What follows a step, without the lock.
enum Next {
    /// Other tasks run before the frame is made.
    Yield,
    /// The transport has accepted so many bytes. The loop waits, unless there may be more to send.
    Sent {
        bytes: usize,
        has_more: bool,
    },
    /// The transport has to accept the last batch, of which this step has sealed so many bytes.
    Finish(usize),
    Wait,
    /// The conn takes its frames over again, except those that it cannot carry.
    HandOver,
    Close,
    End(CloseReason),
}

impl<'a> WriteLoop<'a> {
    pub(crate) fn new(context: &'a Arc<ConnContext>, writer: AnyWriter) -> Self {
        let mut state = context.link.lock();
        state.writer = Some(writer);
        state.sequence = context.sequence.clone();
        // Each ack wakes the write loop of datagrams anyway, which has to look for losses.
        if !context.is_lossy() {
            context.link.set_flusher(Arc::<ConnContext>::downgrade(context));
        }
        Self {
            context,
            budget: CoopBudget::default(),
            timer: Box::pin(sleep_until(state.wakes_at)),
            is_timer_over: true,
            had_due: false,
            has_probed_for_close: false,
        }
    }

    /// Sends the queued messages until the conn is drained, aborted, idle, silent or broken.
    pub(crate) async fn run(&mut self) -> CloseReason {
        let cost = self.context.frame_cost();
        let mut has_yielded = false;
        loop {
            match self.step(take(&mut has_yielded)) {
                Next::Yield => {
                    yield_now().await;
                    has_yielded = true;
                }
                Next::Sent { bytes, has_more } => {
                    self.budget.consume_frame(bytes, cost).await;
                    self.budget.consume(bytes).await;
                    if !has_more {
                        self.wait().await;
                    }
                }
                Next::Finish(bytes) => {
                    self.budget.consume_frame(bytes, cost).await;
                    if let Err(why) = self.finish_write().await {
                        return CloseReason::Broken(why);
                    }
                    self.budget.consume(bytes).await;
                }
                Next::Wait => self.wait().await,
                Next::HandOver => self.context.hand_over_all(),
                Next::Close => return self.close().await,
                Next::End(reason) => return reason,
            }
        }
    }

    /// Does all that needs no waiting, up to one batch.
    fn step(&mut self, has_yielded: bool) -> Next {
        let context = self.context;
        let ConnContext { peer, link, .. } = &**context;
        link.wakeups().begin_step();
        context.take_over_lanes();
        if context.may_outrun_holder() {
            tracing::debug!("closing without the last acks, which could overtake too many frames");
            return Next::End(CloseReason::LocallyClosed);
        }
        let state = &mut *link.lock();
        if state.last_write != Write::Accepted {
            return Next::Finish(0);
        }
        if !has_yielded && self.expects_more(state) {
            return Next::Yield;
        }
        let now = Instant::now();
        self.budget.observe(peer.outbox.urgent_taken(), now);
        if context.shared.tasks.is_closed() && link.state() == OPEN {
            self.drain_once_acked(state);
        }
        let action = match self.next_action(state, now) {
            Ok(action) => action,
            Err(reason) => return Next::End(reason),
        };
        if state.sent_frames.take_loses_fragments() {
            tracing::debug!("the path drops IP fragments, so large frames wait for a stream");
            state.max_unfragmented = Some(context.max_packet());
            return Next::HandOver;
        }
        let Some(sender) = FrameSender::new(context, state, self.budget.max_frame(), now) else {
            tracing::debug!("a new session key has to be agreed on");
            peer.on_dial_event(DialEvent::KeyLost);
            return Next::End(CloseReason::LocallyClosed);
        };
        match (sender.send(action, now), link.state()) {
            (_, ABORTED) => Next::End(CloseReason::LocallyClosed),
            (Some(bytes), _) if state.last_write != Write::Accepted => Next::Finish(bytes),
            (Some(bytes), _) => match context.after_send(state, now) {
                Some(NextAction::Wait(due)) => {
                    self.set_timer(state, due, now);
                    Next::Sent { bytes, has_more: false }
                }
                _ => Next::Sent { bytes, has_more: true },
            },
            // A close that has begun during this step needs another one, which sends the last acks.
            (None, DRAINING) if !state.pending_acks.make_due() => Next::Close,
            (None, _) => {
                let due = if let NextAction::Wait(due) = action { due } else { None };
                self.set_timer(state, due, now);
                Next::Wait
            }
        }
    }

    /// Drains the conn of a closed endpoint when the peer has all messages of `send_to`, and all datagrams.
    fn drain_once_acked(&mut self, state: &mut ConnState) {
        let ConnContext { peer, link, .. } = &**self.context;
        let sent_frames = &mut state.sent_frames;
        let lanes: &[Lane] = if self.context.is_lossy() {
            &[Lane::Heavy, Lane::Bulk]
        } else if peer.outbox.is_addressed() {
            &[Lane::Heavy]
        } else {
            return link.drain();
        };
        if lanes.iter().any(|lane| link.lanes().has(*lane) && peer.has_work(*lane)) {
            return;
        }
        if sent_frames.window().unacked() == 0
            && !lanes.iter().any(|lane| sent_frames.is_recovering(*lane))
        {
            link.drain();
        } else if !replace(&mut self.has_probed_for_close, true) {
            sent_frames.request_probe();
        }
    }

    /// Whether other tasks that are ready may add to the next frame. tokio runs a woken task next, so
    /// without a yield each of their messages would cost a system call.
    fn expects_more(&self, state: &ConnState) -> bool {
        let ConnContext { peer, lane, .. } = &**self.context;
        *lane == Lane::Bulk && !state.has_single_sender() && peer.outbox.has_little_bulk()
    }

    /// Handles the frames that are lost, and returns what the others need.
    fn next_action(&self, state: &mut ConnState, now: Instant) -> Result<NextAction, CloseReason> {
        let ConnContext { shared, peer, link, lane, ack_timeouts, .. } = &**self.context;
        self.give_up_lost(state, now);
        if link.state() == OPEN {
            shared.report_lost_replies(peer);
        }
        if self.context.is_lossy() && link.state() == OPEN && state.sent_frames.has_lost_piece() {
            tracing::debug!("a piece was given up, so the acks of later ones cannot count");
            return Err(CloseReason::LocallyClosed);
        }
        let mut action =
            state.sent_frames.next_action(&ack_timeouts.times(shared.slowdown_for(peer)), now);
        if action == NextAction::Silent {
            // The ack may be queued behind frames that keep arriving. If only this direction is dead,
            // the peer's window ends them.
            let busy_until = state.pending_acks.last_busy() + ack_timeouts.silence();
            if busy_until <= now {
                return Err(CloseReason::Broken(ConnFailure::Silent));
            }
            action = NextAction::Wait(Some(busy_until));
        }
        if matches!(action, NextAction::Wait(_))
            && self.is_timer_over
            && self.keep_alive_at(state).is_some_and(|due| due <= now)
        {
            tracing::trace!("kept alive");
            // A dial shows whether the conn has to be kept alive. For one in use, that pays only in the long run.
            if now - state.last_message >= shared.config.idle
                || now - link.since() >= MAX_UNTRIED_AGE
            {
                shared.dials.try_untried_routes(peer, ConnRole::of(*lane));
            }
            action = NextAction::Probe;
        }
        Ok(action)
    }

    /// Gives up the datagrams that are lost and not sent again.
    fn give_up_lost(&self, state: &mut ConnState, now: Instant) {
        let ConnContext { peer, link, ack_timeouts, .. } = &**self.context;
        let lost = state.sent_frames.take_lost(ack_timeouts, now);
        if lost.is_empty() {
            return;
        }
        for frame in &lost {
            let is_urgent = frame.lane == Lane::Urgent;
            peer.give_up_frame(
                frame,
                if is_urgent { GiveUp::Outdated } else { GiveUp::Undeliverable },
            );
            if let Some(len) = frame.packet_len() {
                self.context.note_lost_frame(len);
            }
        }
        // A piece never arrives although the conn works.
        if let Some(frame) = lost.iter().find(|frame| frame.piece.is_some())
            && link.lanes().has(frame.lane)
        {
            tracing::warn!(node = %peer.node(), "dropped long messages: a piece was lost each time that it was sent");
            let long = peer.outbox.take_long(frame.lane);
            peer.count_given_up(&long, Dropped::TooLarge, GiveUp::Undeliverable);
        }
    }

    /// Waits until the transport has accepted the last batch.
    async fn finish_write(&mut self) -> Result<(), ConnFailure> {
        let link = &self.context.link;
        let (mut writer, mut batch) = {
            let mut state = link.lock();
            if state.last_write == Write::Failed {
                return Err(ConnFailure::Cut);
            }
            (take_writer(&mut state), take(&mut state.batch))
        };
        self.write(&mut writer, &mut batch).await?;
        let mut state = link.lock();
        state.writer = Some(writer);
        state.batch = batch;
        self.context.on_accepted(&mut state);
        Ok(())
    }

    /// Writes what the writer has kept, and the batch. A peer that does not read, but sends acks, is waited for.
    async fn write(&self, writer: &mut AnyWriter, batch: &mut Batch) -> Result<(), ConnFailure> {
        let ConnContext { shared, link, .. } = &**self.context;
        let mut sending = pin!(writer.send(batch));
        let since = Instant::now();
        let mut until = since + shared.config.timeouts.write;
        loop {
            if let Ok(sent) = timeout_at(until, &mut sending).await {
                return sent.map_err(|_| ConnFailure::Cut);
            }
            let sent_frames = &link.lock().sent_frames;
            let progress = sent_frames.last_ack().map_or(since, |ack| ack.max(since));
            let later = progress + shared.config.timeouts.write + sent_frames.transfer_time();
            if later <= until {
                return Err(ConnFailure::Silent);
            }
            until = later;
        }
    }

    async fn close(&mut self) -> CloseReason {
        let ConnContext { shared, link, .. } = &**self.context;
        let mut writer = take_writer(&mut link.lock());
        let closed = timeout(shared.config.timeouts.write, writer.close()).await;
        // The writer is dropped with the reader, which may still receive the peer's last frames.
        link.lock().writer = Some(writer);
        match closed {
            Ok(Ok(())) => CloseReason::Clean,
            Ok(Err(_)) => CloseReason::Broken(ConnFailure::Cut),
            Err(_) => CloseReason::Broken(ConnFailure::Silent),
        }
    }

    /// Has the next wait end by `due`, and when the conn is idle or has to be kept alive.
    fn set_timer(&mut self, state: &mut ConnState, due: Option<Instant>, now: Instant) {
        let due = state.next_deadline(due);
        // The probe timer of acked datagrams would wake the process for nothing.
        if replace(&mut self.had_due, due.is_some()) && due.is_none() && self.context.is_lossy() {
            self.is_timer_over = true;
            self.timer.set(sleep_until(now));
        }
        // A timer that is early costs less than one for each wait. While it runs, messages can only
        // put off when the conn is idle.
        let until = if take(&mut self.is_timer_over) {
            let latest = now + self.keep_alive_interval();
            let until = latest.min(state.idle_at(self.context.shared.config.idle));
            Some(due.into_iter().chain(self.keep_alive_at(state)).fold(until, Instant::min))
        } else {
            due.filter(|due| *due < state.wakes_at)
        };
        if let Some(until) = until {
            state.wakes_at = until;
            self.timer.as_mut().reset(until);
        }
    }

    /// Waits until there is something to do. Begins to close a conn that was idle for too long.
    async fn wait(&mut self) {
        let ConnContext { shared, link, .. } = &**self.context;
        let is_timer_over = poll_fn(|context| match link.wakeups().poll_change() {
            Poll::Ready(()) => Poll::Ready(false),
            Poll::Pending => self.timer.as_mut().poll(context).map(|()| true),
        });
        self.is_timer_over = is_timer_over.await;
        if self.is_timer_over {
            long_buffers::expire();
            if link.lock().idle_at(shared.config.idle) <= Instant::now() {
                // Pending acks are sent before the close, or the peer would send its frames again.
                link.drain();
            }
        }
    }

    /// Returns when to send a probe so that neither side nor a NAT between them takes the conn for
    /// idle; `None` if the conn may be closed then.
    fn keep_alive_at(&self, state: &ConnState) -> Option<Instant> {
        let ConnContext { shared, peer, link, .. } = &**self.context;
        let interval = if peer.depends_on(link) {
            self.keep_alive_interval()
        } else {
            (peer.is_watched_over(link) || self.awaits_turn(state))
                .then_some(shared.config.idle / 2)?
        };
        let is_kept = link.state() == OPEN && !shared.conn_limiter.is_crowded();
        is_kept.then(|| state.idle_at(interval))
    }

    /// Whether `send_to` is likely to need the conn again. Gossip visits its peers in turn, so the pauses of
    /// each conn grow with their number.
    fn awaits_turn(&self, state: &ConnState) -> bool {
        let ConnContext { shared, peer, is_dialled, .. } = &**self.context;
        let periods = (shared.conn_limiter.link_count() / CONNS_PER_IDLE_PERIOD) as u32;
        *is_dialled
            && peer.outbox.is_addressed()
            && state.last_message.elapsed() < shared.config.idle.saturating_mul(periods)
    }

    fn keep_alive_interval(&self) -> Duration {
        KEEP_ALIVE_INTERVAL.min(self.context.shared.config.idle / 2)
    }
}

impl Drop for WriteLoop<'_> {
    fn drop(&mut self) {
        let writer = self.context.link.lock().writer.take();
        drop(writer);
    }
}

fn take_writer(state: &mut ConnState) -> AnyWriter {
    state.writer.take().expect("invariant: only the write loop takes the writer")
}

/// How long the only conn to a peer may be idle. Many NATs forget a UDP mapping after 30 s.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(25);
/// The age at which the probes that keep a conn in use alive have cost about as much as a dial.
const MAX_UNTRIED_AGE: Duration = Duration::from_secs(600);
/// For so many open conns, those of `send_to` are kept one idle period longer. By default that covers two rounds of
/// probes that are 5 s apart.
const CONNS_PER_IDLE_PERIOD: usize = 8;

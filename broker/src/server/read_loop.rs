//! The read loop of a conn, which handles the client's frames.

use std::{mem, pin::pin, sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_transport_api::{AnyReader, Info, Reader};
use tokio::{
    task::yield_now,
    time::{Instant, sleep_until, timeout_at},
};

use super::{
    bridge::Outgoing, close_reason::CloseReason, conn::ClientConn, crossing::add_to_receipt,
    deferred::Deferred, inner::BrokerInner, limit_log::Limit, shared_topic::TopicState,
    topic_lookup::TopicLookup, trust::Trust,
};
use crate::{
    CutReason, Stats, TopicName,
    topic::{Flow, Output, Topic},
    wire::{
        Block, BrokerFrame, ClientFrame, Deliver, EndReason, InProgress, LENGTH_PREFIX_LEN,
        Publish, Pull, RefusedWhy, Subscribe, SubscriptionName,
    },
};

/// The read loop of a conn.
pub(crate) struct ReadLoop<'a> {
    inner: &'a Arc<BrokerInner>,
    conn: &'a Arc<ClientConn>,
    deferred: Deferred,
    idle: Duration,
    /// Whether the client pulls the messages of queues.
    wants_pulls: bool,
    /// The length of the longest frame that the transport can carry.
    transport_max_frame: usize,
    /// The length of the longest frame that the broker accepts.
    max_frame: usize,
    topics: TopicLookup,
    /// Whether the conn may publish to a topic: the topic's id and version, and the result.
    may_publish: Option<((u64, u32), bool)>,
    trust: Trust,
    /// Until when frames may wait for their client to become a member.
    join_deadline: Option<Instant>,
    blocks: u32,
    /// What the last frame has cost beyond its length, in bytes that take as long.
    extra_cost: usize,
}

impl<'a> ReadLoop<'a> {
    pub(crate) fn new(
        inner: &'a Arc<BrokerInner>,
        conn: &'a Arc<ClientConn>,
        trust: Trust,
        info: &Info,
        idle: Duration,
        wants_pulls: bool,
    ) -> Self {
        Self {
            inner,
            conn,
            deferred: Deferred::new(inner),
            idle,
            wants_pulls,
            transport_max_frame: info.caps.max_message,
            max_frame: inner.limits().max_frame(),
            topics: TopicLookup::new(inner, conn),
            may_publish: None,
            join_deadline: trust.may_join().then(|| Instant::now() + JOIN_TIMEOUT.min(idle / 2)),
            trust,
            blocks: 0,
            extra_cost: 0,
        }
    }

    /// Handles the client's frames until the conn ends or the client breaks the protocol. `frames`
    /// came together with the end of the handshake.
    pub(crate) async fn run(
        &mut self,
        reader: &mut AnyReader,
        mut frames: Vec<Bytes>,
    ) -> CloseReason {
        let mut last_received = Instant::now();
        let mut close_reason = None;
        let mut processed = 0;
        let mut idle_timer = pin!(sleep_until(last_received + self.idle));
        loop {
            let capacity = self.inner.limits().channel_capacity;
            for frame in frames.drain(..) {
                // A conn that is being closed gets no more replies: they would delay the close.
                if self.conn.outbox.is_closing() {
                    self.inner.counters.ignore_while_closing(&frame);
                    continue;
                }
                if self.join_deadline.is_some() {
                    Box::pin(self.wait_for_join(&frame)).await;
                    last_received = Instant::now();
                }
                if let Err(reason) = self.handle_frame(&frame) {
                    return reason;
                }
                processed += FRAME_OVERHEAD + frame.len() + mem::take(&mut self.extra_cost);
                if 4 * MAX_BYTES_PER_TURN < processed {
                    processed = 0;
                    yield_now().await;
                }
                if self.deferred.must_wait() || !self.conn.outbox.has_room(capacity) {
                    self.deferred.run_and_wait().await;
                    self.conn.outbox.room(capacity).await;
                    last_received = Instant::now();
                }
            }
            self.deferred.run();
            if let Some(reason) = close_reason {
                return reason;
            }
            if MAX_BYTES_PER_TURN <= processed {
                processed = 0;
                yield_now().await;
            }
            tokio::select! {
                biased;
                // Cancel-safe: what has arrived stays in the reader or is in `frames`.
                received = reader.recv(&mut frames) => {
                    last_received = Instant::now();
                    self.conn.set_received_at(last_received);
                    close_reason = received.err().map(|error| CloseReason::after_error(&error));
                }
                () = &mut idle_timer => {
                    let deadline = last_received + self.idle;
                    if deadline <= Instant::now() {
                        return CloseReason::Cut(CutReason::Idle);
                    }
                    idle_timer.as_mut().reset(deadline);
                    // An idle conn holds no memory.
                    frames = Vec::new();
                }
            }
        }
    }

    /// Holds back a frame that only a trusted client may send, since gossip takes a moment to report a member
    /// that has just joined or come back.
    async fn wait_for_join(&mut self, frame: &Bytes) {
        self.join_deadline.take_if(|deadline| *deadline <= Instant::now());
        if let Some(deadline) = self.join_deadline.filter(|_| self.needs_trust(frame)) {
            self.deferred.run();
            drop(timeout_at(deadline, self.trust.gained()).await);
            self.join_deadline = None;
        }
    }

    fn needs_trust(&self, frame: &Bytes) -> bool {
        let (name, is_publish) = match ClientFrame::decode(frame) {
            Ok(ClientFrame::Publish(publish)) => (publish.topic, true),
            Ok(ClientFrame::Subscribe(subscribe)) => (subscribe.topic, false),
            _ => return false,
        };
        // A group, or the topic for replies, follows the name.
        let Some(Ok(name)) = name.split(' ').next().map(str::parse) else { return false };
        self.inner.current_config().entries(&name).iter().any(|(entry, _)| {
            let access = if is_publish { &entry.publish } else { &entry.subscribe };
            access.depends_on_trust() && !self.conn.identity().is_in(access)
        })
    }

    fn handle_frame(&mut self, frame: &Bytes) -> Result<(), CloseReason> {
        if self.wants_pulls && Pull::is_kind_of(frame) {
            return self.pull(frame);
        }
        if self.wants_pulls && InProgress::is_kind_of(frame) {
            return self.in_progress(frame);
        }
        let decoded = match ClientFrame::decode(frame) {
            Ok(decoded) => decoded,
            Err(error) => {
                return Err(self.protocol_error(RefusedWhy::Malformed, &error.to_string()));
            }
        };
        let id = self.conn.id;
        match decoded {
            ClientFrame::Hello(_) | ClientFrame::Prove { .. } => {
                return Err(self.protocol_error(RefusedWhy::Unexpected, "the greeting is over"));
            }
            ClientFrame::Publish(publish) => self.publish(publish, frame.len()),
            ClientFrame::Subscribe(_) if !self.trust.may_subscribe() => {
                return Err(CloseReason::Cut(CutReason::Unproven));
            }
            ClientFrame::Subscribe(subscribe) => self.subscribe(&subscribe),
            ClientFrame::Unsubscribe { topic } => self.unsubscribe(topic),
            ClientFrame::Seen { topic, through } if SubscriptionName::is_like(topic) => {
                let acked = self.inner.ack_pattern(self.conn, topic, through, &mut self.deferred);
                if acked.is_err() {
                    self.inner.counters.late_confirmations.add(1);
                }
            }
            ClientFrame::Seen { topic, through } => {
                self.ack(topic, |topic, now, out| topic.seen(now, id, (0, through), out));
            }
            ClientFrame::Settle { topic, verdict, runs } => {
                self.ack(topic, |topic, now, out| topic.settle(now, id, verdict, &runs, out));
            }
            ClientFrame::Ping { token } => self.ping(token),
        }
        Ok(())
    }

    /// Replies to a Ping. The client takes the Pong to confirm its messages, except where it is told otherwise.
    fn ping(&mut self, token: u64) {
        let id = self.conn.id;
        for topic in self.conn.known_topics() {
            self.extra_cost += TOPIC_COST;
            if topic.lock().topic.has_parked_from(id) {
                self.deferred.with(&topic, |state, _, out| state.topic.report_parked(id, out));
            }
        }
        self.deferred.send(self.conn, BrokerFrame::Pong { token }.encode());
    }

    fn pull(&mut self, frame: &Bytes) -> Result<(), CloseReason> {
        let pull = Pull::decode(frame)
            .map_err(|error| self.protocol_error(RefusedWhy::Malformed, &error.to_string()))?;
        let id = self.conn.id;
        self.ack(pull.topic, |queue, now, out| queue.pull(now, id, &pull, out));
        Ok(())
    }

    fn in_progress(&mut self, frame: &Bytes) -> Result<(), CloseReason> {
        let InProgress { topic, runs } = InProgress::decode(frame)
            .map_err(|error| self.protocol_error(RefusedWhy::Malformed, &error.to_string()))?;
        let id = self.conn.id;
        self.ack(topic, |queue, now, out| queue.in_progress(now, id, &runs, out));
        Ok(())
    }

    fn publish(&mut self, publish: Publish<'_>, len: usize) {
        let Publish { topic: name, receipt, block } = publish;
        // The name of a message with headers has the topic for replies, too.
        let Some((name, reply_to)) = name.split_once(' ') else {
            return self.publish_block(name, receipt, block, len);
        };
        let is_valid = reply_to.parse::<TopicName>().is_ok_and(|reply_to| !reply_to.is_pattern());
        match block.annotated(reply_to) {
            Some(block) if is_valid || reply_to.is_empty() => {
                self.publish_block(name, receipt, block, len);
            }
            _ => {
                self.inner.counters.refuse_without_topic(RefusedWhy::BadName, 1);
                self.refuse(RefusedWhy::BadName, name, receipt, 1);
            }
        }
    }

    fn publish_block(&mut self, name: &str, receipt: Option<u64>, block: Block, len: usize) {
        let messages = block.count();
        let bytes = block.cost();
        let longest = block.largest() as usize;
        let mut limit = usize::MAX;
        let conn = self.conn;
        let max_frame = self.max_frame;
        let mut cached = self.may_publish;
        self.blocks = self.blocks.wrapping_add(1);
        let started = self.blocks.is_multiple_of(Stats::SAMPLE_INTERVAL).then(Instant::now);
        let topics = &mut self.topics;
        let deferred = &mut self.deferred;
        let crossing = self.inner.crossing(name);
        let mut forwarded = None;
        let published =
            topics.with_block(name, block, deferred, |topic, state, now, block, out| {
                let version = (topic.id, state.version);
                let is_allowed = match cached {
                    // A refusal is not cached, since the client may have become a member.
                    Some((cached, true)) if cached == version => true,
                    _ => conn.identity().is_in(&state.publish),
                };
                cached = Some((version, is_allowed));
                limit = state.max_message;
                let why = match is_allowed {
                    true if len <= max_frame => {
                        let copy = crossing.as_ref().map(|crossing| (crossing, block.clone()));
                        state.topic.publish(now, conn.id, receipt, block, out)?;
                        forwarded =
                            copy.and_then(|(to, block)| to.forward(Outgoing::Block(&block)));
                        if let Some(receipt) = forwarded.and(receipt) {
                            add_to_receipt(out, conn.id, receipt);
                        }
                        return Ok(());
                    }
                    true => RefusedWhy::TooLarge,
                    false => RefusedWhy::NotAllowed,
                };
                state.topic.refuse(conn.id, why, &block, out);
                Err(why)
            });
        self.may_publish = cached;
        self.deferred.on_forwarded(forwarded);
        if let Some(started) = started {
            self.inner.counters.routed(started.elapsed());
        }
        if let Err(why) = published {
            // A removed queue has granted the credit itself.
            let is_removed = why == RefusedWhy::UnknownTopic && conn.known_topic(name).is_some();
            let text = if is_removed {
                "the queue was removed, and takes no new jobs".into()
            } else if why == RefusedWhy::TooLarge && limit < longest {
                format!("one has {longest} bytes, and the limit of the topic is {limit} bytes")
            } else {
                why.to_string()
            };
            self.refuse_for(why, &text, name, receipt, messages);
            if !is_removed && matches!(why, RefusedWhy::UnknownTopic | RefusedWhy::BadName) {
                self.grant(name, bytes);
            }
        }
    }

    /// Grants credit for a name without a topic. Otherwise the client would stop sending, and would
    /// not learn that its messages are refused.
    fn grant(&mut self, name: &str, bytes: usize) {
        let window = self.inner.limits().initial_credit();
        if let Some(through) = self.conn.credit_unknown_topic(name, bytes, window) {
            self.deferred.send(self.conn, BrokerFrame::Credit { topic: name, through }.encode());
        }
    }

    fn subscribe(&mut self, subscribe: &Subscribe<'_>) {
        let Subscribe { topic: name, window, resume } = *subscribe;
        let conn = self.conn;
        let max_frame = self.transport_max_frame;
        if SubscriptionName::is_like(name) {
            let subscribed =
                self.inner.subscribe_pattern(conn, subscribe, max_frame, &mut self.deferred);
            return match subscribed {
                Ok(topics) => self.extra_cost += topics * TOPIC_COST,
                Err(why) => self.refuse(why, name, None, 0),
            };
        }
        let inner = self.inner.clone();
        let flow = if self.wants_pulls { Flow::Pull } else { Flow::Push };
        let max_subscriptions = self.inner.limits().max_subscriptions;
        let subscribed = self.topics.with(name, &mut self.deferred, |topic, state, now, out| {
            if !conn.identity().is_in(&state.subscribe) {
                return Err(RefusedWhy::NotAllowed);
            }
            // The longest message has to fit into a frame of the transport.
            if max_frame < Deliver::head_len(name) + LENGTH_PREFIX_LEN + state.max_message {
                return Err(RefusedWhy::TooLarge);
            }
            if !conn.is_subscribed(topic) {
                inner.limit_log.check_subscriptions(
                    conn,
                    conn.subscriptions(),
                    max_subscriptions,
                )?;
            }
            state.topic.subscribe(now, conn.id, window, flow, resume, out)?;
            conn.set_subscribed(topic, true);
            Ok(())
        });
        subscribed.unwrap_or_else(|why| self.refuse(why, name, None, 0));
    }

    fn unsubscribe(&mut self, name: &str) {
        let conn = self.conn;
        if SubscriptionName::is_like(name) {
            let reason = EndReason::Unsubscribed;
            let deferred = &mut self.deferred;
            if let Err(why) = self.inner.unsubscribe_pattern(conn, name, reason, deferred) {
                self.refuse(why, name, None, 0);
            }
            return;
        }
        let ended = self.topics.with(name, &mut self.deferred, |topic, state, now, out| {
            state.topic.unsubscribe(now, conn.id, out)?;
            conn.set_subscribed(topic, false);
            Ok(())
        });
        ended.unwrap_or_else(|why| self.refuse(why, name, None, 0));
    }

    /// Acks messages. If the subscription has ended in the meantime, the client has done nothing
    /// wrong.
    fn ack(
        &mut self,
        name: &str,
        work: impl FnOnce(&mut Topic, Instant, &mut Vec<Output>) -> Result<(), RefusedWhy>,
    ) {
        let work =
            |_: &_, state: &mut TopicState, now, out: &mut _| work(&mut state.topic, now, out);
        match self.topics.with(name, &mut self.deferred, work) {
            Ok(()) => (),
            Err(RefusedWhy::NotSubscribed | RefusedWhy::UnknownTopic) => {
                self.inner.counters.late_confirmations.add(1);
            }
            Err(why) => self.refuse(why, name, None, 0),
        }
    }

    fn refuse(&mut self, why: RefusedWhy, name: &str, receipt: Option<u64>, messages: u32) {
        self.refuse_for(why, &why.to_string(), name, receipt, messages);
    }

    /// Sends a refusal with a text that says more than the reason.
    fn refuse_for(
        &mut self,
        why: RefusedWhy,
        text: &str,
        name: &str,
        receipt: Option<u64>,
        messages: u32,
    ) {
        if why == RefusedWhy::NotAllowed {
            self.inner.limit_log.log(Limit::Access, 0, || self.conn.label());
            // A refusal would end the subscription for good. Without a conn, the client tries again.
            if messages == 0 && self.trust.is_expected() {
                return self.deferred.close(self.conn, CloseReason::Closed);
            }
        }
        let text = text.into();
        let refused = BrokerFrame::Refused { why, topic: name, receipt, messages, text };
        self.deferred.send(self.conn, refused.encode());
    }

    /// Sends a refusal to a client that breaks the protocol. Returns how the conn is closed.
    fn protocol_error(&mut self, why: RefusedWhy, text: &str) -> CloseReason {
        let text = text.into();
        let refused = BrokerFrame::Refused { why, topic: "", receipt: None, messages: 0, text };
        self.deferred.send(self.conn, refused.encode());
        CloseReason::after_refusal(why)
    }
}

/// How long after its handshake a client may take to become a member of the hosting cluster.
const JOIN_TIMEOUT: Duration = Duration::from_secs(3);
/// What handling a frame costs beyond its length, in bytes.
const FRAME_OVERHEAD: usize = 512;
/// What one more topic costs that a pattern covers or a Ping checks, in bytes.
const TOPIC_COST: usize = 512;
/// After this many bytes, the read loop yields to other tasks.
const MAX_BYTES_PER_TURN: usize = 256 << 10;

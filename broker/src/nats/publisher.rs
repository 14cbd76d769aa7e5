//! Publishes the messages of a NATS client.

use std::{mem, slice, sync::Arc};

use bytes::Bytes;
use rumormill_transport_api::excerpt;

use super::{
    conn::{NatsConn, violation},
    connect::ClientOptions,
    headers,
    op::{Op, ParseError, Publish, parse},
    reserved, subscriptions,
};
use crate::{
    TopicName,
    server::{Audience, Deferred, DirectMessage, Outgoing, SharedTopic, TopicLookup},
    topic::TakenBlock,
    wire::{Block, BlockBuilder, RefusedWhy},
};

/// Publishes the messages of a NATS client. Those that follow each other to one subject become one
/// block.
pub(super) struct Publisher {
    conn: Arc<NatsConn>,
    topics: TopicLookup,
    pub(super) deferred: Deferred,
    /// The valid subject of the last message, or empty.
    subject: String,
    /// Messages for it that are not published yet.
    block: BlockBuilder,
    /// A topic that had no room. Until it has, no further message is published.
    parked_in: Option<Arc<SharedTopic>>,
    /// Messages for the subject that wait for memory. No further message is published before them.
    held: Option<Block>,
    /// So many of the next messages were a run that could not go directly, and are not tried as one again.
    singles: usize,
    /// What it has done beyond reading bytes, in bytes that take as long.
    pub(super) extra_cost: usize,
    /// Whether `INFO` announces a version that traces messages.
    pub(super) has_tracing: bool,
}

impl Publisher {
    pub(super) fn new(conn: &Arc<NatsConn>) -> Self {
        Self {
            conn: conn.clone(),
            topics: TopicLookup::new(&conn.server.inner, &conn.client),
            deferred: Deferred::new(&conn.server.inner),
            subject: String::new(),
            block: BlockBuilder::default(),
            parked_in: None,
            held: None,
            singles: 0,
            extra_cost: 0,
            has_tracing: false,
        }
    }

    /// Appends a message to the block, if it fits there. Otherwise the caller has to
    /// [`flush`](Self::flush) and [`publish`](Self::publish).
    #[inline]
    pub(super) fn try_append(&mut self, message: &Publish<'_>) -> bool {
        let fits = message.subject == self.subject.as_bytes()
            && is_plain(message)
            && !self.block.is_empty()
            && self.block.len() + message.payload.len() < MAX_BLOCK_LEN;
        if fits {
            self.block.push(message.payload);
            self.conn.received.add(1, message.payload.len() as u64);
        }
        fits
    }

    /// Publishes a message, or begins a block with it. `following` has come after it. The messages at
    /// its front that are published together with this one are removed.
    pub(super) fn publish(
        &mut self,
        message: &Publish<'_>,
        following: &mut &[u8],
        options: ClientOptions,
    ) -> Result<(), ParseError> {
        let forwarded = self.forward_without_topic(message);
        let is_valid = forwarded.is_none() && self.set_subject(message.subject, options);
        let headers_len = message.headers.map_or(0, <[u8]>::len);
        self.conn.received.add(1, (headers_len + message.payload.len()) as u64);
        if options.verbose {
            self.conn.outbox.push_line("+OK\r\n");
        }
        if is_valid && is_plain(message) && begins_with_plain(following, message.subject) {
            self.begin_block(message, following.len());
            return Ok(());
        }
        if is_valid && !options.verbose && self.publish_run(message, following, options) {
            return Ok(());
        }
        let wants_status = options.no_responders && !message.reply_to.is_empty();
        let published =
            if is_valid { self.publish_single(message) } else { Ok(forwarded.unwrap_or(0)) };
        match published {
            Ok(0) | Err(RefusedWhy::UnknownTopic) if wants_status => {
                self.extra_cost += no_responders(&self.conn, message.reply_to);
            }
            Ok(_) => (),
            Err(why) => self.report(why)?,
        }
        Ok(())
    }

    /// Publishes the block.
    pub(super) fn flush(&mut self) -> Result<(), ParseError> {
        if self.block.is_empty() {
            return Ok(());
        }
        let block = self.block.take();
        self.publish_block(block).map(drop).or_else(|why| self.report(why))
    }

    /// Returns whether the caller has to [`wait`](Self::wait) before the next operation.
    pub(super) fn must_wait(&self) -> bool {
        self.parked_in.is_some() || self.held.is_some() || self.deferred.must_wait()
    }

    /// Wakes the subscribers, and waits until there is room for further messages. Cancel-safe.
    pub(super) async fn wait(&mut self) -> Result<(), ParseError> {
        self.deferred.run_and_wait().await;
        while self.held.is_some() {
            self.conn.wait_for_memory().await;
            let published = self.held.take().map_or(Ok(0), |block| self.publish_block(block));
            published.map(drop).or_else(|why| self.report(why))?;
            self.deferred.run_and_wait().await;
        }
        if let Some(topic) = &self.parked_in {
            topic.wait_until(|state| !state.topic.has_parked_from(self.conn.client.id)).await;
            self.parked_in = None;
        }
        Ok(())
    }

    /// Forwards a message that is published to no topic:
    /// - a request with wildcards, since no topic has such a name. Calls of JetStream end with a filter, as
    ///   `$JS.API.CONSUMER.CREATE.S.C.orders.>` does, and an account may import them under any prefix. Local
    ///   NATS clients whose patterns cover it get it, too;
    /// - a message that is only to be traced;
    /// - a reply to another cluster or account that only the topic of its inbox lets cross.
    ///
    /// Returns the number of receivers, or `None` if the message is none of these or is not allowed.
    #[inline]
    fn forward_without_topic(&mut self, message: &Publish<'_>) -> Option<usize> {
        let inner = &self.conn.server.inner;
        inner.bridge.get()?;
        let subject = str::from_utf8(message.subject).ok()?;
        let call = direct(subject, message);
        let admits = |topic| {
            inner.current_config().entry_of_text(topic).is_some_and(|(_, entry)| {
                self.conn.client.identity().is_in(&entry.publish)
                    && call.headers.len() + call.payload.len() <= entry.max_message_size
            })
        };
        let is_traced = self.is_trace_only(message);
        let has_filter = !message.reply_to.is_empty()
            && !TopicName::is_common(message.subject)
            && !TopicName::is_subject(subject);
        let topic = if is_traced || has_filter {
            subject
        } else {
            let crosses = || admits(subject) && inner.crossing(subject).is_some();
            reserved::inbox_of_routed_reply(subject).filter(|_| !crosses())?
        };
        if subscriptions::subject(message.subject).is_none() || !admits(topic) {
            return None;
        }
        let Some(crossing) = inner.crossing_by_rules_of(subject, topic) else {
            return is_traced.then_some(1);
        };
        let has_crossed = self.deferred.on_forwarded(crossing.forward(Outgoing::Direct(&[call])));
        let mut local = 0;
        if has_filter && !is_traced {
            let client = &self.conn.client;
            let published = inner.publish_to_sinks(client, call, Audience::All, &mut self.deferred);
            local = published.unwrap_or(0);
            self.extra_cost += (DIRECT_COST + call.payload.len()) * local;
        }
        Some(local + usize::from(has_crossed || is_traced))
    }

    #[inline]
    fn is_trace_only(&self, message: &Publish<'_>) -> bool {
        self.has_tracing && message.headers.is_some_and(headers::is_trace_only)
    }

    /// Returns whether the subject is valid.
    fn set_subject(&mut self, subject: &[u8], options: ClientOptions) -> bool {
        if subject == self.subject.as_bytes() {
            return true;
        }
        let is_valid = |text: &&str| {
            TopicName::is_common(subject)
                || TopicName::is_subject(text) && !text.split('.').any(str::is_empty)
        };
        self.subject.clear();
        self.subject.push_str(str::from_utf8(subject).ok().filter(is_valid).unwrap_or_default());
        if self.subject.is_empty() {
            self.conn.server.inner.counters.refuse_without_topic(RefusedWhy::BadName, 1);
            let subject = excerpt(&String::from_utf8_lossy(subject));
            self.conn.warn_of_drop(format_args!("'{subject}' is a pattern, or no valid subject"));
            if options.pedantic {
                self.conn.outbox.push_line("-ERR 'Invalid Publish Subject'\r\n");
            }
        }
        !self.subject.is_empty()
    }

    /// Makes room for as many messages as may follow to the same subject.
    fn begin_block(&mut self, message: &Publish<'_>, following: usize) {
        self.block = BlockBuilder::with_capacity(
            (message.payload.len() + following).min(MAX_BLOCK_LEN).max(message.payload.len()) + 4,
        );
        self.block.push(message.payload);
    }

    /// Gives a message and those that follow it directly to their subscribers, whatever their subjects, so
    /// that each lock is taken once for many. Returns `false` if it has done nothing.
    fn publish_run(
        &mut self,
        first: &Publish<'_>,
        following: &mut &[u8],
        options: ClientOptions,
    ) -> bool {
        self.singles = self.singles.saturating_sub(1);
        if self.singles > 0 || arguments(following).is_none() {
            return false;
        }
        let mut run = Vec::with_capacity(MAX_RUN_MESSAGES);
        let mut last = direct(&self.subject, first);
        run.push(last);
        // Where each message ends in `following`.
        let mut ends = [0; MAX_RUN_MESSAGES];
        while let Some(&end) = ends.get(run.len() - 1)
            && run.len() < MAX_RUN_MESSAGES
            && end < MAX_RUN_LEN
            && let Some((next, len)) = self.next_in_run(&following[end..], last.topic, options)
        {
            ends[run.len()] = end + len;
            last = next;
            run.push(next);
        }
        let receivers = &mut [0; MAX_RUN_MESSAGES][..run.len()];
        let conn = &self.conn;
        let count = publish_direct(conn, &run, receivers, &mut self.deferred);
        self.singles = run.len() - count;
        let Some([_, later @ ..]) = run.get(..count) else { return false };
        let later_len: usize = later.iter().map(|it| it.headers.len() + it.payload.len()).sum();
        conn.received.add(later.len() as u64, later_len as u64);
        for (message, receivers) in run[..count].iter().zip(receivers) {
            self.extra_cost += (DIRECT_COST + message.payload.len()) * *receivers as usize;
            if *receivers == 0 && options.no_responders && !message.reply_to.is_empty() {
                self.extra_cost += no_responders(conn, message.reply_to);
            }
        }
        *following = &following[ends[count - 1]..];
        true
    }

    /// Returns the first message of the input and its length, if it can go on a run whose last message
    /// has this subject. The read loop finds the errors, when it parses what is left.
    #[inline]
    fn next_in_run<'a>(
        &self,
        input: &'a [u8],
        last: &'a str,
        options: ClientOptions,
    ) -> Option<(DirectMessage<'a>, usize)> {
        let Ok(Some((Op::Publish(next), len))) = parse(input, MAX_RUN_LEN) else { return None };
        if next.headers.is_some() && !options.headers || self.is_trace_only(&next) {
            return None;
        }
        if next.subject == last.as_bytes() {
            return Some((direct(last, &next), len));
        }
        let begins_block = is_plain(&next) && begins_with_plain(&input[len..], next.subject);
        if begins_block || !TopicName::is_common(next.subject) {
            return None;
        }
        let subject = str::from_utf8(next.subject).ok()?;
        // A routed reply may cross by the rules of another topic than its own.
        reserved::inbox_of_routed_reply(subject).is_none().then(|| (direct(subject, &next), len))
    }

    /// Returns the number of subscribers that get the message.
    fn publish_single(&mut self, message: &Publish<'_>) -> Result<usize, RefusedWhy> {
        let direct = direct(&self.subject, message);
        let mut receivers = [0];
        let DirectMessage { reply_to, headers, payload, .. } = direct;
        let conn = &self.conn;
        let run = slice::from_ref(&direct);
        if publish_direct(conn, run, &mut receivers, &mut self.deferred) > 0 {
            let receivers = receivers[0] as usize;
            self.extra_cost += (DIRECT_COST + payload.len()) * receivers;
            return Ok(receivers);
        }
        if is_plain(message) {
            return self.publish_block(Block::of(payload));
        }
        let annotation = headers::annotation(&self.subject, reply_to, headers);
        let block = Block::of(payload).with_annotation(annotation);
        self.publish_block(block.ok_or(RefusedWhy::TooLarge)?)
    }

    /// Returns the number of subscribers that get the messages.
    fn publish_block(&mut self, block: Block) -> Result<usize, RefusedWhy> {
        let Self { conn, topics, deferred, subject, parked_in, held, .. } = self;
        let crossing = conn.server.inner.crossing(subject);
        let mut forwarded = None;
        let conn = &conn.client;
        deferred.unwanted = 0;
        let published =
            topics.with_block(subject, block, deferred, |topic, state, now, mut block, out| {
                if !conn.identity().is_in(&state.publish) {
                    state.topic.refuse(conn.id, RefusedWhy::NotAllowed, &block, out);
                    return Err(RefusedWhy::NotAllowed);
                }
                let is_held = state.topic.holds_request(&block);
                // A message that is too long ends the conn, but takes no earlier ones along.
                let earlier = block.split_before_longer(state.max_message);
                let mut publish = |block: Block| {
                    if state.topic.offer(now, conn.id, &block, out)? {
                        let queued =
                            crossing.as_ref().and_then(|to| to.forward(Outgoing::Block(&block)));
                        forwarded = forwarded.or(queued);
                    } else {
                        *held = Some(block);
                    }
                    Ok(())
                };
                let published = earlier.map_or(Ok(()), &mut publish);
                let published = publish(block).and(published);
                *parked_in = state.topic.has_parked_from(conn.id).then(|| topic.clone());
                published.map(|()| (state.topic.subscribers(), is_held))
            });
        let has_crossed = deferred.on_forwarded(forwarded);
        let (subscribers, is_held) = published?;
        self.extra_cost += BLOCK_COST * (1 + subscribers);
        let wanting = subscribers.saturating_sub(mem::take(&mut self.deferred.unwanted));
        Ok(wanting.max((is_held || has_crossed || self.held.is_some()).into()))
    }

    /// Tells the client, as far as its protocol can, that messages were refused.
    fn report(&self, why: RefusedWhy) -> Result<(), ParseError> {
        let subject = excerpt(&self.subject);
        match why {
            RefusedWhy::TooLarge => return Err(ParseError::PayloadTooLong),
            RefusedWhy::UnknownTopic if self.conn.client.known_topic(&self.subject).is_some() => {
                self.conn.warn_of_drop(format_args!("the queue '{subject}' was removed"));
            }
            RefusedWhy::UnknownTopic => {
                self.conn.warn_of_drop(format_args!(
                    "no topic covers '{subject}'; add one, or the topic '>'"
                ));
            }
            _ => self.conn.warn_of_drop(format_args!("'{subject}': {why}")),
        }
        if why == RefusedWhy::Memory && self.conn.is_blocked_by(self.subject.as_bytes()) {
            // The topic cannot be created, or can never hold the message. Other errors would end the conn.
            let hint = format!(": {why}");
            self.conn.outbox.push_line(violation("Publish", &self.subject, None, &hint));
        } else if matches!(why, RefusedWhy::NotAllowed | RefusedWhy::UnknownTopic) {
            self.conn.deny("Publish", &self.subject, None);
        }
        Ok(())
    }
}

impl Drop for Publisher {
    fn drop(&mut self) {
        let held = self.held.as_ref().map_or(0, Block::count);
        self.conn.server.inner.counters.while_closing.add(held.into());
    }
}

/// Gives the first messages directly to their subscribers, and returns their number. The hub counts as one of
/// the receivers of those that have gone there, too.
#[inline]
fn publish_direct(
    conn: &NatsConn,
    run: &[DirectMessage<'_>],
    receivers: &mut [u32],
    deferred: &mut Deferred,
) -> usize {
    let inner = &conn.server.inner;
    let mut crossings = Vec::new();
    if inner.bridge.get().is_some() {
        let mut start = 0;
        for same in run.chunk_by(|one, next| one.topic == next.topic) {
            let range = start..start + same.len();
            start = range.end;
            crossings.extend(inner.crossing(same[0].topic).map(|crossing| (range, crossing)));
        }
    }
    let count = inner.publish_direct(&conn.client, run, Audience::All, receivers, deferred);
    for (range, crossing) in crossings.into_iter().take_while(|(range, _)| range.start < count) {
        let range = range.start..range.end.min(count);
        if deferred.on_forwarded(crossing.forward(Outgoing::Direct(&run[range.clone()]))) {
            receivers[range].iter_mut().for_each(|receivers| *receivers += 1);
        }
    }
    count
}

/// Sends the status 503 to the client's own subscription for the reply. Returns what that has cost.
fn no_responders(conn: &NatsConn, reply_to: &[u8]) -> usize {
    let Some(subject) = subscriptions::subject(reply_to) else { return 0 };
    let (sid, compared) = conn.subscriptions().find_sid(&subject);
    if let Some(sid) = sid {
        let annotation = Some(headers::annotation("", b"", b"NATS/1.0 503\r\n\r\n").into());
        let block =
            TakenBlock { first: 0, count: 1, bytes: Bytes::from_static(&[0; 4]), annotation };
        if conn.outbox.push_messages(&subject, &sid, block, None).must_wake {
            conn.client.outbox.wake();
        }
    }
    BLOCK_COST + compared * COMPARISON_COST
}

fn direct<'a>(subject: &'a str, message: &Publish<'a>) -> DirectMessage<'a> {
    let Publish { reply_to, headers, payload, .. } = *message;
    DirectMessage { topic: subject, reply_to, headers: headers.unwrap_or_default(), payload }
}

fn is_plain(message: &Publish<'_>) -> bool {
    message.reply_to.is_empty() && message.headers.is_none_or(<[u8]>::is_empty)
}

/// Returns whether the input begins with a message to a subject that has no subject for replies.
fn begins_with_plain(input: &[u8], subject: &[u8]) -> bool {
    input.starts_with(b"P") && matches!(after_subject(input, subject), Some([b'0'..=b'9', ..]))
}

/// Returns what follows the subject, if the input begins with a message to it.
fn after_subject<'a>(input: &'a [u8], subject: &[u8]) -> Option<&'a [u8]> {
    arguments(input)?.strip_prefix(subject)?.strip_prefix(b" ")
}

/// Returns what follows the name of the operation, if the input begins with a message.
fn arguments(input: &[u8]) -> Option<&[u8]> {
    input.strip_prefix(b"H").unwrap_or(input).strip_prefix(b"PUB ")
}

/// After so many messages, or bytes of input, a run ends. No subscription begins meanwhile.
const MAX_RUN_MESSAGES: usize = 64;
const MAX_RUN_LEN: usize = 12 << 10;
/// The length of the longest block of several messages, in bytes.
const MAX_BLOCK_LEN: usize = 64 << 10;
/// What it costs to give a block to a subscriber, and to compare a pattern, in bytes.
const BLOCK_COST: usize = 512;
const COMPARISON_COST: usize = 32;
/// What it costs to copy a message for a subscriber, beyond its bytes.
const DIRECT_COST: usize = 128;

//! Publishes the messages that come from a hub.

use std::{slice, sync::Arc};

use rumormill_transport_api::excerpt;

use super::{filter::Filter, op::Message};
use crate::{
    ConnId, TopicName,
    nats::{Server, headers, reserved::INBOX_PREFIX},
    server::{Audience, ClientConn, Deferred, DirectMessage, SharedTopic, TopicLookup},
    wire::{Block, BlockBuilder, RefusedWhy},
};

/// Publishes the messages of a hub. Plain ones that follow each other to one subject and the same groups
/// become one block.
pub(super) struct Importer<'a> {
    server: &'a Server,
    conn: &'a ClientConn,
    /// What the broker imports, and what the hub permits. Old hubs leave that check to the leaf.
    filters: [Filter; 2],
    /// The length of the longest message that clients of the hub may publish.
    max_payload: usize,
    topics: TopicLookup,
    deferred: Deferred,
    /// The subject of the last message if it may be published, or empty.
    subject: String,
    /// The groups that the last message has named.
    groups: Vec<u8>,
    /// Messages for both that are not published yet.
    block: BlockBuilder,
    /// A topic that had no room. Until it has, no further message is published.
    parked_in: Option<Arc<SharedTopic>>,
    pub(super) received: u64,
    pub(super) refused: u64,
}

impl<'a> Importer<'a> {
    pub(super) fn new(
        server: &'a Server,
        conn: &'a Arc<ClientConn>,
        filters: [Filter; 2],
        max_payload: usize,
    ) -> Self {
        Self {
            server,
            conn,
            filters,
            max_payload,
            topics: TopicLookup::new(&server.inner, conn),
            deferred: Deferred::new(&server.inner),
            subject: String::new(),
            groups: Vec::new(),
            block: BlockBuilder::default(),
            parked_in: None,
            received: 0,
            refused: 0,
        }
    }

    /// Appends a message to the block, if it fits there. Otherwise the caller has to
    /// [`flush`](Self::flush) and [`publish`](Self::publish).
    #[inline]
    pub(super) fn try_append(&mut self, message: &Message<'_>) -> bool {
        let fits = !self.block.is_empty()
            && is_plain(message)
            && message.subject == self.subject.as_bytes()
            && message.groups == self.groups
            && self.block.len() + message.payload.len() < MAX_BLOCK_LEN;
        if fits {
            self.block.push(message.payload);
            self.received += 1;
        }
        fits
    }

    /// Publishes a message, or begins a block with it. `following` has come after it.
    pub(super) fn publish(&mut self, message: &Message<'_>, following: &[u8]) {
        self.received += 1;
        if !self.set_subject(message.subject) {
            self.refused += 1;
            return;
        }
        self.groups.clear();
        self.groups.extend_from_slice(message.groups);
        if self.is_enlarged(message) {
            return self.publish_enlarged(message);
        }
        let next = following.strip_prefix(b"LMSG ").and_then(|it| it.strip_prefix(message.subject));
        if is_plain(message) && next.is_some_and(|next| next.starts_with(b" ")) {
            let len = message.payload.len();
            self.block = BlockBuilder::with_capacity(
                (len + following.len()).min(MAX_BLOCK_LEN).max(len) + 4,
            );
            return self.block.push(message.payload);
        }
        let Message { headers, payload, .. } = *message;
        let reply_to = &*headers::reply_of_hub(message.reply_to);
        let direct = DirectMessage { topic: &self.subject, reply_to, headers, payload };
        let run = slice::from_ref(&direct);
        let audience = Audience::Groups(message.groups);
        let inner = &self.server.inner;
        if inner.publish_direct(self.conn, run, audience, &mut [0], &mut self.deferred) > 0 {
            return;
        }
        if is_plain(message) {
            return self.publish_block(Block::of(payload));
        }
        let annotation = headers::annotation(&self.subject, reply_to, headers);
        match Block::of(payload).with_annotation(annotation) {
            Some(block) => self.publish_block(block),
            None => self.refuse(RefusedWhy::TooLarge, 1),
        }
    }

    /// Publishes the block.
    pub(super) fn flush(&mut self) {
        if !self.block.is_empty() {
            let block = self.block.take();
            self.publish_block(block);
        }
    }

    /// Returns whether the caller has to [`wait`](Self::wait) before the next message.
    pub(super) fn must_wait(&self) -> bool {
        self.parked_in.is_some() || self.deferred.must_wait()
    }

    /// Wakes the subscribers, and waits until there is room for further messages. Cancel-safe.
    pub(super) async fn wait(&mut self) {
        self.deferred.run_and_wait().await;
        if let Some(topic) = &self.parked_in {
            let id = self.conn.id;
            topic.wait_until(|state| !state.topic.has_parked_from(id)).await;
            self.parked_in = None;
        }
    }

    /// Returns whether a message is too long for its topic only because of what the hub has added: the
    /// headers of JetStream, or base64 in the reply that has a stored message. The topic is that of an inbox,
    /// or takes all that can be published at the hub.
    #[inline]
    fn is_enlarged(&self, message: &Message<'_>) -> bool {
        let len = message.headers.len() + message.payload.len();
        let is_inbox = self.subject.starts_with(INBOX_PREFIX);
        if len <= self.max_payload && !is_inbox {
            return false;
        }
        let config = self.server.inner.current_config();
        let limit = config.entry_of_text(&self.subject).map(|(_, entry)| entry.max_message_size);
        limit.is_some_and(|limit| len > limit && (is_inbox || limit >= self.max_payload))
    }

    /// Gives such a message to NATS clients, which take any length, as they do from nats-server.
    fn publish_enlarged(&mut self, message: &Message<'_>) {
        let Message { headers, payload, .. } = *message;
        let reply_to = &*headers::reply_of_hub(message.reply_to);
        let direct = DirectMessage { topic: &self.subject, reply_to, headers, payload };
        let audience = Audience::Groups(message.groups);
        let inner = &self.server.inner;
        if let Err(why) = inner.publish_to_sinks(self.conn, direct, audience, &mut self.deferred) {
            self.refuse(why, 1);
        }
    }

    /// Returns whether messages to the subject may be published.
    fn set_subject(&mut self, subject: &[u8]) -> bool {
        if subject != self.subject.as_bytes() {
            let is_admitted = |text: &&str| {
                (TopicName::is_common(subject) || TopicName::is_subject(text))
                    && self.filters.iter().all(|filter| filter.admits(text))
            };
            let subject = str::from_utf8(subject).ok().filter(is_admitted).unwrap_or_default();
            self.subject.clear();
            self.subject.push_str(subject);
        }
        !self.subject.is_empty()
    }

    fn publish_block(&mut self, block: Block) {
        let Self { server, conn, topics, deferred, subject, groups, parked_in, .. } = self;
        let excluded = server.inner.groups_outside(subject, Audience::Groups(groups));
        let count = block.count();
        let mut accepted = 0;
        let published =
            topics.with_block(subject, block, deferred, |topic, state, now, block, out| {
                if !conn.identity().is_in(&state.publish) || state.topic.is_queue() {
                    state.topic.refuse(conn.id, RefusedWhy::NotAllowed, &block, out);
                    return Err(RefusedWhy::NotAllowed);
                }
                let mut result = Ok(());
                for part in split_at_long(block, state.max_message) {
                    let first = state.topic.next_after_parked();
                    let count = part.count();
                    let published = state.topic.publish(now, conn.id, None, part, out);
                    if published.is_ok() {
                        accepted += count;
                        let messages = first..first + u64::from(count);
                        let exclude = |id: &ConnId| state.exclusions.add(*id, messages.clone());
                        excluded.iter().for_each(exclude);
                    }
                    result = result.and(published);
                }
                *parked_in = state.topic.has_parked_from(conn.id).then(|| topic.clone());
                result
            });
        if let Err(why) = published {
            self.refuse(why, count - accepted);
        }
    }

    fn refuse(&mut self, why: RefusedWhy, count: u32) {
        self.refused += u64::from(count);
        let cure = match why {
            RefusedWhy::NotAllowed => "; only fanout topics that admit name:uplink take them",
            RefusedWhy::UnknownTopic => "; add it, or narrow the option import",
            _ => "",
        };
        self.server.warn(
            self.conn,
            "messages from the hub are dropped",
            format_args!("'{}': {why}{cure}", excerpt(&self.subject)),
        );
    }
}

fn is_plain(message: &Message<'_>) -> bool {
    message.reply_to.is_empty() && message.headers.is_empty()
}

/// Returns a block, or its single messages if any is too long, so that this one takes no others along.
fn split_at_long(block: Block, max_len: usize) -> Vec<Block> {
    if block.count() == 1 || block.largest() as usize <= max_len {
        vec![block]
    } else {
        block.slices().map(Block::of).collect()
    }
}

/// The length of the longest block of several messages, in bytes.
const MAX_BLOCK_LEN: usize = 64 << 10;

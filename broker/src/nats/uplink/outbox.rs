//! What waits for the hub: messages, changes of subscriptions, and control lines.

use core::fmt::NumBuffer;
use std::{collections::HashSet, mem, sync::Arc};

use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::excerpt;

use super::{UplinkDropped, UplinkStats, filter::Filter, hub_info::HubInfo};
use crate::{
    memory::{MemoryLimiter, MemoryPermit},
    nats::{headers, reserved},
    server::{ClientConn, Forwarded, Outgoing, Pushed},
};

/// What waits for the hub. Messages for which it has no room are dropped and counted, so that a slow hub
/// holds up no publisher. Its lock is taken after any other.
pub(super) struct Outbox {
    memory: MemoryLimiter,
    state: Mutex<State>,
}

/// What the write loop takes at once. The changes go first: the hub has to know the subject for the replies
/// before it gets a request.
#[derive(Default)]
pub(super) struct Pending {
    /// The names whose subscribers may have changed.
    pub(super) changed: HashSet<Arc<str>>,
    pub(super) has_all_changed: bool,
    pub(super) needs_ping: bool,
    pub(super) needs_pong: bool,
    /// Encoded messages.
    pub(super) bytes: Vec<u8>,
    /// Where the bytes have a `PING` between two messages: the offset after each.
    pub(super) pings: Vec<usize>,
    pub(super) count: u64,
    pub(super) permit: Option<MemoryPermit>,
}

#[derive(Default)]
struct State {
    /// `None` while the hub is away.
    conn: Option<Arc<ClientConn>>,
    max_payload: usize,
    /// What the hub lets the broker publish.
    permitted: Filter,
    pending: Pending,
    /// The bytes of payloads and lines that were queued since the last `PING` among them.
    since_ping: usize,
    /// The length of the longest message of this conn.
    longest: usize,
    /// The messages that the write loop has taken and not written yet.
    in_flight: u64,
    sent: u64,
    dropped: UplinkDropped,
    /// The reasons for drops that were logged during this conn.
    logged: Vec<&'static str>,
}

/// What comes before a payload.
struct Head<'a> {
    subject: &'a str,
    groups: &'a [Arc<str>],
    reply_to: &'a [u8],
    /// Their parts.
    headers: &'a [&'a [u8]],
}

impl Outbox {
    pub(super) fn new(memory: &MemoryLimiter) -> Self {
        Self { memory: memory.clone(), state: Mutex::default() }
    }

    /// Begins to queue for a conn, which has to announce all subscriptions and then send a `PING`.
    pub(super) fn open(&self, conn: &Arc<ClientConn>, info: &HubInfo) {
        let mut state = self.state.lock();
        state.conn = Some(conn.clone());
        state.max_payload = info.payload_limit();
        state.permitted = info.export.clone();
        state.pending = Pending { has_all_changed: true, needs_ping: true, ..Pending::default() };
        state.longest = 0;
        state.logged.clear();
    }

    /// Drops what waits, and all that comes until the next conn. Returns the length of the longest message
    /// that was queued for this one.
    pub(super) fn close(&self) -> usize {
        let mut state = self.state.lock();
        state.conn = None;
        let unwritten = mem::take(&mut state.pending).count + mem::take(&mut state.in_flight);
        state.dropped.away += unwritten;
        state.longest
    }

    pub(super) fn on_interest(&self, name: Option<&str>) {
        self.change(|pending| match name {
            Some(name) if pending.changed.len() < MAX_CHANGED => {
                pending.changed.insert(name.into());
            }
            _ => pending.has_all_changed = true,
        });
    }

    /// Changes what waits, and wakes the write loop.
    pub(super) fn change(&self, change: impl FnOnce(&mut Pending)) {
        let State { conn, pending, .. } = &mut *self.state.lock();
        if let Some(conn) = conn {
            change(pending);
            conn.outbox.wake();
        }
    }

    /// Appends messages. Returns `None` if all were dropped.
    pub(super) fn push(
        &self,
        subject: &str,
        groups: &[Arc<str>],
        messages: Outgoing<'_>,
    ) -> Forwarded {
        let (count, len) = size(messages);
        let state = &mut *self.state.lock();
        let Some(conn) = state.conn.clone() else {
            state.dropped.away += count;
            return None;
        };
        if !state.is_permitted(subject) {
            state.dropped.denied += count;
            state.warn(subject, DENIED);
            return None;
        }
        let fitting = fitting_groups(groups);
        if fitting.len() < groups.len() {
            state.dropped.too_large += count;
            state.warn(subject, TOO_MANY_GROUPS);
        }
        let groups = fitting;
        let head_len = subject.len() + groups.iter().map(|group| 1 + group.len()).sum::<usize>();
        let max_len = len + count as usize * (head_len + LINE_OVERHEAD);
        let has_room = conn.backlog.has_room_without_long_wait(max_len, &self.memory);
        let Some(permit) = has_room.then(|| self.memory.try_acquire(max_len)).flatten() else {
            state.dropped.slow += count;
            state.warn(subject, SLOW);
            return None;
        };
        let before = state.pending.bytes.len();
        state.pending.bytes.reserve(max_len);
        state.encode(subject, groups, messages);
        let added = state.pending.bytes.len() - before;
        if added == 0 {
            return None;
        }
        match &mut state.pending.permit {
            Some(held) => held.merge(permit),
            none => *none = Some(permit),
        }
        conn.backlog.add(added);
        let must_wait = conn.backlog.max_wait(&self.memory).is_some();
        Some((conn.id, Pushed { must_wake: before == 0, must_wait }))
    }

    /// Counts the messages that were taken last as written, and exchanges what waits for `empty`.
    pub(super) fn take(&self, empty: &mut Pending) {
        let state = &mut *self.state.lock();
        mem::swap(&mut state.pending, empty);
        state.sent += mem::replace(&mut state.in_flight, empty.count);
    }

    /// Returns whether the hub waits for a `PONG`, which the caller has to write.
    pub(super) fn take_pong(&self) -> bool {
        mem::take(&mut self.state.lock().pending.needs_pong)
    }

    /// Adds its counts to the statistics.
    pub(super) fn count(&self, stats: &mut UplinkStats) {
        let state = self.state.lock();
        stats.sent = state.sent;
        stats.waiting = state.conn.as_ref().map_or(0, |conn| conn.backlog.bytes());
        stats.dropped = UplinkDropped { refused: stats.dropped.refused, ..state.dropped };
    }
}

impl Pending {
    pub(super) fn is_empty(&self) -> bool {
        let has_lines = self.has_all_changed || self.needs_ping || self.needs_pong;
        !has_lines && self.changed.is_empty() && self.bytes.is_empty()
    }
}

impl State {
    /// Returns whether the hub takes messages to a subject. It ends the conn on any other.
    fn is_permitted(&self, subject: &str) -> bool {
        let admits = |it| reserved::needs_no_permission(it) || self.permitted.admits(it);
        self.permitted.is_open() || reserved::without_gateway(subject).is_some_and(admits)
    }

    fn encode(&mut self, subject: &str, groups: &[Arc<str>], messages: Outgoing<'_>) {
        let plain = Head { subject, groups, reply_to: b"", headers: &[] };
        match messages {
            Outgoing::Direct(messages) => {
                for message in messages {
                    let reply_to = usable_reply(message.reply_to);
                    let headers = &[message.headers];
                    self.encode_all(&Head { reply_to, headers, ..plain }, [message.payload]);
                }
            }
            Outgoing::Block(block) => {
                let annotation = block.annotation().map(|it| headers::for_nats(it));
                let (reply_to, headers) = annotation.unwrap_or_default();
                let reply_to = usable_reply(reply_to);
                self.encode_all(&Head { reply_to, headers: &headers, ..plain }, block.slices());
            }
        }
    }

    /// Appends messages that have the same head.
    #[inline]
    fn encode_all<'a>(&mut self, head: &Head<'_>, payloads: impl IntoIterator<Item = &'a [u8]>) {
        // The last control line, and the length of its payload.
        let mut last = (0..0, usize::MAX);
        for payload in payloads {
            let len = head.headers_len() + payload.len();
            if len > self.max_payload {
                self.dropped.too_large += 1;
                self.warn(head.subject, TOO_LARGE);
                continue;
            }
            // The hub would show its subscribers what follows the `@` as the subject.
            if head.reply_to.starts_with(reserved::ACK_PREFIX.as_bytes()) {
                self.dropped.denied += 1;
                self.warn(head.subject, RESERVED_REPLY);
                continue;
            }
            let bytes = &mut self.pending.bytes;
            if last.1 == payload.len() {
                bytes.extend_from_within(last.0.clone());
            } else {
                let start = bytes.len();
                head.encode(payload.len(), bytes);
                last = (start..bytes.len(), payload.len());
            }
            bytes.extend_from_slice(payload);
            bytes.extend_from_slice(b"\r\n");
            self.pending.count += 1;
            self.longest = self.longest.max(len);
            self.since_ping += last.0.len() + payload.len();
            if self.since_ping >= MAX_LEN_WITHOUT_PING {
                self.since_ping = 0;
                bytes.extend_from_slice(b"PING\r\n");
                self.pending.pings.push(bytes.len());
            }
        }
    }

    fn warn(&mut self, subject: &str, reason: &'static str) {
        if !self.logged.contains(&reason) {
            self.logged.push(reason);
            tracing::warn!(topic = %excerpt(subject), reason, "messages for the hub are dropped");
        }
    }
}

impl Head<'_> {
    /// Appends the control line and the headers for a payload of `len` bytes.
    fn encode(&self, len: usize, into: &mut Vec<u8>) {
        let headers_len = self.headers_len();
        let mut digits = NumBuffer::new();
        into.extend_from_slice(if headers_len == 0 { b"LMSG " } else { b"HMSG " });
        let mut push_argument = |argument: &[u8]| {
            into.extend_from_slice(argument);
            into.push(b' ');
        };
        push_argument(self.subject.as_bytes());
        if !self.groups.is_empty() {
            push_argument(if self.reply_to.is_empty() { b"|" } else { b"+" });
        }
        if !self.reply_to.is_empty() {
            push_argument(self.reply_to);
        }
        self.groups.iter().for_each(|group| push_argument(group.as_bytes()));
        if headers_len > 0 {
            push_argument(headers_len.format_into(&mut digits).as_bytes());
        }
        into.extend_from_slice((headers_len + len).format_into(&mut digits).as_bytes());
        into.extend_from_slice(b"\r\n");
        self.headers.iter().for_each(|part| into.extend_from_slice(part));
    }

    fn headers_len(&self) -> usize {
        self.headers.iter().map(|part| part.len()).sum()
    }
}

/// Returns a subject for replies, or nothing if it has wildcards. No reply to such a subject is imported, and
/// nats-server 2.9 recurses without end when a subscription to it ends.
#[inline]
fn usable_reply(reply_to: &[u8]) -> &[u8] {
    let has_wildcard = memchr::memchr2(b'*', b'>', reply_to).is_some()
        && reply_to.split(|byte| *byte == b'.').any(|level| matches!(level, b"*" | b">"));
    if has_wildcard { &[] } else { reply_to }
}

/// Returns the first groups, as many as fit into a line.
fn fitting_groups(groups: &[Arc<str>]) -> &[Arc<str>] {
    let mut len = 0;
    let fits = |group: &&Arc<str>| {
        len += 1 + group.len();
        len <= MAX_NAMED_GROUPS_LEN
    };
    &groups[..groups.iter().take_while(fits).count()]
}

/// Returns the number of messages, and about the bytes of their payloads, headers and subjects for replies.
fn size(messages: Outgoing<'_>) -> (u64, usize) {
    match messages {
        Outgoing::Block(block) => {
            let annotation = block.annotation().map_or(0, |it| it.stored_len());
            (block.count().into(), block.payload() + annotation)
        }
        Outgoing::Direct(all) => {
            let lens = all.iter().map(|it| it.reply_to.len() + it.headers.len() + it.payload.len());
            (all.len() as u64, lens.sum())
        }
    }
}

/// With more changed names than this, all subscriptions are looked at.
const MAX_CHANGED: usize = 65_536;
/// The bytes that a message takes beside its arguments, at most, with a `PING` after it.
const LINE_OVERHEAD: usize = 38;
/// After so many bytes of messages comes a `PING`. On a slow link the buffers of the systems hold minutes of
/// messages, and the `PONG`s show that the hub reads them.
const MAX_LEN_WITHOUT_PING: usize = 128 << 10;
/// The bytes of the groups in the line of a message; further groups do not get it. A hub ends the conn on a
/// line of over 64 KiB.
const MAX_NAMED_GROUPS_LEN: usize = 56 << 10;

const DENIED: &str = "the hub does not let this user publish there; change its permissions, or list \
    the topic in the option deny_export";
const RESERVED_REPLY: &str = "subjects for replies that begin with $JS.ACK. are reserved";
const SLOW: &str = "the hub reads more slowly than messages come, or `memory` is full";
const TOO_MANY_GROUPS: &str =
    "the names of their groups do not fit into a line, so some get nothing";
const TOO_LARGE: &str = "a message is longer than max_payload of the hub; raise that";

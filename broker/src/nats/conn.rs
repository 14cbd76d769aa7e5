//! What the read loop and the write loop of a NATS client share.

use std::{
    collections::VecDeque,
    fmt::Display,
    iter,
    net::SocketAddr,
    sync::{Arc, OnceLock, atomic::Ordering::Relaxed},
    time::Duration,
};

use rumormill_primitives::sync::{Mutex, MutexGuard};
use rumormill_transport_api::excerpt;
use tokio::time::{Instant, sleep_until};

use super::{
    connect::{ClientOptions, Description},
    outbox::{Body, Item, Messages, Outbox, TrafficCounter},
    server::Server,
    settings::Protocol,
    subscription::Ack,
    subscriptions::Subscriptions,
};
use crate::{OverflowPolicy, Routing, server::ClientConn, wire::RefusedWhy};

/// What the read loop and the write loop of a NATS client share.
pub(super) struct NatsConn {
    pub(super) server: Arc<Server>,
    /// The conn as the broker knows it.
    pub(super) client: Arc<ClientConn>,
    pub(super) outbox: Arc<Outbox<Ack>>,
    pub(super) protocol: Protocol,
    pub(super) peer: SocketAddr,
    /// Set by the first `CONNECT`.
    pub(super) description: OnceLock<Description>,
    /// What the client has published.
    pub(super) received: TrafficCounter,
    subscriptions: Mutex<Subscriptions>,
    options: Mutex<ClientOptions>,
}

impl NatsConn {
    pub(super) fn new(
        server: &Arc<Server>,
        client: &Arc<ClientConn>,
        protocol: Protocol,
        peer: SocketAddr,
    ) -> Self {
        client.never_acks.store(true, Relaxed);
        let outbox = Arc::new(Outbox::new(client, &server.inner.memory));
        Self {
            subscriptions: Mutex::new(Subscriptions::new(&server.inner, client, &outbox)),
            server: server.clone(),
            client: client.clone(),
            outbox,
            protocol,
            peer,
            description: OnceLock::new(),
            received: TrafficCounter::default(),
            options: Mutex::default(),
        }
    }

    pub(super) fn subscriptions(&self) -> MutexGuard<'_, Subscriptions> {
        self.subscriptions.lock()
    }

    pub(super) fn options(&self) -> ClientOptions {
        *self.options.lock()
    }

    pub(super) fn set_options(&self, options: ClientOptions) {
        *self.options.lock() = options;
        self.outbox.set_has_headers(options.headers);
    }

    /// Logs that messages of the client were refused. Its protocol has no reply for most reasons.
    pub(super) fn warn_of_drop(&self, reason: impl Display) {
        self.server.warn(&self.client, "messages of a NATS client are dropped", reason);
    }

    /// Returns whether the client may publish to a subject whose topic makes publishers wait.
    pub(super) fn is_blocked_by(&self, subject: &[u8]) -> bool {
        let config = self.server.inner.current_config();
        let entry = str::from_utf8(subject).ok().and_then(|name| config.entry_of_text(name));
        entry.is_some_and(|(_, topic)| {
            topic.effective_policy() == OverflowPolicy::Block
                && self.client.identity().is_in(&topic.publish)
        })
    }

    /// Waits before the next attempt to get memory. Nothing signals that there is some: it is freed by each
    /// write and ack, and delivered messages that a topic only keeps give way without being freed first.
    pub(super) async fn wait_for_memory(&self) {
        self.server.warn(&self.client, "a NATS client has to wait", RefusedWhy::Memory);
        sleep_until(Instant::now() + MEMORY_RETRY_INTERVAL).await;
    }

    /// Tells the client that it may not do something. It stays connected after this error alone.
    /// Clients find a subscription by the subject and the group in it.
    pub(super) fn deny(&self, operation: &str, subject: &str, group: Option<&str>) {
        self.outbox.push_line(violation(operation, subject, group, self.access_hint()));
    }

    /// Does the same for a subscription. If all that it lacks is acks, this says so to the client and in
    /// the log, and returns true.
    pub(super) fn deny_subscription(&self, subject: &str, group: Option<&str>) -> bool {
        let config = self.server.inner.current_config();
        let lacks_acks = config.entry_of_text(subject).is_some_and(|(_, topic)| {
            let needs_acks = topic.routing == Routing::Queue && !topic.allow_unacked;
            needs_acks && self.client.identity().is_in(&topic.subscribe)
        });
        drop(config);
        let hint = if lacks_acks { NO_ACKS } else { self.access_hint() };
        self.outbox.push_line(violation("Subscription", subject, group, hint));
        if lacks_acks {
            let reason = format!("'{}'{NO_ACKS}", excerpt(subject));
            self.server.warn(&self.client, "a NATS client may not consume a queue", reason);
        }
        lacks_acks
    }

    fn access_hint(&self) -> &'static str {
        if self.client.identity().is_trusted() { "" } else { UNTRUSTED }
    }

    /// Counts the messages that will not be written, those in the outbox too. Reports them if the
    /// broker stops. Queues take their own messages back.
    pub(super) fn drop_unwritten(&self, taken: impl Iterator<Item = Item<Ack>>) {
        let inner = &self.server.inner;
        let mut later = VecDeque::new();
        self.outbox.take(&mut later);
        let is_of_fanout = |it: &Messages<Ack>| {
            let is_status = matches!(&it.body, Body::Block { block, .. } if block.first == 0);
            !is_status && it.ack.as_ref().is_none_or(|ack| ack.routing == Routing::Fanout)
        };
        let mut unwritten = Vec::new();
        for item in taken.chain(later) {
            if let Item::Messages(messages) = item
                && is_of_fanout(&messages)
            {
                let (first, count) = messages.numbers();
                inner.count_dropped(&messages.topic, count);
                unwritten.push((messages.topic, first, count));
            }
        }
        if inner.is_stopping() {
            inner.report_unwritten(&self.client, unwritten);
        }
    }
}

impl Drop for NatsConn {
    fn drop(&mut self) {
        // Items and subscriptions refer to each other.
        self.drop_unwritten(iter::empty());
    }
}

/// Returns the error of nats-server for a missing permission. Clients show a hint after it as it is.
pub(super) fn violation(operation: &str, subject: &str, group: Option<&str>, hint: &str) -> String {
    let quoted = |name: &str| format!("\"{}\"", name.replace('\\', r"\\").replace('"', "\\\""));
    let queue = group.map(|group| format!(" using queue {}", quoted(group))).unwrap_or_default();
    format!("-ERR 'Permissions Violation for {operation} to {}{queue}{hint}'\r\n", quoted(subject))
}

const MEMORY_RETRY_INTERVAL: Duration = Duration::from_millis(50);
const NO_ACKS: &str = ": NATS clients do not ack, so a crash would lose the jobs of this queue; \
    to accept that, set allow_unacked = true for the topic";
const UNTRUSTED: &str =
    ": the client needs an account, a topic that lists anybody, or broker --open";

//! The read loop of a NATS client, which handles its operations.

use std::{pin::pin, sync::Arc, time::Duration};

use rumormill_transport_api::excerpt;
use tokio::{
    task::yield_now,
    time::{Instant, sleep_until, timeout},
};

use super::{
    client_error::ClientError,
    conn::NatsConn,
    connect::{ClientOptions, Connect},
    input::Input,
    op::{Op, announced, parse},
    publisher::Publisher,
    subscriptions::Request,
};
use crate::{memory::MemoryPermit, server::MAX_BLOCK_OVERHEAD, wire::RefusedWhy};

/// The read loop of a NATS client.
pub(super) struct ReadLoop {
    conn: Arc<NatsConn>,
    publisher: Publisher,
    options: ClientOptions,
    ping_interval: Duration,
    /// The memory for a message that has arrived in part, until so many bytes of it are here.
    partial: Option<(usize, [MemoryPermit; 2])>,
}

/// Why the operations that have arrived are not handled further.
#[derive(PartialEq, Eq)]
enum Pause {
    /// The next one is not complete.
    Incomplete,
    /// Other tasks have to go first.
    Busy,
}

impl ReadLoop {
    pub(super) fn new(conn: &Arc<NatsConn>, ping_interval: Duration) -> Self {
        let publisher = Publisher::new(conn);
        let options = ClientOptions::default();
        Self { conn: conn.clone(), publisher, options, ping_interval, partial: None }
    }

    /// Handles the client's operations until it closes the conn.
    pub(super) async fn run(&mut self, input: &mut Input) -> Result<(), ClientError> {
        let mut last_received = Instant::now();
        let mut ping_timer = pin!(sleep_until(last_received + self.ping_interval));
        let mut pings = 0;
        loop {
            // It is released before the complete message needs memory in its topic.
            self.partial.take_if(|(len, _)| *len <= input.bytes().len());
            self.handle_all(input).await?;
            while timeout(self.ping_interval, self.hold_partial(input)).await.is_err() {
                self.conn.outbox.push_line("PING\r\n");
            }
            tokio::select! {
                biased;
                // Cancel-safe: what has arrived is in `input`.
                len = input.read() => {
                    if len? == 0 {
                        return Ok(());
                    }
                    last_received = Instant::now();
                    pings = 0;
                    self.conn.client.set_received_at(last_received);
                }
                () = &mut ping_timer => {
                    let now = Instant::now();
                    if last_received + self.ping_interval <= now {
                        self.ping(&mut pings)?;
                        last_received = now;
                        input.shrink();
                    }
                    ping_timer.as_mut().reset(last_received + self.ping_interval);
                }
            }
        }
    }

    /// Acquires the memory for a message that has arrived in part. If there is none, the client waits for a
    /// topic that blocks. Otherwise the message is refused, and the rest of it is not stored. Cancel-safe.
    async fn hold_partial(&mut self, input: &mut Input) {
        let arrived = input.bytes().len();
        if self.partial.is_some() || arrived <= MAX_UNCOUNTED_LEN {
            return;
        }
        let Some((subject, len)) = announced(input.bytes()) else { return };
        let conn = self.conn.clone();
        let whole = len + MAX_BLOCK_OVERHEAD;
        let limit = || conn.server.partial_memory.limit().min(conn.server.inner.memory.limit());
        // The client gets memory for all of it, or clients with a part each could wait for each other.
        while whole <= limit() && conn.is_blocked_by(subject) {
            // Half of the memory for parts is left to the messages that cannot wait for it.
            let may_reserve = conn.server.partial_memory.used() <= limit() / 2;
            if may_reserve && let Some(permits) = self.acquire(whole) {
                self.partial = Some((len, permits));
                return;
            }
            conn.wait_for_memory().await;
        }
        self.partial = self.acquire(arrived).map(|permits| (arrived, permits));
        if self.partial.is_none() {
            input.skip(len);
            conn.server.inner.counters.refuse_without_topic(RefusedWhy::Memory, 1);
            conn.warn_of_drop(RefusedWhy::Memory);
            self.confirm();
        }
    }

    fn acquire(&mut self, len: usize) -> Option<[MemoryPermit; 2]> {
        let server = &self.conn.server;
        self.publisher.deferred.make_room_for(len);
        self.publisher.deferred.run();
        Some([server.partial_memory.try_acquire(len)?, server.inner.memory.try_acquire(len)?])
    }

    fn ping(&self, unanswered: &mut u32) -> Result<(), ClientError> {
        if MAX_PINGS <= *unanswered {
            return Err(ClientError::Stale);
        }
        *unanswered += 1;
        self.conn.outbox.push_line("PING\r\n");
        Ok(())
    }

    /// Handles all complete operations.
    async fn handle_all(&mut self, input: &mut Input) -> Result<(), ClientError> {
        loop {
            let mut rest = input.bytes();
            let len = input.bytes().len();
            let pause = self.handle_some(&mut rest);
            let consumed = len - rest.len();
            input.consume(consumed);
            // What came before an error is published.
            let flushed = self.publisher.flush();
            // Nothing is read while a topic blocks, so only a write shows that the client has left.
            let waited = loop {
                match timeout(self.ping_interval, self.publisher.wait()).await {
                    Ok(waited) => break waited,
                    Err(_) => self.conn.outbox.push_line("PING\r\n"),
                }
            };
            let pause = flushed.and(waited).map_err(ClientError::from).and(pause)?;
            self.conn.outbox.room().await;
            if MAX_COST_PER_TURN <= self.publisher.extra_cost + consumed {
                self.publisher.extra_cost = 0;
                yield_now().await;
            } else {
                self.publisher.extra_cost += consumed;
            }
            if pause == Pause::Incomplete {
                return Ok(());
            }
        }
    }

    /// Handles operations from the front of `rest`, and removes them.
    fn handle_some(&mut self, rest: &mut &[u8]) -> Result<Pause, ClientError> {
        let state = self.conn.server.state.borrow();
        let max_payload = state.max_payload;
        self.publisher.has_tracing = state.hub.is_some() && state.has_tracing();
        drop(state);
        while let Some((op, len)) = parse(rest, max_payload)? {
            let mut following = rest.get(len..).unwrap_or_default();
            let is_appended = matches!(&op, Op::Publish(message)
                if !self.options.verbose && message.headers.is_none() && self.publisher.try_append(message));
            if !is_appended {
                self.publisher.flush()?;
                if self.is_busy() {
                    return Ok(Pause::Busy);
                }
                let handled = self.handle(op, &mut following);
                // An operation that has failed is counted already.
                *rest = following;
                handled?;
            }
            *rest = following;
        }
        Ok(Pause::Incomplete)
    }

    fn is_busy(&self) -> bool {
        self.publisher.must_wait()
            || !self.conn.outbox.has_room()
            || MAX_COST_PER_TURN <= self.publisher.extra_cost
    }

    /// Handles an operation after which `following` has come, and perhaps the first ones of those.
    fn handle(&mut self, op: Op<'_>, following: &mut &[u8]) -> Result<(), ClientError> {
        match op {
            Op::Connect(json) => self.connect(&Connect::parse(json)?)?,
            Op::Ping => self.conn.outbox.push_line("PONG\r\n"),
            Op::Pong => (),
            Op::Publish(message) if message.headers.is_some() && !self.options.headers => {
                return Err(ClientError::Headers);
            }
            Op::Publish(message) => self.publisher.publish(&message, following, self.options)?,
            Op::Subscribe { subject, group, sid } => {
                self.trace("SUB", &[subject, group.unwrap_or_default(), sid], 0);
                self.subscribe(&Request { subject, group, sid, echo: self.options.echo });
            }
            Op::Unsubscribe { sid, max } => {
                self.trace("UNSUB", &[sid], max);
                let deferred = &mut self.publisher.deferred;
                let compared = self.conn.subscriptions().unsubscribe(sid, max, deferred);
                self.publisher.extra_cost += SUBSCRIPTION_COST + compared;
                self.confirm();
            }
        }
        Ok(())
    }

    /// Takes over the options. The handshake has checked the credentials of the first `CONNECT`.
    fn connect(&mut self, connect: &Connect) -> Result<(), ClientError> {
        self.options = connect.options(self.options)?;
        self.conn.set_options(self.options);
        self.conn.description.get_or_init(|| connect.description());
        self.confirm();
        Ok(())
    }

    fn subscribe(&mut self, request: &Request<'_>) {
        let subscribed = self.conn.subscriptions().subscribe(request, &mut self.publisher.deferred);
        self.publisher.extra_cost += SUBSCRIPTION_COST + TOPIC_COST * subscribed.unwrap_or(0);
        let Err(why) = subscribed else { return self.confirm() };
        let conn = &self.conn;
        let subject = String::from_utf8_lossy(request.subject);
        let remedy = match why {
            RefusedWhy::BadName => {
                conn.outbox.push_line("-ERR 'Invalid Subject'\r\n");
                ""
            }
            RefusedWhy::Memory | RefusedWhy::TooManySubscriptions => {
                // The broker has logged the limit.
                return conn.outbox.push_line("-ERR 'maximum subscriptions exceeded'\r\n");
            }
            _ => {
                let group = request.group.map(String::from_utf8_lossy);
                if conn.deny_subscription(&subject, group.as_deref()) {
                    return;
                }
                if why == RefusedWhy::UnknownTopic { "; add it, or the topic '>'" } else { "" }
            }
        };
        let what = "a subscription of a NATS client is refused";
        conn.server.warn(
            &conn.client,
            what,
            format_args!("'{}': {why}{remedy}", excerpt(&subject)),
        );
    }

    /// Logs an operation in the form of nats-server's trace. Empty arguments and a `max` of 0 are left out.
    fn trace(&self, op: &str, args: &[&[u8]], max: u64) {
        let text = || {
            let args = args.iter().filter(|arg| !arg.is_empty());
            let args = args.map(|arg| excerpt(&String::from_utf8_lossy(arg)));
            args.chain((max > 0).then(|| max.to_string())).collect::<Vec<_>>().join(" ")
        };
        tracing::trace!(client = %self.conn.client.label(), "a NATS client has sent [{op} {}]", text());
    }

    fn confirm(&self) {
        if self.options.verbose {
            self.conn.outbox.push_line("+OK\r\n");
        }
    }
}

/// So many bytes of an incomplete operation belong to the conn, as its buffers do.
const MAX_UNCOUNTED_LEN: usize = 8 << 10;
/// A client that has not answered so many `PING`s is cut.
const MAX_PINGS: u32 = 2;
/// After this much work, in bytes that take as long, the read loop yields to other tasks.
const MAX_COST_PER_TURN: usize = 256 << 10;
const SUBSCRIPTION_COST: usize = 2_048;
const TOPIC_COST: usize = 512;

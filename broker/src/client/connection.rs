//! The tasks of a client: the read loop, the write loop, and the one that reconnects.

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use bytes::Bytes;
use rumormill_primitives::task::boxed;
use rumormill_transport_api::{AnyReader, AnyWriter, Batch, Reader, Writer};
use tokio::{
    task::{JoinSet, yield_now},
    time::{Instant, sleep_until, timeout, timeout_at},
};

use super::{
    delivery::Gap,
    error::{DisconnectReason, Ended},
    handshake::{Established, connect_any},
    inbox::{Inbox, ReceivedBlock},
    inner::{ClientInner, FIRST_CONN},
    outbox::WriteAction,
    publish_ack::{Outcomes, Receipt, complete_all},
    renewal::keep_renewed,
    report::ClientEvent,
};
use crate::{
    Routing,
    wire::{BrokerFrame, Matched, PullStart, Recall, RefusedWhy},
};

/// Keeps the client connected until it is closed. Dropping the future drops the conn.
pub(super) async fn keep_connected(inner: Arc<ClientInner>, first: Established) {
    let mut conn = FIRST_CONN;
    let mut attempt = 0;
    let mut established = first;
    loop {
        let since = Instant::now();
        let why = run_conn(&inner, established).await;
        inner.lost(why);
        attempt = if since.elapsed() < MIN_CONN_LIFETIME { attempt + 1 } else { 1 };
        let Some(next) = reconnect(&inner, &mut attempt).await else { return };
        conn += 1;
        established = next;
        inner.opened(&established, conn);
    }
}

/// Connects to the next broker that answers. Returns `None` if the client is closed and has nothing
/// left to send.
async fn reconnect(inner: &ClientInner, attempt: &mut u32) -> Option<Established> {
    loop {
        if inner.outbox().is_done() {
            return None;
        }
        let wait = inner.config.retry.wait(*attempt, &mut rand::rng());
        timeout(wait, inner.closing.notified()).await.ok();
        if inner.outbox().is_done() {
            return None;
        }
        match connect_any(&inner.registry, &inner.addrs, &inner.config).await {
            Ok(established) => return Some(established),
            Err(error) => inner.emit(ClientEvent::Failed { why: Arc::new(error) }),
        }
        *attempt = attempt.saturating_add(1);
    }
}

/// Runs the read and the write loop until the conn is lost or closed. Dropping the future ends
/// both.
async fn run_conn(inner: &Arc<ClientInner>, established: Established) -> DisconnectReason {
    let Established { reader, writer, idle, renewer, .. } = established;
    let mut halves = JoinSet::new();
    let reading = read_loop(Arc::clone(inner), reader, idle);
    let writing = write_loop(Arc::clone(inner), writer);
    halves.spawn(boxed(async { (Half::Reader, reading.await) }));
    halves.spawn(boxed(async { (Half::Writer, writing.await) }));
    let mut renewing = Box::pin(keep_renewed(inner, renewer));
    let ended = tokio::select! {
        biased;
        ended = halves.join_next() => ended,
        never = &mut renewing => match never {},
    };
    let Some(Ok((half, why))) = ended else { return DisconnectReason::Panicked };
    if half == Half::Writer {
        // The broker's last frames still count, even if it reads no more. And closing with unread
        // input would destroy data in transit to the broker.
        let is_closed = matches!(why, DisconnectReason::Closed);
        let read_timeout = if is_closed { inner.config.timeouts.read } else { FINAL_READ_TIMEOUT };
        timeout(read_timeout, halves.join_next()).await.ok();
    }
    halves.shutdown().await;
    // The broker may close its side first. Nothing is lost then.
    if inner.outbox().is_complete() { DisconnectReason::Closed } else { why }
}

async fn write_loop(inner: Arc<ClientInner>, mut writer: AnyWriter) -> DisconnectReason {
    let mut batch = Batch::default();
    let write_timeout = inner.config.timeouts.write;
    let linger = inner.config.linger;
    loop {
        let next = gather(&inner, &mut batch);
        let sent = match next {
            WriteAction::Wait(due) => {
                let is_woken = timeout_at(due, inner.wake.notified()).await.is_ok();
                if is_woken && !linger.is_zero() {
                    sleep_until(Instant::now() + linger).await;
                }
                continue;
            }
            WriteAction::Send => timeout(write_timeout, writer.send(&mut batch)).await,
            WriteAction::Close => timeout(write_timeout, writer.close()).await,
        };
        match sent {
            Ok(Ok(())) if next == WriteAction::Close => return DisconnectReason::Closed,
            Ok(Ok(())) => (),
            Ok(Err(error)) => return DisconnectReason::Carrier(error),
            Err(_) => return DisconnectReason::Stalled(write_timeout),
        }
    }
}

fn gather(inner: &ClientInner, batch: &mut Batch) -> WriteAction {
    let now = Instant::now();
    let mut outcomes = Outcomes::new();
    let (next, has_room) = {
        let mut outbox = inner.outbox();
        (outbox.gather(now, batch, &mut outcomes), outbox.take_room_waiter())
    };
    complete_all(&mut outcomes);
    if has_room {
        inner.room.notify_waiters();
    }
    next
}

async fn read_loop(
    inner: Arc<ClientInner>,
    mut reader: AnyReader,
    idle: Duration,
) -> DisconnectReason {
    let mut frames = Vec::new();
    let mut to_wake = Vec::new();
    loop {
        let Ok(received) = timeout(idle, reader.recv(&mut frames)).await else {
            return DisconnectReason::Silent(idle);
        };
        let len: usize = frames.iter().map(Bytes::len).sum();
        let result =
            frames.drain(..).try_for_each(|frame| handle_frame(&inner, &frame, &mut to_wake));
        to_wake.drain(..).for_each(|inbox: Arc<Inbox>| inbox.notify());
        if let Err(reason) = result {
            return reason;
        }
        if let Err(error) = received {
            return DisconnectReason::Carrier(error);
        }
        if MIN_BYTES_TO_YIELD <= len {
            // Subscriptions on this thread take their messages now. After that, the transport reads
            // into the same memory again.
            yield_now().await;
        }
    }
}

/// Handles a frame. Adds inboxes that have got something to `to_wake`.
fn handle_frame(
    inner: &ClientInner,
    frame: &Bytes,
    to_wake: &mut Vec<Arc<Inbox>>,
) -> Result<(), DisconnectReason> {
    if Matched::is_kind_of(frame) {
        let matched = Matched::decode(frame)?;
        let inbox = inner.subscriptions().inbox(matched.subscription).cloned();
        let Some(inbox) = inbox else { return Ok(()) };
        inner.received.fetch_add(inbox.matched(&matched)?.into(), Relaxed);
        add_to_wake(inbox, to_wake);
        return Ok(());
    }
    if PullStart::is_kind_of(frame) {
        let PullStart { topic, hold_ms } = PullStart::decode(frame)?;
        let inbox = inner.subscriptions().inbox(topic).cloned();
        if let Some(inbox) = inbox {
            inner.on_ack_notice(&inbox, inbox.start_pulling(Duration::from_millis(hold_ms.into())));
        }
        return Ok(());
    }
    if Recall::is_kind_of(frame) {
        let inbox = inner.subscriptions().inbox(Recall::decode(frame)?.topic).cloned();
        if let Some(inbox) = inbox {
            inner.on_ack_notice(&inbox, inbox.recall());
        }
        return Ok(());
    }
    match BrokerFrame::decode(frame)? {
        BrokerFrame::Welcome(_) => return Err(DisconnectReason::Unexpected),
        BrokerFrame::Deliver(deliver) => {
            let deliver = deliver.annotated()?;
            let inbox = inner.subscriptions().inbox(deliver.topic).cloned();
            let Some(inbox) = inbox else { return Ok(()) };
            inner.received.fetch_add(deliver.block.count().into(), Relaxed);
            let first = deliver.first;
            let redelivered = deliver.redelivered;
            let block = deliver.block;
            let received =
                ReceivedBlock { first, redelivered, block, conn: 0, topic: None, len: 0 };
            let notice = inbox.deliver(received).map_err(|_| DisconnectReason::Overrun)?;
            inner.on_ack_notice(&inbox, notice);
            add_to_wake(inbox, to_wake);
        }
        BrokerFrame::Receipt { receipt, first, subscribers, .. } => {
            let first = Receipt { seq: first, subscribers };
            inner.with_outbox(|outbox, outcomes| outbox.receipt(receipt, first, outcomes));
        }
        BrokerFrame::Refused { why, topic, receipt, messages, text } => {
            handle_refused(inner, why, topic, receipt, messages, text);
        }
        BrokerFrame::Gap { topic, from, to, reason } => {
            let inbox = inner.subscriptions().inbox(topic).cloned();
            if let Some(inbox) = inbox {
                inbox.gap(Gap { from, to, reason });
                add_to_wake(inbox, to_wake);
            }
        }
        BrokerFrame::Subscribed(subscribed) => {
            let inbox = inner.subscriptions().inbox(subscribed.topic).cloned();
            let Some(inbox) = inbox else { return Ok(()) };
            if subscribed.routing == Routing::Queue && inbox.ack_policy.is_none() {
                tracing::debug!(topic = %inbox.topic, "a queue is left for lack of an ack policy");
                inner.remove_subscription(&inbox);
                inbox.end(Ended::NoAckPolicy);
            } else {
                inbox.subscribed(&subscribed);
            }
        }
        BrokerFrame::Ended { topic, reason } => inner.subscriptions().ended(topic, reason),
        BrokerFrame::Credit { topic, through } => {
            inner.with_outbox(|outbox, _| outbox.credit(topic, through));
        }
        BrokerFrame::Pong { token } => {
            inner.with_outbox(|outbox, _| outbox.pong(token, Instant::now()));
        }
    }
    Ok(())
}

/// Adds an inbox, unless it is the last one already.
fn add_to_wake(inbox: Arc<Inbox>, to_wake: &mut Vec<Arc<Inbox>>) {
    if to_wake.last().is_none_or(|last| !Arc::ptr_eq(last, &inbox)) {
        to_wake.push(inbox);
    }
}

fn handle_refused(
    inner: &ClientInner,
    why: RefusedWhy,
    topic: &str,
    receipt: Option<u64>,
    messages: u32,
    text: Box<str>,
) {
    match messages {
        0 if receipt.is_none() => inner.subscriptions().refused(topic, why),
        _ => inner.with_outbox(|outbox, outcomes| {
            outbox.refused(why, topic, receipt, messages, Instant::now(), outcomes);
        }),
    }
    if let Some(log) = inner.loss_log().filter(|_| messages > 0) {
        log.refused(why, topic, messages);
    }
    let topic = topic.parse().ok();
    inner.emit(ClientEvent::Refused { why, topic, messages, text });
}

/// The half of a conn that has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Half {
    Reader,
    Writer,
}

/// How long the client reads on after a failed write.
const FINAL_READ_TIMEOUT: Duration = Duration::from_millis(100);
/// After a read of this many bytes, other tasks run.
const MIN_BYTES_TO_YIELD: usize = 16 << 10;
/// A shorter conn counts as a failed attempt to connect.
const MIN_CONN_LIFETIME: Duration = Duration::from_secs(1);

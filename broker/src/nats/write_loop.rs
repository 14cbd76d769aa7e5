//! The write loop of a NATS client.

use std::{
    collections::VecDeque,
    io::{self, IoSlice},
    mem,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use rumormill_transport_api::{Batch, excerpt};
use tokio::{io::AsyncWriteExt, time::timeout};

use super::{
    client_error::ClientError,
    conn::NatsConn,
    encoder::{Encoder, Envelope},
    outbox::{Body, Item, Messages},
    stream::WriteHalf,
    subscription::Ack,
};
use crate::{
    ConnId, Routing,
    server::{CloseReason, Deferred, ReadyTopic, Sink, WriteAction},
    topic::{FetchLimit, TakenBlock},
    wire::{AckKind, BrokerFrame, EndReason},
};

/// The write loop of a NATS client.
pub(super) struct WriteLoop {
    conn: Arc<NatsConn>,
    writer: WriteHalf,
    /// What is not in the encoder yet, or only in part.
    items: VecDeque<Item<Ack>>,
    encoder: Encoder,
    /// The messages whose last one is in the encoder.
    encoded: Vec<Messages<Ack>>,
    /// Queues that have messages for the conn.
    ready_queues: VecDeque<ReadyTopic>,
    deferred: Deferred,
}

impl WriteLoop {
    pub(super) fn new(conn: &Arc<NatsConn>, writer: WriteHalf) -> Self {
        Self {
            conn: conn.clone(),
            writer,
            items: VecDeque::new(),
            encoder: Encoder::default(),
            encoded: Vec::new(),
            ready_queues: VecDeque::new(),
            deferred: Deferred::new(&conn.server.inner),
        }
    }

    /// Writes what waits for the client, until the conn is closed.
    pub(super) async fn run(mut self) -> Result<CloseReason, ClientError> {
        let conn = self.conn.clone();
        loop {
            self.read_broker();
            conn.outbox.take(&mut self.items);
            if !self.items.is_empty() {
                self.write_all().await?;
                continue;
            }
            match conn.client.outbox.next() {
                WriteAction::Gather => (),
                _ if !conn.outbox.is_empty() || !self.ready_queues.is_empty() => (),
                WriteAction::Close(reason) => {
                    within_timeout(self.writer.shutdown()).await?;
                    return Ok(reason);
                }
                WriteAction::Wait => self.wait().await,
            }
        }
    }

    /// Waits until there is something to write. An idle conn holds no memory.
    async fn wait(&mut self) {
        let outbox = &self.conn.client.outbox;
        if timeout(IDLE_TIME, outbox.woken()).await.is_err() {
            (self.encoder, self.encoded, self.items) = Default::default();
            self.conn.outbox.shrink();
            outbox.woken().await;
        }
    }

    /// Handles what the broker has for any conn: control frames, and queues with messages.
    fn read_broker(&mut self) {
        let mut frames = Batch::default();
        self.conn.client.outbox.take(&mut frames, &mut self.ready_queues);
        let mut is_ended = false;
        for frame in frames.iter().flat_map(|frame| frame.parts().first().cloned()) {
            match BrokerFrame::decode(&frame) {
                Ok(BrokerFrame::Ended { reason, .. }) => {
                    is_ended |= matches!(reason, EndReason::NotAllowed | EndReason::Removed);
                }
                Ok(BrokerFrame::Refused { why, topic, .. }) => {
                    self.conn.warn_of_drop(format_args!("'{}': {why}", excerpt(topic)));
                }
                _ => (),
            }
        }
        if is_ended {
            let ended = self.conn.subscriptions().remove_ended(&mut self.deferred);
            for subscription in ended {
                self.conn.deny_subscription(subscription.subject(), subscription.group());
            }
        }
        mem::take(&mut self.ready_queues).into_iter().for_each(|ready| self.take_from_queue(ready));
        self.deferred.run();
    }

    fn take_from_queue(&mut self, ready: ReadyTopic) {
        // While this is locked, no sid changes what it wants.
        let subscriptions = self.conn.subscriptions();
        let Some(subscription) = subscriptions.of_queue(&ready.topic.name) else { return };
        let wanted = usize::try_from(subscription.wanted(ConnId::BROKER)).unwrap_or(usize::MAX);
        let limit = FetchLimit { bytes: usize::MAX, messages: wanted, has_headers: true };
        let mut frames = Batch::default();
        let id = self.conn.client.id;
        let has_more = self.deferred.with(&ready.topic, |state, now, out| {
            state.topic.take(now, id, limit, &mut frames, out)
        });
        for frame in frames.iter() {
            let frame = Bytes::from(frame.parts().concat());
            if let Ok(BrokerFrame::Deliver(deliver)) = BrokerFrame::decode(&frame)
                && let Ok(deliver) = deliver.annotated()
            {
                let first = deliver.first;
                let count = deliver.block.count();
                let block = TakenBlock {
                    first,
                    count,
                    annotation: deliver.block.annotation().cloned(),
                    bytes: deliver.block.into_bytes(),
                };
                // This is the write loop, and the window of the queue limits the backlog.
                let _ = subscription.push(&ready.topic.name, block);
            }
        }
        if has_more == Some(true) && wanted > 0 {
            self.ready_queues.push_back(ready);
        }
    }

    async fn write_all(&mut self) -> Result<(), ClientError> {
        let has_headers = self.conn.options().headers;
        while let Some(item) = self.items.front_mut() {
            let is_encoded = match item {
                Item::Line(line, times) => {
                    self.encoder.push_encoded(line.as_bytes());
                    *times -= 1;
                    *times == 0
                }
                Item::Messages(Messages { body: Body::Encoded { bytes, .. }, .. }) => {
                    self.encoder.push_encoded(bytes);
                    true
                }
                Item::Messages(Messages { topic, body: Body::Block { sid, block }, .. }) => {
                    let envelope = Envelope { subject: topic.as_str(), sid, has_headers };
                    self.encoder.push_messages(&envelope, block);
                    block.bytes.is_empty()
                }
            };
            if is_encoded && let Some(Item::Messages(messages)) = self.items.pop_front() {
                self.encoded.push(messages);
            }
            if self.encoder.is_full() {
                self.write().await?;
            }
        }
        self.write().await
    }

    /// Writes what is in the encoder, and acks it.
    async fn write(&mut self) -> Result<(), ClientError> {
        if !self.encoder.is_empty() {
            let mut slices = self.encoder.slices();
            let mut rest = &mut *slices;
            while !rest.is_empty() {
                match within_timeout(self.writer.write_vectored(rest)).await? {
                    0 => return Err(io::Error::from(io::ErrorKind::WriteZero).into()),
                    len => IoSlice::advance_slices(&mut rest, len),
                }
            }
            within_timeout(self.writer.flush()).await?;
            self.encoder.clear();
        }
        self.ack_encoded();
        Ok(())
    }

    fn ack_encoded(&mut self) {
        let Self { conn, encoded, deferred, .. } = self;
        let client = &conn.client;
        client.backlog.remove(encoded.iter().map(|messages| messages.backlog_len).sum());
        for Messages { body, ack, .. } in encoded.drain(..) {
            let Some(subscription) = ack.filter(|it| !it.has_ended()) else { continue };
            if subscription.routing == Routing::Queue
                && let Body::Block { block, .. } = body
                && let Some(topic) = client.known_topic(&subscription.name)
            {
                let runs = [(block.first, block.count)];
                deferred.with(&topic, |state, now, out| {
                    state.topic.settle(now, client.id, AckKind::Done, &runs, out)
                });
            }
            // Only now, so that the queue takes back no message that was written.
            if subscription.has_expired_sid() {
                conn.subscriptions().remove_expired(&subscription, deferred);
            }
        }
        deferred.run();
    }
}

impl Drop for WriteLoop {
    fn drop(&mut self) {
        let encoded = self.encoded.drain(..).map(Item::Messages);
        self.conn.drop_unwritten(encoded.chain(self.items.drain(..)));
    }
}

async fn within_timeout<T>(write: impl Future<Output = io::Result<T>>) -> Result<T, ClientError> {
    Ok(timeout(WRITE_TIMEOUT, write).await.map_err(|_| ClientError::SlowConsumer)??)
}

/// A client that takes no byte for so long is cut, as nats-server does it.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// After so long without a write, the buffers are released.
const IDLE_TIME: Duration = Duration::from_secs(1);

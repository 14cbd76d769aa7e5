//! The state that a client's handles and tasks share.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use rumormill_primitives::sync::{Mutex, MutexGuard};
use rumormill_registry::Registry;
use rumormill_transport_api::Addr;
use tokio::{
    sync::{Notify, broadcast},
    time::Instant,
};

use super::{
    error::DisconnectReason,
    handshake::Established,
    inbox::{AckNotice, Inbox},
    loss_log::LossLog,
    message::Message,
    outbox::{AckTiming, ConnParams, Outbox, WhenFull},
    publish_ack::{Outcomes, PublishAckFuture, complete_all},
    publish_batch::PublishBatch,
    report::{ClientEvent, ClientStats},
    subscriptions::Subscriptions,
    topic_queue::{MAX_BLOCK_LEN, PublishAckMode},
    waits::Waits,
};
use crate::{
    ClientConfig, PublishError,
    wire::{Block, ClientFrame, encoded_len},
};

/// The state that handles and tasks share. The lock order is: `subscriptions`, `outbox`, `waits`,
/// then an inbox.
#[derive(Debug)]
pub(super) struct ClientInner {
    pub(super) registry: Arc<Registry>,
    pub(super) addrs: Vec<Addr>,
    pub(super) config: ClientConfig,
    pub(super) events: broadcast::Sender<ClientEvent>,
    /// Notified when the write loop has something to do.
    pub(super) wake: Notify,
    /// Notified when the client is being closed, to end the wait before a reconnect.
    pub(super) closing: Notify,
    /// Messages that have come for subscriptions.
    pub(super) received: AtomicU64,
    /// Notified when there is room for messages, and when the client is closed.
    pub(super) room: Notify,
    /// The last conn whose broker lets second deliveries be joined, or 0.
    pub(super) rejoin_conn: AtomicU64,
    pub(super) waits: Waits,
    loss_log: LossLog,
    outbox: Mutex<Outbox>,
    subscriptions: Mutex<Subscriptions>,
}

impl ClientInner {
    pub(super) fn new(registry: Arc<Registry>, addrs: Vec<Addr>, config: ClientConfig) -> Self {
        Self {
            registry,
            addrs,
            outbox: Mutex::new(Outbox::new(&config)),
            config,
            events: broadcast::Sender::new(EVENT_CAPACITY),
            wake: Notify::new(),
            closing: Notify::new(),
            received: AtomicU64::new(0),
            room: Notify::new(),
            rejoin_conn: AtomicU64::new(0),
            waits: Waits::default(),
            loss_log: LossLog::default(),
            subscriptions: Mutex::default(),
        }
    }

    pub(super) fn outbox(&self) -> MutexGuard<'_, Outbox> {
        self.outbox.lock()
    }

    pub(super) fn subscriptions(&self) -> MutexGuard<'_, Subscriptions> {
        self.subscriptions.lock()
    }

    pub(super) fn publish(
        &self,
        queue_index: usize,
        message: &[u8],
        ack_mode: PublishAckMode,
        when_full: WhenFull,
    ) -> Result<Option<PublishAckFuture>, PublishError> {
        // A long message is copied before the lock is taken, unless it will be refused as too long.
        let is_long =
            MAX_BLOCK_LEN < encoded_len(message.len()) && message.len() <= self.config.max_message;
        let long = is_long.then(|| Block::of(message));
        let mut outbox = self.outbox();
        let result = outbox.publish(queue_index, message, long, ack_mode, when_full);
        let wake = result.is_ok() && outbox.take_idle();
        drop(outbox);
        if wake {
            self.wake.notify_one();
        }
        result
    }

    pub(super) fn publish_batch(
        &self,
        queue_index: usize,
        batch: &mut PublishBatch,
        when_full: WhenFull,
    ) -> Result<(), PublishError> {
        let mut outbox = self.outbox();
        let result = outbox.publish_batch(queue_index, batch, when_full);
        let wake = outbox.take_idle_if_pending();
        drop(outbox);
        if wake {
            self.wake.notify_one();
        }
        result
    }

    pub(super) fn publish_message(
        &self,
        message: &Message,
    ) -> Result<PublishAckFuture, PublishError> {
        let (name, block) = message.encode();
        self.with_outbox(|outbox, _| outbox.publish_named(&name, block))
    }

    /// Calls `publish` until it finds room, and its topic has fewer than `max_unsent` bytes.
    pub(super) async fn when_room<T>(
        &self,
        max_unsent: u64,
        mut publish: impl FnMut(WhenFull) -> Result<T, PublishError>,
    ) -> Result<T, PublishError> {
        match publish(WhenFull::Wait { max_unsent, has_waited: false }) {
            Err(PublishError::Full) => (),
            done => return done,
        }
        loop {
            let mut room = std::pin::pin!(self.room.notified());
            room.as_mut().enable();
            match publish(WhenFull::Wait { max_unsent, has_waited: true }) {
                Err(PublishError::Full) => room.await,
                done => return done,
            }
        }
    }

    /// Calls `work` with the outbox. Then completes acks, and notifies the write loop and
    /// publishers that wait for room.
    pub(super) fn with_outbox<T>(&self, work: impl FnOnce(&mut Outbox, &mut Outcomes) -> T) -> T {
        let mut outcomes = Outcomes::new();
        let (result, wake, room) = {
            let mut outbox = self.outbox();
            let result = work(&mut outbox, &mut outcomes);
            (result, outbox.take_idle_if_pending(), outbox.take_room_waiter())
        };
        complete_all(&mut outcomes);
        if wake {
            self.wake.notify_one();
        }
        if room {
            self.room.notify_waiters();
        }
        result
    }

    pub(super) fn stats(&self) -> ClientStats {
        let stats = self.outbox().stats();
        ClientStats { received: self.received.load(Relaxed), ..stats }
    }

    pub(super) fn schedule_acks(&self, inbox: Option<Arc<Inbox>>, when: AckTiming) {
        let wake = self.outbox().schedule_acks(inbox, when);
        if wake {
            self.wake.notify_one();
        }
    }

    /// Tells the write loop what an inbox has to send.
    #[inline]
    pub(super) fn on_ack_notice(&self, inbox: &Arc<Inbox>, notice: AckNotice) {
        let (is_new, is_urgent) = match notice {
            AckNotice::Already => return,
            AckNotice::New => (true, false),
            AckNotice::Urgent => (false, true),
            AckNotice::NewAndUrgent => (true, true),
        };
        let when = if is_urgent { AckTiming::Now } else { AckTiming::Soon(Instant::now()) };
        self.schedule_acks(is_new.then(|| Arc::clone(inbox)), when);
    }

    /// Removes a subscription. Returns whether the broker will reply.
    pub(super) fn remove_subscription(&self, inbox: &Arc<Inbox>) -> bool {
        let mut subscriptions = self.subscriptions();
        let is_subscribed = subscriptions.remove(inbox);
        if is_subscribed {
            let topic = &*inbox.name;
            self.with_outbox(|outbox, _| {
                outbox.push_last_acks(inbox, Instant::now());
                outbox.push_control(ClientFrame::Unsubscribe { topic }.encode());
            });
        }
        is_subscribed
    }

    pub(super) fn opened(&self, established: &Established, conn: u64) {
        if established.allows_rejoin {
            self.rejoin_conn.store(conn, Relaxed);
        }
        let mut subscriptions = self.subscriptions();
        let control = subscriptions.opened(conn);
        let params = ConnParams {
            limits: established.limits,
            idle: established.idle,
            is_first: conn == FIRST_CONN,
        };
        self.with_outbox(|outbox, _| outbox.opened(params, control, Instant::now()));
        drop(subscriptions);
        let addr = established.addr.clone();
        let broker = established.broker;
        self.emit(ClientEvent::Connected { addr, broker });
    }

    pub(super) fn lost(&self, why: DisconnectReason) {
        let mut subscriptions = self.subscriptions();
        subscriptions.lost();
        let in_flight = self.with_outbox(|outbox, outcomes| {
            let in_flight = outbox.stats().in_flight;
            outbox.lost(outcomes);
            in_flight
        });
        drop(subscriptions);
        if let Some(log) = self.loss_log().filter(|_| in_flight > 0) {
            log.lost_conn(&why, in_flight);
        }
        self.emit(ClientEvent::Disconnected { why: Arc::new(why) });
    }

    /// Ends the outbox and all subscriptions.
    pub(super) fn end(&self) {
        let mut subscriptions = self.subscriptions();
        self.with_outbox(|outbox, outcomes| outbox.end(outcomes));
        subscriptions.end();
    }

    /// Returns the log of losses, unless the program reads the events, and reports them in its own way.
    pub(super) fn loss_log(&self) -> Option<&LossLog> {
        (self.events.receiver_count() == 0).then_some(&self.loss_log)
    }

    pub(super) fn emit(&self, event: ClientEvent) {
        // It is no error if there are no receivers.
        self.events.send(event).ok();
    }
}

/// The number of the first conn.
pub(super) const FIRST_CONN: u64 = 1;
/// The number of events that are kept for a slow receiver.
const EVENT_CAPACITY: usize = 256;

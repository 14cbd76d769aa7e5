//! Broadcasts and subscriptions of a running membership.

use std::{
    collections::VecDeque,
    mem::replace,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use rand::rngs::StdRng;
use rumormill_endpoint::Clock;
use rumormill_transport_api::NodeId;
use tokio::{
    sync::oneshot,
    task::{coop::consume_budget, yield_now},
};

use crate::{
    BroadcastError, Dissemination, Gossip, Input, RumorId, Time,
    broadcast::{OVERHEAD, quota_config::QuotaConfig, topics::Delivery},
    driver::{
        Command, Driver, internals::GossipInternals, now, publish_queue::PublishQueue,
        rumor_channel::RumorReceiver, topic_hub::TopicHub,
    },
};

/// A rumor to broadcast, and the channel for the result.
#[derive(Debug)]
pub(super) struct BroadcastRequest {
    bytes: Bytes,
    reply: oneshot::Sender<Result<RumorId, BroadcastError>>,
}

/// The driver's part of broadcasts. Dropping it ends the subscriptions of topics.
#[derive(Debug)]
pub(super) struct Broadcasts {
    pub(super) hub: Arc<TopicHub>,
    /// Whether publishers wait for the uplink, or for the members.
    pub(super) is_uplink_full: bool,
    /// The rumors that wait for the members, each with its deadline.
    paced: VecDeque<(Time, BroadcastRequest)>,
    paced_bytes: usize,
    requests: u64,
    /// How many messages were delivered when the task last yielded to the subscribers.
    yielded_at: u64,
}

/// Requests that the driver handles before it looks for acks of its probes, at most.
const MAX_REQUESTS_IN_A_ROW: u64 = 64;
/// Messages that the driver delivers before it yields. Subscribers on its thread could not keep up
/// otherwise.
const MAX_DELIVERIES_IN_A_ROW: u64 = 1024;
/// The memory of the rumors that wait for the members, at most. Beyond it, the oldest ones are refused.
const MAX_PACED_BYTES: usize = 4 << 20;
/// How long a rumor waits for the members before it is refused.
const PACE_TIMEOUT: Duration = Duration::from_secs(3);

impl Gossip {
    /// Broadcasts a rumor to all members.
    ///
    /// A member that is connected to one that has the rumor gets it once, or a [`Gap`](crate::Gap)
    /// that covers it. This node does not receive it. It may be empty, and has at most
    /// [`Dissemination::longest`](crate::Dissemination::longest) bytes.
    ///
    /// While the members are overloaded, it waits for a few seconds before it returns [`BroadcastError::Full`].
    /// It does not wait for the quota of this node.
    ///
    /// # Errors
    /// [`BroadcastError`]; nothing was sent.
    ///
    /// # Cancel safety
    /// Dropping the future leaves open whether it was broadcast.
    pub async fn broadcast(&self, bytes: impl Into<Bytes>) -> Result<RumorId, BroadcastError> {
        if self.internals().exclusion().is_some() {
            return Err(BroadcastError::Over);
        }
        let (reply, result) = oneshot::channel();
        let command = Command::Broadcast(BroadcastRequest { bytes: bytes.into(), reply });
        self.commands.send(command).await.map_err(|_| BroadcastError::Over)?;
        result.await.unwrap_or(Err(BroadcastError::Over))
    }

    /// Subscribes to the rumors of other members, from now on.
    pub fn rumors(&self) -> RumorReceiver {
        RumorReceiver::new(&self.rumor_channel)
    }

    /// The number of gaps that subscribers of topics got, for each reason.
    #[doc(hidden)]
    pub fn topic_gaps(&self) -> Vec<(&'static str, u64)> {
        self.topics.gaps.counts()
    }
}

impl GossipInternals<'_> {
    /// The number of topic messages that this node has published since it last heard a member.
    pub fn unheard_topic_messages(&self) -> u64 {
        self.topics.unheard_topics.load(Relaxed)
    }

    /// The same for its rumors.
    pub fn unheard_rumors(&self) -> u64 {
        self.topics.unheard_rumors.load(Relaxed)
    }

    /// The counter of a higher layer's changes, which is reset whenever a member is heard.
    pub fn unheard_changes(&self) -> &Arc<AtomicU64> {
        &self.topics.unheard_changes
    }
}

impl Driver {
    /// Handles a request. Late acks may be due to a short outage, so it waits for them before it is refused.
    pub(super) fn broadcast(&mut self, request: BroadcastRequest) {
        self.send_paced_rumors();
        let now = now(&self.clock);
        if !self.swim.as_dyn().broadcasting().is_rumor_paced(request.bytes.len(), now) {
            return self.send_rumor(request, now);
        }
        self.broadcasts.paced_bytes += request.cost();
        self.broadcasts.paced.push_back((now + PACE_TIMEOUT, request));
    }

    /// Sends the waiting rumors that the members take now, and refuses the overdue ones. They need no timer of
    /// their own, since the batch ahead of them has one.
    pub(super) fn send_paced_rumors(&mut self) {
        while let Some((deadline, request)) = self.broadcasts.paced.pop_front() {
            let now = now(&self.clock);
            let may_wait = now < deadline
                && self.broadcasts.paced_bytes <= MAX_PACED_BYTES
                && !request.reply.is_closed();
            if may_wait
                && self.swim.as_dyn().broadcasting().is_rumor_paced(request.bytes.len(), now)
            {
                return self.broadcasts.paced.push_front((deadline, request));
            }
            self.broadcasts.paced_bytes -= request.cost();
            self.send_rumor(request, now);
        }
    }

    /// Sends a rumor at once, or refuses it.
    fn send_rumor(&mut self, BroadcastRequest { bytes, reply }: BroadcastRequest, now: Time) {
        let result = self.swim.as_dyn().broadcast(now, bytes);
        self.broadcasts.hub.unheard_rumors.fetch_add(result.is_ok().into(), Relaxed);
        self.handle_outputs(now);
        // An error means that the caller has stopped waiting.
        reply.send(result).ok();
    }

    /// Notes a message of a peer. A live member has got the earlier broadcasts of this node, or repairs them.
    pub(super) fn note_heard(&self, from: NodeId) {
        if self.swim.member(from).is_some_and(|member| member.status().is_live()) {
            self.broadcasts.hub.unheard_topics.store(0, Relaxed);
            self.broadcasts.hub.unheard_rumors.store(0, Relaxed);
            self.broadcasts.hub.unheard_changes.store(0, Relaxed);
        }
    }

    /// Handles a message of the tree. The chores of membership wait for its own messages and timers.
    pub(super) fn receive_broadcast(&mut self, from: NodeId, bytes: Bytes, rng: &mut StdRng) {
        let now = now(&self.clock);
        self.swim.handle(now, Input::Received { from, bytes }, rng);
        self.handle_broadcast_outputs(now);
    }

    /// Passes the topic messages of the program to the state machine.
    pub(super) async fn send_topics(&mut self) {
        if self.broadcasts.is_uplink_full {
            self.check_uplink();
        }
        if self.take_from_hub() {
            self.check_uplink();
            consume_budget().await;
        }
    }

    /// Lets publishers queue as much as the uplink and the members take.
    fn check_uplink(&mut self) {
        let room = self.swim.as_dyn().uplink_room(now(&self.clock));
        self.broadcasts.is_uplink_full = room == 0;
        let has_high_quota = self.swim.as_dyn().broadcasting().may_use_high_quota();
        self.broadcasts.hub.queue.set_limits(room, has_high_quota);
    }

    /// Takes the zone and the topic messages that the program has left in the hub, and sends them. Returns
    /// whether there were any.
    pub(super) fn take_from_hub(&mut self) -> bool {
        let zone = self.broadcasts.hub.new_zone.lock().take();
        let entries = self.broadcasts.hub.queue.take();
        if zone.is_none() && entries.is_empty() {
            return false;
        }
        let now = now(&self.clock);
        if let Some(zone) = zone {
            self.swim.as_dyn().set_zone(now, zone.as_deref());
            self.handle_outputs(now);
        }
        self.broadcasts.hub.unheard_topics.fetch_add(entries.len() as u64, Relaxed);
        // The queue is closed before a leave begins, so an error means that another process has the key.
        self.swim.as_dyn().publish(now, entries).ok();
        self.handle_broadcast_outputs(now);
        true
    }

    /// Hands topic messages to their subscribers.
    pub(super) fn deliver_topics(&mut self, now: Time) {
        let own = self.endpoint.node();
        let mut is_first = true;
        while let Some(delivery) = self.swim.broadcaster.poll_topics() {
            // The batches of others arrive one by one, so further ones have waited for the first, or for repair.
            let is_held_back = !replace(&mut is_first, false)
                && matches!(&delivery, Delivery::Batch { batch, .. } if batch.id.origin != own);
            let name_of = |node| self.swim.member(node).map(|member| &*member.record().name);
            self.broadcasts.hub.deliver(delivery, is_held_back, now, name_of);
        }
        self.broadcasts.hub.set_awaits_watermarks(self.swim.broadcaster.awaits_watermarks());
    }

    pub(super) async fn yield_to_subscribers(&mut self) {
        let counters = self.swim.counters();
        let delivered = counters.received + counters.topic_published;
        if delivered - self.broadcasts.yielded_at >= MAX_DELIVERIES_IN_A_ROW {
            self.broadcasts.yielded_at = delivered;
            yield_now().await;
        }
    }
}

impl BroadcastRequest {
    fn cost(&self) -> usize {
        self.bytes.len() + OVERHEAD
    }
}

impl Broadcasts {
    pub(super) fn new(config: &Dissemination, quota: QuotaConfig, clock: Clock) -> Self {
        let hub = Arc::new(TopicHub::new(PublishQueue::new(quota, clock), config.max_backlog()));
        Self {
            hub,
            is_uplink_full: false,
            paced: VecDeque::new(),
            paced_bytes: 0,
            requests: 0,
            yielded_at: 0,
        }
    }

    /// Counts a request. Returns whether the driver may go on without its other work.
    pub(super) fn is_quick(&mut self) -> bool {
        self.requests += 1;
        !self.requests.is_multiple_of(MAX_REQUESTS_IN_A_ROW)
    }
}

impl Drop for Broadcasts {
    fn drop(&mut self) {
        self.hub.close();
    }
}

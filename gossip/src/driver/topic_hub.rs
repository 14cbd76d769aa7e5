//! What the driver and the handles of topics share: the subscribers of each topic, and the counters.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use bytes::Bytes;
use rumormill_transport_api::sync::Mutex;

use crate::{
    BroadcastCounters, RumorEvent, RumorReceiver, broadcast::topics::Delivery,
    driver::rumor_channel::RumorSender,
};

/// The topics of a node.
#[derive(Debug, Default)]
pub(super) struct TopicHub {
    subscribers: Mutex<Subscribers>,
    /// Publishers take turns, so that all that wait for room get it in order.
    pub(super) turn: tokio::sync::Mutex<()>,
    pub(super) counters: Mutex<BroadcastCounters>,
    /// Messages that subscribers have missed.
    pub(super) missed: AtomicU64,
}

#[derive(Debug, Default)]
struct Subscribers {
    /// A channel for each topic that this program has subscribed to. Other topics need no memory.
    channels: BTreeMap<Bytes, RumorSender>,
    is_closed: bool,
}

impl TopicHub {
    pub(super) fn subscribe(&self, topic: Bytes) -> RumorReceiver {
        let mut subscribers = self.subscribers.lock();
        if subscribers.is_closed {
            return RumorReceiver::new(&RumorSender(Arc::default()).0);
        }
        subscribers.channels.retain(|_, sender| Arc::strong_count(&sender.0) > 1);
        let sender =
            subscribers.channels.entry(topic).or_insert_with(|| RumorSender(Arc::default()));
        RumorReceiver::new(&sender.0)
    }

    pub(super) fn deliver(&self, delivery: Delivery) {
        let subscribers = self.subscribers.lock();
        match delivery {
            Delivery::Batch { .. } if subscribers.channels.is_empty() => (),
            Delivery::Batch { batch, after } => {
                for (topic, rumor) in batch.entries().filter(|(_, rumor)| rumor.number > after) {
                    if let Some(sender) = subscribers.channels.get(&topic) {
                        // A copy, or a short message in a slow queue would keep its whole batch.
                        sender.send(RumorEvent::Rumor(rumor.detached()));
                    }
                }
            }
            // The topics of lost messages are not known.
            Delivery::Gap(gap) => {
                subscribers.channels.values().for_each(|sender| sender.send(RumorEvent::Gap(gap)))
            }
        }
    }

    /// Ends all subscriptions, those to come included.
    pub(super) fn close(&self) {
        *self.subscribers.lock() = Subscribers { channels: BTreeMap::new(), is_closed: true };
    }

    pub(super) fn counters(&self) -> BroadcastCounters {
        let counters = *self.counters.lock();
        BroadcastCounters { topic_missed: self.missed.load(Relaxed), ..counters }
    }
}

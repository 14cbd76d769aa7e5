//! The metrics of a broker: a page of its own, or the end of the page of the node that hosts it.

use rumormill_broker::{Broker, Discarded, Stats, TopicStats};

use crate::metrics::{Buckets, Family, by_variant, families, page, reference_rows};

/// Returns the metrics in the text format of Prometheus.
pub(crate) fn broker_page(broker: &Broker) -> String {
    [
        page(BROKER, &broker.stats()),
        page(DISCARDED, &broker.discarded()),
        #[cfg(feature = "nats")]
        page(UPLINK, &broker.uplink()),
    ]
    .concat()
}

/// Returns their rows in the reference.
pub(crate) fn broker_reference_rows() -> String {
    [
        reference_rows(BROKER),
        reference_rows(DISCARDED),
        #[cfg(feature = "nats")]
        reference_rows(UPLINK),
    ]
    .concat()
}

const BROKER: &[Family<Stats>] = families! { |stats|
    /// Published messages that were accepted.
    Counter "rumormill_topic_published_messages_total" ["topic"] =>
        by_topic(stats, |topic| topic.published.messages);
    /// Bytes of published messages that were accepted.
    Counter "rumormill_topic_published_bytes_total" ["topic"] => by_topic(stats, |topic| topic.published.bytes);
    /// Messages that were sent to subscribers, once for each of them. In a queue, those that programs took.
    Counter "rumormill_topic_delivered_messages_total" ["topic"] =>
        by_topic(stats, |topic| topic.delivered.messages);
    /// Bytes that were sent to subscribers, once for each of them. In a queue, those that programs took.
    Counter "rumormill_topic_delivered_bytes_total" ["topic"] => by_topic(stats, |topic| topic.delivered.bytes);
    /// Messages that subscribers have acked.
    Counter "rumormill_topic_confirmed_total" ["topic"] => by_topic(stats, |topic| topic.confirmed);
    /// Messages of a queue that were delivered again.
    Counter "rumormill_topic_redelivered_total" ["topic"] => by_topic(stats, |topic| topic.redelivered);
    /// Messages of a queue that were delivered too often and dropped, since the queue has no topic for dead
    /// letters.
    Counter "rumormill_topic_given_up_total" ["topic"] => by_topic(stats, |topic| topic.given_up);
    /// Messages of a queue that were delivered too often, and went to its topic for dead letters.
    Counter "rumormill_topic_dead_lettered_total" ["topic"] => by_topic(stats, |topic| topic.dead_lettered);
    /// Accepted messages that were dropped, once for each subscriber that missed them: the oldest or newest
    /// because the buffer was full, those of subscriptions that ended, and those of publishers that left
    /// while they waited.
    Counter "rumormill_topic_dropped_total" ["topic", "reason"] => by_topic(stats, dropped);
    /// Published messages that were refused.
    Counter "rumormill_topic_refused_total" ["topic", "reason"] =>
        by_topic(stats, |topic| by_variant(&topic.refused));
    /// Gap events that subscribers got.
    Counter "rumormill_topic_gaps_total" ["topic"] => by_topic(stats, |topic| topic.gaps);
    /// Queued messages, once for each subscriber; in a queue also those that are not acked yet.
    Gauge "rumormill_topic_queued_messages" ["topic"] => by_topic(stats, |topic| topic.queued.messages);
    /// Bytes of queued messages, once for each subscriber.
    Gauge "rumormill_topic_queued_bytes" ["topic"] => by_topic(stats, |topic| topic.queued.bytes);
    /// Queued messages of the subscriber that has the most.
    Gauge "rumormill_topic_deepest_messages" ["topic"] => by_topic(stats, |topic| topic.deepest.messages);
    /// Messages of publishers that wait for room, in a topic with the policy `block`.
    Gauge "rumormill_topic_parked_messages" ["topic"] => by_topic(stats, |topic| topic.parked.messages);
    /// Jobs of a queue that keep failing, and are parked.
    Gauge "rumormill_topic_parked_jobs" ["topic"] => by_topic(stats, |topic| topic.parked_jobs.messages);
    /// Jobs of a queue that an operator has removed.
    Counter "rumormill_topic_purged_total" ["topic"] => by_topic(stats, |topic| topic.purged);
    /// 1 for a queue that a reload has removed and that has not ended yet, otherwise 0.
    Gauge "rumormill_topic_removed" ["topic"] => by_topic(stats, |topic| topic.removed);
    /// 1 if publishers wait for room, otherwise 0.
    Gauge "rumormill_topic_blocked" ["topic"] => by_topic(stats, |topic| topic.blocked);
    /// Subscriptions.
    Gauge "rumormill_topic_subscribers" ["topic"] => by_topic(stats, |topic| topic.subscribers);
    /// Open conns.
    Gauge "rumormill_broker_conns" => stats.conns;
    /// Accepted conns.
    Counter "rumormill_broker_conns_accepted_total" => stats.accepted;
    /// Conns that were refused because the broker was full.
    Counter "rumormill_broker_conns_refused_total" => stats.refused;
    /// Conns that were not accepted because this side lacked a resource.
    Counter "rumormill_broker_accepts_failed_total" => stats.failed_accepts;
    /// Conns that ended in order.
    Counter "rumormill_broker_conns_closed_total" => stats.closed;
    /// Conns that the broker closed because of an error, or that broke.
    Counter "rumormill_broker_conns_cut_total" ["reason"] => by_variant(&stats.cut);
    /// Messages that the topic for dead letters refused while their queue ended. At other times they are parked.
    Counter "rumormill_broker_dead_letters_lost_total" => stats.dead_letters_lost;
    /// Bytes of queued messages, each counted once.
    Gauge "rumormill_broker_memory_bytes" => stats.memory_used;
    /// The limit on the bytes of queued messages.
    Gauge "rumormill_broker_memory_limit_bytes" => stats.memory_limit;
    /// Time to route a block of messages, measured for one block in 16.
    Histogram "rumormill_broker_routing_seconds" => Buckets { times: &stats.routing, bounds: ROUTING_BUCKETS };
};

const DISCARDED: &[Family<Discarded>] = families! { |discarded|
    /// Published messages that were refused before they reached a topic.
    Counter "rumormill_broker_without_topic_total" ["reason"] => by_variant(&discarded.without_topic);
    /// Messages that a fanout topic accepted while it had no subscribers at this broker and kept nothing.
    Counter "rumormill_broker_without_subscribers_total" => discarded.without_subscribers;
    /// Messages that were kept for later subscribers, and gave way to new messages or topics.
    Counter "rumormill_broker_evicted_total" => discarded.evicted;
    /// Messages that were not published, because they arrived while their conn was being closed.
    Counter "rumormill_broker_while_closing_total" => discarded.while_closing;
};

/// Without an uplink, only the two gauges of its state have series.
#[cfg(feature = "nats")]
const UPLINK: &[Family<Option<rumormill_broker::nats::UplinkStats>>] = families! { |uplink|
    /// 1 if the broker has an uplink to a NATS server, otherwise 0.
    Gauge "rumormill_uplink_configured" => uplink.is_some();
    /// 1 if the broker is attached to a hub now, otherwise 0.
    Gauge "rumormill_uplink_attached" => uplink.as_ref().is_some_and(|stats| stats.hub.is_some());
    /// Attempts to attach that failed, and conns to a hub that were lost.
    Counter "rumormill_uplink_failures_total" => uplink.as_ref().map(|stats| stats.failures);
    /// Messages that were written to a hub.
    Counter "rumormill_uplink_sent_total" => uplink.as_ref().map(|stats| stats.sent);
    /// Messages that came from a hub.
    Counter "rumormill_uplink_received_total" => uplink.as_ref().map(|stats| stats.received);
    /// Messages that could not cross: the hub was away or slow, they were too large for it or denied by it,
    /// or they came from it and were refused here.
    Counter "rumormill_uplink_dropped_total" ["reason"] =>
        uplink.as_ref().map(|stats| Vec::from_iter(stats.dropped.by_reason()));
    /// Bytes of messages that wait for the hub.
    Gauge "rumormill_uplink_waiting_bytes" => uplink.as_ref().map(|stats| stats.waiting);
    /// Subjects and queue groups for which the hub has subscribers.
    Gauge "rumormill_uplink_subscriptions" => uplink.as_ref().map(|stats| stats.subscriptions);
};

fn by_topic<'a, S>(stats: &'a Stats, samples: impl Fn(&'a TopicStats) -> S) -> Vec<(&'a str, S)> {
    stats.topics.iter().map(|(name, topic)| (name.as_str(), samples(topic))).collect()
}

fn dropped(topic: &TopicStats) -> [(&'static str, u64); 4] {
    let dropped = topic.dropped;
    [
        ("oldest", dropped.oldest),
        ("newest", dropped.newest),
        ("ended", dropped.ended),
        ("abandoned", dropped.abandoned),
    ]
}

/// The bounds in seconds, as text, and in nanoseconds.
const ROUTING_BUCKETS: &[(&str, u64)] = &[
    ("0.00000025", 250),
    ("0.0000005", 500),
    ("0.000001", 1_000),
    ("0.0000025", 2_500),
    ("0.000005", 5_000),
    ("0.00001", 10_000),
    ("0.000025", 25_000),
    ("0.00005", 50_000),
    ("0.0001", 100_000),
    ("0.001", 1_000_000),
    ("0.01", 10_000_000),
];

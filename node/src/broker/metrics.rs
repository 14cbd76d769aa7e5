//! The metrics of a broker: a page of its own, or the end of the page of the node that hosts it.

#[cfg(feature = "nats")]
pub(crate) mod uplink;

use rumormill_broker::{Broker, Discarded, Stats, TopicStats};

use crate::metrics::{
    Family,
    MetricType::{Counter, Gauge, Histogram},
    Series, page, snake,
};

/// Returns the metrics in the text format of Prometheus.
pub(crate) fn broker_page(broker: &Broker) -> String {
    [
        page(BROKER, &broker.stats()),
        page(DISCARDED, &broker.discarded()),
        #[cfg(feature = "nats")]
        page(uplink::UPLINK, &broker.uplink()),
    ]
    .concat()
}

macro_rules! topic_family {
    ($name:literal, $kind:ident, $help:literal, $number:expr) => {
        Family {
            name: $name,
            kind: $kind,
            labels: &["topic"],
            help: $help,
            fill: |stats, series| each_topic(stats, series, $number),
        }
    };
}

macro_rules! broker_family {
    ($name:literal, $kind:ident, $help:literal, $number:expr) => {
        Family {
            name: $name,
            kind: $kind,
            labels: &[],
            help: $help,
            fill: |stats, series| series.put(&[], ($number)(stats)),
        }
    };
}

pub(crate) const BROKER: &[Family<Stats>] = &[
    topic_family!(
        "rumormill_topic_published_messages_total",
        Counter,
        "Published messages that were accepted.",
        |topic| topic.published.messages
    ),
    topic_family!(
        "rumormill_topic_published_bytes_total",
        Counter,
        "Bytes of published messages that were accepted.",
        |topic| { topic.published.bytes }
    ),
    topic_family!(
        "rumormill_topic_delivered_messages_total",
        Counter,
        "Messages that were sent to subscribers, once for each of them.",
        |topic| topic.delivered.messages
    ),
    topic_family!(
        "rumormill_topic_delivered_bytes_total",
        Counter,
        "Bytes that were sent to subscribers, once for each of them.",
        |topic| { topic.delivered.bytes }
    ),
    topic_family!(
        "rumormill_topic_confirmed_total",
        Counter,
        "Messages that subscribers have acked.",
        |topic| topic.confirmed
    ),
    topic_family!(
        "rumormill_topic_redelivered_total",
        Counter,
        "Messages of a queue that were delivered again.",
        |topic| topic.redelivered
    ),
    topic_family!(
        "rumormill_topic_given_up_total",
        Counter,
        "Messages of a queue that were delivered too often and dropped, since the queue has no topic for dead letters.",
        |topic| topic.given_up
    ),
    topic_family!(
        "rumormill_topic_dead_lettered_total",
        Counter,
        "Messages of a queue that were delivered too often, and went to its topic for dead letters.",
        |topic| topic.dead_lettered
    ),
    Family {
        name: "rumormill_topic_dropped_total",
        kind: Counter,
        labels: &["topic", "reason"],
        help: "Accepted messages that were dropped, once for each subscriber that missed them: the oldest or newest because the buffer was full, those of subscriptions that ended, and those of publishers that left while they waited.",
        fill: dropped,
    },
    Family {
        name: "rumormill_topic_refused_total",
        kind: Counter,
        labels: &["topic", "reason"],
        help: "Published messages that were refused.",
        fill: refused,
    },
    topic_family!(
        "rumormill_topic_gaps_total",
        Counter,
        "Gap events that subscribers got.",
        |topic| topic.gaps
    ),
    topic_family!(
        "rumormill_topic_queued_messages",
        Gauge,
        "Queued messages, once for each subscriber; in a queue also those that are not acked yet.",
        |topic| topic.queued.messages
    ),
    topic_family!(
        "rumormill_topic_queued_bytes",
        Gauge,
        "Bytes of queued messages, once for each subscriber.",
        |topic| topic.queued.bytes
    ),
    topic_family!(
        "rumormill_topic_deepest_messages",
        Gauge,
        "Queued messages of the subscriber that has the most.",
        |topic| topic.deepest.messages
    ),
    topic_family!(
        "rumormill_topic_parked_messages",
        Gauge,
        "Messages of publishers that wait for room, in a topic with the policy `block`.",
        |topic| topic.parked.messages
    ),
    topic_family!(
        "rumormill_topic_blocked",
        Gauge,
        "1 if publishers wait for room, otherwise 0.",
        |topic| u64::from(topic.blocked)
    ),
    topic_family!(
        "rumormill_topic_subscribers",
        Gauge,
        "Subscriptions.",
        |topic| topic.subscribers as u64
    ),
    broker_family!("rumormill_broker_conns", Gauge, "Open conns.", |stats: &Stats| stats.conns),
    broker_family!(
        "rumormill_broker_conns_accepted_total",
        Counter,
        "Accepted conns.",
        |stats: &Stats| stats.accepted
    ),
    broker_family!(
        "rumormill_broker_conns_refused_total",
        Counter,
        "Conns that were refused because the broker was full.",
        |stats: &Stats| stats.refused
    ),
    broker_family!(
        "rumormill_broker_accepts_failed_total",
        Counter,
        "Conns that were not accepted because this side lacked a resource.",
        |stats: &Stats| stats.failed_accepts
    ),
    broker_family!(
        "rumormill_broker_conns_closed_total",
        Counter,
        "Conns that ended in order.",
        |stats: &Stats| stats.closed
    ),
    Family {
        name: "rumormill_broker_conns_cut_total",
        kind: Counter,
        labels: &["reason"],
        help: "Conns that the broker closed because of an error, or that broke.",
        fill: |stats, series| {
            stats.cut.iter().for_each(|(reason, count)| series.put(&[&snake(reason)], count))
        },
    },
    broker_family!(
        "rumormill_broker_dead_letters_lost_total",
        Counter,
        "Messages that were given up, and that the topic for dead letters refused.",
        |stats: &Stats| stats.dead_letters_lost
    ),
    broker_family!(
        "rumormill_broker_memory_bytes",
        Gauge,
        "Bytes of queued messages, each counted once.",
        |stats: &Stats| stats.memory_used
    ),
    broker_family!(
        "rumormill_broker_memory_limit_bytes",
        Gauge,
        "The limit on the bytes of queued messages.",
        |stats: &Stats| stats.memory_limit
    ),
    Family {
        name: "rumormill_broker_routing_seconds",
        kind: Histogram,
        labels: &[],
        help: "Time to route a block of messages, measured for one block in 16.",
        fill: |stats, series| series.put_histogram_in(&[], &stats.routing, ROUTING_BUCKETS),
    },
];

pub(crate) const DISCARDED: &[Family<Discarded>] = &[
    Family {
        name: "rumormill_broker_without_topic_total",
        kind: Counter,
        labels: &["reason"],
        help: "Published messages that were refused before they reached a topic.",
        fill: |discarded, series| {
            let refused = discarded.without_topic.iter();
            refused.for_each(|(reason, count)| series.put(&[&snake(reason)], count));
        },
    },
    broker_family!(
        "rumormill_broker_without_subscribers_total",
        Counter,
        "Messages that a fanout topic accepted while it had no subscribers at this broker and kept nothing.",
        |discarded: &Discarded| discarded.without_subscribers
    ),
    broker_family!(
        "rumormill_broker_evicted_total",
        Counter,
        "Messages that were kept for later subscribers, and gave way to new messages or topics.",
        |discarded: &Discarded| discarded.evicted
    ),
    broker_family!(
        "rumormill_broker_while_closing_total",
        Counter,
        "Messages that were not published, because they arrived while their conn was being closed.",
        |discarded: &Discarded| discarded.while_closing
    ),
];

fn each_topic(stats: &Stats, series: &mut Series<'_>, number: fn(&TopicStats) -> u64) {
    for (name, topic) in &stats.topics {
        series.put(&[name.as_str()], number(topic));
    }
}

fn dropped(stats: &Stats, series: &mut Series<'_>) {
    for (name, topic) in &stats.topics {
        let dropped = topic.dropped;
        for (reason, count) in [
            ("oldest", dropped.oldest),
            ("newest", dropped.newest),
            ("ended", dropped.ended),
            ("abandoned", dropped.abandoned),
        ] {
            series.put(&[name.as_str(), reason], count);
        }
    }
}

fn refused(stats: &Stats, series: &mut Series<'_>) {
    for (name, topic) in &stats.topics {
        for (reason, count) in &topic.refused {
            series.put(&[name.as_str(), &snake(reason)], count);
        }
    }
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

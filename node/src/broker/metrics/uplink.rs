//! The metrics of a broker's uplink. Without one, only the two gauges of its state have series.

use rumormill_broker::nats::UplinkStats;

use crate::metrics::{
    Family,
    MetricType::{Counter, Gauge},
};

macro_rules! uplink_family {
    ($name:literal, $kind:ident, $help:literal, $field:ident) => {
        Family {
            name: $name,
            kind: $kind,
            labels: &[],
            help: $help,
            fill: |uplink, series| uplink.iter().for_each(|stats| series.put(&[], stats.$field)),
        }
    };
}

pub(crate) const UPLINK: &[Family<Option<UplinkStats>>] = &[
    Family {
        name: "rumormill_uplink_configured",
        kind: Gauge,
        labels: &[],
        help: "1 if the broker has an uplink to a NATS server, otherwise 0.",
        fill: |uplink, series| series.put(&[], u8::from(uplink.is_some())),
    },
    Family {
        name: "rumormill_uplink_attached",
        kind: Gauge,
        labels: &[],
        help: "1 if the broker is attached to a hub now, otherwise 0.",
        fill: |uplink, series| {
            series.put(&[], u8::from(uplink.as_ref().is_some_and(|stats| stats.hub.is_some())));
        },
    },
    uplink_family!(
        "rumormill_uplink_failures_total",
        Counter,
        "Attempts to attach that failed, and conns to a hub that were lost.",
        failures
    ),
    uplink_family!(
        "rumormill_uplink_sent_total",
        Counter,
        "Messages that were written to a hub.",
        sent
    ),
    uplink_family!(
        "rumormill_uplink_received_total",
        Counter,
        "Messages that came from a hub.",
        received
    ),
    Family {
        name: "rumormill_uplink_dropped_total",
        kind: Counter,
        labels: &["reason"],
        help: "Messages that could not cross: the hub was away or slow, they were too large for it or denied by it, or they came from it and were refused here.",
        fill: |uplink, series| {
            for (reason, count) in uplink.iter().flat_map(|stats| stats.dropped.by_reason()) {
                series.put(&[reason], count);
            }
        },
    },
    uplink_family!(
        "rumormill_uplink_waiting_bytes",
        Gauge,
        "Bytes of messages that wait for the hub.",
        waiting
    ),
    uplink_family!(
        "rumormill_uplink_subscriptions",
        Gauge,
        "Subjects and queue groups for which the hub has subscribers.",
        subscriptions
    ),
];

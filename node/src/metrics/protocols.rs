//! The metrics of named protocols.

use rumormill_protocol::{ProtocolStats, Stats};

use super::{
    Family,
    MetricType::{Counter, Gauge, Histogram},
    families::snake,
};

pub(super) const PROTOCOLS: &[Family<Stats>] = &[
    Family {
        name: "rumormill_protocol_requests_total",
        kind: Counter,
        labels: &["protocol", "outcome"],
        help: "Calls and streams that this node was asked to serve: ok, failed, panicked, busy, denied, invalid, expired or cancelled.",
        fill: |stats, series| {
            for (name, served) in &stats.served {
                outcomes(served)
                    .iter()
                    .for_each(|(outcome, count)| series.put(&[name, outcome], count));
            }
        },
    },
    Family {
        name: "rumormill_protocol_queued",
        kind: Gauge,
        labels: &["protocol"],
        help: "Calls that wait for a handler.",
        fill: |stats, series| {
            stats.served.iter().for_each(|(name, it)| series.put(&[name], it.queued))
        },
    },
    Family {
        name: "rumormill_protocol_running",
        kind: Gauge,
        labels: &["protocol"],
        help: "Handlers that run, or streams that are open.",
        fill: |stats, series| {
            stats.served.iter().for_each(|(name, it)| series.put(&[name], it.running))
        },
    },
    Family {
        name: "rumormill_protocol_call_seconds",
        kind: Histogram,
        labels: &["protocol"],
        help: "The time from the arrival of a call to the end of its handler.",
        fill: |stats, series| {
            stats.served.iter().for_each(|(name, it)| series.put_histogram(&[name], &it.latency));
        },
    },
    Family {
        name: "rumormill_protocol_refused_total",
        kind: Counter,
        labels: &["reason"],
        help: "Received requests for unknown protocols, and malformed ones.",
        fill: |stats, series| {
            series.put(&["unknown"], stats.unknown);
            series.put(&["malformed"], stats.malformed);
        },
    },
    Family {
        name: "rumormill_protocol_call_errors_total",
        kind: Counter,
        labels: &["reason"],
        help: "Calls and streams of this node that got no reply of their handler.",
        fill: |stats, series| {
            stats.errors.iter().for_each(|(kind, count)| series.put(&[&snake(kind)], count))
        },
    },
];

fn outcomes(stats: &ProtocolStats) -> [(&'static str, u64); 8] {
    [
        ("ok", stats.ok),
        ("failed", stats.failed),
        ("panicked", stats.panicked),
        ("busy", stats.busy),
        ("denied", stats.denied),
        ("invalid", stats.invalid),
        ("expired", stats.expired),
        ("cancelled", stats.cancelled),
    ]
}

//! The metrics of the state of members.

use rumormill_state::Stats;

use super::{
    Family,
    MetricType::{Counter, Gauge},
};

pub(super) const STATE: &[Family<Stats>] = &[
    Family {
        name: "rumormill_state_bytes",
        kind: Gauge,
        labels: &[],
        help: "Bytes of the states of all members that this node holds; the limit is 64 MiB.",
        fill: |stats, series| series.put(&[], stats.bytes),
    },
    Family {
        name: "rumormill_state_skipped",
        kind: Gauge,
        labels: &[],
        help: "Live members whose state this node does not hold because of that limit.",
        fill: |stats, series| series.put(&[], stats.skipped),
    },
    Family {
        name: "rumormill_state_versions_total",
        kind: Counter,
        labels: &["origin"],
        help: "Versions of states that this node has signed (local) or accepted (remote).",
        fill: |stats, series| {
            series.put(&["local"], stats.signed);
            series.put(&["remote"], stats.accepted);
        },
    },
    Family {
        name: "rumormill_state_dropped_total",
        kind: Counter,
        labels: &["reason"],
        help: "Versions and messages of states that were dropped: forged, malformed, over_quota or overflowed.",
        fill: |stats, series| {
            series.put(&["forged"], stats.forged);
            series.put(&["malformed"], stats.malformed);
            series.put(&["over_quota"], stats.over_quota);
            series.put(&["overflowed"], stats.overflowed);
        },
    },
];

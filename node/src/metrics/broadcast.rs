//! The metrics of the tree and of the topics of the cluster.

use rumormill_gossip::BroadcastCounters;

use super::{Family, MetricType::Counter};

pub(super) const BROADCAST: &[Family<BroadcastCounters>] = &[
    Family {
        name: "rumormill_tree_batches_signed_total",
        kind: Counter,
        labels: &[],
        help: "Batches of rumors or topic messages that this node has signed. Under load each has many messages.",
        fill: |counters, series| series.put(&[], counters.batches_signed),
    },
    Family {
        name: "rumormill_tree_received_total",
        kind: Counter,
        labels: &[],
        help: "Rumors and topic messages of other members that arrived in new batches.",
        fill: |counters, series| series.put(&[], counters.received),
    },
    Family {
        name: "rumormill_tree_forwarded_total",
        kind: Counter,
        labels: &[],
        help: "Copies of batches that this node has sent to members.",
        fill: |counters, series| series.put(&[], counters.forwarded),
    },
    Family {
        name: "rumormill_tree_takeovers_total",
        kind: Counter,
        labels: &[],
        help: "Times that the next member took over for a relay that did not ack in time.",
        fill: |counters, series| series.put(&[], counters.takeovers),
    },
    Family {
        name: "rumormill_tree_untracked_total",
        kind: Counter,
        labels: &[],
        help: "Copies that asked for no ack, because too many were unacked.",
        fill: |counters, series| series.put(&[], counters.untracked),
    },
    Family {
        name: "rumormill_tree_repair_requests_total",
        kind: Counter,
        labels: &[],
        help: "Requests for batches that the tree did not bring.",
        fill: |counters, series| series.put(&[], counters.repair_requests),
    },
    Family {
        name: "rumormill_cluster_topic_published_total",
        kind: Counter,
        labels: &[],
        help: "Messages that this node has published on topics of the cluster.",
        fill: |counters, series| series.put(&[], counters.topic_published),
    },
    Family {
        name: "rumormill_cluster_topic_missed_total",
        kind: Counter,
        labels: &["reason"],
        help: "Topic messages in gaps: lost if they never reached this node, subscriber if one was too slow or could not decode them.",
        fill: |counters, series| {
            series.put(&["lost"], counters.topic_lost);
            series.put(&["subscriber"], counters.topic_missed);
        },
    },
];

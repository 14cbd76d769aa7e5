//! The topics and connections of a broker as JSON.

use rumormill_broker::{ConnStats, Dropped, OverflowPolicy, Routing, Stats, TopicStats, Traffic};
use rumormill_transport_api::{Addr, NodeId};

use crate::{json, metrics::snake};

/// The topics, by name.
pub(super) fn topics(stats: &Stats) -> Vec<json::Topic> {
    stats.topics.iter().map(|(name, stats)| topic(name.as_str(), stats)).collect()
}

/// The addresses of the brokers of a cluster.
pub(super) fn brokers(brokers: &[(NodeId, Addr)]) -> Vec<json::BrokerAddress> {
    let row = |(node, addr): &(NodeId, Addr)| json::BrokerAddress {
        node: node.to_string(),
        address: addr.to_string(),
    };
    brokers.iter().map(row).collect()
}

/// The connections, oldest first.
pub(super) fn conns(conns: &[ConnStats]) -> Vec<json::Conn> {
    let conn = |conn: &ConnStats| json::Conn {
        conn: conn.label.to_string(),
        age_seconds: conn.age.as_secs_f64(),
        silent_seconds: conn.silent.as_secs_f64(),
        subscriptions: conn.subscriptions as u64,
        waiting_bytes: conn.waiting as u64,
    };
    conns.iter().map(conn).collect()
}

pub(super) fn topic(name: &str, stats: &TopicStats) -> json::Topic {
    let Dropped { oldest, newest, ended, abandoned, .. } = stats.dropped;
    let routing = match stats.routing {
        Routing::Fanout => "fanout",
        Routing::Queue => "queue",
    };
    let policy = match stats.policy {
        OverflowPolicy::Block => "block",
        OverflowPolicy::Disconnect => "disconnect",
        OverflowPolicy::DropNewest => "drop-newest",
        // Statistics have the policy that applies.
        OverflowPolicy::Auto | OverflowPolicy::DropOldest => "drop-oldest",
    };
    json::Topic {
        topic: name.into(),
        routing: routing.into(),
        policy: policy.into(),
        subscribers: stats.subscribers as u64,
        next: stats.next,
        published: traffic(stats.published),
        delivered: traffic(stats.delivered),
        acked: stats.confirmed,
        redelivered: stats.redelivered,
        dead_lettered: stats.dead_lettered,
        given_up: stats.given_up,
        dropped: json::Dropped { oldest, newest, ended, abandoned },
        refused: stats.refused.iter().map(|(reason, count)| (snake(reason), *count)).collect(),
        gaps: stats.gaps,
        queued: traffic(stats.queued),
        deepest: traffic(stats.deepest),
        parked: traffic(stats.parked),
        blocked: stats.blocked,
        parked_jobs: traffic(stats.parked_jobs),
        purged: stats.purged,
        removed: stats.removed,
    }
}

fn traffic(Traffic { messages, bytes }: Traffic) -> json::Traffic {
    json::Traffic { messages, bytes }
}

#[cfg(feature = "nats")]
pub(super) fn uplink(stats: rumormill_broker::nats::UplinkStats) -> json::Uplink {
    json::Uplink {
        attached: stats.hub.is_some(),
        hub: stats.hub.as_ref().map(Addr::to_string),
        hub_version: stats.hub_version,
        problem: stats.problem,
        failures: stats.failures,
        subscriptions: stats.subscriptions as u64,
        sent: stats.sent,
        received: stats.received,
        waiting_bytes: stats.waiting as u64,
        dropped: stats.dropped.by_reason().map(|(reason, count)| (reason.into(), count)).collect(),
    }
}

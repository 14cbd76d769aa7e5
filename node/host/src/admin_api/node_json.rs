//! The node and its counters as JSON.

use std::{collections::BTreeMap, fmt::Debug};

use rumormill_endpoint::{ClassSnapshot, RecentRefusal, TransportSnapshot};
use rumormill_node::member_lookup::member_ids;
use rumormill_primitives::{Histogram, passwords::hide_passwords};

use super::members_json::{
    MemberReach, count_degraded, count_unreachable, fallbacks, member_status, own_addresses,
};
use crate::{
    json::{self, texts},
    metrics::snake,
    node::{JoinAttempt, Metrics, Node, SourceStatus, replaced::successors},
};

/// The node.
pub(super) fn node(node: &Node) -> json::NodeInfo {
    let operator = node.operator();
    let not_ready = operator.why_not_ready();
    json::NodeInfo {
        node: node.id().to_string(),
        name: node.name().into(),
        cluster: operator.cluster().into(),
        addresses: texts(&own_addresses(node)),
        advertised: Some(texts(&operator.advertised())),
        listen: texts(&node.addresses()),
        ready: not_ready.is_none(),
        not_ready: not_ready.map(|reason| reason.to_string()),
        version: env!("CARGO_PKG_VERSION").into(),
    }
}

/// The node, the number of members by status, and what became of messages.
pub(super) fn status(node: &Node, metrics: &Metrics) -> json::Status {
    let operator = node.operator();
    let others = node.gossip().members();
    let replaced = Some(successors(node, &others).len() as u64).filter(|count| *count > 0);
    let members =
        metrics.members.iter().map(|(status, count)| (member_status(*status), *count as u64));
    let classes = ["control", "gossip", "bulk"].into_iter().zip(&metrics.endpoint.classes);
    let transports = metrics.endpoint.transports.iter();
    let live = member_ids(node.gossip(), |member| member.status().is_live());
    let incidents = node.gossip().internals().last_incidents();
    let mut messages: BTreeMap<String, _> =
        classes.map(|(name, class)| (name.into(), messages(class))).collect();
    messages.entry("bulk".into()).or_default().dispatched =
        node.endpoint().internals().dispatched();
    let looking = node.core().search_obstacle();
    json::Status {
        info: self::node(node),
        members: members.chain(replaced.map(|count| ("replaced".into(), count))).collect(),
        degraded: count_degraded(node, &others),
        incidents: incidents.iter().map(|(it, age)| json::Incident::new(it, *age)).collect(),
        unreachable: count_unreachable(&others, |id| MemberReach::of(node, id)) as u64,
        classical_peers: node.endpoint().internals().classical_peers() as u64,
        fallbacks: fallbacks(node, &others),
        messages,
        transports: transports.map(|one| (one.scheme.to_string(), transport(one))).collect(),
        rejected: total(&metrics.endpoint.rejected),
        rejected_by_reason: by_reason(&metrics.endpoint.rejected),
        refusals: node.endpoint().recent_refusals().iter().map(refusal).collect(),
        ticket_expires: operator.ticket_expires().map(|end| end.to_string()),
        certificate_expires: operator.certificate_expires().map(|end| end.to_string()),
        secrets: node.core().admitter().secret_fingerprints(),
        issuers: node.core().admitter().count_by_issuer(&live),
        permissive: operator.settings().admission.permissive,
        rumors_lost: metrics.gossip.rumors_lost,
        #[cfg(feature = "typed")]
        shards: node.shard_stats().into_iter().map(shard_counts).collect(),
        #[cfg(not(feature = "typed"))]
        shards: BTreeMap::new(),
        #[cfg(feature = "typed")]
        singletons: singletons(node),
        #[cfg(not(feature = "typed"))]
        singletons: BTreeMap::new(),
        joining: looking.is_some() || node.core().join_status().misses_cluster(&others),
        looking,
        join_attempts: operator.join_attempts().iter().map(join_attempt).collect(),
        sources: operator.sources().into_iter().map(source).collect(),
        last_reload: operator
            .last_reload()
            .map(|last| json::ReloadOutcome { applied: last.is_applied, at: last.at.into() }),
    }
}

pub(super) fn join_attempt(attempt: &JoinAttempt) -> json::JoinAttempt {
    json::JoinAttempt {
        address: attempt.address.redacted(),
        node: attempt.outcome.as_ref().ok().map(ToString::to_string),
        reason: attempt.outcome.as_ref().err().map(|it| hide_passwords(it).into()),
        at: attempt.at.into(),
    }
}

#[cfg(feature = "typed")]
fn shard_counts((name, stats): (String, rumormill_shards::Stats)) -> (String, json::ShardCounts) {
    let counts = json::ShardCounts {
        keys: stats.keys as u64,
        partitions: stats.partitions as u64,
        failed_saves: stats.failed_saves,
    };
    (name, counts)
}

#[cfg(feature = "typed")]
fn singletons(node: &Node) -> BTreeMap<String, json::Singleton> {
    // Taking a view makes the members exchange their states, so a node without singletons must not do that.
    let label = |id| match node.state().view().get(id).map(|member| member.name()) {
        None | Some("") => id.to_string(),
        Some(name) => name.into(),
    };
    let all = node.singleton_stats().into_iter().map(|(name, stats)| {
        let owner = stats.owner.map(label);
        (name, json::Singleton { running: stats.is_running, owner, failures: stats.failures })
    });
    all.collect()
}

fn source(status: SourceStatus) -> json::Source {
    json::Source {
        source: status.source.into(),
        asked: status.asked_at.map(Into::into),
        found: status.found as u64,
        skipped: status.skipped as u64,
        problem: status.problem.map(|problem| hide_passwords(&problem).into()),
    }
}

fn messages(class: &ClassSnapshot) -> json::MessageCounts {
    json::MessageCounts {
        sent: class.sent,
        carried: class.carried,
        in_flight: class.in_flight(),
        uncertain: class.uncertain,
        dropped: total(&class.dropped),
        dropped_by_reason: by_reason(&class.dropped),
        delivered: class.delivered,
        dispatched: 0,
        overflowed: class.overflowed,
    }
}

fn transport(transport: &TransportSnapshot) -> json::TransportCounts {
    json::TransportCounts {
        conns: transport.active,
        dialled: transport.dialled,
        accepted: transport.accepted,
        failed_dials: total(&transport.failed_dials),
        bytes_in: transport.bytes_in,
        bytes_out: transport.bytes_out,
        round_trip_seconds: round_trips(&transport.round_trip),
    }
}

fn round_trips(times: &Histogram) -> Option<json::RoundTrips> {
    (times.count() > 0).then(|| json::RoundTrips {
        count: times.count(),
        p50: times.quantile(0.5).as_secs_f64(),
        p99: times.quantile(0.99).as_secs_f64(),
    })
}

pub(super) fn refusal(refusal: &RecentRefusal) -> json::Refusal {
    json::Refusal {
        address: refusal.addr.to_string(),
        node: refusal.node.map(|node| node.to_string()),
        by_peer: refusal.is_by_peer,
        reason: refusal.reason.to_string(),
        count: refusal.count,
        age_seconds: refusal.age.as_secs_f64(),
    }
}

fn total<T>(counts: &[(T, u64)]) -> u64 {
    counts.iter().map(|(_, count)| count).sum()
}

/// The counts that are not 0, by reason.
fn by_reason<T: Debug>(counts: &[(T, u64)]) -> BTreeMap<String, u64> {
    let counts = counts.iter().filter(|(_, count)| *count > 0);
    counts.map(|(reason, count)| (snake(reason), *count)).collect()
}

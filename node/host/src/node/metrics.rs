//! The page of a node's metrics, and the reference of all metrics.

use rumormill_endpoint::Endpoint;
use rumormill_node::Followers;

use super::{
    Node,
    health::{HEALTH, Health},
};
use crate::metrics::{
    ADMISSION, AdmissionMetrics, BROADCAST, Family, GAPS, NODE, POOL, PROCESS, PROTOCOLS, STATE,
    families, page, reference_rows,
};

/// Returns the reference of all metrics in Markdown, which is docs/reference/metrics.md.
pub fn metrics_reference() -> String {
    [
        HEAD,
        &reference_rows(NODE),
        &reference_rows(POOL),
        &reference_rows(KEY_EXCHANGE),
        &reference_rows(HEALTH),
        &reference_rows(BROADCAST),
        &reference_rows(GAPS),
        &reference_rows(PROTOCOLS),
        &reference_rows(CLIENTS),
        &reference_rows(STATE),
        #[cfg(feature = "typed")]
        &reference_rows(super::shards::SHARDS),
        #[cfg(feature = "typed")]
        &reference_rows(super::shards::SINGLETONS),
        &reference_rows(ADMISSION),
        PROCESS_HEAD,
        &reference_rows(PROCESS),
        ADMIN,
        #[cfg(feature = "broker")]
        BROKER_HEAD,
        #[cfg(feature = "broker")]
        &crate::broker::metrics::broker_reference_rows(),
    ]
    .concat()
}

/// Returns the metrics of a node, without those of its broker and its admin server.
pub(super) fn node_page(node: &Node) -> String {
    let operator = node.operator();
    let admission = AdmissionMetrics {
        ticket_expires: operator.ticket_expires(),
        ticket_lifetime: node.core().admitter().own_lifetime(),
        revoked: Some(node.core().admitter().revoked_count()),
        ..AdmissionMetrics::default()
    };
    let admission = admission.with_certificates(node.core().certificates());
    #[cfg(feature = "typed")]
    let shards = page(super::shards::SHARDS, &node.shard_stats())
        + &page(super::shards::SINGLETONS, &node.singleton_stats());
    #[cfg(not(feature = "typed"))]
    let shards = String::new();
    operator.metrics().prometheus()
        + &page(POOL, node.endpoint().pool())
        + &page(KEY_EXCHANGE, node.endpoint())
        + &page(HEALTH, &Health::of(node))
        + &page(BROADCAST, &node.gossip().counters())
        + &page(GAPS, node.gossip())
        + &page(PROTOCOLS, &node.protocols().stats())
        + &page(CLIENTS, node.core().clients())
        + &page(STATE, &node.state().stats())
        + &shards
        + &admission.page()
}

const KEY_EXCHANGE: &[Family<Endpoint>] = families! { |endpoint|
    /// Live members and connected peers that lack the post-quantum key exchange, such as those that only sign.
    Gauge "rumormill_classical_peers" => endpoint.internals().classical_peers();
};

const CLIENTS: &[Family<Followers>] = families! { |followers|
    /// Clients that follow the members through this node; the limit is a quarter of endpoint.max_conns.
    Gauge "rumormill_clients" => followers.count();
    /// Times that a client got the list only once because of that limit. It asks another member, or again.
    Counter "rumormill_clients_turned_away_total" => followers.turned_away();
};

const HEAD: &str = r#"# Metrics of a node

The admin API serves these metrics at `GET /metrics`, in the text format of Prometheus. `rumormill status --metrics`
prints them, and a program that embeds a node gets them from `Node::prometheus()`. `rumormill status --reference`
prints this page.

All begin at zero when the node starts. No label holds the name or id of a peer, so the number of series does not
depend on how many there are: `class` is control, gossip or bulk; `scheme` is that of a transport of this build;
`direction` is in or out; `standing` is alive, suspected, failed or left; and each `reason` is one of a few,
which the docs of the crates explain.

| metric | type | labels | meaning |
|---|---|---|---|
"#;
const PROCESS_HEAD: &str = r#"
The metrics of the process have the names that Prometheus' client libraries use. A value that the system does not
report has no sample; only Linux reports all of them.

| metric | type | labels | meaning |
|---|---|---|---|
"#;
/// The admin server has these tables, and a test compares them. A build without it has the same reference.
const ADMIN: &str = r#"
The admin API adds these:

| metric | type | labels | meaning |
|---|---|---|---|
| `rumormill_ready` | gauge | | 1 if the node has found or founded its cluster, is admitted, and is not cut off, starting, draining or degraded; else 0. |
| `rumormill_admin_requests_total` | counter | `answer` | Requests that were answered, by the first digit of their status: 2xx, 4xx, 5xx. |
| `rumormill_admin_conns` | gauge | | Conns that are open to the administration. |
| `rumormill_admin_turned_away_total` | counter | | Conns that were cut off because they took too long, or others needed their place. |
| `rumormill_admin_streams` | gauge | | Streams of events that are open. |
| `rumormill_admin_missed_total` | counter | | Events that readers of streams were too slow to take. |
"#;

#[cfg(feature = "broker")]
const BROKER_HEAD: &str = r#"
A broker, and a node that hosts one, have these, too. `topic` is the name of a topic of the configuration, and there
are no series of others. A broker that is no node also has `rumormill_build_info` and the metrics of the process.

| metric | type | labels | meaning |
|---|---|---|---|
"#;

//! The gauges by which alerts tell trouble that lasts from the traces of a restart.

use std::collections::BTreeMap;

use rumormill_endpoint::RouteFault;
use rumormill_gossip::Incidents;
use rumormill_node::routes::{RELAY, fallbacks, faulty_routes};

use super::{Node, NotReady, replaced::successors};
use crate::metrics::{Family, families};

/// The members and sources of a node at one moment.
#[derive(Debug)]
pub(super) struct Health {
    is_degraded: bool,
    is_draining: bool,
    degraded: usize,
    incidents: Incidents,
    replaced: usize,
    unreachable: usize,
    without_streams: usize,
    /// The members on a fallback, by the transport that has failed.
    fallbacks: BTreeMap<String, usize>,
    /// Whether each source has a problem.
    sources: BTreeMap<String, bool>,
}

pub(super) const HEALTH: &[Family<Health>] = families! { |health|
    /// 1 while this node takes no work since it loses most of its traffic or stalls often, otherwise 0.
    Gauge "rumormill_degraded" => health.is_degraded;
    /// 1 while a drain is the only reason for which this node is not ready, otherwise 0.
    Gauge "rumormill_draining" => health.is_draining;
    /// Times that members have declared this node failed while it was running (dropped), and that it did not
    /// run for a second or longer (stalled).
    Counter "rumormill_incidents_total" ["kind"] =>
        [("dropped", health.incidents.drops), ("stalled", health.incidents.stalls)];
    /// Other live members that are degraded.
    Gauge "rumormill_members_degraded" => health.degraded;
    /// Live members whose traffic takes another transport, since this one has failed for some seconds. With
    /// the label relay, those whose traffic another member has to relay.
    Gauge "rumormill_members_fallback" ["transport"] =>
        Vec::from_iter(health.fallbacks.iter().map(|(transport, count)| (transport, *count)));
    /// Failed members whose name another node has taken over. They do not count as failed.
    Gauge "rumormill_members_replaced" => health.replaced;
    /// Live members to which no address leads (all), or only those for datagrams (streams).
    Gauge "rumormill_members_unreachable" ["routes"] =>
        [("all", health.unreachable), ("streams", health.without_streams)];
    /// 1 if the last answer of a source of addresses had a problem, otherwise 0. The label is the source
    /// without its options.
    Gauge "rumormill_source_failing" ["source"] =>
        Vec::from_iter(health.sources.iter().map(|(source, is_failing)| (source, *is_failing)));
};

impl Health {
    pub(super) fn of(node: &Node) -> Self {
        let members = node.gossip().members();
        let verdicts = faulty_routes(node.endpoint(), &members);
        let unreachable =
            verdicts.iter().filter(|(_, it)| it.fault == Some(RouteFault::Unreachable));
        // A series that begins at zero shows on a graph when the fault began.
        let usual = node.core().addresses().iter().map(|addr| addr.scheme()).chain([RELAY]);
        let found =
            fallbacks(&verdicts).into_iter().map(|(transport, members)| (transport, members.len()));
        let mut health = Self {
            is_degraded: node.core().is_degraded(),
            is_draining: node.operator().why_not_ready() == Some(NotReady::Draining),
            degraded: node
                .gossip()
                .degraded_members()
                .iter()
                .filter(|id| **id != node.id())
                .count(),
            incidents: node.gossip().internals().incidents(),
            replaced: successors(node, &members).len(),
            unreachable: unreachable.count(),
            without_streams: verdicts
                .iter()
                .filter(|(_, verdict)| verdict.calls_use_datagrams)
                .count(),
            fallbacks: usual.map(|transport| (transport.into(), 0)).chain(found).collect(),
            sources: BTreeMap::new(),
        };
        for status in node.operator().sources() {
            // Options may hold credentials, and labels end up in notifications.
            let source = status.source.split('?').next().unwrap_or_default();
            *health.sources.entry(source.into()).or_default() |= status.problem.is_some();
        }
        health
    }
}

//! The faults of the routes to live members, and the protocol by which another member asks for them.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use bytes::Bytes;
use rumormill_endpoint::{Endpoint, RouteFault, RouteReport, RouteVerdict};
use rumormill_gossip::{Gossip, MemberInfo};
use rumormill_protocol::{Protocol, Protocols};
use rumormill_transport_api::{Addr, NodeId};
use tokio::task::JoinSet;

use crate::{
    member_lookup::find,
    route_findings::{Finding, FindingKind, MAX_TESTED, MIN_LOSS, PROTOCOL, encode},
};

/// Returns the verdicts that have a fault, of the live ones among `members`.
pub fn faulty_routes(endpoint: &Endpoint, members: &[MemberInfo]) -> Vec<(NodeId, RouteVerdict)> {
    let troubled = endpoint.internals().troubled_peers().into_iter().map(|peer| peer.node);
    let live = troubled.filter(|node| is_live(members, *node));
    let verdicts = live.filter_map(|node| Some((node, endpoint.route_verdict(node)?)));
    verdicts.filter(|(_, verdict)| verdict.fault.is_some()).collect()
}

/// Returns the members on a fallback by each transport that has failed, and the relayed ones under [`RELAY`].
pub fn fallbacks(verdicts: &[(NodeId, RouteVerdict)]) -> BTreeMap<String, Vec<NodeId>> {
    let mut members = BTreeMap::<_, Vec<_>>::new();
    for (node, verdict) in verdicts {
        let causes = match verdict.fault {
            Some(RouteFault::Fallback) => verdict.failed.iter().map(|it| it.scheme()).collect(),
            Some(RouteFault::Relayed) => vec![RELAY],
            _ => Vec::new(),
        };
        for cause in causes {
            members.entry(cause.into()).or_default().push(*node);
        }
    }
    members
}

/// Lets other members ask for the faults of this node's routes, and have it test some.
pub(super) fn serve(endpoint: &Arc<Endpoint>, gossip: &Arc<Gossip>, protocols: &Protocols) {
    // Weak, so that the protocols do not keep the node running.
    let layers = (Arc::downgrade(endpoint), Arc::downgrade(gossip));
    let handler = async |(endpoint, gossip): (Weak<Endpoint>, Weak<Gossip>), _, request: Bytes| {
        let (endpoint, gossip) = endpoint.upgrade().zip(gossip.upgrade()).ok_or_else(Bytes::new)?;
        Ok(encode(&findings(&endpoint, &gossip.members(), &request).await))
    };
    // A client must not make the members dial each other.
    let gossip = Arc::downgrade(gossip);
    let is_member = move |node| {
        gossip.upgrade().is_some_and(|gossip| gossip.read_members(|all| find(all, node).is_some()))
    };
    let protocol = Protocol::bytes(PROTOCOL, layers, handler).allow(is_member);
    let protocol = protocol.concurrency(MAX_CALLS).queue(MAX_QUEUED).cancel_with_caller();
    // An error means that the node has left.
    protocols.serve(protocol.reserved()).unwrap_or_default();
}

/// Tests the transports to the members in `request`. Returns the results, and then the faults of all routes.
async fn findings(
    endpoint: &Arc<Endpoint>,
    members: &[MemberInfo],
    request: &[u8],
) -> Vec<Finding> {
    let requested = request.as_chunks().0.iter().take(MAX_TESTED).map(|id| NodeId(*id));
    let tested = requested.filter(|node| is_live(members, *node));
    let tests: JoinSet<_> = tested.map(|node| test(endpoint.clone(), node)).collect();
    let mut findings = tests.join_all().await.concat();
    let live = members.iter().filter(|member| member.status().is_live());
    for (node, verdict) in live.filter_map(|it| Some((it.node, endpoint.route_verdict(it.node)?))) {
        let of_member =
            |kind| Finding { node, kind, scheme: Box::default(), reason: Box::default() };
        findings.extend(verdict.has_wrong_mtu.then(|| of_member(FindingKind::WrongMtu)));
        match verdict.fault {
            Some(RouteFault::Relayed) => findings.push(of_member(FindingKind::Relayed)),
            Some(RouteFault::Unreachable) => findings.push(of_member(FindingKind::Unreachable)),
            _ => findings.extend(verdict.failed.into_iter().map(|failed| Finding {
                scheme: failed.scheme().into(),
                reason: format!("{}: {}", failed.addr, failed.reason).into(),
                ..of_member(FindingKind::Failed)
            })),
        }
    }
    findings
}

/// Tests each transport to a member, and an open conn if none leads to it.
async fn test(endpoint: Arc<Endpoint>, node: NodeId) -> Vec<Finding> {
    let finding = |addr: &Addr, kind, reason: String| Finding {
        node,
        kind,
        scheme: addr.scheme().into(),
        reason: reason.into(),
    };
    let tests = endpoint.internals().test_transports(node).await;
    let mut findings = Vec::new();
    for (addr, RouteReport { node, carries_long, loss, problem, only_own_socket, .. }) in &tests {
        let kind = match (node, carries_long) {
            (None, _) => FindingKind::Failed,
            (Some(_), Some(false)) => FindingKind::WrongMtu,
            (Some(_), _) => FindingKind::Passed,
        };
        let reason = problem.as_ref().map(|problem| format!("{addr}: {problem}"));
        findings.push(finding(addr, kind, reason.unwrap_or_default()));
        if *only_own_socket {
            findings.push(finding(addr, FindingKind::OwnSocket, addr.to_string()));
        }
        if let Some(loss) = loss.filter(|loss| *loss >= MIN_LOSS) {
            findings.push(finding(addr, FindingKind::PacketLoss, format!("{:.0} %", loss * 100.0)));
        }
    }
    if tests.iter().all(|(_, report)| report.node.is_none())
        && let Some((addr, report)) = endpoint.internals().test_open_conn(node).await
        && report.round_trip.is_some()
        && addr.scheme() != RELAY
    {
        findings.push(finding(&addr, FindingKind::Open, addr.to_string()));
    }
    findings
}

fn is_live(members: &[MemberInfo], node: NodeId) -> bool {
    find(members, node).is_some_and(|member| member.status().is_live())
}

/// Stands for a relay among the schemes of transports.
pub const RELAY: &str = "relay";
/// The calls that run at a time, and those that wait. Further ones are refused as busy.
const MAX_CALLS: usize = 4;
const MAX_QUEUED: usize = 64;

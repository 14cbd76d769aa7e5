//! The routes that test how the node reaches a member or an address, and ask how other members do.

use std::time::Duration;

use hyper::StatusCode;
use rumormill_endpoint::RouteReport;
use rumormill_node::{
    member_lookup::find,
    route_findings::{self, Finding, FindingKind, MAX_TESTED},
};
use rumormill_protocol::{CallError, ErrorKind};
use rumormill_transport_api::{Addr, NodeId};
use tokio::time::{Instant, sleep_until};
use tracing::debug;

use super::{Reply, Request};
use crate::{
    admin::response::{HttpError, json_response},
    admin_api::resolve::{ResolveError, find_member, other_addr},
    json,
    node::Node,
};

pub(super) async fn ping(mut request: Request<'_>) -> Reply {
    let to = request.query.required("to")?;
    let node = request.node()?;
    let _permit = request.acquire(|limits| &limits.actions).await?;
    // Each step of a test has a timeout, and a record has few addresses.
    request.conn.set_timeout(None);
    if to.contains("://") {
        let addr = other_addr(&node, &to)?;
        let report = node.endpoint().internals().test_route(&addr, None).await;
        return Ok(json_response(&[route_test((addr, report))]));
    }
    let id = find_member(&node, &to)?;
    let tests = test_addresses(&node, id).await?;
    Ok(json_response(&with_open_conn(&node, id, tests).await))
}

pub(super) async fn transports(mut request: Request<'_>) -> Reply {
    let to = request.query.required("to")?;
    let node = request.node()?;
    let _permit = request.acquire(|limits| &limits.actions).await?;
    request.conn.set_timeout(None);
    let id = find_member(&node, &to)?;
    let mut tests = node.endpoint().internals().test_transports(id).await;
    // If this node dials none of its addresses, the test of each has the reason.
    if tests.is_empty() {
        tests = test_addresses(&node, id).await?;
    }
    Ok(json_response(&with_open_conn(&node, id, tests).await))
}

pub(super) async fn findings(mut request: Request<'_>) -> Reply {
    let of = request.query.required("of")?;
    let test = request.query.optional("test").unwrap_or_default();
    let node = request.node()?;
    let _permit = request.acquire(|limits| &limits.actions).await?;
    request.conn.set_timeout(None);
    let of = find_member(&node, &of)?;
    let tested = test.split_terminator(',').map(|text| match find_member(&node, text) {
        Err(ResolveError::Myself { .. }) => Ok(node.id().0),
        found => found.map(|id| id.0),
    });
    let tested: Vec<_> = tested.collect::<Result<_, _>>()?;
    if tested.len() > MAX_TESTED {
        return Err(HttpError::bad_request(format!("test takes at most {MAX_TESTED} members")));
    }
    let timeouts = node.operator().settings().endpoint.timeouts;
    // A test that fails is repeated once, and then an open conn is tested.
    let attempts = if tested.is_empty() { 1 } else { 4 };
    let known_by = Instant::now() + timeouts.dial;
    let reply = loop {
        let call = node.call_bytes(of, route_findings::PROTOCOL, tested.concat());
        match call.timeout((timeouts.dial + timeouts.read) * attempts).await {
            Err(error) if error.kind() == Some(ErrorKind::Denied) && Instant::now() < known_by => {
                debug!(member = %of, "a member has not heard of this node's join yet");
                sleep_until(Instant::now() + DENIED_DELAY).await;
            }
            reply => break reply,
        }
    };
    let unanswered = |problem: String| json::RouteFindings {
        outcome: json::FindingsOutcome::Unanswered,
        problem: Some(problem),
        findings: Vec::new(),
    };
    let reply = match reply {
        Ok(reply) => match route_findings::decode(&reply) {
            Some(findings) => json::RouteFindings {
                outcome: json::FindingsOutcome::Answered,
                problem: None,
                findings: findings.into_iter().map(route_finding).collect(),
            },
            None => unanswered("its reply is malformed".into()),
        },
        Err(CallError::Other(error)) => unanswered(error.kind().to_string()),
        Err(_) => unanswered("it is leaving".into()),
    };
    Ok(json_response(&reply))
}

async fn test_addresses(node: &Node, id: NodeId) -> Result<Vec<(Addr, RouteReport)>, HttpError> {
    let addresses = node.gossip().read_members(|all| Some(find(all, id)?.addresses.clone()));
    let addresses = addresses.ok_or_else(|| {
        HttpError::new(StatusCode::NOT_FOUND, "no such member is known; ping its address instead")
    })?;
    let reports = node.endpoint().internals().test_routes(&addresses, id).await;
    Ok(addresses.into_iter().zip(reports).collect())
}

/// If no dial has led to the member, adds the test of a conn that it has dialled, or that another one relays.
async fn with_open_conn(
    node: &Node,
    id: NodeId,
    tests: Vec<(Addr, RouteReport)>,
) -> Vec<json::RouteTest> {
    let mut routes: Vec<_> = tests.into_iter().map(route_test).collect();
    if !routes.iter().any(|route| route.admitted)
        && let Some(test) = node.endpoint().internals().test_open_conn(id).await
    {
        routes.push(json::RouteTest { indirect: true, ..route_test(test) });
    }
    routes
}

fn route_test((addr, report): (Addr, RouteReport)) -> json::RouteTest {
    json::RouteTest {
        address: addr.to_string(),
        indirect: false,
        connects: report.connects,
        admitted: report.node.is_some(),
        node: report.node.map(|node| node.to_string()),
        round_trip_seconds: report.round_trip.map(|time| time.as_secs_f64()),
        long_messages: report.carries_long,
        loss: report.loss,
        problem: report.problem.map(Into::into),
        only_own_socket: report.only_own_socket,
    }
}

fn route_finding(Finding { node, kind, scheme, reason }: Finding) -> json::RouteFinding {
    let result = match kind {
        FindingKind::Passed => json::FindingKind::Passed,
        FindingKind::Failed => json::FindingKind::Failed,
        FindingKind::Relayed => json::FindingKind::Relayed,
        FindingKind::Unreachable => json::FindingKind::Unreachable,
        FindingKind::WrongMtu => json::FindingKind::WrongMtu,
        FindingKind::Open => json::FindingKind::Open,
        FindingKind::PacketLoss => json::FindingKind::PacketLoss,
        FindingKind::OwnSocket => json::FindingKind::OnlyOwnSocket,
    };
    let unless_empty = |text: Box<str>| (!text.is_empty()).then(|| text.into());
    json::RouteFinding {
        node: node.to_string(),
        result,
        transport: unless_empty(scheme),
        reason: unless_empty(reason),
    }
}

/// The pause before a member is asked again that serves only the members that it knows.
const DENIED_DELAY: Duration = Duration::from_millis(200);

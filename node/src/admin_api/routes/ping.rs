//! The route that tests how the node reaches a member or an address.

use hyper::StatusCode;
use rumormill_transport_api::{Addr, NodeId};

use super::{Reply, Request};
use crate::{
    Node,
    admin::response::{HttpError, json_response},
    admin_api::resolve::{find_member, other_addr},
    json,
    member_lookup::find,
};

pub(super) async fn ping(mut request: Request<'_>) -> Reply {
    let to = request.query.required("to")?;
    let node = request.node()?;
    let _permit = request.acquire(|limits| &limits.actions).await?;
    // Each step of a test has a timeout, and a record has few addresses.
    request.conn.set_timeout(None);
    if to.contains("://") {
        return Ok(json_response(&[test(&node, &other_addr(&node, &to)?, None).await]));
    }
    let id = find_member(&node, &to)?;
    let addresses = node.gossip().read_members(|all| Some(find(all, id)?.addresses.clone()));
    let addresses = addresses.ok_or_else(|| {
        HttpError::new(StatusCode::NOT_FOUND, "no such member is known; ping its address instead")
    })?;
    let mut routes = Vec::new();
    // One after the other, since a new conn replaces the one before it.
    for addr in &addresses {
        routes.push(test(&node, addr, Some(id)).await);
    }
    // The member may have dialled this node, or another one relays.
    let in_use = node.endpoint().peer_status(id).and_then(|status| status.route);
    if let Some(addr) = in_use.filter(|addr| !addresses.contains(addr))
        && !routes.iter().any(|route| route.admitted)
    {
        routes.push(json::RouteTest { indirect: true, ..test(&node, &addr, Some(id)).await });
    }
    Ok(json_response(&routes))
}

async fn test(node: &Node, addr: &Addr, member: Option<NodeId>) -> json::RouteTest {
    let report = node.endpoint().test_route(addr, member).await;
    json::RouteTest {
        address: addr.to_string(),
        indirect: false,
        connects: report.connects,
        admitted: report.node.is_some(),
        node: report.node.map(|node| node.to_string()),
        round_trip_seconds: report.round_trip.map(|time| time.as_secs_f64()),
        long_messages: report.carries_long,
        problem: report.problem.map(Into::into),
    }
}

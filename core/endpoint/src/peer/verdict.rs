//! The one verdict on the routes to a peer, which the log, the metrics and the admin API show.
//!
//! Failover hides a fault from the program, so an operator has to see it: the next fault may take the last route.
//! The verdict only reads what the dials and conns have shown anyway, and causes no traffic.

use std::sync::Arc;

use rumormill_transport_api::{Addr, Delivery, NodeId};
use tokio::time::Instant;

use super::{Peer, conns::ConnRole, route::failing::MIN_FAULT_TIME};
use crate::{
    frame::Lane,
    link::{Link, Scope},
};

/// Which transports carry the traffic to a peer, and which have failed.
///
/// ```
/// # mod rumormill { pub use rumormill_endpoint as endpoint; }
/// use rumormill::endpoint::Endpoint;
///
/// fn print_failed_transports(endpoint: &Endpoint) {
///     for peer in endpoint.peers() {
///         let Some(verdict) = endpoint.route_verdict(peer.node) else { continue };
///         for failed in &verdict.failed {
///             println!("{} does not reach {}: {}", failed.scheme(), peer.node, failed.reason);
///         }
///     }
/// }
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RouteVerdict {
    /// What an operator should fix; `None` if nothing is known to be wrong.
    pub fault: Option<RouteFault>,
    /// The scheme of the transport that carries calls; `None` if the next call has to dial.
    pub calls: Option<Box<str>>,
    /// The same for the probes of gossip.
    pub probes: Option<Box<str>>,
    /// The member that relays the calls, or all traffic. A relay also bridges short faults, which are no `fault`.
    pub relay: Option<NodeId>,
    /// The transports that have no open conn, and of which no address has worked for some seconds, while the peer
    /// was heard on another route. Those that were never needed are missing.
    pub failed: Vec<FailedTransport>,
    /// Whether datagrams carry the calls, since all transports for streams have failed.
    pub calls_use_datagrams: bool,
    /// Whether a route is known to drop large packets, even if smaller ones work around that.
    pub has_wrong_mtu: bool,
    /// Whether the peer is [unreachable](RouteFault::Unreachable), and the last dial of an address has timed out.
    pub has_timed_out: bool,
    is_clear: bool,
}

/// What is wrong with the routes to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum RouteFault {
    /// A transport has failed, and another one carries its traffic.
    Fallback,
    /// The peer has addresses, but another member has had to relay its traffic for some seconds.
    Relayed,
    /// No conn is open, and the last dial of each address has failed.
    Unreachable,
}

/// A transport that does not lead to a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FailedTransport {
    /// One of its addresses; one that has worked before, or else one whose host another transport reaches.
    pub addr: Addr,
    /// Why that address has failed.
    pub reason: Box<str>,
}

impl RouteVerdict {
    /// Whether an earlier fault is known to be over. A verdict also has no fault while it lacks evidence.
    #[doc(hidden)]
    pub fn is_clear(&self) -> bool {
        self.is_clear
    }
}

impl FailedTransport {
    /// Returns the scheme of the transport, such as `tcp`.
    pub fn scheme(&self) -> &str {
        self.addr.scheme()
    }
}

impl Peer {
    pub(crate) fn verdict(&self, now: Instant) -> RouteVerdict {
        let state = self.lock();
        let has_addrs = state.routes.len() > 0 || !state.excluded.is_empty();
        let conns = &state.conns;
        let routes = &state.routes;
        if conns.links().next().is_none() {
            // A member that only dials has no conn until either side needs one.
            let is_lost =
                routes.have_all_failed() && (has_addrs || state.dialer.has_failed(routes));
            let fault = is_lost.then_some(RouteFault::Unreachable);
            let has_timed_out = is_lost && routes.any(|health| health.has_timed_out());
            return RouteVerdict { fault, has_timed_out, ..RouteVerdict::default() };
        }
        let link_for = |lane| conns.link(conns.role_for(lane)?);
        let packets = conns
            .link(ConnRole::Packets)
            .filter(|_| state.lacks_streams() || !routes.has(Delivery::Stream));
        let calls = link_for(Lane::Bulk).or_else(|| conns.link(ConnRole::UrgentStream)).or(packets);
        let relayed = calls.filter(|link| link.scope() == Scope::Relayed);

        // One direction is enough, so a conn that the peer has dialled counts.
        let is_open = |scheme: &str| conns.links().any(|link| link.addr().scheme() == scheme);
        let reached: Vec<_> = conns.links().map(|link| link.addr()).collect();
        let mut failed = routes.failed_transports(&reached, now);
        failed.retain(|transport| !is_open(transport.scheme()));
        let is_lasting =
            |link: &Arc<Link>| !failed.is_empty() || now - link.since() >= MIN_FAULT_TIME;
        let fault = match relayed {
            // Two members that only dial always need a relay.
            Some(link) => (has_addrs && is_lasting(link)).then_some(RouteFault::Relayed),
            None => (!failed.is_empty()).then_some(RouteFault::Fallback),
        };
        let scheme = |link: &Arc<Link>| link.addr().scheme().into();
        RouteVerdict {
            fault,
            calls: calls.map(scheme),
            probes: link_for(Lane::Urgent).map(scheme),
            relay: relayed.and_then(|link| link.remote().rest().parse().ok()),
            calls_use_datagrams: fault.is_some()
                && calls.is_some_and(|link| link.delivery() == Delivery::Datagram),
            has_wrong_mtu: state.drops_long_packets(now)
                || conns.links().any(|link| link.has_small_packets()),
            has_timed_out: false,
            is_clear: fault.is_none() && relayed.is_none() && routes.doubted_schemes().all(is_open),
            failed,
        }
    }
}

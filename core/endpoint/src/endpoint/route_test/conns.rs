//! The part of a route's test that needs a real conn.
//!
//! A node sends its datagrams from the socket of its listener, and firewalls often admit only that port. A socket has
//! one conn for each address, so a trial from there would be in the way of the node's traffic. A real conn also
//! serves for a peer that cannot be dialled.
//!
//! Peers ack a probe on a conn without reading it.

use std::{sync::Arc, time::Duration};

use rumormill_identity::SIGNATURE_LEN;
use rumormill_transport_api::{Addr, Delivery, End, HostPort, NodeId, Transport};
use tokio::time::{Instant, sleep_until, timeout};
use tracing::debug;

use super::RouteReport;
use crate::{
    conn::run_connection,
    error::Error,
    frame::{HEAD, Lane, PAYLOAD_HEAD},
    link::Link,
    peer::{Peer, conns::ConnRole},
    shared::inner::EndpointInner,
};

/// The conn on which the node's own datagrams travel to an address.
pub(super) enum OwnConn {
    Works(Arc<Link>, NodeId),
    Fails(RouteReport),
    /// The transport does not dial from a listener, or a conn to this address could replace another one.
    Missing,
}

impl EndpointInner {
    /// Returns the listener from whose socket this node dials `addr`, if the transport does so.
    pub(super) fn own_socket_towards(&self, addr: &Addr) -> Option<Addr> {
        let caps = self.transport(addr).ok()?.caps();
        self.listener_towards(addr).filter(|_| caps.end == End::None && !caps.local_only)
    }

    /// Probes the conn to `addr`, or dials it as the node's traffic would.
    pub(super) async fn own_conn(self: &Arc<Self>, addr: &Addr, member: Option<NodeId>) -> OwnConn {
        if self.own_socket_towards(addr).is_none() {
            return OwnConn::Missing;
        }
        // A conn that the peer has dialled has no name. If the lookup fails, the dial has the reason.
        let resolved = timeout(self.config.timeouts.dial, HostPort::resolve_to_dial(addr)).await;
        let resolved = resolved.ok().and_then(Result::ok).unwrap_or_default();
        let is_resolved = |remote: &Addr| {
            let remote = HostPort::parse(remote).ok().filter(|_| remote.scheme() == addr.scheme());
            matches!(remote, Some(HostPort::Socket(socket)) if resolved.contains(&socket))
        };
        let link_of = |peer: &Peer| {
            peer.links().into_iter().find(|link| link.leads_to(addr) || is_resolved(link.remote()))
        };
        let peer = match member {
            Some(node) => self.peer(node),
            None => self.peers().into_iter().find(|peer| link_of(peer).is_some()),
        };
        let Some(peer) = peer else { return OwnConn::Missing };
        if let Some(link) = link_of(&peer) {
            if self.measure(&link, 0).await.is_some() {
                return OwnConn::Works(link, peer.node());
            }
            if link_of(&peer).is_some_and(|open| Arc::ptr_eq(&open, &link)) {
                return OwnConn::Fails(RouteReport::unanswered(NO_ACK));
            }
            debug!(%addr, "a conn has ended during its test");
        }
        let _testing = self.tested_addrs.begin(addr);
        let dialling = async {
            match self.dial_unless_in_use(addr, Some(&peer)).await {
                // A few lost packets or a pause of the peer look like a firewall.
                Err(Error::Timeout { .. }) => self.dial_unless_in_use(addr, Some(&peer)).await,
                dialled => dialled,
            }
        };
        // The dial waits for the socket, which a handshake of either side may have and then keep.
        let opened = async {
            while link_of(&peer).is_none() {
                sleep_until(Instant::now() + POLL_INTERVAL).await;
            }
        };
        let dialled = tokio::select! {
            biased;
            dialled = dialling => dialled,
            () = opened => Ok(None),
        };
        match (link_of(&peer), dialled) {
            (Some(link), _) | (None, Ok(Some(link))) => OwnConn::Works(link, peer.node()),
            (None, Ok(None)) => OwnConn::Missing,
            (None, Err(error)) => OwnConn::Fails(RouteReport::failed(&error)),
        }
    }

    /// Returns an open conn over the transport of `addr`. Dials one if that replaces no other conn.
    pub(super) async fn conn_of_transport(
        self: &Arc<Self>,
        addr: &Addr,
        node: NodeId,
    ) -> Option<Arc<Link>> {
        let links = self.links_to(node);
        if let Some(link) = links.iter().find(|link| link.addr().scheme() == addr.scheme()) {
            return Some(link.clone());
        }
        self.dial_unless_in_use(addr, self.peer(node).as_ref()).await.ok()?
    }

    /// Opens a conn to `addr`; `None` if it would replace another one.
    async fn dial_unless_in_use(
        self: &Arc<Self>,
        addr: &Addr,
        peer: Option<&Arc<Peer>>,
    ) -> Result<Option<Arc<Link>>, Error> {
        let role = ConnRole::of_conn(self.transport(addr)?.caps().delivery, Lane::Urgent);
        if peer.is_some_and(|peer| peer.with_conns(|conns| conns.link(role).is_some())) {
            return Ok(None);
        }
        // Not a job of the dialer, which would choose among all routes and count a failure against this one.
        let established = self.connect(addr, peer, self.dial_deadline()).await?;
        established.peer.with_routes(|routes| routes.on_success(addr, established.info.caps));
        let link = established.link(Some(addr.clone().without_options()));
        let endpoint = self.clone();
        let running = link.clone();
        self.tasks.spawn(async move {
            run_connection(&endpoint, &running, Lane::Urgent, established).await
        });
        Ok(Some(link))
    }

    pub(super) fn links_to(&self, node: NodeId) -> Vec<Arc<Link>> {
        let peer = self.peer(node);
        peer.map_or_else(Vec::new, |peer| peer.links())
    }

    /// Sends a short probe on an open conn, and then one that fills a packet, or several of a stream.
    pub(super) async fn test_conn(&self, link: &Link, node: NodeId) -> RouteReport {
        let Some(round_trip) = self.measure(link, 0).await else {
            let problem = Some(NO_ACK.into());
            return RouteReport {
                connects: true,
                node: Some(node),
                problem,
                ..RouteReport::default()
            };
        };
        let padding = link
            .required_packet()
            .min(MAX_PROBE)
            .saturating_sub(HEAD + PAYLOAD_HEAD + SIGNATURE_LEN);
        RouteReport::answered(node, round_trip, Some(self.measure(link, padding).await.is_some()))
    }

    /// Returns the time until a probe on an open conn had its ack; `None` if none came.
    async fn measure(&self, link: &Link, padding: usize) -> Option<Duration> {
        let send = || {
            let round_trip = link.lock().sent_frames.measure(padding);
            link.wake();
            round_trip
        };
        let wait = self.config.timeouts.read / ROUNDS;
        let mut round_trip = send();
        for round in 1..=ROUNDS {
            match timeout(wait, &mut round_trip).await {
                Ok(Ok(round_trip)) => return Some(round_trip),
                // The probe of another test has replaced this one, and needs its time.
                Ok(Err(_)) => {
                    sleep_until(Instant::now() + wait).await;
                    round_trip = send();
                }
                Err(_) if round < ROUNDS && link.delivery() == Delivery::Datagram => {
                    round_trip = send()
                }
                Err(_) => (),
            }
        }
        None
    }
}

const POLL_INTERVAL: Duration = Duration::from_millis(25);
const NO_ACK: &str = "the connection is open, but nothing is acked on it";
/// The longest frame with a probe. On a stream, it fills packets of any usual MTU.
const MAX_PROBE: usize = 16 << 10;
/// The parts of the read timeout. Over datagrams, each has a probe of its own.
const ROUNDS: u32 = 4;

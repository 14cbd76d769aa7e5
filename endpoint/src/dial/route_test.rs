//! Tests one route for an operator: the dial, the handshake, a short probe and a long one.
//!
//! A peer has one conn for each role, and takes a new one for the successor of the old. So the test uses an open
//! conn if there is one, and otherwise leaves its own in use until a better route is restored. Peers of all
//! versions ack a probe without reading its contents.

use std::{sync::Arc, time::Duration};

use rumormill_identity::SIGNATURE_LEN;
use rumormill_transport_api::{Addr, NodeId, task::BoxFuture};
use tokio::time::{Instant, sleep_until, timeout};

use crate::{
    conn::{
        link::{Link, MAX_NETWORK_DELAY},
        run_connection,
    },
    endpoint::{
        Endpoint,
        error::{DROPS_LONG, Error},
        inner::EndpointInner,
    },
    frame::{HEAD, Lane, PAYLOAD_HEAD},
    peer::{Peer, conns::ConnRole, status::dial_problem},
};

/// How far the test of a route has come.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
#[doc(hidden)]
pub struct RouteReport {
    /// Whether something has answered at the address.
    pub connects: bool,
    /// The node there, if both sides admit each other.
    pub node: Option<NodeId>,
    /// The time until a short probe had its ack.
    pub round_trip: Option<Duration>,
    /// Whether a long probe had its ack; `None` if none was sent.
    pub carries_long: Option<bool>,
    /// Why the test has failed, if it has.
    pub problem: Option<Box<str>>,
}

/// The conn that is tested. No better route replaces it meanwhile.
struct TestedConn<'a> {
    endpoint: &'a Arc<EndpointInner>,
    peer: Arc<Peer>,
    link: Arc<Link>,
    role: ConnRole,
    /// The contents of a probe that fills a packet, or several of a stream.
    long_padding: usize,
    holds_restoring: bool,
}

/// The conn has ended or was replaced right after its probe was requested, which says nothing about its route.
struct Interrupted;

impl Endpoint {
    /// Tests the route to an address. With a `member`, that is the node which has to answer, and a new address is
    /// subject to [`Config::reach`](crate::Config::reach). Cancel-safe.
    #[doc(hidden)]
    pub fn test_route<'a>(
        &'a self,
        addr: &'a Addr,
        member: Option<NodeId>,
    ) -> BoxFuture<'a, RouteReport> {
        Box::pin(async move {
            let mut report = RouteReport::default();
            if self.inner.try_test(addr, member, &mut report).await.is_ok() {
                return report;
            }
            // A conn that the peer has just dialled has precedence for so long.
            sleep_until(Instant::now() + MAX_NETWORK_DELAY).await;
            report = RouteReport::default();
            if self.inner.try_test(addr, member, &mut report).await.is_err() {
                report.problem =
                    Some("the connection was closed during the test; try again".into());
            }
            report
        })
    }
}

impl EndpointInner {
    async fn try_test(
        self: &Arc<Self>,
        addr: &Addr,
        member: Option<NodeId>,
        report: &mut RouteReport,
    ) -> Result<(), Interrupted> {
        let Some(conn) = self.conn_to_test(addr, member, report).await else { return Ok(()) };
        report.connects = true;
        report.node = Some(conn.peer.node());
        report.round_trip = conn.measure(0).await?;
        if report.round_trip.is_none() {
            report.problem = Some("the connection is open, but nothing is acked on it".into());
            return Ok(());
        }
        let carries_long = conn.measure(conn.long_padding).await?.is_some();
        report.carries_long = Some(carries_long);
        if !carries_long {
            report.problem = Some(DROPS_LONG.into());
        }
        Ok(())
    }

    /// Returns an open conn to the address, or dials one. Reports why there is none.
    async fn conn_to_test(
        self: &Arc<Self>,
        addr: &Addr,
        member: Option<NodeId>,
        report: &mut RouteReport,
    ) -> Option<TestedConn<'_>> {
        let peer = member.and_then(|node| self.peer(node));
        if let Some(conn) = peer.as_ref().and_then(|peer| self.open_conn_to(peer, addr)) {
            return Some(conn);
        }
        let is_route = peer.as_ref().is_some_and(|peer| peer.routes().contains(addr));
        if member.is_some()
            && !is_route
            && let Err(denied) = self.may_dial(addr)
        {
            report.problem = Some(denied.to_string().into());
            return None;
        }
        let established = match self.connect(addr, peer.as_ref(), Lane::Urgent).await {
            Ok(established) => established,
            Err(error) => {
                report.connects = !error.is_no_listener()
                    && matches!(
                        error,
                        Error::Denied { .. } | Error::NoPeer { .. } | Error::Refused { .. }
                    );
                report.problem = Some(dial_problem(&error));
                return None;
            }
        };
        let caps = established.info.caps;
        established.peer.with_routes(|routes| routes.on_success(addr, caps));
        let link = established.link(Some(addr.clone().without_options()));
        let role = ConnRole::of_conn(caps.delivery, Lane::Urgent);
        let conn = TestedConn::new(self, established.peer.clone(), link.clone(), role);
        let endpoint = self.clone();
        self.tasks.spawn(async move {
            run_connection(&endpoint, &link, Lane::Urgent, established).await
        });
        Some(conn)
    }

    fn open_conn_to(self: &Arc<Self>, peer: &Arc<Peer>, addr: &Addr) -> Option<TestedConn<'_>> {
        let (role, link) = peer.with_conns(|conns| {
            let to_addr =
                |role| Some((role, conns.link(role).filter(|it| it.leads_to(addr))?.clone()));
            ConnRole::ALL.into_iter().find_map(to_addr)
        })?;
        Some(TestedConn::new(self, peer.clone(), link, role))
    }
}

impl<'a> TestedConn<'a> {
    fn new(
        endpoint: &'a Arc<EndpointInner>,
        peer: Arc<Peer>,
        link: Arc<Link>,
        role: ConnRole,
    ) -> Self {
        let long_padding =
            link.max_packet().min(MAX_PROBE).saturating_sub(HEAD + PAYLOAD_HEAD + SIGNATURE_LEN);
        let holds_restoring = peer.with_conns(|conns| conns.begin_restoring(role));
        Self { endpoint, peer, link, role, long_padding, holds_restoring }
    }

    /// Returns the time until a probe had its ack; `None` if none came.
    async fn measure(&self, padding: usize) -> Result<Option<Duration>, Interrupted> {
        let send = || {
            let round_trip = self.link.lock().sent_frames.measure(padding);
            self.link.wake();
            round_trip
        };
        let wait = self.endpoint.config.timeouts.read / ROUNDS;
        let mut round_trip = send();
        for round in 1..=ROUNDS {
            match timeout(wait, &mut round_trip).await {
                Ok(Ok(round_trip)) => return Ok(Some(round_trip)),
                // Another test uses the conn.
                Ok(Err(_)) => return Err(Interrupted),
                // Later, it may have been closed for the missing ack.
                Err(_) if round == 1 && !self.is_in_use() => return Err(Interrupted),
                Err(_) if round < ROUNDS && self.role == ConnRole::Packets => round_trip = send(),
                Err(_) => (),
            }
        }
        Ok(None)
    }

    fn is_in_use(&self) -> bool {
        self.peer.with_conns(|conns| conns.links().any(|link| Arc::ptr_eq(link, &self.link)))
    }
}

impl Drop for TestedConn<'_> {
    fn drop(&mut self) {
        if self.holds_restoring {
            self.peer.with_conns(|conns| conns.end_restoring(self.role));
            self.endpoint.shared.dials.restore_if_worse(&self.peer, self.role);
        }
    }
}

/// The longest frame with a probe. On a stream, it fills packets of any usual MTU.
const MAX_PROBE: usize = 16 << 10;
/// The parts of the read timeout. Over datagrams, each has a probe of its own. The first one ends before a conn
/// counts as stalled.
const ROUNDS: u32 = 4;

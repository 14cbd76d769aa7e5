//! Tests routes for an operator, and leaves the conns in use alone.
//!
//! An open conn can outlive a rule of a firewall, or work around a wrong MTU. So each test dials again, and runs a
//! [trial](crate::handshake::trial). An open conn is only probed for what no trial can show: a peer that cannot be
//! dialled, and an older one, which echoes no probes. Peers of all versions ack such a probe without reading it.

use std::{sync::Arc, time::Duration};

use rumormill_identity::SIGNATURE_LEN;
use rumormill_transport_api::{Addr, Delivery, NodeId, Target, Transport, task::BoxFuture};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};
use tracing::debug;

use crate::{
    conn::run_connection,
    connect::{
        open::open_new_flow,
        race::{ATTEMPT_DELAY, Race},
    },
    endpoint::Endpoint,
    error::{
        Error, NoPeer,
        dial::{DialError, dial_problem},
    },
    frame::{HEAD, Lane, PAYLOAD_HEAD},
    handshake::{
        conn::HandshakeConn,
        trial::{self, Trial},
    },
    link::Link,
    peer::conns::ConnRole,
    shared::inner::EndpointInner,
};

/// How far the test of a route has come.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
#[doc(hidden)]
pub struct RouteReport {
    /// Whether something has answered at the address.
    pub connects: bool,
    /// The node there, if both sides admit each other.
    pub node: Option<NodeId>,
    /// The shortest time from a probe to its reply.
    pub round_trip: Option<Duration>,
    /// Whether a long probe had its reply; `None` if none was sent.
    pub carries_long: Option<bool>,
    /// The share of small probes without a reply; `None` if the transport hides losses, or the peer is too old.
    pub loss: Option<f64>,
    /// Why the test has failed, if it has.
    pub problem: Option<Box<str>>,
}

#[doc(hidden)]
impl Endpoint {
    /// Tests the route to an address. With a `member`, that is the node which has to answer, and a new address is
    /// subject to [`Config::reach`](crate::Config::reach). Cancel-safe.
    pub fn test_route<'a>(
        &'a self,
        addr: &'a Addr,
        member: Option<NodeId>,
    ) -> BoxFuture<'a, RouteReport> {
        Box::pin(self.inner.test_route(addr, member))
    }

    /// Tests all addresses at once, as [`test_route`](Self::test_route) does. Cancel-safe.
    pub fn test_routes<'a>(
        &'a self,
        addrs: &'a [Addr],
        member: NodeId,
    ) -> BoxFuture<'a, Vec<RouteReport>> {
        Box::pin(all_in_order(
            addrs.iter().map(move |addr| self.test_route(addr, Some(member))).collect(),
        ))
    }

    /// Tests each transport that a member advertises and this node would dial. Returns the best address of each
    /// with its report. Cancel-safe.
    pub fn test_transports(&self, member: NodeId) -> BoxFuture<'_, Vec<(Addr, RouteReport)>> {
        Box::pin(async move {
            let Some(peer) = self.inner.peer(member) else { return Vec::new() };
            let mut transports = peer.with_routes(|routes| routes.to_test(Instant::now()));
            // The dial of some addresses starts a program.
            transports
                .retain(|addrs| addrs.iter().all(|addr| !self.inner.reached_at(addr).is_empty()));
            all_in_order(
                transports.iter().map(|addrs| self.inner.test_any(addrs, member)).collect(),
            )
            .await
        })
    }

    /// Tests the best open conn to a member, which may be relayed or dialled by the member. Cancel-safe.
    pub fn test_open_conn(&self, member: NodeId) -> BoxFuture<'_, Option<(Addr, RouteReport)>> {
        Box::pin(async move {
            let link = self.inner.links_to(member).into_iter().min_by_key(|link| link.scope())?;
            Some((link.remote().clone(), self.inner.test_conn(&link, member).await))
        })
    }
}

impl RouteReport {
    fn failed(error: &DialError) -> Self {
        let has_answered = matches!(
            error,
            DialError::NoPeer { .. }
                | DialError::Other(Error::Denied { .. } | Error::Refused { .. })
        );
        let connects = has_answered && !error.is_no_listener();
        Self { connects, problem: Some(dial_problem(error)), ..Self::default() }
    }

    fn answered(node: NodeId, round_trip: Duration, carries_long: Option<bool>) -> Self {
        Self {
            connects: true,
            node: Some(node),
            round_trip: Some(round_trip),
            carries_long,
            loss: None,
            problem: (carries_long == Some(false)).then(|| NoPeer::ProbeLost.text().into()),
        }
    }
}

impl EndpointInner {
    async fn test_route(self: &Arc<Self>, addr: &Addr, member: Option<NodeId>) -> RouteReport {
        let is_route = |node| self.peer(node).is_some_and(|peer| peer.routes().contains(addr));
        if member.is_some_and(|node| !is_route(node))
            && let Err(denied) = self.may_dial(addr)
        {
            return RouteReport {
                problem: Some(denied.to_string().into()),
                ..RouteReport::default()
            };
        }
        let mut trial = self.run_trial(addr, member).await;
        // A few lost packets or a pause of the peer look like a firewall or a wrong MTU.
        if matches!(
            trial,
            Err(DialError::Other(Error::Timeout { .. }))
                | Ok(Trial { carries_long: Some(false), .. })
        ) {
            debug!(%addr, ?trial, "the test of a route is repeated");
            trial = self.run_trial(addr, member).await;
        }
        let Trial { node, answer_time, round_trip, carries_long, loss } = match trial {
            Ok(trial) => trial,
            Err(error) => return RouteReport::failed(&error),
        };
        if carries_long.is_none()
            && let Some(link) = self.conn_of_transport(addr, node).await
        {
            debug!(%addr, "the peer echoes no probe in a handshake, so an open conn is probed");
            return self.test_conn(&link, node).await;
        }
        RouteReport {
            loss,
            ..RouteReport::answered(node, round_trip.unwrap_or(answer_time), carries_long)
        }
    }

    /// Returns an open conn over the transport of `addr`. Dials one if that replaces no other conn.
    async fn conn_of_transport(self: &Arc<Self>, addr: &Addr, node: NodeId) -> Option<Arc<Link>> {
        let links = self.links_to(node);
        if let Some(link) = links.iter().find(|link| link.addr().scheme() == addr.scheme()) {
            return Some(link.clone());
        }
        let delivery = self.transport(addr).ok()?.caps().delivery;
        let role = ConnRole::of_conn(delivery, Lane::Urgent);
        let peer = self.peer(node);
        if peer.as_ref().is_some_and(|peer| peer.with_conns(|conns| conns.link(role).is_some())) {
            return None;
        }
        // Not a job of the dialer, which would choose among all routes and count a failure against this one.
        let established = self.connect(addr, peer.as_ref(), self.dial_deadline()).await.ok()?;
        established.peer.with_routes(|routes| routes.on_success(addr, established.info.caps));
        let link = established.link(Some(addr.clone().without_options()));
        let endpoint = self.clone();
        let running = link.clone();
        self.tasks.spawn(async move {
            run_connection(&endpoint, &running, Lane::Urgent, established).await
        });
        Some(link)
    }

    /// Tests the addresses of one transport, each with a head start, until one leads to the member. If none does,
    /// returns the first one.
    async fn test_any(self: &Arc<Self>, addrs: &[Addr], member: NodeId) -> (Addr, RouteReport) {
        let tests = addrs.iter().map(|addr| (addr, self.test_route(addr, Some(member))));
        let mut first = RouteReport::default();
        let on_ended = |addr: &Addr, report: RouteReport, _: &_| {
            if *addr == addrs[0] {
                first = report.clone();
            }
            report.node.map(|_| (addr.clone(), report))
        };
        let found = Race::staggered(tests, || Some(ATTEMPT_DELAY), || false, on_ended).await;
        found.unwrap_or_else(|| (addrs[0].clone(), first))
    }

    async fn run_trial(&self, addr: &Addr, member: Option<NodeId>) -> Result<Trial, DialError> {
        let transport = self.transport(addr)?;
        let after = self.config.timeouts.dial;
        let deadline = Instant::now() + after;
        let dialled =
            timeout_at(deadline, open_new_flow(&transport, &Target::new(addr.clone()))).await;
        let conn = dialled.map_err(|_| Error::Timeout { addr: addr.clone(), after })??;
        trial::run(HandshakeConn::new(self, conn), addr, member, deadline).await
    }

    fn links_to(&self, node: NodeId) -> Vec<Arc<Link>> {
        let peer = self.peer(node);
        peer.map_or_else(Vec::new, |peer| peer.links())
    }

    /// Sends a short probe on an open conn, and then one that fills a packet, or several of a stream.
    async fn test_conn(&self, link: &Link, node: NodeId) -> RouteReport {
        let Some(round_trip) = self.measure(link, 0).await else {
            let problem = Some("the connection is open, but nothing is acked on it".into());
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

/// Runs futures at once, and returns their outputs in their order.
async fn all_in_order<T>(futures: Vec<impl Future<Output = T> + Send>) -> Vec<T> {
    let mut race = Race::new();
    futures.into_iter().enumerate().for_each(|(index, future)| race.start(index, future));
    let mut ended = Vec::new();
    while !race.is_empty() {
        ended.extend(race.next_ended(None).await);
    }
    ended.sort_by_key(|(index, _)| *index);
    ended.into_iter().map(|(_, output)| output).collect()
}

/// The longest frame with a probe. On a stream, it fills packets of any usual MTU.
const MAX_PROBE: usize = 16 << 10;
/// The parts of the read timeout. Over datagrams, each has a probe of its own.
const ROUNDS: u32 = 4;

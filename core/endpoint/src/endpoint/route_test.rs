//! Tests routes for an operator, and leaves the conns in use alone.
//!
//! An open conn can outlive a rule of a firewall, or work around a wrong MTU. So each test dials again, and runs a
//! [trial](crate::handshake::trial). An open conn is only probed for what no trial can show: see [`conns`].

mod conns;

use std::{sync::Arc, time::Duration};

use rumormill_pool::internal::{ATTEMPT_DELAY, Race, host, open_conn, open_new_flow};
use rumormill_primitives::task::BoxFuture;
use rumormill_transport_api::{Addr, NodeId, Target};
use tokio::time::{Instant, timeout_at};
use tracing::debug;

use self::conns::OwnConn;
use crate::{
    endpoint::internals::EndpointInternals,
    error::{Error, NoPeer, dial::dial_problem},
    handshake::{
        conn::HandshakeConn,
        datagram_probes::{FURTHER_TRIALS, Loss, Probes},
        trial::{self, Trial},
    },
    link::Link,
    shared::inner::EndpointInner,
};

/// How far the test of a route has come.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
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
    /// Why the test has failed, or which part of it this node could not run.
    pub problem: Option<Box<str>>,
    /// Whether datagrams pass from the socket of this node's listener, as its traffic does, but not from a new one.
    pub only_own_socket: bool,
}

/// The socket from which a trial over datagrams is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    /// The trial is a new flow, and no other dial has to wait for it.
    NewSocket,
    /// The trial passes the same firewalls as the node's traffic.
    Listener,
}

impl EndpointInternals<'_> {
    /// Tests the route to an address. With a `member`, that is the node which has to answer, and a new address is
    /// subject to [`Config::reach`](crate::Config::reach). Cancel-safe.
    pub fn test_route<'a>(
        &'a self,
        addr: &'a Addr,
        member: Option<NodeId>,
    ) -> BoxFuture<'a, RouteReport> {
        Box::pin(self.inner.test_route(addr, member))
    }

    /// Returns the node that a new dial of an address reaches, if both sides admit each other. Cancel-safe.
    pub fn identify<'a>(&'a self, addr: &'a Addr) -> BoxFuture<'a, Option<NodeId>> {
        Box::pin(async move {
            // The dial of some addresses starts a program.
            if self.inner.reached_at(addr).is_empty() {
                return None;
            }
            let after = self.inner.config.timeouts.dial;
            let trial = self.inner.run_trial(addr, None, Source::NewSocket, Probes::none(), after);
            let trial =
                trial.await.inspect_err(|error| debug!(%addr, %error, "a trial has failed"));
            Some(trial.ok()?.node)
        })
    }

    /// Tests all addresses at once, as [`test_route`](Self::test_route) does. Cancel-safe.
    pub fn test_routes<'a>(
        &'a self,
        addrs: &'a [Addr],
        member: NodeId,
    ) -> BoxFuture<'a, Vec<RouteReport>> {
        Box::pin(async move {
            let tests = addrs.iter().map(|addr| self.test_route(addr, Some(member)));
            let reports = all_in_order(tests.collect()).await;
            let mut tests: Vec<_> = addrs.iter().cloned().zip(reports).collect();
            discount_open_flows(&mut tests);
            tests.into_iter().map(|(_, report)| report).collect()
        })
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
            let tests = transports.iter().map(|addrs| self.inner.test_any(addrs, member));
            let tests = all_in_order(tests.collect()).await;
            // A host also advertises addresses in networks that this node never reaches. Their failure says nothing.
            let passed = tests.iter().flatten().filter(|(_, report)| report.node.is_some());
            let mut reached: Vec<_> = passed.map(|(addr, _)| addr.clone()).collect();
            reached.extend(peer.links().iter().map(|link| link.addr().clone()));
            let is_reached = |addr: &Addr| reached.iter().any(|other| host(other) == host(addr));
            let best =
                |tests: Vec<(Addr, _)>| tests.into_iter().min_by_key(|(addr, _)| !is_reached(addr));
            let mut tests: Vec<_> = tests.into_iter().filter_map(best).collect();
            discount_open_flows(&mut tests);
            tests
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
    fn failed(error: &Error) -> Self {
        let has_answered =
            matches!(error, Error::NoPeer { .. } | Error::Denied { .. } | Error::Refused { .. });
        let connects = has_answered && !error.is_no_listener();
        Self { connects, problem: Some(dial_problem(error)), ..Self::default() }
    }

    fn unanswered(problem: &str) -> Self {
        Self { problem: Some(problem.into()), ..Self::default() }
    }

    fn answered(node: NodeId, round_trip: Duration, carries_long: Option<bool>) -> Self {
        Self {
            connects: true,
            node: Some(node),
            round_trip: Some(round_trip),
            carries_long,
            problem: (carries_long == Some(false)).then(|| NoPeer::ProbeLost.to_string().into()),
            ..Self::default()
        }
    }
}

impl EndpointInner {
    async fn test_route(self: &Arc<Self>, addr: &Addr, member: Option<NodeId>) -> RouteReport {
        let is_route = |node| self.peer(node).is_some_and(|peer| peer.routes().contains(addr));
        if member.is_some_and(|node| !is_route(node))
            && let Err(denied) = self.may_dial(addr)
        {
            return RouteReport::unanswered(&denied.to_string());
        }
        match self.own_conn(addr, member).await {
            OwnConn::Works(link, node) => self.test_beside(&link, addr, node).await,
            OwnConn::Fails(report) => report,
            OwnConn::Missing => self.test_by_trial(addr, member).await,
        }
    }

    /// Tests a route on which `link` works. A trial from a new socket shows its loss, and whether new flows pass.
    async fn test_beside(self: &Arc<Self>, link: &Link, addr: &Addr, node: NodeId) -> RouteReport {
        match self.run_short_trial(addr, node).await {
            Ok(trial) if trial.carries_long == Some(true) => self.complete(addr, trial).await,
            // A few lost packets look like a wrong MTU, and a trial may have sent no probe.
            Ok(_) => self.test_by_trial(addr, Some(node)).await,
            Err(error) => {
                debug!(%addr, ?error, "a test from a new socket has failed, and is repeated");
                let of_listener = self.test_conn(link, node).await;
                self.retry_new_socket(addr, node, of_listener).await
            }
        }
    }

    /// Repeats a failed trial from a new socket, once the listener's socket has had its test.
    ///
    /// A pause of the peer looks like a firewall for other ports, unless the peer has just shown that it is awake.
    async fn retry_new_socket(
        self: &Arc<Self>,
        addr: &Addr,
        node: NodeId,
        of_listener: RouteReport,
    ) -> RouteReport {
        let error = match self.run_short_trial(addr, node).await {
            Ok(trial) => {
                let carries_long = trial.carries_long.max(of_listener.carries_long);
                return self.complete(addr, Trial { carries_long, ..trial }).await;
            }
            Err(error) => error,
        };
        debug!(%addr, ?error, "a test from a new socket has failed again");
        if of_listener.round_trip.is_none() {
            of_listener
        } else if error.is_no_listener() || matches!(error, Error::Timeout { .. }) {
            RouteReport { only_own_socket: true, ..of_listener }
        } else if error.of_transport().is_some() {
            // The dial of a connectionless transport sends nothing, so its error says nothing about the route.
            let local =
                format!("this node cannot send from a new socket: {}", dial_problem(&error));
            RouteReport {
                problem: of_listener.problem.or_else(|| Some(local.into())),
                ..of_listener
            }
        } else {
            RouteReport::failed(&error)
        }
    }

    /// Runs a trial from a new socket with a node that has just answered. Behind a firewall for other ports, it takes
    /// all of its time.
    async fn run_short_trial(&self, addr: &Addr, node: NodeId) -> Result<Trial, Error> {
        let after = self.config.timeouts.dial / 2;
        self.run_trial(addr, Some(node), Source::NewSocket, Probes::first(), after).await
    }

    async fn test_by_trial(self: &Arc<Self>, addr: &Addr, member: Option<NodeId>) -> RouteReport {
        let after = self.config.timeouts.dial;
        let run = |source| self.run_trial(addr, member, source, Probes::first(), after);
        // A few lost packets or a pause of the peer look like a firewall or a wrong MTU.
        let trial = match run(Source::NewSocket).await {
            Err(Error::Timeout { .. }) => {
                debug!(%addr, "a test has timed out, and is repeated as the node would dial");
                match run(Source::Listener).await {
                    // The further probes that make a loss exact need new sockets.
                    Ok(trial) if self.own_socket_towards(addr).is_some() => {
                        let node = trial.node;
                        let of_listener = self.complete(addr, Trial { loss: None, ..trial }).await;
                        return self.retry_new_socket(addr, node, of_listener).await;
                    }
                    trial => trial,
                }
            }
            Ok(Trial { carries_long: Some(false), .. }) => {
                debug!(%addr, "a test has lost its large probes, and is repeated");
                run(Source::NewSocket).await
            }
            trial => trial,
        };
        match trial {
            Ok(trial) => self.complete(addr, trial).await,
            Err(error) => RouteReport::failed(&error),
        }
    }

    /// Measures what a trial has left open.
    async fn complete(self: &Arc<Self>, addr: &Addr, trial: Trial) -> RouteReport {
        let Trial { node, answer_time, round_trip, carries_long, mut loss } = trial;
        if carries_long.is_none()
            && let Some(link) = self.conn_of_transport(addr, node).await
        {
            debug!(%addr, "the peer echoes no probe in a handshake, so an open conn is probed");
            return self.test_conn(&link, node).await;
        }
        if let Some(known) = loss.as_mut().filter(|loss| loss.needs_more_probes()) {
            debug!(%addr, ?known, "further probes make the loss of a route more exact");
            let after = self.config.timeouts.dial;
            let run =
                |_| self.run_trial(addr, Some(node), Source::NewSocket, Probes::further(), after);
            let trials = all_in_order((0..FURTHER_TRIALS).map(run).collect()).await;
            let further = trials.into_iter().filter_map(|trial| trial.ok()?.loss);
            *known = further.fold(*known, |sum, loss| sum + loss);
        }
        RouteReport {
            loss: loss.map(Loss::share),
            ..RouteReport::answered(node, round_trip.unwrap_or(answer_time), carries_long)
        }
    }

    /// Tests the addresses of one transport, each with a head start, until one leads to the member. Returns that
    /// one, or else all of them in their order.
    async fn test_any(
        self: &Arc<Self>,
        addrs: &[Addr],
        member: NodeId,
    ) -> Vec<(Addr, RouteReport)> {
        let tests = addrs.iter().map(|addr| (addr, self.test_route(addr, Some(member))));
        let mut failed = Vec::new();
        let on_ended = |addr: &Addr, report: RouteReport, _: &_| {
            if report.node.is_some() {
                return Some(vec![(addr.clone(), report)]);
            }
            failed.push((addr.clone(), report));
            None
        };
        let found = Race::staggered(tests, || Some(ATTEMPT_DELAY), || false, on_ended).await;
        failed.sort_by_key(|(failed, _)| addrs.iter().position(|addr| addr == failed));
        found.unwrap_or(failed)
    }

    /// Runs a trial whose listener has to answer within `after`.
    async fn run_trial(
        &self,
        addr: &Addr,
        member: Option<NodeId>,
        source: Source,
        probes: Probes,
        after: Duration,
    ) -> Result<Trial, Error> {
        let transport = match member.map(|node| self.peer(node)) {
            Some(None) => self.transport_to_advertised(addr)?,
            peer => self.transport_to(peer.flatten().as_deref(), addr)?,
        };
        let deadline = Instant::now() + after;
        let mut target = Target::new(addr.clone());
        let dialling = async {
            target.from = self.own_socket_towards(addr).filter(|_| source == Source::Listener);
            if target.from.is_some() {
                open_conn(&transport, &target, None).await
            } else {
                open_new_flow(&transport, &target).await
            }
        };
        let dialled = timeout_at(deadline, dialling).await;
        let conn = dialled.map_err(|_| Error::Timeout { addr: addr.clone(), after })??;
        self.check_certificate(&conn.info)?;
        trial::run(HandshakeConn::new(self, conn), addr, member, probes, deadline).await
    }
}

/// Takes a route that passes only from the listener's socket for failed, if no new flow reaches its host at all.
///
/// Alone, such a route looks the same behind a firewall that admits only the nodes' ports, and behind one that
/// keeps only the open flows. A failure of another transport points to the second one.
fn discount_open_flows(tests: &mut [(Addr, RouteReport)]) {
    if tests.iter().any(|(_, report)| report.node.is_some() && !report.only_own_socket) {
        return;
    }
    let failed: Vec<_> =
        tests.iter().filter(|(_, report)| !report.connects).map(|(addr, _)| addr.clone()).collect();
    for (addr, report) in tests.iter_mut().filter(|(_, report)| report.only_own_socket) {
        if failed.iter().any(|other| other.scheme() != addr.scheme() && host(other) == host(addr)) {
            *report =
                RouteReport::unanswered("no answer to a new flow, but an open connection works");
        }
    }
}

/// Runs futures at once, and returns their outputs in their order.
async fn all_in_order<T>(futures: Vec<impl Future<Output = T> + Send>) -> Vec<T> {
    let mut race = Race::default();
    futures.into_iter().enumerate().for_each(|(index, future)| race.start(index, future));
    let mut ended = Vec::new();
    while !race.is_empty() {
        ended.extend(race.next_ended(None).await);
    }
    ended.sort_by_key(|(index, _)| *index);
    ended.into_iter().map(|(_, output)| output).collect()
}

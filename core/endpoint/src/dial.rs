//! Dials the addresses of a peer, several at once if the first ones are slow.

pub(crate) mod attempt;
pub(crate) mod budget;
mod channel;
pub(crate) mod connector;
mod name;

use std::{sync::Arc, time::Duration};

use rumormill_pool::{
    DialDenied, Retry,
    internal::{
        ATTEMPT_DELAY, CheckedTransport, FailedDial, Latency, LimitReached, Race, open_conn, repeat,
    },
};
use rumormill_primitives::task::BoxFuture;
use rumormill_transport_api::{Addr, End, Error as TransportError, Expect, Target, Transport};
use tokio::time::{Instant, timeout_at};

use crate::{
    error::{
        Error, NoPeer,
        dial::{dial_failure, dial_problem},
    },
    frame::Lane,
    handshake::{self, Established, conn::HandshakeConn, goal::Goal},
    peer::{
        Peer,
        conns::ConnRole,
        route::health::{DialPlan, Failure},
    },
    shared::inner::EndpointInner,
};

impl EndpointInner {
    /// Checks whether an advertised address may be dialled. An address whose transport is unusable
    /// here is allowed, since it is never dialled.
    pub(crate) fn may_dial(&self, addr: &Addr) -> Result<(), DialDenied> {
        let Ok(transport) = self.transport(addr) else { return Ok(()) };
        self.config.reach.check_unresolved(addr, &transport).map(drop)
    }

    /// Returns the transport that dials `addr` for `peer`. Without a peer, the program has chosen the address.
    pub(crate) fn transport_to(
        &self,
        peer: Option<&Peer>,
        addr: &Addr,
    ) -> Result<CheckedTransport<'_>, Error> {
        // An address that is no route may have been an advertised one when its dial was planned.
        if peer.is_none_or(|peer| peer.with_routes(|routes| routes.is_trusted(addr))) {
            self.transport(addr).map(CheckedTransport::trusted)
        } else {
            self.transport_to_advertised(addr)
        }
    }

    /// Returns the transport that dials an address which [`may_dial`](Self::may_dial) has allowed.
    pub(crate) fn transport_to_advertised(
        &self,
        addr: &Addr,
    ) -> Result<CheckedTransport<'_>, Error> {
        let inner = self.transport(addr)?;
        let policy = &self.config.reach;
        let name = policy.check_unresolved(addr, &inner).ok().flatten();
        Ok(CheckedTransport { inner, name: name.map(|name| (name, policy)) })
    }

    /// Opens a conn to `addr` and runs the handshake. The peer must be `expected` if that is given.
    ///
    /// This bypasses the peer's [dialer](crate::peer::dialer), so each caller says why it has to.
    pub(crate) fn connect<'a>(
        &'a self,
        addr: &'a Addr,
        expected: Option<&'a Arc<Peer>>,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<Established, Error>> {
        let plan = DialPlan::default();
        Box::pin(self.dial_and_authenticate(
            addr,
            expected,
            Lane::Urgent,
            plan,
            Goal::AnyRoute,
            deadline,
        ))
    }

    /// Returns when a dial that begins now times out.
    pub(crate) fn dial_deadline(&self) -> Instant {
        Instant::now() + self.dial_timeout()
    }

    fn dial_timeout(&self) -> Duration {
        self.config.timeouts.dial * self.shared.restraint().slowdown
    }

    /// Connects to whichever node is at `addr`, and retries within the timeout of one dial.
    pub(crate) fn connect_any<'a>(
        &'a self,
        addr: &'a Addr,
        retry: Retry,
    ) -> BoxFuture<'a, Result<Established, Error>> {
        let deadline = Instant::now() + self.config.timeouts.dial;
        let attempt = move || async move {
            let began = Instant::now();
            let dialled = self.connect(addr, None, deadline).await;
            if let Some(error) = dialled.as_ref().err().and_then(Error::of_transport) {
                self.local_faults.on_failed(FailedDial::new(addr, error, began), Instant::now());
            }
            if dialled.as_ref().is_err_and(|error| error.is(NoPeer::OwnNode)) {
                // That is only one of the addresses of a name.
                for other in self.look_up(addr).await.unwrap_or_default() {
                    if let Ok(established) = self.connect(&other, None, deadline).await {
                        return Ok(established);
                    }
                }
            }
            dialled
        };
        let delay = move |attempt, error: &Error| {
            // The addresses to join often include the node's own, and that is no failure.
            if !error.is(NoPeer::OwnNode) {
                self.count_failed_dial(addr, error);
            }
            if !error.is_retryable() || self.tasks.is_closed() {
                return None;
            }
            let delay = self.local_faults.redial_delay(addr, deadline, Instant::now());
            let delay =
                delay.or_else(|| retry.delay_before(deadline, attempt, &mut *self.rng()))?;
            tracing::debug!(%addr, ?delay, "a dial is retried");
            self.counters.links.retries.add(1);
            Some(delay)
        };
        Box::pin(repeat(attempt, delay))
    }

    async fn dial_and_authenticate(
        &self,
        addr: &Addr,
        expected: Option<&Arc<Peer>>,
        lane: Lane,
        plan: DialPlan,
        goal: Goal<'_>,
        deadline: Instant,
    ) -> Result<Established, Error> {
        let transport = self.transport_to(expected.map(Arc::as_ref), addr)?;
        let caps = transport.inner.caps();
        let mut target = Target::new(addr.clone());
        if let Some(peer) = expected.filter(|peer| caps.secure && peer.id.is_main()) {
            target.expect = Expect::Node(peer.node());
        }
        // Where a transport has no connections, the peer recognizes this node by its address alone. But
        // the successor of a peer may be dialling that address. It would give way to this dial, which is then given up.
        let is_replaced = || expected.is_some_and(|peer| peer.with_routes(|it| it.is_replaced()));
        if caps.end == End::None && !is_replaced() {
            target.from = self.listener_towards(addr);
        }
        let after = self.config.timeouts.dial;
        let timed_out = || Error::Timeout { addr: addr.clone(), after };
        let counters = self.counters.transports.counters(addr.scheme());
        let since = Instant::now();
        let busy = |LimitReached { limit }| Error::Busy { limit };
        let permit = self.conn_limiter.acquire(deadline).await.map_err(busy)?;
        let dialling = async {
            if let Some(conn) = self.tested_addrs.open_in_turn(&transport, &target).await {
                return Ok(conn);
            }
            match open_conn(&transport, &target, plan.fault).await {
                // The transport knows no node ids, or a proxy decrypts. The handshake then proves the node,
                // and frames are encrypted unless the conn has a proof of that very node.
                Err(TransportError::Unsupported { .. }) if target.expect != Expect::Any => {
                    tracing::debug!(%addr, "the transport cannot prove the node; the handshake will");
                    target.expect = Expect::Any;
                    open_conn(&transport, &target, plan.fault).await
                }
                dialled => dialled,
            }
        };
        let conn = timeout_at(deadline, dialling).await.map_err(|_| timed_out())??;
        self.check_certificate(&conn.info)?;
        let dialled = Instant::now();
        counters.record_latency(Latency::Dial, dialled - since);
        let mut conn = HandshakeConn::new(self, conn);
        conn.probe = plan.probe;
        conn.goal = goal;
        let mut established =
            handshake::initiate(conn, permit, addr, expected, lane, deadline).await?;
        established.has_small_packets = plan.has_small_packets();
        established.instead_of =
            expected.filter(|peer| !Arc::ptr_eq(peer, &established.peer)).cloned();
        counters.record_latency(Latency::Handshake, dialled.elapsed());
        self.counters.links.dialled.add(1);
        Ok(established)
    }

    /// Dials these addresses, and returns the first conn. Each gets a head start before the next.
    pub(crate) async fn dial_fastest(
        &self,
        addrs: &[Addr],
        peer: &Arc<Peer>,
        role: ConnRole,
        goal: Goal<'_>,
    ) -> Option<(Established, Addr)> {
        let began = Instant::now();
        // Traffic would move to another route, and need a further dial to return.
        let leaves_route = || addrs.len() > 1 && goal.is_obsolete();
        // After an outage, both sides dial, and each new stream would get all unacked frames again.
        // While the peer accepts no dial, this one goes on, so that its failure is noted.
        let is_late = || peer.has_accepted_since(began) && peer.has_new_stream(role, began);
        let is_harmful = || peer.is_dial_cancelled(role) || leaves_route() || is_late();
        // Conns of other peers are not evicted for more than one attempt.
        let head_start = || self.conn_limiter.has_room().then_some(ATTEMPT_DELAY);
        let attempts = addrs.iter().map(|addr| (addr, self.attempt(addr, peer, role, goal)));
        Race::staggered(attempts, head_start, is_harmful, |addr, dialled, race| {
            let failed = |error: &Error| self.dial_failed(peer, addr, error, began);
            let established = dialled.inspect_err(failed).ok()?;
            // The addresses that were dialled before and have not answered yet are worse.
            for (slow, after) in race.running().filter(|(_, after)| *after >= ATTEMPT_DELAY) {
                let after = Duration::from_millis(after.as_millis() as u64);
                let problem = format!("no answer within {after:?}, and {addr} was quicker").into();
                let rng = &mut *self.rng();
                peer.with_routes(|it| {
                    it.on_failure(slow, Failure::Race, problem, Instant::now(), rng)
                });
            }
            established.peer.with_routes(|routes| routes.on_success(addr, established.info.caps));
            Some((established, addr.clone()))
        })
        .await
    }

    /// Counts and logs a failed dial.
    pub(crate) fn count_failed_dial(&self, addr: &Addr, error: &Error) {
        self.counters.links.failed_dials.add(1);
        self.counters.transports.counters(addr.scheme()).count_failure(dial_failure(error));
        tracing::debug!(%addr, problem = %dial_problem(error), "a dial has failed");
    }

    fn dial_failed(&self, peer: &Peer, addr: &Addr, error: &Error, began: Instant) {
        self.count_failed_dial(addr, error);
        if let Some(error) = error.of_transport() {
            let expects_route = peer.expects_route();
            let dial = FailedDial { expects_route, ..FailedDial::new(addr, error, began) };
            if self.local_faults.on_failed(dial, Instant::now()) {
                return;
            }
        }
        // A reached limit of conns says nothing about the route.
        if matches!(error, Error::Busy { .. }) {
            return;
        }
        let had_worked = peer.with_routes(|routes| routes.works(addr));
        let heard = peer.links().iter().map(|link| link.health().0).max();
        let peers = self.peer_count();
        let rng = &mut *self.rng();
        peer.with_routes(|it| it.on_dial_failed(addr, error, heard, peers, Instant::now(), rng));
        let is_replaced = error.is_other_node() && peer.with_routes(|routes| routes.is_replaced());
        if peer.id.is_main() && (is_replaced || had_worked && error.is_no_listener()) {
            self.report_lost(peer);
        }
    }
}

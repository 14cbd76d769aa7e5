//! Keeps peers connected: dials those for which messages wait, searches for better routes, and gives
//! up if no route leads to a peer.

use std::{convert::Infallible, sync::Arc, time::Duration};

use rumormill_transport_api::Addr;
use tokio::{
    sync::mpsc,
    time::{Instant, timeout, timeout_at},
};
use tracing::Instrument;

use crate::{
    clock::wait,
    conn::run_connection,
    connect::local_faults::REDIAL_DELAY,
    error::TransferError,
    frame::Lane,
    handshake::{Established, goal::Goal},
    peer::{
        Peer,
        conns::ConnRole,
        outbox::QueuePositions,
        route::health::{RouteHealth, search_delay},
        unsent::GiveUp,
    },
    retry::RetryBudget,
    shared::{
        dial_requests::{DialReason, DialRequest},
        inner::{EndpointInner, Event},
    },
    stats::Dropped,
};

/// Starts a task for each requested dial, until the endpoint is closed and its conns have ended. Those that
/// were requested before the close still run, so that queued messages are sent.
pub(crate) async fn run_connector(
    endpoint: Arc<EndpointInner>,
    mut requests: mpsc::Receiver<DialRequest>,
) {
    while let Some(DialRequest { peer, role, reason }) = requests.recv().await {
        let span = peer.span();
        let dialling = handle_request(endpoint.clone(), peer, role, reason);
        endpoint.tasks.spawn_until_aborted(dialling.instrument(span));
    }
}

async fn handle_request(
    endpoint: Arc<EndpointInner>,
    peer: Arc<Peer>,
    role: ConnRole,
    reason: DialReason,
) {
    match reason {
        DialReason::NoConn => connect_peer(endpoint, peer, role).await,
        DialReason::BetterRoute => restore(endpoint, peer, role).await,
        DialReason::UntriedRoutes => try_routes(endpoint, peer, role).await,
        DialReason::NewKey => renew_key(endpoint, peer, role).await,
        DialReason::Doubt => dial_again(endpoint, peer, role, None).await,
        DialReason::Overdue(since) => dial_again(endpoint, peer, role, Some(since)).await,
        DialReason::Transfer => dial_for_transfers(endpoint, peer, role).await,
        DialReason::Watch => dial_watched(endpoint, peer, role).await,
    }
}

/// The outcome of dialling a peer.
enum DialOutcome {
    Connected(Box<Established>, Addr),
    /// Another conn carries the messages, or is dialled for them.
    Unneeded,
    Unreachable,
}

/// Dials the peer for `role` until there is a conn, and runs it. Ends if nothing is queued any
/// more, or no route leads to the peer.
async fn connect_peer(endpoint: Arc<EndpointInner>, peer: Arc<Peer>, role: ConnRole) {
    let dialled = tokio::select! {
        biased;
        dialled = dial_with_retries(&endpoint, &peer, role) => dialled,
        () = endpoint.last_dial_timed_out(&peer) => {
            endpoint.give_up(&peer, role, &peer.outbox.positions());
            None
        }
    };
    peer.with_conns(|conns| conns.end_dialling(role));
    match dialled {
        Some((established, addr)) => endpoint.run_dialled(*established, addr, role).await,
        // A message may have been queued after the last check, while this task still counted as
        // dialling; or another role has to be dialled.
        None => endpoint.shared.dials.dial_for_all(&peer),
    }
}

async fn dial_with_retries(
    endpoint: &Arc<EndpointInner>,
    peer: &Arc<Peer>,
    role: ConnRole,
) -> Option<(Box<Established>, Addr)> {
    let mut attempt = 0;
    if !peer.with_routes(|routes| routes.may_work(role.delivery())) {
        // Messages do not wait for a dial that will fail. A search goes on beside them.
        endpoint.try_substitute(peer, role, false);
    }
    if peer.has_failed() {
        endpoint.report_stuck(peer);
    }
    if peer.waits_for(role) {
        endpoint.wait_for_cool_down(peer).await;
    }
    endpoint.wait_for_redial(peer, role).await;
    let mut queued = peer.outbox.positions();
    let mut is_last_round = endpoint.tasks.is_closed();
    let mut awaits_route = false;
    while peer.waits_for(role) {
        let delay = awaits_route.then_some(REDIAL_DELAY);
        let Some(delay) = delay.or_else(|| endpoint.next_delay(peer, attempt)) else {
            // The last messages may have had no attempt yet, and another task would have another timeout.
            if endpoint.tasks.is_closed() && !is_last_round {
                is_last_round = true;
                attempt = 0;
                continue;
            }
            endpoint.give_up(peer, role, &queued);
            break;
        };
        wait(delay).await;
        queued = peer.outbox.positions();
        let other = role.substitute();
        if awaits_route && peer.with_routes(|routes| routes.has(other.delivery())) {
            // Its dials have failed on the same fault, and it may be the only one that a firewall lets pass.
            endpoint.shared.dials.request_dial(peer, other, DialReason::Doubt);
        }
        match endpoint.dial_beside_open_conns(peer, role).await {
            DialOutcome::Connected(established, addr) => return Some((established, addr)),
            DialOutcome::Unneeded => break,
            DialOutcome::Unreachable => {
                endpoint.reroute(peer, role);
                awaits_route = endpoint.awaits_route(peer);
                if !awaits_route {
                    attempt += 1;
                }
            }
        }
    }
    None
}

/// Looks for a better route for `role` than the current one, as long as there may be one.
async fn restore(endpoint: Arc<EndpointInner>, peer: Arc<Peer>, role: ConnRole) {
    // A close must not wait for this.
    let found = tokio::select! {
        biased;
        () = endpoint.tasks.closed() => None,
        found = endpoint.dial_better_route(&peer, role) => found,
    };
    peer.with_conns(|conns| conns.end_restoring(role));
    if let Some((established, addr)) = found {
        peer.with_health(&addr, RouteHealth::on_restored);
        endpoint.run_dialled(*established, addr, role).await;
    }
}

/// Dials a peer that has dialled this node, to find out whether that works. If it does, the new conn
/// replaces the other, which need not be kept alive any more.
async fn try_routes(endpoint: Arc<EndpointInner>, peer: Arc<Peer>, role: ConnRole) {
    let addrs = peer.with_routes(|routes| routes.untried(role.delivery()));
    let found = tokio::select! {
        biased;
        () = endpoint.tasks.closed() => None,
        found = endpoint.dial_in_turn(&addrs, &peer, role, Goal::AnyRoute) => found,
    };
    peer.with_conns(|conns| conns.end_restoring(role));
    if let Some((established, addr)) = found {
        endpoint.run_dialled(established, addr, role).await;
    }
}

/// Dials the route of the current conn again. The new conn replaces it, and has a new session key.
async fn renew_key(endpoint: Arc<EndpointInner>, peer: Arc<Peer>, role: ConnRole) {
    let link = peer.with_conns(|conns| conns.link(role).cloned());
    let Some(route) = link.as_ref().and_then(|link| link.route()) else { return };
    replace_conn(&endpoint, &peer, role, std::slice::from_ref(route), Goal::AnyRoute).await;
}

/// Dials a peer whose conns are in doubt. The route of the current conn comes last: a new conn helps
/// there if a NAT has forgotten the old one, but not if the route is blocked.
async fn dial_again(
    endpoint: Arc<EndpointInner>,
    peer: Arc<Peer>,
    role: ConnRole,
    overdue_at: Option<Instant>,
) {
    let has_route = peer.with_routes(|routes| routes.has(role.delivery()));
    let role = if has_route { role } else { role.substitute() };
    let link = peer.with_conns(|conns| conns.link(role).cloned());
    let current = link.as_ref().and_then(|link| link.route());
    let mut addrs = peer.with_routes(|routes| routes.to_try(role.delivery(), Instant::now()));
    // The peer may have dialled the current conn, and must not be drawn back to a route that keeps stalling.
    let has_stalled = |addr: &Addr| peer.with_health(addr, |it| it.has_stalled(Instant::now()));
    addrs.sort_by_cached_key(|addr| (Some(addr) == current, has_stalled(addr)));
    let goal = match link.as_deref().zip(overdue_at) {
        Some((of, since)) => Goal::Replacement { of, since },
        None => Goal::AnyRoute,
    };
    replace_conn(&endpoint, &peer, role, &addrs, goal).await;
}

/// Dials the stream that is kept to a watched peer.
async fn dial_watched(endpoint: Arc<EndpointInner>, peer: Arc<Peer>, role: ConnRole) {
    let addrs = peer.with_routes(|routes| routes.to_search(role.delivery(), Instant::now()));
    let dialled = tokio::select! {
        biased;
        () = endpoint.tasks.closed() => None,
        dialled = endpoint.dial_in_turn(&addrs, &peer, role, Goal::AnyRoute) => dialled,
    };
    peer.end_watch_dial();
    if let Some((established, addr)) = dialled {
        endpoint.run_dialled(established, addr, role).await;
    }
}

/// Dials a stream for the transfers that wait while datagrams carry their lane. They fail without one.
async fn dial_for_transfers(endpoint: Arc<EndpointInner>, peer: Arc<Peer>, role: ConnRole) {
    let dialling = async {
        endpoint.wait_for_cool_down(&peer).await;
        let addrs = peer.with_routes(|routes| routes.to_try(role.delivery(), Instant::now()));
        endpoint.dial_in_turn(&addrs, &peer, role, Goal::AnyRoute).await
    };
    let dialled = tokio::select! {
        biased;
        () = endpoint.tasks.closed() => None,
        dialled = dialling => dialled,
    };
    let carrier = peer.with_conns(|conns| conns.role_for(role.lane()));
    if dialled.is_none() && carrier == Some(ConnRole::Packets) {
        if endpoint.awaits_route(&peer) {
            // The transfers request another dial when this one has ended.
            wait(REDIAL_DELAY).await;
        } else {
            peer.transfers.fail(|| TransferError::NoStream);
        }
    }
    peer.with_conns(|conns| conns.end_dialling(role));
    match dialled {
        Some((established, addr)) => endpoint.run_dialled(established, addr, role).await,
        None => endpoint.shared.dials.dial_for_all(&peer),
    }
}

/// Dials these addresses once. A new conn replaces the one of `role`.
async fn replace_conn(
    endpoint: &Arc<EndpointInner>,
    peer: &Arc<Peer>,
    role: ConnRole,
    addrs: &[Addr],
    goal: Goal<'_>,
) {
    let dialled = tokio::select! {
        biased;
        () = endpoint.tasks.closed() => None,
        dialled = endpoint.dial_in_turn(addrs, peer, role, goal) => dialled,
    };
    if let Some((established, addr)) = dialled {
        endpoint.run_dialled(established, addr, role).await;
    }
}

impl EndpointInner {
    /// Like [`dial_routes`](Self::dial_routes). If that takes longer than usual, open conns of other
    /// roles carry the messages meanwhile; if there are none, the peer is reported as stuck.
    async fn dial_beside_open_conns(
        self: &Arc<Self>,
        peer: &Arc<Peer>,
        role: ConnRole,
    ) -> DialOutcome {
        let outcome = tokio::select! {
            biased;
            outcome = self.dial_routes(peer, role) => outcome,
            never = self.bridge_slow_dial(peer, role) => match never {},
        };
        if matches!(outcome, DialOutcome::Unreachable) {
            self.report_stuck(peer);
        }
        outcome
    }

    async fn bridge_slow_dial(self: &Arc<Self>, peer: &Arc<Peer>, role: ConnRole) -> Infallible {
        let since = Instant::now();
        let round_trips = *self.handshake_round_trip.lock() * UNREPORTED_ROUND_TRIPS;
        let unreported = round_trips.max(MIN_UNREPORTED * self.shared.slowdown_for(peer));
        loop {
            // This is checked again whenever a substitute has ended, since the dial may hang for long after that.
            let connected = timeout_at(since + unreported, peer.until(Peer::is_connected)).await;
            // A handshake that is slow would be no quicker through a relay.
            if connected.is_err() && !peer.has_accepted_since(since) {
                self.report_stuck(peer);
            }
            // Many dials hang when a zone is lost, and none of them should wake the node.
            peer.until(Peer::is_connected).await;
            if since.elapsed()
                >= peer.dial_head_start(role.delivery()) * self.shared.slowdown_for(peer)
            {
                self.try_substitute(peer, role, false);
                peer.until(|peer| !peer.with_conns(|conns| conns.carries(role.lane()))).await;
            }
            wait(DIAL_CHECK_INTERVAL).await;
        }
    }

    /// Dials the routes that suit `role`. If none leads to the peer, and there may be another kind
    /// of conn, that one becomes the substitute.
    async fn dial_routes(self: &Arc<Self>, peer: &Arc<Peer>, role: ConnRole) -> DialOutcome {
        let mut _turn = None;
        if let Some(addr) = peer.address() {
            // Each attempt queues again, so dead addresses delay a living one, but never keep it out.
            _turn = self.address_dials.acquire().await.ok();
            self.update_routes(peer, addr).await;
        }
        let now = Instant::now();
        let own = role.delivery();
        let other = role.substitute().delivery();
        let (up, has_better) = peer.with_routes(|routes| {
            let is_there = routes.has(other) && !routes.has(own);
            (routes.up(own, now), is_there || !routes.up(other, now).is_empty())
        });
        if up.is_empty() && self.try_substitute(peer, role, has_better) {
            return DialOutcome::Unneeded;
        }
        let routes =
            if up.is_empty() { peer.with_routes(|routes| routes.to_try(own, now)) } else { up };
        if let Some((established, addr)) =
            self.dial_in_turn(&routes, peer, role, Goal::AnyRoute).await
        {
            return DialOutcome::Connected(Box::new(established), addr);
        }
        if peer.has_new_stream(role, now) {
            return DialOutcome::Unneeded;
        }
        // A route that was down may be up again, which only a dial can tell.
        let has_other = peer.with_routes(|routes| routes.has(other));
        if self.try_substitute(peer, role, has_other) {
            DialOutcome::Unneeded
        } else {
            DialOutcome::Unreachable
        }
    }

    /// Dials the routes that are better than the current one, until one leads to the peer or there
    /// are none.
    async fn dial_better_route(
        &self,
        peer: &Arc<Peer>,
        role: ConnRole,
    ) -> Option<(Box<Established>, Addr)> {
        let mut attempt = 0;
        loop {
            attempt += 1;
            let has_worked = peer.with_routes(|routes| routes.has_worked(role.delivery()));
            let delay = search_delay(attempt, has_worked, &mut *self.rng());
            // New addresses are tried soon.
            if timeout(delay, peer.routes_changed()).await.is_ok() {
                attempt = 0;
                continue;
            }
            let mut better = peer.better_routes(role);
            if better.is_empty() {
                break;
            }
            let has_conn = peer.has_direct_conn(role);
            let now = Instant::now();
            better.retain(|addr| {
                // Any stream that delivers is better than none.
                !peer.with_health(addr, |it| it.is_avoided(now) && (has_conn || it.is_unfit()))
            });
            if better.is_empty() {
                continue;
            }
            // A better route is not worth evicting the conn of another peer.
            if !self.conn_limiter.has_room() || peer.with_conns(|conns| conns.is_dialling(role)) {
                continue;
            }
            // All together get the time of one dial.
            let goal = Goal::BetterRoute { until: Instant::now() + self.config.timeouts.dial };
            if let Some((established, addr)) = self.dial_in_turn(&better, peer, role, goal).await {
                return Some((Box::new(established), addr));
            }
        }
        None
    }

    /// Lets another role be the substitute for `role`, if it has a conn or may be dialled.
    fn try_substitute(
        self: &Arc<Self>,
        peer: &Arc<Peer>,
        role: ConnRole,
        may_be_dialled: bool,
    ) -> bool {
        let other = role.substitute();
        let mut is_new = false;
        let can = peer.with_conns(|conns| {
            is_new = !conns.is_substituted(role);
            let may_come = may_be_dialled && !conns.is_substituted(other);
            if !may_come && conns.links().next().is_none() {
                return false;
            }
            conns.set_substituted(role);
            // Without that role, there is still a conn of the third one.
            if !may_come && !conns.carries(role.lane()) {
                conns.set_substituted(other);
            }
            true
        });
        if can {
            if is_new {
                tracing::debug!(?role, "other conns carry the messages for now");
            }
            self.shared.dials.restore_if_worse(peer, role);
            self.shared.dials.restore_if_worse(peer, other);
        }
        can
    }

    /// Runs a conn that was dialled for `role`.
    pub(crate) async fn run_dialled(
        self: &Arc<Self>,
        mut established: Established,
        addr: Addr,
        role: ConnRole,
    ) {
        let peer = established.peer.clone();
        let link = established.link(Some(addr));
        link.set_small_packets(established.has_small_packets);
        // A transport may have conns of both kinds.
        if ConnRole::of_conn(established.info.caps.delivery, role.handshake_lane()) != role {
            peer.with_conns(|conns| conns.set_substituted(role));
        }
        let mut address = established.instead_of.as_ref().unwrap_or(&peer).address();
        if let Some(dialled) = established.instead_of.take() {
            self.hand_over(&dialled, &established, &link);
        } else if role == ConnRole::Bulk {
            // This conn was dialled for messages to the id.
            address = None;
        } else if let Some(address) = &address {
            self.address_table.write().set_link(address, &peer, &link);
        }
        tokio::select! {
            biased;
            () = run_connection(self, &link, role.handshake_lane(), established) => (),
            never = self.follow_name(address, &peer, &link) => match never {},
        }
    }

    /// Waits until the endpoint is closed, and all attempts together have then had the time of one dial.
    async fn last_dial_timed_out(&self, peer: &Peer) {
        self.tasks.closed().await;
        if peer.address().is_some() {
            // A living address must not spend that time in the queue behind dead ones.
            drop(self.address_dials.acquire().await);
        }
        let since = Instant::now();
        wait(self.dial_timeout()).await;
        // A peer that replies has not departed, and its dial may take twice as long.
        if peer.was_dial_extended_since(since) {
            wait(self.dial_timeout()).await;
        }
    }

    /// Waits until the cool-down of the peer is over.
    async fn wait_for_cool_down(&self, peer: &Peer) {
        let delay = peer.cool_down(&self.config.retry, &mut *self.rng());
        wait(delay).await;
    }

    /// Gives a peer that cannot be dialled the time of a dial to return, after its conn has lost its key.
    /// Without a key no close is sent, so over datagrams the peer learns of it only when it retransmits.
    async fn wait_for_redial(&self, peer: &Peer, role: ConnRole) {
        let Some(lost_at) = peer.key_lost_at() else { return };
        while lost_at.elapsed() < self.config.timeouts.dial
            && peer.routes().is_empty()
            && peer.waits_for(role)
            && !self.tasks.is_closed()
        {
            wait(DIAL_CHECK_INTERVAL).await;
        }
    }

    /// Whether the messages for a peer wait for the end of a fault of this host, which uses up no attempts.
    fn awaits_route(&self, peer: &Peer) -> bool {
        let awaits_route =
            !self.tasks.is_closed() && peer.has_program_work() && self.has_passing_fault(peer);
        if awaits_route {
            tracing::debug!("this host cannot send now, so the messages wait for another dial");
        }
        awaits_route
    }

    fn has_passing_fault(&self, peer: &Peer) -> bool {
        peer.routes().iter().any(|addr| self.local_faults.is_passing(addr, Instant::now()))
    }

    /// Returns the delay before this attempt, or `None` if there must be no further one.
    fn next_delay(&self, peer: &Peer, attempt: u32) -> Option<Duration> {
        let delay = self.config.retry.delay(attempt, &mut *self.rng())?;
        // A peer without addresses is not dialled. It must not use up the retry budget of the
        // others.
        if peer.routes().is_empty() {
            return Some(delay);
        }
        let is_channel = !peer.id.is_main();
        // A node that has refused this one would do so again.
        if is_channel && attempt > 0 && peer.with_routes(|routes| routes.is_refused()) {
            return None;
        }
        // Many members can fail at once, so their dials share a budget. But one reset of all conns uses that up,
        // and must not cost the program its messages.
        let has_own_budget = is_channel || peer.transfers.is_active() || peer.has_bulk_work();
        if attempt == 0 {
            if has_own_budget { &peer.retry_budget } else { &self.dial_retries }.lock().earn();
            return Some(delay);
        }
        let is_paid = has_own_budget && peer.retry_budget.lock().spend();
        if !is_paid && (is_channel || !self.spend_shared_retry()) {
            return None;
        }
        self.counters.links.retries.add(1);
        Some(delay)
    }

    fn spend_shared_retry(&self) -> bool {
        let mut budget = self.dial_retries.lock();
        // Conns that work need no dials, so a healthy cluster would never earn its retries back.
        let last = self.dial_failed_at.lock().replace(Instant::now());
        if last.is_some_and(|last| last.elapsed() >= RETRY_REFILL_TIMEOUT) {
            *budget = RetryBudget::default();
        }
        budget.spend()
    }

    /// Drops the messages that were queued when the last attempt began. Later ones had no attempt
    /// yet.
    fn give_up(&self, peer: &Peer, role: ConnRole, until: &QueuePositions) {
        if let Some(addr) = peer.address() {
            self.report_unreachable(peer, addr);
        } else if let Some(node) = peer.id.node().filter(|_| !peer.has_failed())
            && !self.has_passing_fault(peer)
        {
            let failures = peer.status().failures;
            tracing::info!(%node, ?failures, "no route leads to the peer");
        }
        peer.count_failure();
        let lanes: Vec<Lane> = peer.with_conns(|conns| {
            let lanes = conns.waiting_for(role).collect();
            conns.clear_substituted();
            lanes
        });
        if lanes.contains(&Lane::Bulk) {
            peer.transfers.fail(|| TransferError::Unreachable);
        }
        for lane in lanes {
            let mut waiting = Vec::new();
            peer.outbox.take_until(lane, until, &mut waiting);
            peer.drop_all(&waiting, Dropped::Unreachable);
            peer.give_up_retransmits(lane, GiveUp::Unreachable);
        }
        // One address says nothing about a node that has other routes.
        let is_carrier =
            |node| self.carrier(node, role.delivery()).is_some_and(|used| used.id == peer.id);
        if let Some(node) = peer.id.node().filter(|node| peer.id.is_main() || is_carrier(*node)) {
            self.emit_event(Event::Unreachable(node));
        }
    }
}

/// After this time without a failed dial, the shared budget of retries is full again.
const RETRY_REFILL_TIMEOUT: Duration = Duration::from_secs(60);
/// How often to check whether another conn can carry the messages that wait for a dial.
const DIAL_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How long a dial may take before the peer is reported as stuck: this time, and so many times what
/// replies in other handshakes have lately taken.
const MIN_UNREPORTED: Duration = Duration::from_millis(500);
const UNREPORTED_ROUND_TRIPS: u32 = 3;

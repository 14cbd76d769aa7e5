//! Connects a peer with its [dialer](super::dialer): which role needs a conn, and which addresses a job dials.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use rumormill_transport_api::{Addr, Delivery};
use tokio::{sync::futures::Notified, time::Instant};

use super::{
    Peer, PeerState,
    conns::{ConnRole, PeerConns},
    dialer::{DialEvent, DialReason, Dialer, JobId},
    route::Routes,
};
use crate::{
    frame::Lane,
    link::{Link, Scope},
};

impl Peer {
    pub(crate) fn request_job(&self, role: ConnRole, reason: DialReason) -> Option<JobId> {
        let PeerState { dialer, routes, .. } = &mut *self.lock();
        // Any new conn ends a doubt, even one of the other kind.
        let needs_other = reason.is_doubt() && !routes.has(role.delivery());
        let id = JobId { role: if needs_other { role.substitute() } else { role }, reason };
        dialer.request(id, Instant::now()).then_some(id)
    }

    pub(crate) fn with_dialer<R>(
        &self,
        f: impl FnOnce(&mut Dialer, &Routes, &PeerConns) -> R,
    ) -> R {
        let PeerState { dialer, routes, conns, .. } = &mut *self.lock();
        f(dialer, routes, conns)
    }

    pub(crate) fn on_dial_event(&self, event: DialEvent) {
        self.lock().dialer.handle(event, Instant::now());
    }

    pub(crate) fn reset_failures(&self) {
        self.on_dial_event(DialEvent::Reached);
        self.has_logged_loss.store(false, Relaxed);
    }

    /// Whether messages wait for a dial of `role`.
    pub(crate) fn awaits_dial(&self, role: ConnRole) -> bool {
        self.lock().dialer.is_awaited(role)
    }

    /// Whether the dial of `role` has to give way to another reason.
    pub(crate) fn is_dial_cancelled(&self, role: ConnRole) -> bool {
        self.lock().dialer.is_cancelled(role)
    }

    pub(crate) fn wake_jobs(&self) {
        self.changed.notify_waiters();
    }

    /// Waits until its conns, routes or dials change after this call, or a doubt about it ends. Cancel-safe.
    pub(crate) fn changed(&self) -> Notified<'_> {
        self.changed.notified()
    }

    /// Returns the role to dial for `lane`, if a conn is needed.
    pub(crate) fn role_to_dial(&self, lane: Lane) -> Option<ConnRole> {
        if !self.id.is_main() {
            // It has one transport, so no dial has to find out which kind of conn it gets.
            self.substitute_unroutable();
        }
        self.lock().conns.role_to_dial(lane)
    }

    /// Whether anything is queued that a conn of `role` is dialled for.
    pub(crate) fn waits_for(&self, role: ConnRole) -> bool {
        let waiting: Vec<Lane> = self.lock().conns.waiting_for(role).collect();
        waiting.into_iter().any(|lane| self.has_work(lane))
    }

    /// Returns how long messages wait for a dial while other conns are open: a few round trips, and
    /// longer if a route with this delivery is known to work.
    pub(crate) fn dial_head_start(&self, delivery: Delivery) -> Duration {
        let is_working = self.lock().routes.is_working(delivery);
        let round_trip = self.links().iter().filter_map(|link| link.health().1).min();
        let head_start = (round_trip.unwrap_or_default() * 4).clamp(MIN_HEAD_START, MAX_HEAD_START);
        if is_working { 4 * head_start } else { head_start }
    }

    /// Returns the addresses for a dial of this job, the best first. `link` is the conn that it would replace.
    pub(crate) fn addrs_to_dial(&self, job: JobId, link: Option<&Link>) -> Vec<Addr> {
        let now = Instant::now();
        let delivery = job.role.delivery();
        let current = link.and_then(Link::route);
        match job.reason {
            DialReason::NoConn | DialReason::Transfer => {
                self.with_routes(|it| it.to_try(delivery, now))
            }
            DialReason::BetterRoute => {
                let has_conn = self.has_direct_conn(job.role);
                let mut better = self.better_routes(job.role);
                // Any stream that delivers is better than none.
                better.retain(|addr| {
                    !self.with_health(addr, |it| it.is_avoided(now) && (has_conn || it.is_unfit()))
                });
                better
            }
            // If that works, the peer's own conn need not be kept alive any more.
            DialReason::UntriedRoutes => self.with_routes(|it| it.untried(delivery)),
            DialReason::NewKey => Vec::from_iter(current.cloned()),
            DialReason::Watch => self.with_routes(|it| it.to_search(delivery, now)),
            DialReason::Doubt | DialReason::Overdue(_) => self.with_routes(|routes| {
                let mut addrs = routes.to_try(delivery, now);
                // A new conn on the current route helps if a NAT has forgotten the old one, but not if the route is
                // blocked. And the peer may have dialled the old one, and must not be drawn back to a route that
                // keeps stalling.
                addrs.sort_by_cached_key(|addr| {
                    (Some(addr) == current, routes.health(addr).has_stalled(now))
                });
                addrs
            }),
        }
    }

    /// Returns the routes that are better for `role` than the one of its conn; none if no conn
    /// carries its lane.
    pub(crate) fn better_routes(&self, role: ConnRole) -> Vec<Addr> {
        let answers_probes = self.answers_probes();
        let state = self.lock();
        if state.is_forgotten || !self.id.is_main() || !state.conns.carries(role.lane()) {
            return Vec::new();
        }
        let routes = &state.routes;
        let delivery = role.delivery();
        match state.conns.link(role).map(|link| (link.route(), link.scope())) {
            // Any direct route is better than a relayed conn, whichever side has dialled that.
            None | Some((_, Scope::Relayed)) => routes.better_than(None, delivery),
            Some((Some(route), _)) => {
                let mut better = routes.better_than(Some(route), delivery);
                // Its own path may carry full packets again.
                if answers_probes && state.conns.link(role).is_some_and(|it| it.has_small_packets())
                {
                    better.push(route.clone());
                }
                better
            }
            // The peer has chosen the route, in its own order of preference. If each side insisted
            // on its order, they would replace each other's conns for ever; only routes within the
            // machine come first for both.
            Some((None, Scope::Network)) => routes.local(delivery),
            Some((None, Scope::Machine)) => Vec::new(),
        }
    }
}

/// The range of [`dial_head_start`](Peer::dial_head_start) if no route is known to work.
const MIN_HEAD_START: Duration = Duration::from_millis(100);
const MAX_HEAD_START: Duration = Duration::from_millis(250);

//! Runs the jobs of the [dialers](crate::peer::dialer): it waits, dials and gives up as they say.

use std::{pin::pin, sync::Arc, time::Duration};

use rumormill_transport_api::Addr;
use tokio::{
    sync::mpsc,
    time::{Instant, sleep_until},
};
use tracing::Instrument;

use crate::{
    conn::run_connection,
    error::TransferError,
    frame::Lane,
    handshake::{Established, goal::Goal},
    peer::{
        Peer,
        conns::ConnRole,
        dialer::{Action, DialEvent, DialReason, Facts, Input, JobId},
        outbox::QueuePositions,
        route::health::RouteHealth,
        unsent::GiveUp,
    },
    shared::inner::{EndpointInner, Event},
    stats::Dropped,
};

/// Starts a task for each new job, until the endpoint is closed and its conns have ended. Those that
/// were requested before the close still run, so that queued messages are sent.
pub(crate) async fn run_connector(endpoint: Arc<EndpointInner>, mut signals: mpsc::Receiver<()>) {
    while signals.recv().await.is_some() {
        for (peer, job) in endpoint.shared.dials.take_new_jobs() {
            let span = peer.span();
            let task = run_job(endpoint.clone(), peer, job);
            endpoint.tasks.spawn_until_aborted(task.instrument(span));
        }
    }
}

/// Drives a job to its end, and then runs the conn that it has opened.
async fn run_job(endpoint: Arc<EndpointInner>, peer: Arc<Peer>, job: JobId) {
    let dialled = endpoint.drive(&peer, job).await;
    if job.reason.is_for_messages() {
        // Messages that are too long for a substitute have waited for this job.
        peer.with_conns(|conns| conns.wake_all());
    }
    let Some((established, addr)) = dialled else {
        peer.wake_jobs();
        // A message may have been queued after the last poll, while this job still covered it; or another role has
        // to be dialled.
        if job.reason.is_for_messages() {
            endpoint.shared.dials.dial_for_all(&peer);
        }
        return;
    };
    if job.reason == DialReason::BetterRoute {
        peer.with_health(&addr, RouteHealth::on_restored);
    }
    // The conn offers itself in its first poll. A job that has joined this dial would dial again if it ended sooner.
    let conn = endpoint.run_dialled(*established, addr, job.role);
    tokio::join!(biased; conn, async { peer.wake_jobs() });
}

impl EndpointInner {
    async fn drive(&self, peer: &Arc<Peer>, job: JobId) -> Option<(Box<Established>, Addr)> {
        let role = job.role;
        let dials = &self.shared.dials;
        let mut attempted = peer.outbox.positions();
        let mut dial = None;
        let mut last_turn = pin!((job.reason == DialReason::NoConn).then(|| self.last_turn(peer)));
        loop {
            // A change from here on is not missed.
            let changed = peer.changed();
            match self.poll_job(peer, job) {
                Action::Dial => {
                    attempted = peer.outbox.positions();
                    dial = Some(Box::pin(self.dial_job(peer, job)));
                }
                Action::Cancel => peer.wake_jobs(),
                Action::Substitute { may_be_dialled } => {
                    if peer.with_conns(|conns| conns.substitute(role, may_be_dialled)) {
                        dials.restore_if_worse(peer, role);
                        dials.restore_if_worse(peer, role.substitute());
                    }
                }
                Action::DialSubstitute => {
                    dials.request_dial(peer, role.substitute(), DialReason::Doubt)
                }
                Action::ReportStuck => self.report_stuck(peer),
                Action::Reroute => {
                    self.report_stuck(peer);
                    self.reroute(peer, role);
                }
                Action::CountRetry => self.counters.links.retries.add(1),
                Action::GiveUp { drops_all, is_news } => {
                    let until = if drops_all { &peer.outbox.positions() } else { &attempted };
                    self.give_up(peer, role, until, is_news);
                }
                Action::FailTransfers => peer.transfers.fail(|| TransferError::NoStream),
                Action::End => return None,
                // Cancel-safe: the dial and the wait for the last turn outlive this.
                Action::Wait(deadline) => tokio::select! {
                    biased;
                    () = self.tasks.closed(), if job.reason != DialReason::NoConn => (),
                    Some(dialled) = if_some(dial.as_mut()) => {
                        if let Some((established, addr)) = dialled {
                            peer.on_dial_event(DialEvent::Connected(job));
                            return Some((Box::new(established), addr));
                        }
                        dial = None;
                        peer.on_dial_event(DialEvent::Failed(job));
                        peer.wake_jobs();
                    }
                    () = changed => (),
                    Some(()) = if_some(deadline.map(sleep_until)) => (),
                    Some(()) = if_some(last_turn.as_mut().as_pin_mut()) => {
                        last_turn.set(None);
                        peer.on_dial_event(DialEvent::Closing(job));
                    }
                },
            }
        }
    }

    fn poll_job(&self, peer: &Peer, job: JobId) -> Action {
        let facts = &self.facts(peer, job.role);
        let now = Instant::now();
        let rng = &mut self.rng();
        let shared_retries = &mut self.dial_retries.lock();
        peer.with_dialer(|dialer, routes, conns| {
            dialer.poll(job, &mut Input { facts, routes, conns, now, rng, shared_retries })
        })
    }

    fn facts(&self, peer: &Peer, role: ConnRole) -> Facts {
        let slowdown = self.shared.slowdown_for(peer);
        let round_trips = *self.handshake_round_trip.lock() * UNREPORTED_ROUND_TRIPS;
        let is_passing = |addr| self.local_faults.is_passing(addr, Instant::now());
        Facts {
            is_closed: self.tasks.is_closed(),
            is_channel: !peer.id.is_main(),
            has_room: self.conn_limiter.has_room(),
            has_waiting: peer.waits_for(role),
            has_bulk_work: peer.transfers.is_active() || peer.has_bulk_work(),
            has_program_work: peer.has_program_work(),
            stream_since: peer.working_stream_since(role),
            has_passing_fault: peer.routes().iter().any(is_passing),
            has_better_route: !peer.better_routes(role).is_empty(),
            retry: self.config.retry,
            dial_timeout: self.config.timeouts.dial,
            slowdown: self.shared.restraint().slowdown,
            head_start: peer.dial_head_start(role.delivery()) * slowdown,
            unreported: round_trips.max(MIN_UNREPORTED * slowdown),
        }
    }

    /// Dials the addresses that suit the reason of a job. A new conn replaces the one of its role.
    async fn dial_job(&self, peer: &Arc<Peer>, job: JobId) -> Option<(Established, Addr)> {
        let mut _turn = None;
        if let Some(addr) = peer.address().filter(|_| job.reason == DialReason::NoConn) {
            // Each attempt queues again, so dead addresses delay a living one, but never keep it out.
            _turn = self.address_dials.acquire().await.ok();
            self.update_routes(peer, addr).await;
        }
        let link = peer.with_conns(|conns| conns.link(job.role).cloned());
        let addrs = peer.addrs_to_dial(job, link.as_deref());
        if addrs.is_empty() {
            return None;
        }
        // No job waits longer for its turn, and all better routes together get no more time.
        let until = Instant::now() + self.config.timeouts.dial;
        let goal = match (job.reason, &link) {
            (DialReason::Overdue(since), Some(of)) => Goal::Replacement { of, since },
            (DialReason::BetterRoute, _) => Goal::BetterRoute { until },
            _ => Goal::AnyRoute,
        };
        let _doubtful_turn = self.take_turn(peer, job.role, until).await.ok()?;
        self.dial_fastest(&addrs, peer, job.role, goal).await
    }

    /// Waits until the endpoint is closed, and a channel has had a turn since.
    async fn last_turn(&self, peer: &Peer) {
        self.tasks.closed().await;
        if peer.address().is_some() {
            // A living address must not spend its last time in the queue behind dead ones.
            drop(self.address_dials.acquire().await);
        }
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

    /// Drops the messages up to `until`. Later ones had no attempt yet.
    fn give_up(&self, peer: &Peer, role: ConnRole, until: &QueuePositions, is_news: bool) {
        if let Some(addr) = peer.address() {
            self.report_unreachable(peer, addr, is_news);
        } else if let Some(node) = peer.id.node().filter(|_| is_news) {
            let failures = peer.status().failures;
            tracing::info!(%node, ?failures, "no route leads to the peer");
        }
        peer.mark_used();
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

async fn if_some<F: Future>(future: Option<F>) -> Option<F::Output> {
    Some(future?.await)
}

/// How long a dial may take before the peer is reported as stuck: this time, and so many times what
/// replies in other handshakes have lately taken.
const MIN_UNREPORTED: Duration = Duration::from_millis(500);
const UNREPORTED_ROUND_TRIPS: u32 = 3;

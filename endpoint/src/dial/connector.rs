//! Runs the jobs of the [dialers](crate::peer::dialer): it waits, dials and gives up as they say.

use std::{pin::pin, sync::Arc};

use rumormill_transport_api::{Addr, task::BoxFuture};
use tokio::{
    sync::{SemaphorePermit, mpsc},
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
        dialer::{Action, DialReason, Event as DialEvent, Input, JobId, Wake},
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
            endpoint
                .tasks
                .spawn_until_aborted(run_job(endpoint.clone(), peer, job).instrument(span));
        }
    }
}

/// Drives a job to its end, and then runs the conn that it has opened.
async fn run_job(endpoint: Arc<EndpointInner>, peer: Arc<Peer>, job: JobId) {
    let dialled = endpoint.drive(&peer, job).await;
    if job.reason.has_waiting() {
        // Messages that are too long for a substitute have waited for this job.
        peer.with_conns(|conns| conns.wake_all());
    }
    if let Some((established, addr)) = dialled {
        if job.reason == DialReason::BetterRoute {
            peer.with_health(&addr, RouteHealth::on_restored);
        }
        endpoint.run_dialled(*established, addr, job.role).await;
    } else if job.reason.has_waiting() {
        // A message may have been queued after the last poll, while this job still covered it; or another role has
        // to be dialled.
        endpoint.shared.dials.dial_for_all(&peer);
    }
}

/// How the part of a job that takes time has ended.
enum Progress<'a> {
    /// A channel has its turn to dial.
    Prepared(Option<SemaphorePermit<'a>>),
    Dialled(Option<(Box<Established>, Addr)>),
}

impl EndpointInner {
    async fn drive(&self, peer: &Arc<Peer>, job: JobId) -> Option<(Box<Established>, Addr)> {
        let role = job.role;
        let mut attempted = peer.outbox.positions();
        let mut turn = None;
        let mut running: Option<BoxFuture<'_, Progress<'_>>> = None;
        let mut last_turn = pin!((job.reason == DialReason::NoConn).then(|| self.last_turn(peer)));
        loop {
            // A change from here on is not missed.
            let changed = peer.changed();
            let routes_changed = peer.routes_changed();
            match self.poll_job(peer, job) {
                Action::BeginAttempt { with_substitute } => {
                    attempted = peer.outbox.positions();
                    if with_substitute {
                        self.shared.dials.request_dial(peer, role.substitute(), DialReason::Doubt);
                    }
                    running = Some(Box::pin(self.prepare(peer)));
                }
                Action::Dial => running = Some(Box::pin(self.dial_job(peer, job, turn.take()))),
                Action::Substitute { may_be_dialled } => {
                    self.substitute(peer, role, may_be_dialled)
                }
                Action::ReportStuck => self.report_stuck(peer),
                Action::Reroute => {
                    self.report_stuck(peer);
                    self.reroute(peer, role);
                }
                Action::CountRetry => self.counters.links.retries.add(1),
                Action::GiveUp { is_news } => self.give_up(peer, role, &attempted, is_news),
                Action::GiveUpAll { is_news } => {
                    self.give_up(peer, role, &peer.outbox.positions(), is_news)
                }
                Action::FailTransfers => peer.transfers.fail(|| TransferError::NoStream),
                Action::End => return None,
                // Cancel-safe: the futures that make progress outlive this wait.
                Action::Wait(deadline, wake) => tokio::select! {
                    biased;
                    () = self.tasks.closed(), if job.reason != DialReason::NoConn => (),
                    Some(progress) = if_some(running.as_mut()) => {
                        running = None;
                        match progress {
                            Progress::Prepared(permit) => {
                                turn = permit;
                                peer.on_dial_event(DialEvent::Prepared(job));
                            }
                            Progress::Dialled(None) => peer.on_dial_event(DialEvent::DialFailed(job)),
                            Progress::Dialled(dialled) => {
                                peer.on_dial_event(DialEvent::Connected(job));
                                return dialled;
                            }
                        }
                    }
                    () = changed, if wake == Wake::Conns => (),
                    () = routes_changed, if wake == Wake::Routes => {
                        peer.on_dial_event(DialEvent::RoutesChanged(job));
                    }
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
        let now = Instant::now();
        let facts = &self.facts(peer, job, now);
        let rng = &mut self.rng();
        let shared_retries = &mut self.dial_retries.lock();
        peer.with_dialer(|dialer| dialer.poll(job, &mut Input { facts, now, rng, shared_retries }))
    }

    /// Waits for the turn of a channel, and looks up its address. A main peer needs neither.
    async fn prepare(&self, peer: &Peer) -> Progress<'_> {
        let Some(addr) = peer.address() else { return Progress::Prepared(None) };
        // Each attempt queues again, so dead addresses delay a living one, but never keep it out.
        let turn = self.address_dials.acquire().await.ok();
        self.update_routes(peer, addr).await;
        Progress::Prepared(turn)
    }

    /// Dials the addresses that suit the reason of a job. A new conn replaces the one of its role.
    async fn dial_job(
        &self,
        peer: &Arc<Peer>,
        job: JobId,
        _turn: Option<SemaphorePermit<'_>>,
    ) -> Progress<'_> {
        let now = Instant::now();
        let link = peer.with_conns(|conns| conns.link(job.role).cloned());
        let addrs = peer.addrs_to_dial(job, link.as_ref().and_then(|link| link.route()), now);
        // Only a replacement may keep the state of a conn that has ended.
        let link = link.filter(|_| matches!(job.reason, DialReason::Overdue(_)));
        let goal = match (job.reason, &link) {
            (DialReason::Overdue(since), Some(of)) => Goal::Replacement { of, since },
            // All together get the time of one dial.
            (DialReason::BetterRoute, _) => {
                Goal::BetterRoute { until: now + self.config.timeouts.dial }
            }
            _ => Goal::AnyRoute,
        };
        let dialled = self.dial_in_turn(&addrs, peer, job.role, goal).await;
        Progress::Dialled(dialled.map(|(established, addr)| (Box::new(established), addr)))
    }

    /// Waits until the endpoint is closed, and a channel has had a turn since.
    async fn last_turn(&self, peer: &Peer) {
        self.tasks.closed().await;
        if peer.address().is_some() {
            // A living address must not spend its last time in the queue behind dead ones.
            drop(self.address_dials.acquire().await);
        }
    }

    /// Lets another role be the substitute for `role`, if it has a conn or may be dialled.
    fn substitute(&self, peer: &Arc<Peer>, role: ConnRole, may_be_dialled: bool) {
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
        } else if let Some(node) = peer.id.node().filter(|_| is_news)
            && !self.has_passing_fault(peer)
        {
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

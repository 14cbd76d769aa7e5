//! Has the endpoint watch a few members, and check those whose processes may have ended.

use std::{
    collections::BTreeSet,
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use rand::Rng;
use rumormill_endpoint::{Endpoint, Evidence, Liveness};
use rumormill_transport_api::{Addr, NodeId};
use tokio::{
    sync::broadcast,
    task::JoinSet,
    time::{Instant, sleep_until},
};
use tracing::Instrument;

use crate::{
    Time, Version,
    driver::{Driver, member_list::unpack_all, now},
    swim::crash::check::{Check, Finding, Witnesses},
};

/// The watched members, and the checks that are under way. Dropping it ends them.
pub(super) struct CrashChecks {
    endpoint: Arc<Endpoint>,
    is_on: Arc<AtomicBool>,
    lost_peers: broadcast::Receiver<NodeId>,
    watched: Vec<NodeId>,
    next_watch: Time,
    running: BTreeSet<NodeId>,
    checks: JoinSet<CrashEvent>,
    ports: PortChecks,
}

/// Looks for a closed port as soon as the ack of a probe is overdue.
///
/// A stream over QUIC does not end with its process. By the timeout of the probe, its retransmits have taken
/// the few reports of a closed port that a machine sends, and the next one takes a second.
struct PortChecks {
    /// The number of the latest probe.
    probe: Option<u32>,
    /// Its target and when to check it, with which timeout; `None` once it is acked or checked.
    due: Option<(NodeId, Instant, Duration)>,
    not_before: Instant,
    /// When the latest check began.
    began: Instant,
    /// At most one check, which returns the member and whether its port is closed.
    running: JoinSet<(NodeId, bool)>,
}

/// What the endpoint has found out about a member.
pub(super) enum CrashEvent {
    Lost(NodeId),
    Checked { node: NodeId, version: Version, finding: Finding },
}

/// Checks at a time. Further members wait for their turn.
const MAX_CHECKS: usize = 32;
/// The shortest time between two choices of the watched members, so that a wave of joins causes few dials.
const MIN_WATCH_INTERVAL: Duration = Duration::from_millis(500);
/// The pause after a member has answered during the check of its port, since each check costs a handshake.
const PORT_CHECK_PAUSE: Duration = Duration::from_secs(10);

impl CrashChecks {
    pub(super) fn new(endpoint: Arc<Endpoint>, is_on: Arc<AtomicBool>) -> Self {
        Self {
            lost_peers: endpoint.internals().lost_peers(),
            endpoint,
            is_on,
            watched: Vec::new(),
            next_watch: Time::default(),
            running: BTreeSet::new(),
            checks: JoinSet::new(),
            ports: PortChecks {
                probe: None,
                due: None,
                not_before: Instant::now(),
                began: Instant::now(),
                running: JoinSet::new(),
            },
        }
    }

    /// Waits for the next event. Cancel-safe.
    pub(super) async fn next(&mut self) -> CrashEvent {
        loop {
            tokio::select! {
                biased;
                // An error is a panic, or the end of the runtime.
                Some(checked) = self.checks.join_next() => if let Ok(checked) = checked {
                    return checked;
                },
                lost = self.lost_peers.recv() => match lost {
                    Ok(node) => return CrashEvent::Lost(node),
                    // A probe finds the members that were missed.
                    Err(broadcast::error::RecvError::Lagged(_)) => (),
                    Err(broadcast::error::RecvError::Closed) => return pending().await,
                },
                node = self.ports.next_closed(&self.endpoint) => return CrashEvent::Lost(node),
            }
        }
    }

    fn watch(&mut self, nodes: Vec<NodeId>) {
        let former = self.watched.iter().filter(|node| !nodes.contains(node));
        former.for_each(|node| self.endpoint.internals().watch_peer(*node, false));
        nodes.iter().for_each(|node| self.endpoint.internals().watch_peer(*node, true));
        self.watched = nodes;
    }
}

impl PortChecks {
    /// Notes the probe that awaits its ack, if there is one.
    fn follow(&mut self, unacked: Option<(NodeId, u32)>, timeout: Duration) {
        match unacked {
            Some((node, number)) if self.probe != Some(number) => {
                self.probe = Some(number);
                self.due = Some((node, Instant::now() + timeout / 2, timeout));
            }
            Some(_) => (),
            None => self.due = None,
        }
    }

    /// Waits for a member whose port is closed. Cancel-safe.
    async fn next_closed(&mut self, endpoint: &Arc<Endpoint>) -> NodeId {
        loop {
            // An error is a panic, or the end of the runtime.
            if let Some(Ok((node, is_closed))) = self.running.join_next().await {
                if is_closed {
                    return node;
                }
                let last_heard = endpoint.peer_status(node).and_then(|status| status.last_heard);
                if last_heard.is_some_and(|ago| ago <= self.began.elapsed()) {
                    self.not_before = Instant::now() + PORT_CHECK_PAUSE;
                }
            }
            let Some((node, due, timeout)) = self.due else { return pending().await };
            sleep_until(due).await;
            self.due = None;
            // The ack of a distant member is not overdue yet, and its retransmits are slower.
            let round_trip = endpoint.peer_status(node).and_then(|status| status.round_trip);
            if due >= self.not_before && round_trip.is_none_or(|it| it < timeout / 4) {
                self.began = due;
                let endpoint = endpoint.clone();
                let check = async move {
                    (node, endpoint.internals().has_closed_port(node, timeout).await)
                };
                self.running.spawn(check.in_current_span());
            }
        }
    }
}

impl Drop for CrashChecks {
    fn drop(&mut self) {
        self.watch(Vec::new());
    }
}

impl Driver {
    pub(super) fn on_crash_event(
        &mut self,
        checks: &mut CrashChecks,
        event: CrashEvent,
        rng: &mut impl Rng,
    ) {
        match event {
            CrashEvent::Lost(node) => self.swim.on_lost(node),
            CrashEvent::Checked { node, version, finding } => {
                checks.running.remove(&node);
                self.swim.as_dyn().on_checked(node, version, finding, now(&self.clock), rng);
            }
        }
    }

    /// Starts the checks that the state machine wants, and renews the watches if that is due.
    pub(super) fn check_crashes(
        &mut self,
        checks: &mut CrashChecks,
        now: Time,
        rng: &mut impl Rng,
    ) {
        let swim = &mut self.swim;
        swim.as_dyn().set_crash_detection(checks.is_on.load(Relaxed), now);
        if now >= checks.next_watch {
            checks.next_watch = now + MIN_WATCH_INTERVAL;
            checks.watch(swim.watched());
        }
        checks.ports.follow(swim.unacked_probe(), swim.check_timeout());
        while checks.running.len() < MAX_CHECKS
            && let Some(check) = swim.next_check(|node| checks.running.contains(&node), now, rng)
        {
            let Check { node, version, .. } = check;
            let endpoint = checks.endpoint.clone();
            let own = unpack_all(&swim.own().addresses);
            let timeout = swim.check_timeout();
            let check = async move {
                let finding = run_check(&endpoint, &check, &own, timeout).await;
                CrashEvent::Checked { node, version, finding }
            };
            checks.running.insert(node);
            checks.checks.spawn(check.in_current_span());
        }
    }
}

/// Runs a check for a node that advertises the addresses `own`.
async fn run_check(endpoint: &Endpoint, check: &Check, own: &[Addr], timeout: Duration) -> Finding {
    let has_witness = async {
        match &check.witnesses {
            Witnesses::Members(nodes) => endpoint.internals().any_accepts(nodes, timeout).await,
            Witnesses::OwnAddresses => !endpoint.internals().is_refused_at(own, timeout).await,
        }
    };
    if check.is_last {
        // In this order, a firewall that opens between the two dials drops no member.
        return if !has_witness.await {
            Finding::Unwitnessed(Evidence::None)
        } else if endpoint.internals().accepts_again(check.node, check.identify, timeout).await {
            Finding::Unknown
        } else {
            Finding::StillRefuses
        };
    }
    match endpoint.internals().check_peer_with(check.node, check.identify, timeout).await {
        Liveness::Answers(delivery) => Finding::Answers(delivery),
        Liveness::Refuses(evidence) => {
            if has_witness.await {
                Finding::Refuses(evidence)
            } else {
                Finding::Unwitnessed(evidence)
            }
        }
        Liveness::Unknown => Finding::Unknown,
    }
}

//! Dials one route in the way that its [health](crate::peer::route::health) calls for.

use std::sync::Arc;

use rumormill_transport_api::{Addr, Delivery};
use tokio::time::{Instant, timeout_at};

use crate::{
    error::{Error, NoPeer},
    handshake::{
        Established,
        goal::Goal,
        path_probe::{MAX_PROBE_TIMEOUT, PROBE_LEN},
    },
    peer::{
        Peer,
        conns::ConnRole,
        route::health::{DialPlan, Failure, Need, Probe},
    },
    shared::inner::EndpointInner,
};

impl EndpointInner {
    /// Dials a single address. If its path turns out to drop large packets, dials it again with small ones.
    pub(super) async fn attempt(
        &self,
        addr: &Addr,
        peer: &Arc<Peer>,
        role: ConnRole,
        goal: Goal<'_>,
    ) -> Result<Established, Error> {
        let first = plan(addr, peer, role, goal);
        let dialling = async {
            match self.follow_plan(addr, peer, role, first, goal).await {
                Err(error) if error.is(NoPeer::ProbeLost) && !first.has_small_packets() => {
                    let second = plan(addr, peer, role, goal);
                    if !second.has_small_packets() {
                        return Err(error);
                    }
                    self.count_failed_dial(addr, &error);
                    self.follow_plan(addr, peer, role, second, goal).await
                }
                dialled => dialled,
            }
        };
        let since = Instant::now();
        let mut until = goal.deadline().unwrap_or_else(|| since + 2 * self.dial_timeout());
        if first.probe != Probe::None {
            until += MAX_PROBE_TIMEOUT;
        }
        let timed_out = |_| Error::Timeout { addr: addr.clone(), after: since.elapsed() };
        let dialled =
            timeout_at(until, dialling).await.unwrap_or_else(|elapsed| Err(timed_out(elapsed)));
        if dialled.is_err()
            && matches!(goal, Goal::BetterRoute { .. })
            && peer.is_connected()
            && peer
                .with_health(addr, |health| health.stall_warning.on_still_failing(Instant::now()))
        {
            self.shared.warn_of_stall(peer, addr, "still fails");
        }
        dialled
    }

    async fn follow_plan(
        &self,
        addr: &Addr,
        peer: &Arc<Peer>,
        role: ConnRole,
        plan: DialPlan,
        goal: Goal<'_>,
    ) -> Result<Established, Error> {
        tracing::debug!(%addr, ?role, ?plan, "dialling");
        let began = Instant::now();
        let lane = role.handshake_lane();
        let dial =
            self.dial_and_authenticate(addr, Some(peer), lane, plan, goal, self.dial_deadline());
        let dialled = Box::pin(dial).await;
        if dialled.as_ref().is_err_and(|error| error.is(NoPeer::ProbeLost)) {
            self.on_probe_lost(addr, peer, plan, began);
        } else if let Ok(Established { has_passed_probe, .. }) = &dialled
            && peer.with_health(addr, |health| health.on_plan_passed(plan, *has_passed_probe))
        {
            let node = peer.id.node().map(tracing::field::display);
            tracing::info!(node, %addr, "large packets pass again, so the route is used as before");
        }
        dialled
    }

    fn on_probe_lost(&self, addr: &Addr, peer: &Peer, plan: DialPlan, began: Instant) {
        let now = Instant::now();
        let mut rng = self.rng();
        let is_confirmed = peer.with_health(addr, |health| {
            // Otherwise, the route may still work with small packets.
            if plan.has_small_packets() {
                health.on_failed(
                    Failure::Probe,
                    NoPeer::ProbeLost.to_string().into(),
                    now,
                    &mut *rng,
                );
            }
            health.on_probe_lost(now);
            health.confirms_small_mtu(began)
        });
        drop(rng);
        if is_confirmed {
            self.shared.warn_of_mtu(peer, addr, PROBE_LEN);
        }
    }
}

fn plan(addr: &Addr, peer: &Peer, role: ConnRole, goal: Goal<'_>) -> DialPlan {
    let has_packets = peer.with_conns(|conns| conns.link(ConnRole::Packets).is_some());
    let need = if !peer.answers_probes() || role.delivery() == Delivery::Datagram {
        Need::Unprobed
    } else if matches!(goal, Goal::BetterRoute { .. }) && peer.has_direct_conn(role) {
        Need::FullPackets
    } else if has_packets || peer.with_routes(|routes| routes.may_work_besides(addr)) {
        Need::Delivery
    } else {
        Need::LastResort
    };
    peer.with_health(addr, |health| health.plan(need, Instant::now()))
}

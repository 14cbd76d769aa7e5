//! Collects the [facts](Facts) by which the dialer of a peer decides.

use std::time::Duration;

use tokio::time::Instant;

use crate::{
    peer::{
        Peer,
        conns::ConnRole,
        dialer::{
            DialReason, JobId,
            facts::{Better, Facts, RouteFacts},
        },
    },
    shared::inner::EndpointInner,
};

impl EndpointInner {
    pub(super) fn facts(&self, peer: &Peer, job: JobId, now: Instant) -> Facts {
        let role = job.role;
        let routes_for = |role: ConnRole| {
            let delivery = role.delivery();
            peer.with_routes(|routes| RouteFacts {
                exists: routes.has(delivery),
                is_up: !routes.up(delivery, now).is_empty(),
                may_work: routes.may_work(delivery),
                has_worked: routes.has_worked(delivery),
            })
        };
        let better = if job.reason != DialReason::BetterRoute || peer.better_routes(role).is_empty()
        {
            Better::None
        } else if peer.usable_better_routes(role, now).is_empty() {
            Better::Avoided
        } else {
            Better::Usable
        };
        let carrier = peer.with_conns(|conns| conns.role_for(role.lane()));
        let slowdown = self.shared.slowdown_for(peer);
        let round_trips = *self.handshake_round_trip.lock() * UNREPORTED_ROUND_TRIPS;
        Facts {
            is_closed: self.tasks.is_closed(),
            is_channel: !peer.id.is_main(),
            has_room: self.conn_limiter.has_room(),
            has_waiting: peer.waits_for(role),
            has_bulk_work: peer.transfers.is_active() || peer.has_bulk_work(),
            has_program_work: peer.has_program_work(),
            is_connected: peer.is_connected(),
            is_carried: carrier.is_some(),
            is_carried_by_datagrams: carrier == Some(ConnRole::Packets),
            is_other_substituted: peer.with_conns(|conns| conns.is_substituted(role.substitute())),
            stream_since: peer.working_stream_since(role),
            has_routes: peer.with_routes(|routes| routes.len() > 0),
            has_working_route: peer.with_routes(|routes| routes.has_working()),
            is_refused: peer.with_routes(|routes| routes.is_refused()),
            has_passing_fault: self.has_passing_fault(peer),
            own: routes_for(role),
            other: routes_for(role.substitute()),
            better,
            retry: self.config.retry,
            dial_timeout: self.config.timeouts.dial,
            slowdown: self.shared.restraint().slowdown,
            head_start: peer.dial_head_start(role.delivery()) * slowdown,
            unreported: round_trips.max(MIN_UNREPORTED * slowdown),
        }
    }

    pub(super) fn has_passing_fault(&self, peer: &Peer) -> bool {
        peer.routes().iter().any(|addr| self.local_faults.is_passing(addr, Instant::now()))
    }
}

/// How long a dial may take before the peer is reported as stuck: this time, and so many times what
/// replies in other handshakes have lately taken.
const MIN_UNREPORTED: Duration = Duration::from_millis(500);
const UNREPORTED_ROUND_TRIPS: u32 = 3;

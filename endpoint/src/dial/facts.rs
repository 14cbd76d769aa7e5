//! Collects the [facts](Facts) by which the dialer of a peer decides.

use std::time::Duration;

use tokio::time::Instant;

use crate::{
    peer::{Peer, conns::ConnRole, dialer::input::Facts},
    shared::inner::EndpointInner,
};

impl EndpointInner {
    pub(super) fn facts(&self, peer: &Peer, role: ConnRole) -> Facts {
        let slowdown = self.shared.slowdown_for(peer);
        let round_trips = *self.handshake_round_trip.lock() * UNREPORTED_ROUND_TRIPS;
        Facts {
            is_closed: self.tasks.is_closed(),
            is_channel: !peer.id.is_main(),
            has_room: self.conn_limiter.has_room(),
            has_waiting: peer.waits_for(role),
            has_bulk_work: peer.transfers.is_active() || peer.has_bulk_work(),
            has_program_work: peer.has_program_work(),
            stream_since: peer.working_stream_since(role),
            has_passing_fault: self.has_passing_fault(peer),
            has_better_route: !peer.better_routes(role).is_empty(),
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

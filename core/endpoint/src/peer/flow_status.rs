//! The state of a flow to a peer, as its outbox and its conn have it.

use tokio::time::Instant;

use super::{Peer, conns::ConnRole};
use crate::{
    flow::{Flow, FlowStatus, PROGRESS_TIMEOUT},
    frame::Lane,
};

impl Peer {
    pub(crate) fn flow_status(&self, lane: Lane, flow: Flow) -> Option<FlowStatus> {
        let (role, link) = self.with_conns(|conns| {
            let role = conns.role_for(lane)?;
            Some((role, conns.link(role)?.clone()))
        })?;
        let has_retransmits = self.has_retransmits() && self.retransmits().has(lane);
        let now = Instant::now();
        let sent_frames = &mut link.lock().sent_frames;
        let has_progress = sent_frames.next_ack_at().is_none_or(|at| now < at + PROGRESS_TIMEOUT);
        let is_recovering = has_retransmits || sent_frames.is_recovering(lane);
        let window = sent_frames.window_at(now);
        let backlog = self.outbox.backlog(lane, flow, window.size() / 2);
        Some(FlowStatus {
            queued: backlog.bytes,
            queued_long: backlog.long_bytes,
            max_queued: self.outbox.max_message(),
            in_flight: window.unacked(),
            window: window.size(),
            max_piece: window.max_frame(),
            has_datagrams: role == ConnRole::Packets,
            capacity: window.capacity() / (1 + backlog.rivals) as f64,
            round_trip: window.rtt().base(),
            queue_delay: window.queue_delay(),
            ack_delay: window.rtt().latest_ack_delay(),
            has_progress,
            is_recovering,
        })
    }
}

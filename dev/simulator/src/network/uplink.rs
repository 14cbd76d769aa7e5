//! Slow uplinks: batches wait for them, and the conns of a host get equal shares.
//!
//! All other messages pass the batches, as they do in the lanes and flows of an endpoint.

use std::time::Duration;

use bytes::Bytes;
use rumormill_endpoint::flow::Arriving;

use crate::network::{conns::WINDOW, net::Net};

impl Net {
    /// Queues a message until the uplink of its sender has carried it.
    pub(super) fn queue_for_uplink(&mut self, from: usize, to: usize, bytes: Bytes) {
        let len = bytes.len();
        self.hosts[from].conns.with(to, |conn| {
            if conn.backlog_bytes() + len > MAX_BACKLOG {
                self.undelivered += 1;
            } else {
                conn.backlog.push_back((bytes, len));
            }
        });
        self.uplinks_due.get_or_insert(self.now + TICK);
    }

    /// Lets each uplink carry the bytes of one tick.
    pub(super) fn run_uplinks(&mut self) {
        self.uplinks_due = None;
        for from in 0..self.hosts.len() {
            let host = &self.hosts[from];
            let Some(bytes_per_second) = host.uplink else { continue };
            let has_backlog = |to: &usize| host.conns.with(*to, |conn| !conn.backlog.is_empty());
            let receivers: Vec<usize> = (0..self.hosts.len()).filter(has_backlog).collect();
            for &to in &receivers {
                self.uplinks_due = Some(self.now + TICK);
                let share = (bytes_per_second / TICKS_PER_SECOND).div_ceil(receivers.len());
                self.carry(from, to, share);
            }
        }
    }

    fn carry(&mut self, from: usize, to: usize, mut share: usize) {
        if !self.hosts[from].is_running() {
            return;
        }
        let mut carried = Vec::new();
        let rest = self.hosts[from].conns.with(to, |conn| {
            while let Some((bytes, unsent)) = conn.backlog.front_mut() {
                if *unsent > share {
                    *unsent -= share;
                    let is_long = bytes.len() > WINDOW;
                    return Some(if is_long { Arriving::Pieces } else { Arriving::Messages });
                }
                share -= *unsent;
                carried.extend(conn.backlog.pop_front());
            }
            None
        });
        for (bytes, _) in carried {
            self.put_in_flight(from, to, false, bytes);
        }
        let Some(arriving) = rest else { return };
        if self.is_acked(from, to) {
            self.coverage.add("backlogs", 1);
            self.connect(from, to, false);
            self.hosts[to].conns.0.lock().arriving = Some((self.now, arriving));
            for (host, peer) in [(from, to), (to, from)] {
                self.hosts[host].conns.with(peer, |conn| conn.backlog_moved_at = Some(self.now));
            }
        } else {
            self.miss_ack(from, to);
        }
    }
}

const TICKS_PER_SECOND: usize = 50;
const TICK: Duration = Duration::from_millis(1000 / TICKS_PER_SECOND as u64);
/// The bytes that wait for one other host, at most. Further messages are lost.
const MAX_BACKLOG: usize = 4 << 20;

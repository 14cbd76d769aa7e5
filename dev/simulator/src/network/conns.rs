//! The conns of a host, which it reports to its core as an endpoint does.

use std::{collections::VecDeque, time::Duration};

use bytes::Bytes;
use rumormill_endpoint::flow::{Arriving, FlowStatus, Receipt};
use rumormill_gossip::{Conns, Time};
use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::NodeId;

use crate::network::{keys::host_index, net::Net};

/// The network writes the table, and the core reads it.
#[derive(Default)]
pub(super) struct HostConns(pub(super) Mutex<ConnTable>);

#[derive(Default)]
pub(super) struct ConnTable {
    /// By the indexes of the other hosts.
    pub(super) conns: Vec<Conn>,
    /// The time of the network at the current call of the core.
    pub(super) now: Time,
    pub(super) round_trip: Duration,
    /// Whether messages for streams may get lost.
    pub(super) has_datagrams: bool,
    /// When a part of a backlog has last arrived, and of what kind.
    pub(super) arriving: Option<(Time, Arriving)>,
}

/// What a host has for one other host.
#[derive(Default)]
pub(super) struct Conn {
    /// The session in which the other host has authenticated itself; `None` while no conn is open.
    pub(super) session: Option<u64>,
    pub(super) has_stream: bool,
    pub(super) heard_at: Option<Time>,
    /// Since when a message has been without its ack.
    pub(super) unacked_since: Option<Time>,
    /// The messages that wait for a slow uplink, each with its bytes that have yet to leave.
    pub(super) backlog: VecDeque<(Bytes, usize)>,
    pub(super) backlog_moved_at: Option<Time>,
}

/// The owner of the bytes of a message.
struct Tracked {
    bytes: Bytes,
    _receipt: Receipt,
}

/// Ties a receipt to its message. The simulated network has no acks, so the receipt ends when the message does.
pub(super) fn with_receipt(bytes: Bytes, receipt: Option<Receipt>) -> Bytes {
    match receipt {
        Some(receipt) => Bytes::from_owner(Tracked { bytes, _receipt: receipt }),
        None => bytes,
    }
}

impl AsRef<[u8]> for Tracked {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Net {
    /// Notes that two hosts have authenticated each other on a conn, since bytes have arrived.
    pub(super) fn connect(&self, from: usize, to: usize, is_packet: bool) {
        let is_acked = self.is_acked(from, to);
        for (host, peer) in [(from, to), (to, from)] {
            self.hosts[host].conns.with(peer, |conn| {
                conn.session = Some(self.hosts[peer].swim.own().session);
                conn.has_stream |= !is_packet;
                if is_acked {
                    conn.unacked_since = None;
                }
                if is_acked || host == to {
                    conn.heard_at = Some(self.now);
                }
            });
        }
    }

    /// Ends all conns of a host, with what is queued for them.
    pub(super) fn disconnect(&self, at: usize) {
        self.hosts[at].conns.0.lock().conns.clear();
        for host in &self.hosts {
            host.conns.with(at, |conn| *conn = Conn { heard_at: conn.heard_at, ..Conn::default() });
        }
    }

    /// Whether a message would get its ack now.
    pub(super) fn is_acked(&self, from: usize, to: usize) -> bool {
        self.hosts[to].is_running() && self.hosts[to].partition == self.hosts[from].partition
    }

    pub(super) fn miss_ack(&mut self, from: usize, to: usize) {
        self.hosts[from].conns.with(to, |conn| {
            conn.unacked_since.get_or_insert(self.now);
            self.coverage.add("unresponsive", u64::from(!conn.has_progress(self.now)));
        });
    }
}

impl HostConns {
    pub(super) fn with<T>(&self, peer: usize, change: impl FnOnce(&mut Conn) -> T) -> T {
        let conns = &mut self.0.lock().conns;
        if peer >= conns.len() {
            conns.resize_with(peer + 1, Conn::default);
        }
        change(&mut conns[peer])
    }

    fn read<T>(
        &self,
        peer: NodeId,
        read: impl FnOnce(&Conn, &ConnTable) -> Option<T>,
    ) -> Option<T> {
        let table = self.0.lock();
        read(table.conns.get(host_index(peer)?)?, &table)
    }
}

impl Conn {
    pub(super) fn backlog_bytes(&self) -> usize {
        self.backlog.iter().map(|(_, unsent)| unsent).sum()
    }

    fn has_progress(&self, now: Time) -> bool {
        self.unacked_since.is_none_or(|since| now.since(since) < PROGRESS_TIMEOUT)
    }
}

impl Conns for HostConns {
    fn live_session(&self, peer: NodeId) -> Option<u64> {
        self.read(peer, |conn, _| conn.session)
    }

    fn silence(&self, peer: NodeId) -> Option<Duration> {
        self.read(peer, |conn, table| Some(table.now.since(conn.heard_at?)))
    }

    fn is_responsive(&self, peer: NodeId) -> bool {
        self.read(peer, |conn, table| conn.session.filter(|_| conn.has_progress(table.now)))
            .is_some()
    }

    fn forwards_to(&self, peer: NodeId) -> Option<FlowStatus> {
        self.read(peer, |conn, table| {
            let backlog = conn.backlog_bytes();
            let mut status = FlowStatus::default();
            status.window = WINDOW;
            status.in_flight = backlog.min(WINDOW);
            status.queued = backlog - status.in_flight;
            status.round_trip = table.round_trip;
            status.has_datagrams = table.has_datagrams;
            status.has_progress = conn.has_progress(table.now);
            (conn.session.is_some() && conn.has_stream).then_some(status)
        })
    }

    fn since_backlog_moved(&self, peer: NodeId) -> Option<Duration> {
        self.read(peer, |conn, table| Some(table.now.since(conn.backlog_moved_at?)))
    }

    fn arriving(&self) -> Option<Arriving> {
        let table = self.0.lock();
        let (at, arriving) = table.arriving?;
        (table.now.since(at) < BACKLOG_TIMEOUT).then_some(arriving)
    }

    fn keeps_receipts(&self) -> bool {
        true
    }
}

/// The bytes that a conn on a slow uplink has in flight.
pub(super) const WINDOW: usize = 8 << 10;
/// When an ack is overdue, and how long a backlog counts after its last frame. An endpoint has the same times.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(1);
const BACKLOG_TIMEOUT: Duration = Duration::from_millis(200);

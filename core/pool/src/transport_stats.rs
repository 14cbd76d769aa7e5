//! The counters of each transport: its conns, frames and latencies.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use rumormill_primitives::{Histogram, sync::Mutex};
use rumormill_transport_api::{Counter, Error as TransportError};

/// The live counters of all transports. The set of transports is fixed at the start. Clones share
/// the counters.
#[derive(Clone, Debug, Default)]
pub struct TransportStats {
    by_scheme: BTreeMap<Box<str>, Arc<TransportCounters>>,
    /// For conns whose address names no transport of the registry.
    others: Arc<TransportCounters>,
}

/// The live counters of one transport; [`TransportSnapshot`] is their copy.
#[derive(Debug, Default)]
pub struct TransportCounters {
    dialled: Counter,
    accepted: Counter,
    ended: Counter,
    frames: [Counter; 2],
    bytes: [Counter; 2],
    failed_dials: [Counter; REASONS.len()],
    failed_conns: [Counter; ENDS.len()],
    latencies: [Mutex<Histogram>; 3],
}

/// A duration that is measured.
// Complete: only the crates of one release use it.
#[derive(Clone, Copy, Debug)]
pub enum Latency {
    Dial,
    Handshake,
    RoundTrip,
}

/// The direction of frames, seen from this node.
// Complete: only the crates of one release use it.
#[derive(Clone, Copy, Debug)]
pub enum Direction {
    In,
    Out,
}

/// Which side has opened a conn.
// Complete: only the crates of one release use it.
#[derive(Clone, Copy, Debug)]
pub enum Opened {
    Accepted,
    Dialled,
}

/// Counts an open conn until it is dropped.
#[derive(Debug)]
pub struct ActiveConnGuard<'a>(&'a TransportCounters);

/// Why a dial has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum DialFailure {
    /// The peer accepts no more conns for now, or this node has reached its own limit.
    Busy,
    /// This node does not admit the peer, or the peer does not admit this node.
    Denied,
    /// The operating system reported an error.
    Io,
    /// The node at the address is not the expected peer, or does not speak the protocol.
    NoPeer,
    /// The peer did not reply in time.
    Timeout,
    /// No node listens at the address, or no network route leads there.
    Unreachable,
    /// The address, an option or a setting does not allow the dial. A retry does not help.
    Unusable,
}

/// Why a conn ended before both sides had closed it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ConnFailure {
    /// The transport has failed.
    Cut,
    /// The peer has sent too much invalid input.
    Misbehaved,
    /// The peer has read or acked nothing for too long.
    Silent,
}

const ENDS: [ConnFailure; 3] = [ConnFailure::Cut, ConnFailure::Misbehaved, ConnFailure::Silent];

const REASONS: [DialFailure; 7] = [
    DialFailure::Busy,
    DialFailure::Denied,
    DialFailure::Io,
    DialFailure::NoPeer,
    DialFailure::Timeout,
    DialFailure::Unreachable,
    DialFailure::Unusable,
];

/// A copy of the counters of one transport. They include the conns of the pool, whose messages count
/// as frames.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransportSnapshot {
    /// The scheme of the transport.
    pub scheme: Box<str>,
    /// Dialled conns whose peer was authenticated, and those of the pool.
    pub dialled: u64,
    /// Accepted conns whose peer was authenticated.
    pub accepted: u64,
    /// Dialled or accepted conns that are open, including the [idle ones](crate::Pool::idle_by_scheme).
    pub active: u64,
    /// Frames that arrived after the handshake, valid or not.
    pub frames_in: u64,
    /// Frames that the transport has accepted after the handshake.
    pub frames_out: u64,
    /// The bytes of `frames_in`.
    pub bytes_in: u64,
    /// The bytes of `frames_out`.
    pub bytes_out: u64,
    /// Dials that failed, by reason.
    pub failed_dials: Vec<(DialFailure, u64)>,
    /// Conns that broke, by reason.
    pub failed_conns: Vec<(ConnFailure, u64)>,
    /// The duration of successful dials.
    pub dial: Histogram,
    /// The duration of successful handshakes after those dials.
    pub handshake: Histogram,
    /// The time from a request to its reply, queues included.
    pub round_trip: Histogram,
}

impl TransportSnapshot {
    /// Returns how many dials failed for this reason.
    pub fn failed_dials(&self, why: DialFailure) -> u64 {
        self.failed_dials.iter().filter(|(reason, _)| *reason == why).map(|(_, count)| count).sum()
    }

    /// Returns how many conns broke for this reason.
    pub fn failed_conns(&self, why: ConnFailure) -> u64 {
        self.failed_conns.iter().filter(|(reason, _)| *reason == why).map(|(_, count)| count).sum()
    }
}

impl TransportStats {
    pub fn of<'a>(schemes: impl Iterator<Item = &'a str>) -> Self {
        let by_scheme = schemes.map(|scheme| (scheme.into(), Arc::default())).collect();
        Self { by_scheme, others: Arc::default() }
    }

    pub fn counters(&self, scheme: &str) -> &Arc<TransportCounters> {
        self.by_scheme.get(scheme).unwrap_or(&self.others)
    }

    pub fn schemes(&self) -> impl Iterator<Item = &str> {
        self.by_scheme.keys().map(|scheme| &**scheme)
    }

    pub fn snapshot(&self) -> Vec<TransportSnapshot> {
        self.by_scheme.iter().map(|(scheme, counters)| counters.snapshot(scheme)).collect()
    }
}

impl TransportCounters {
    pub fn open(&self, by: Opened) -> ActiveConnGuard<'_> {
        self.opened(by);
        ActiveConnGuard(self)
    }

    /// Counts a conn as open, until [`ended`](Self::ended).
    pub fn opened(&self, by: Opened) {
        match by {
            Opened::Accepted => self.accepted.add(1),
            Opened::Dialled => self.dialled.add(1),
        }
    }

    pub fn ended(&self) {
        self.ended.add(1);
    }

    pub fn moved(&self, direction: Direction, frames: usize, bytes: usize) {
        self.frames[direction as usize].add(frames as u64);
        self.bytes[direction as usize].add(bytes as u64);
    }

    pub fn count_failure(&self, why: DialFailure) {
        self.failed_dials[why as usize].add(1);
    }

    pub fn broke(&self, why: ConnFailure) {
        self.failed_conns[why as usize].add(1);
    }

    pub fn record_latency(&self, what: Latency, duration: Duration) {
        let histogram = &self.latencies[what as usize];
        histogram.lock().record(duration);
    }

    fn latency(&self, what: Latency) -> Histogram {
        self.latencies[what as usize].lock().clone()
    }

    fn snapshot(&self, scheme: &str) -> TransportSnapshot {
        // Read first, so that never more conns have ended than were opened.
        let ended = self.ended.get();
        let dialled = self.dialled.get();
        let accepted = self.accepted.get();
        TransportSnapshot {
            scheme: scheme.into(),
            dialled,
            accepted,
            active: (dialled + accepted).saturating_sub(ended),
            frames_in: self.frames[Direction::In as usize].get(),
            frames_out: self.frames[Direction::Out as usize].get(),
            bytes_in: self.bytes[Direction::In as usize].get(),
            bytes_out: self.bytes[Direction::Out as usize].get(),
            failed_dials: REASONS
                .into_iter()
                .zip(self.failed_dials.iter().map(Counter::get))
                .collect(),
            failed_conns: ENDS
                .into_iter()
                .zip(self.failed_conns.iter().map(Counter::get))
                .collect(),
            dial: self.latency(Latency::Dial),
            handshake: self.latency(Latency::Handshake),
            round_trip: self.latency(Latency::RoundTrip),
        }
    }
}

impl Drop for ActiveConnGuard<'_> {
    fn drop(&mut self) {
        self.0.ended();
    }
}

impl From<&TransportError> for DialFailure {
    fn from(error: &TransportError) -> Self {
        match error {
            TransportError::Busy { .. } => Self::Busy,
            TransportError::Refused { .. } => Self::Denied,
            TransportError::Closed | TransportError::Cut { .. } | TransportError::Io { .. } => {
                Self::Io
            }
            TransportError::Protocol { .. } | TransportError::Unproven { .. } => Self::NoPeer,
            TransportError::Timeout { .. } => Self::Timeout,
            TransportError::NoListener { .. } | TransportError::Unreachable { .. } => {
                Self::Unreachable
            }
            _ => Self::Unusable,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reasons_are_listed_in_enum_order() {
        assert!(REASONS.iter().enumerate().all(|(index, why)| *why as usize == index));
        assert!(ENDS.iter().enumerate().all(|(index, why)| *why as usize == index));
    }

    #[test]
    fn conns_are_active_until_they_end() {
        let stats = TransportStats::of(["tcp"].into_iter());
        let counters = stats.counters("tcp");
        let (one, other) = (counters.open(Opened::Accepted), counters.open(Opened::Dialled));
        assert_eq!(stats.snapshot()[0].active, 2);
        drop((one, other));
        let TransportSnapshot { active, dialled, accepted, .. } = stats.snapshot().remove(0);
        assert_eq!((active, dialled, accepted), (0, 1, 1));
    }
}

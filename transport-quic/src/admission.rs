//! Decides which dialers a listener admits. It uses no clock: the caller passes the time.
//!
//! QUIC has a table of its own, because TLS begins as soon as a dialer is accepted and has no later
//! step that could wait for a slot. A full table drops only handshakes that have had half of their
//! time, since a thousand honest dialers at once are slow because of the listener.

use std::{
    collections::{HashMap, VecDeque},
    net::IpAddr,
    sync::Arc,
    time::Duration,
};

use rumormill_primitives::sync::Mutex;
use tokio::time::Instant;

use crate::{Settings, settings::MAX_EARLY_BYTES};

/// The pending handshakes and the open connections of a listener.
#[derive(Debug)]
pub(crate) struct Admission {
    limits: AdmissionLimits,
    /// Oldest first.
    pending: VecDeque<Pending>,
    next: u64,
    connected: HashMap<Source, usize>,
    connections: usize,
}

/// The limits of handshakes and connections.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AdmissionLimits {
    /// The number of pending handshakes beyond which dialers must validate their address.
    retry: usize,
    handshakes: usize,
    source_handshakes: usize,
    /// The age at which a handshake counts as stalled. A younger one may only be waiting for this
    /// side, which many honest dialers at once keep busy.
    stalled: Duration,
    connections: usize,
    source_connections: usize,
    /// The pending handshakes that may each have brought a request, and those of one source.
    early: usize,
    source_early: usize,
}

/// The source of a dialer: all addresses that one host can easily have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Source(IpAddr);

/// Whether a dialer has shown that its address is its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AddressValidation {
    Unvalidated,
    Validated,
}

/// What to do with a dialer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    /// Do the handshake with this id, and abort the one that it replaces, if any.
    Admit { id: HandshakeId, replaced: Option<HandshakeId> },
    /// Send nothing. The dialer sends its first packet again, and handling it costs little.
    Ignore,
    /// Make the dialer validate its address, and keep no state until then.
    Retry,
    /// Tell the dialer that there is no room.
    Refuse,
}

/// The id of a pending handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct HandshakeId(u64);

#[derive(Debug)]
struct Pending {
    id: HandshakeId,
    source: Source,
    since: Instant,
    /// Whether a request was accepted before the handshake is done.
    is_early: bool,
}

impl Admission {
    pub(crate) fn new(limits: AdmissionLimits) -> Self {
        Self {
            limits,
            pending: VecDeque::new(),
            next: 0,
            connected: HashMap::new(),
            connections: 0,
        }
    }

    /// Decides what to do with a dialer that starts a handshake.
    pub(crate) fn decide(
        &mut self,
        source: Source,
        address: AddressValidation,
        now: Instant,
    ) -> Decision {
        if !self.has_room(source) {
            return Decision::Refuse;
        }
        if address == AddressValidation::Unvalidated && self.limits.retry <= self.pending.len() {
            return Decision::Retry;
        }
        let of_source = self.pending.iter().filter(|pending| pending.source == source).count();
        let evicted_source = match (self.limits.source_handshakes <= of_source, self.is_full()) {
            (true, _) => Some(source),
            (false, true) => self.busiest(),
            (false, false) => None,
        };
        let Some(evicted_source) = evicted_source else { return self.admit(source, None, now) };
        match self.stalled(evicted_source, now) {
            Some(stalled) => self.admit(source, Some(stalled), now),
            None => Decision::Ignore,
        }
    }

    /// Whether the request that a pending handshake has brought may be accepted now.
    pub(crate) fn admit_early(&mut self, id: HandshakeId) -> bool {
        let Ok(at) = self.pending.binary_search_by_key(&id, |pending| pending.id) else {
            return false;
        };
        let early = self.pending.iter().filter(|pending| pending.is_early);
        let source = self.pending[at].source;
        let (count, of_source) = early.fold((0, 0), |(count, of_source), pending| {
            (count + 1, of_source + usize::from(pending.source == source))
        });
        let is_admitted = count < self.limits.early && of_source < self.limits.source_early;
        self.pending[at].is_early = is_admitted;
        is_admitted
    }

    /// Removes a handshake that has failed.
    pub(crate) fn failed(&mut self, id: HandshakeId) {
        self.remove(id);
    }

    /// Removes a handshake that has succeeded. If there is room for the connection, counts it and
    /// returns its source.
    pub(crate) fn connected(&mut self, id: HandshakeId) -> Option<Source> {
        let source = self.remove(id)?;
        if !self.has_room(source) {
            return None;
        }
        *self.connected.entry(source).or_default() += 1;
        self.connections += 1;
        Some(source)
    }

    /// Removes a counted connection that has ended.
    pub(crate) fn ended(&mut self, source: Source) {
        let Some(count) = self.connected.get_mut(&source) else { return };
        *count -= 1;
        if *count == 0 {
            self.connected.remove(&source);
        }
        self.connections -= 1;
    }

    fn has_room(&self, source: Source) -> bool {
        let of_source = self.connected.get(&source).copied().unwrap_or_default();
        self.connections < self.limits.connections && of_source < self.limits.source_connections
    }

    fn is_full(&self) -> bool {
        self.limits.handshakes <= self.pending.len()
    }

    fn admit(&mut self, source: Source, replaced: Option<HandshakeId>, now: Instant) -> Decision {
        if let Some(id) = replaced {
            self.remove(id);
        }
        let id = HandshakeId(self.next);
        self.next += 1;
        self.pending.push_back(Pending { id, source, since: now, is_early: false });
        Decision::Admit { id, replaced }
    }

    fn remove(&mut self, id: HandshakeId) -> Option<Source> {
        let at = self.pending.binary_search_by_key(&id, |pending| pending.id).ok()?;
        Some(self.pending.remove(at)?.source)
    }

    fn busiest(&self) -> Option<Source> {
        let mut counts: HashMap<Source, usize> = HashMap::new();
        self.pending.iter().for_each(|pending| *counts.entry(pending.source).or_default() += 1);
        counts.into_iter().max_by_key(|(_, count)| *count).map(|(source, _)| source)
    }

    /// Returns the oldest handshake of `source` if it has stalled.
    fn stalled(&self, source: Source, now: Instant) -> Option<HandshakeId> {
        let oldest = self.pending.iter().find(|pending| pending.source == source)?;
        let age = now.saturating_duration_since(oldest.since);
        (self.limits.stalled <= age).then_some(oldest.id)
    }
}

impl AdmissionLimits {
    pub(crate) fn new(settings: &Settings, early_bytes: usize) -> Self {
        let early = early_bytes.div_ceil(MAX_EARLY_BYTES as usize);
        Self {
            retry: settings.retry,
            handshakes: settings.handshakes,
            source_handshakes: settings.handshakes.div_ceil(2),
            stalled: settings.handshake / 2,
            connections: settings.connections,
            source_connections: settings.source_connections,
            early,
            source_early: early.div_ceil(2),
        }
    }
}

impl Source {
    /// Returns the source of an address: an IPv4 address, or the network of an IPv6 address, in
    /// which one host may have any number.
    pub(crate) fn of(ip: IpAddr) -> Self {
        Self(rumormill_transport_api::source_of(ip))
    }
}

/// Counts one connection of a listener until it is dropped.
pub(crate) struct ConnectionPermit {
    admission: Arc<Mutex<Admission>>,
    source: Source,
}

impl ConnectionPermit {
    /// The connection is counted in `admission` already.
    pub(crate) fn new(admission: Arc<Mutex<Admission>>, source: Source) -> Self {
        Self { admission, source }
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        self.admission.lock().ended(self.source);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STALLED: Duration = Duration::from_secs(1);
    const LIMITS: AdmissionLimits = AdmissionLimits {
        retry: 2,
        handshakes: 6,
        source_handshakes: 3,
        stalled: STALLED,
        connections: 4,
        source_connections: 2,
        early: 3,
        source_early: 2,
    };

    fn source(n: u8) -> Source {
        Source::of(IpAddr::from([10, 0, 0, n]))
    }

    fn admit(admission: &mut Admission, from: u8, now: Instant) -> HandshakeId {
        match admission.decide(source(from), AddressValidation::Validated, now) {
            Decision::Admit { id, .. } => id,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_source_gets_half_of_the_handshakes_and_of_the_early_requests() {
        let settings = Settings { handshakes: 10, ..Settings::default() };
        let limits = AdmissionLimits::new(&settings, 8 * MAX_EARLY_BYTES as usize);
        assert_eq!((limits.handshakes, limits.source_handshakes), (10, 5));
        assert_eq!((limits.early, limits.source_early), (8, 4));
    }

    #[test]
    fn under_load_addresses_have_to_be_validated() {
        let (mut admission, now) = (Admission::new(LIMITS), Instant::now());
        for n in 0..2 {
            let decision = admission.decide(source(n), AddressValidation::Unvalidated, now);
            assert!(matches!(decision, Decision::Admit { replaced: None, .. }));
        }
        assert_eq!(
            admission.decide(source(3), AddressValidation::Unvalidated, now),
            Decision::Retry
        );
        admit(&mut admission, 3, now);
    }

    #[test]
    fn a_new_handshake_replaces_a_stalled_one_of_the_same_source() {
        let (mut admission, now) = (Admission::new(LIMITS), Instant::now());
        let first = admit(&mut admission, 1, now);
        admit(&mut admission, 1, now);
        admit(&mut admission, 1, now);
        // A handshake that has not stalled is never replaced. The dialer tries again.
        assert_eq!(
            admission.decide(source(1), AddressValidation::Validated, now),
            Decision::Ignore
        );
        admit(&mut admission, 2, now);
        let decision = admission.decide(source(1), AddressValidation::Validated, now + STALLED);
        assert!(matches!(decision, Decision::Admit { replaced: Some(id), .. } if id == first));
        assert_eq!(admission.pending.len(), 4);
    }

    #[test]
    fn a_full_table_evicts_a_stalled_handshake_of_the_busiest_source() {
        let (mut admission, now) = (Admission::new(LIMITS), Instant::now());
        for from in [1, 2, 2, 3] {
            admit(&mut admission, from, now);
        }
        let [busy, _] = [2, 4].map(|from| {
            let oldest = admission.pending.iter().find(|p| p.source == source(from));
            oldest.map(|pending| pending.id)
        });
        admit(&mut admission, 2, now);
        admit(&mut admission, 1, now);
        assert_eq!(
            admission.decide(source(4), AddressValidation::Validated, now),
            Decision::Ignore
        );
        let decision = admission.decide(source(4), AddressValidation::Validated, now + STALLED);
        assert!(
            matches!(decision, Decision::Admit { replaced, .. } if replaced == busy),
            "{decision:?}"
        );
        assert_eq!(admission.pending.len(), LIMITS.handshakes);
    }

    #[test]
    fn connections_are_bounded_by_source_and_together() {
        let (mut admission, now) = (Admission::new(LIMITS), Instant::now());
        let mut connect = |from| {
            let id = admit(&mut admission, from, now);
            admission.connected(id)
        };
        for from in [1, 1, 2, 3] {
            assert_eq!(connect(from), Some(source(from)));
        }
        assert_eq!(
            admission.decide(source(1), AddressValidation::Validated, now),
            Decision::Refuse
        );
        assert_eq!(
            admission.decide(source(9), AddressValidation::Validated, now),
            Decision::Refuse
        );
        admission.ended(source(2));
        assert_eq!(
            admission.decide(source(1), AddressValidation::Validated, now),
            Decision::Refuse
        );
        // Two handshakes succeed, and there is room for one connection.
        let ids = [9, 10].map(|from| admit(&mut admission, from, now));
        assert_eq!(admission.connected(ids[0]), Some(source(9)));
        assert_eq!(admission.connected(ids[1]), None);
        assert!(admission.pending.is_empty());
    }

    #[test]
    fn early_requests_are_bounded_by_source_and_together() {
        let (mut admission, now) = (Admission::new(LIMITS), Instant::now());
        let ids = [1, 1, 1, 2, 3].map(|from| admit(&mut admission, from, now));
        let is_early = ids.map(|id| admission.admit_early(id));
        assert_eq!(is_early, [true, true, false, true, false]);
        // Each counts until its handshake is done.
        admission.connected(ids[0]);
        assert!(admission.admit_early(ids[4]) && !admission.admit_early(ids[0]));
    }

    #[test]
    fn a_failed_handshake_is_not_counted_as_a_connection() {
        let (mut admission, now) = (Admission::new(LIMITS), Instant::now());
        let id = admit(&mut admission, 1, now);
        admission.failed(id);
        admission.failed(id);
        assert_eq!(admission.connected(id), None);
        assert_eq!(admission.connections, 0);
    }

    #[test]
    fn a_network_of_ipv6_is_one_source() {
        let source = |text: &str| Source::of(text.parse().unwrap());
        assert_eq!(source("2001:db8::1"), source("2001:db8::ffff:1"));
        assert_ne!(source("2001:db8::1"), source("2001:db8:0:1::1"));
        assert_eq!(source("::ffff:10.0.0.1"), source("10.0.0.1"));
        assert_ne!(source("10.0.0.1"), source("10.0.0.2"));
    }
}

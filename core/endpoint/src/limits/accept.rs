//! Limits the accepted conns of each source address, so that none can take all of them.

use std::{
    collections::{BTreeMap, VecDeque},
    net::IpAddr,
    sync::Arc,
};

use rumormill_pool::internal::Permit;
use rumormill_primitives::{
    Rate, RateUsage,
    sync::{Mutex, MutexGuard},
};
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, HostPort};
use tokio::{sync::oneshot, time::Instant};

/// The sources of accepted conns. Each source may have at most half of all conns open, and at most
/// a quarter with peers that are not authenticated yet. A source that sent too many forged frames
/// is refused for a while.
///
/// A source is an IPv4 address, or the upper half of an IPv6 address, since one host has all of the
/// lower half. Other transports have no sources, and no such limits.
#[derive(Debug)]
pub(crate) struct AcceptLimiter {
    sources: Mutex<BTreeMap<IpAddr, Source>>,
    /// Evicts the conns of datagrams whose dialers have not shown a cookie yet, the oldest first.
    unvalidated: Mutex<VecDeque<oneshot::Sender<()>>>,
    handshakes: Mutex<Handshakes>,
    open: usize,
    unauthenticated: usize,
}

/// The handshakes of accepted conns, of all sources.
#[derive(Debug, Default)]
struct Handshakes {
    pending: usize,
    last_success: Option<Instant>,
}

#[derive(Debug)]
struct Source {
    open: usize,
    unauthenticated: usize,
    forgeries: RateUsage,
}

/// The right of an accepted conn to be open; dropping it releases the right.
#[derive(Debug)]
pub(crate) struct AcceptPermit {
    limiter: Arc<AcceptLimiter>,
    source: Option<IpAddr>,
    is_authenticated: bool,
}

/// The place of a conn among all open ones and, if it was accepted, among those of its source.
pub(crate) type Place = (Permit, Option<AcceptPermit>);

impl AcceptLimiter {
    /// Creates the limits of the sources. `accepted` is the maximum number of accepted conns.
    pub(crate) fn of(accepted: usize) -> Arc<Self> {
        let open = (accepted / 2).max(MIN_CONNS_PER_SOURCE);
        let unauthenticated = (accepted / 4).max(MIN_CONNS_PER_SOURCE);
        Arc::new(Self {
            sources: Mutex::default(),
            unvalidated: Mutex::default(),
            handshakes: Mutex::default(),
            open,
            unauthenticated,
        })
    }

    /// Returns the maximum number of conns of a source.
    pub(crate) fn max_open(&self) -> usize {
        self.open
    }

    /// Returns a permit for an accepted conn, or `None` if its source has reached a limit.
    pub(crate) fn try_acquire(
        self: &Arc<Self>,
        source: Option<IpAddr>,
        now: Instant,
    ) -> Option<AcceptPermit> {
        if let Some(ip) = source {
            let mut sources = self.lock();
            if sources.len() >= MAX_SOURCES {
                sources.retain(|_, source| source.open > 0);
            }
            let source = sources.entry(ip).or_insert_with(|| Source::new(now));
            let is_enough =
                self.open <= source.open || self.unauthenticated <= source.unauthenticated;
            if is_enough || !source.forgeries.wait(1, MAX_FORGERIES, now).is_zero() {
                return None;
            }
            source.open += 1;
            source.unauthenticated += 1;
        }
        self.handshakes.lock().pending += 1;
        Some(AcceptPermit { limiter: self.clone(), source, is_authenticated: false })
    }

    /// Returns `now` while a dialer is in its handshake, and otherwise when the last one was authenticated.
    pub(crate) fn last_handshake(&self, now: Instant) -> Option<Instant> {
        let handshakes = self.handshakes.lock();
        if handshakes.pending > 0 { Some(now) } else { handshakes.last_success }
    }

    /// Lets a conn wait for its dialer's cookie. Returns what resolves when newer ones have evicted it.
    pub(crate) fn keep_unvalidated(&self) -> oneshot::Receiver<()> {
        let (sender, eviction) = oneshot::channel();
        let mut conns = self.unvalidated.lock();
        conns.retain(|conn| !conn.is_closed());
        // Their sources may be forged, so all of them together must not use up the share of one.
        if conns.len() >= self.unauthenticated / 2 {
            conns.pop_front();
        }
        conns.push_back(sender);
        eviction
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<IpAddr, Source>> {
        self.sources.lock()
    }
}

impl Source {
    fn new(now: Instant) -> Self {
        Self { open: 0, unauthenticated: 0, forgeries: RateUsage::new(now) }
    }
}

impl AcceptPermit {
    /// Returns the source of the conn, if its transport has sources.
    pub(crate) fn source(&self) -> Option<IpAddr> {
        self.source
    }

    /// Notes that the peer of the conn is authenticated.
    pub(crate) fn mark_authenticated(&mut self) {
        self.limiter.handshakes.lock().last_success = Some(Instant::now());
        self.end_handshake();
    }

    fn end_handshake(&mut self) {
        if !self.is_authenticated {
            self.is_authenticated = true;
            self.limiter.handshakes.lock().pending -= 1;
            self.with(|source| source.unauthenticated = source.unauthenticated.saturating_sub(1));
        }
    }

    /// Notes that this node has verified a forged signature from the conn. Only for transports on
    /// which no third party can have sent it.
    pub(crate) fn count_forgery(&self, now: Instant) {
        self.with(|source| _ = source.forgeries.try_take(1, MAX_FORGERIES, now));
    }

    fn with(&self, change: impl FnOnce(&mut Source)) {
        if let Some(ip) = self.source
            && let Some(source) = self.limiter.lock().get_mut(&ip)
        {
            change(source);
        }
    }
}

impl Drop for AcceptPermit {
    fn drop(&mut self) {
        self.end_handshake();
        self.with(|source| source.open = source.open.saturating_sub(1));
    }
}

/// Returns the source of a conn, if its remote address has an IP address.
pub(crate) fn source_of(remote: &Addr, registry: &Registry) -> Option<IpAddr> {
    let described = || registry.describe_addr(remote).ok()?.hosts().first().cloned();
    let HostPort::Socket(socket) = HostPort::parse(remote).ok().or_else(described)? else {
        return None;
    };
    Some(rumormill_transport_api::source_of(socket.ip()))
}

/// The number of conns that each source may have, however few are accepted.
const MIN_CONNS_PER_SOURCE: usize = 8;
/// The forged signatures of a source that are tolerated.
const MAX_FORGERIES: Rate = Rate::per_second(16, 64);
/// From this number of sources on, those without a conn are removed.
const MAX_SOURCES: usize = 4096;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn source(remote: &str) -> Option<IpAddr> {
        source_of(&remote.parse().unwrap(), &Registry::of([]).unwrap())
    }

    #[tokio::test(start_paused = true)]
    async fn a_source_cannot_exceed_its_share() {
        let (limiter, now) = (AcceptLimiter::of(40), Instant::now());
        let acquire = |remote: &str| limiter.try_acquire(source(remote), now);
        let mut permits: Vec<_> =
            (1..100).map_while(|n| acquire(&format!("tcp://10.0.0.1:{n}"))).collect();
        assert_eq!(permits.len(), 10, "unproven");
        permits.iter_mut().for_each(AcceptPermit::mark_authenticated);
        permits.extend((1..100).map_while(|n| acquire(&format!("tcp://10.0.0.1:{n}"))));
        assert_eq!(permits.len(), 20, "open");
        assert!(acquire("tcp://10.0.0.2:1").is_some(), "another source");
        let mapped = "tcp://[::ffff:10.0.0.1]:1";
        assert!(acquire(mapped).is_none(), "the same source in another form");
        permits.clear();
        assert!(acquire("tcp://10.0.0.1:1").is_some());
        let v6: Vec<_> =
            (1..100).map_while(|n| acquire(&format!("tcp://[2001:db8::{n}]:1"))).collect();
        assert_eq!(v6.len(), 10, "one host has all of these");
    }

    #[tokio::test(start_paused = true)]
    async fn a_source_of_forged_frames_is_refused_for_a_while() {
        let (limiter, mut now) = (AcceptLimiter::of(1000), Instant::now());
        let forger = limiter.try_acquire(source("tcp://10.0.0.1:1"), now).unwrap();
        (0..64).for_each(|_| forger.count_forgery(now));
        assert!(limiter.try_acquire(source("tcp://10.0.0.1:2"), now).is_none());
        assert!(limiter.try_acquire(source("tcp://10.0.0.2:2"), now).is_some());
        now += Duration::from_secs(1);
        assert!(limiter.try_acquire(source("tcp://10.0.0.1:2"), now).is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn sources_without_conns_are_not_kept_for_ever() {
        let (limiter, now) = (AcceptLimiter::of(1000), Instant::now());
        for n in 0..3 * MAX_SOURCES as u32 {
            let ip = std::net::Ipv4Addr::from_bits(n);
            assert!(limiter.try_acquire(source(&format!("tcp://{ip}:1")), now).is_some());
        }
        assert!(limiter.lock().len() <= MAX_SOURCES);
    }
}

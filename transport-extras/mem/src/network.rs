//! Networks within the process: hosts, the links between them, and the addresses on them.

use std::{
    collections::BTreeMap,
    fmt,
    num::NonZeroU64,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use rumormill_primitives::sync::{Mutex, MutexGuard};
use tokio::time::Instant;

use crate::{
    Event, Link,
    bindings::Bindings,
    event::Log,
    link_model::LinkModel,
    mem_addr::MemAddr,
    rng::LinkRng,
    shaper::{Ports, Shaper},
    shared_link::SharedLink,
};

/// A network within the process. Clones are the same network.
///
/// It consists of named hosts, and of one link for each direction between two of them, including
/// one from a host to itself. At first all links are perfect. They can be changed at any time, but
/// messages in flight still arrive as was decided when they were sent.
///
/// A host can also have one [uplink](Self::set_uplink) and one [downlink](Self::set_downlink), which
/// all its conns share.
///
/// A network keeps a few hundred bytes for each pair of hosts that had a conn or whose link was
/// set, until the network is dropped.
///
/// # Repeatable runs
/// Each link has random numbers of its own, which depend on the seed and the names of its two
/// hosts. So one seed gives the same events if all calls come in the same order: in a program on
/// tokio's current-thread runtime with its clock paused (`start_paused`), whose `select!`s are
/// `biased` and whose maps are ordered. The numbers are the same on every machine. The order in
/// which tokio runs tasks may change with its version.
///
/// All users of one network must share one clock. If the clock is paused, they must share one
/// runtime.
#[derive(Clone)]
pub struct Network(Arc<Inner>);

struct Inner {
    seed: u64,
    log: Arc<Log>,
    links: Mutex<Links>,
    shaper: Arc<Mutex<Shaper>>,
    bindings: Mutex<Bindings>,
    conns: AtomicU64,
    instances: AtomicU64,
}

#[derive(Default)]
struct Links {
    default: Link,
    has_backoff: bool,
    /// The links by sender, then by receiver.
    by_sender: BTreeMap<Arc<str>, BTreeMap<Arc<str>, LinkEntry>>,
}

struct LinkEntry {
    link: Arc<SharedLink>,
    /// Whether the link changes with the default link.
    is_default: bool,
}

impl Network {
    /// Creates a network of perfect links. The seed determines their faults once they have some.
    pub fn new(seed: u64) -> Self {
        Self(Arc::new(Inner {
            seed,
            log: Arc::default(),
            links: Mutex::default(),
            shaper: Arc::default(),
            bindings: Mutex::default(),
            conns: AtomicU64::new(0),
            instances: AtomicU64::new(0),
        }))
    }

    /// Returns the network that transports use by default, which the whole process shares.
    pub fn shared() -> Self {
        static SHARED: OnceLock<Network> = OnceLock::new();
        SHARED.get_or_init(|| Self::new(0)).clone()
    }

    /// Returns the link from one host to another.
    pub fn link(&self, from: &str, to: &str) -> Link {
        let links = self.links();
        let entry = links.by_sender.get(from).and_then(|by_receiver| by_receiver.get(to));
        entry.map_or(links.default, |entry| entry.link.lock().model.link)
    }

    /// Sets the link from one host to another, and that direction only.
    pub fn set_link(&self, from: &str, to: &str, link: Link) {
        let shared_link = {
            let mut links = self.links();
            let entry = self.link_entry(&mut links, from, to);
            entry.is_default = false;
            entry.link.clone()
        };
        shared_link.change(Instant::now(), |model| model.link = link);
    }

    /// Sets all links that were not set individually, including those between future hosts.
    pub fn set_default_link(&self, link: Link) {
        let mut links = self.links();
        links.default = link;
        let all = links.by_sender.values().flat_map(BTreeMap::values);
        let default: Vec<_> =
            all.filter(|entry| entry.is_default).map(|entry| entry.link.clone()).collect();
        drop(links);
        let now = Instant::now();
        default.iter().for_each(|shared_link| shared_link.change(now, |model| model.link = link));
    }

    /// Limits what a host sends to all other hosts together, in bytes of messages per second. `None`
    /// lifts the limit. The [`Link`] to each host applies in addition.
    ///
    /// Streams get equal shares, and what one cannot use goes to the others. So a short message waits
    /// only behind those of its own conn. Datagrams get at least half of the rate. They share one queue
    /// of 100 ms, at least 15 kB, and are lost when that is full.
    ///
    /// From the first limit on, each of these conns holds 16 MiB more than
    /// `Settings::window`. So the window neither slows a long link down, nor keeps a
    /// sender from building up a queue.
    pub fn set_uplink(&self, host: &str, bandwidth: Option<NonZeroU64>) {
        self.set_limit(host, |ports| ports.up, bandwidth);
    }

    /// Limits what a host receives from all other hosts together, like
    /// [`set_uplink`](Self::set_uplink).
    pub fn set_downlink(&self, host: &str, bandwidth: Option<NonZeroU64>) {
        self.set_limit(host, |ports| ports.down, bandwidth);
    }

    /// Blocks all messages from one host to another, until [`heal`](Self::heal).
    ///
    /// Datagrams are lost. Streams and their dials wait, forever if necessary.
    pub fn partition(&self, from: &str, to: &str) {
        self.shared_link(from, to).change(Instant::now(), |model| model.is_partitioned = true);
    }

    /// Unblocks the messages from one host to another. Streams resume where they stalled.
    pub fn heal(&self, from: &str, to: &str) {
        self.shared_link(from, to).change(Instant::now(), |model| model.is_partitioned = false);
    }

    /// [`partition`](Self::partition) in both directions.
    pub fn partition_both(&self, one: &str, other: &str) {
        self.partition(one, other);
        self.partition(other, one);
    }

    /// [`heal`](Self::heal) in both directions.
    pub fn heal_both(&self, one: &str, other: &str) {
        self.heal(one, other);
        self.heal(other, one);
    }

    /// Sets whether streams and their dials resume after a partition as TCP does: each at its own next
    /// retransmission. By default, all resume as soon as the partition heals.
    ///
    /// The timeout of a stream begins with its first blocked message, at 200 ms plus twice the latency. That of a
    /// dial begins at 1 s. Both double with each retransmission, up to 120 s. So a new stream can overtake an old one.
    ///
    /// Blocked messages count as in flight once the partition heals, so a second partition does not hold them again.
    pub fn set_retransmission_backoff(&self, is_enabled: bool) {
        let mut links = self.links();
        links.has_backoff = is_enabled;
        for entry in links.by_sender.values().flat_map(BTreeMap::values) {
            entry.link.lock().model.has_backoff = is_enabled;
        }
    }

    /// Records events from now on, at most `capacity` at a time. 0 stops the recording.
    ///
    /// Recorded events that were not taken are discarded. While the record is full, further events
    /// are dropped and counted.
    pub fn record(&self, capacity: usize) {
        self.0.log.record(capacity);
    }

    /// Returns the events since the last call, in order. The recording goes on.
    pub fn take_events(&self) -> Vec<Event> {
        self.0.log.take()
    }

    /// Returns how many events were dropped since [`record`](Self::record) because the record was
    /// full.
    pub fn events_overflowed(&self) -> u64 {
        self.0.log.overflowed()
    }

    /// Returns the link from one host to another, and creates it if necessary.
    pub(crate) fn shared_link(&self, from: &str, to: &str) -> Arc<SharedLink> {
        self.link_entry(&mut self.links(), from, to).link.clone()
    }

    pub(crate) fn bindings(&self) -> MutexGuard<'_, Bindings> {
        self.0.bindings.lock()
    }

    /// Returns the number of a new conn. The first call starts the clock of the log.
    pub(crate) fn next_conn(&self, now: Instant) -> u64 {
        self.0.log.start(now);
        self.0.conns.fetch_add(1, Relaxed)
    }

    pub(crate) fn next_instance(&self) -> u64 {
        self.0.instances.fetch_add(1, Relaxed)
    }

    fn set_limit(&self, host: &str, port: fn(Ports) -> usize, bandwidth: Option<NonZeroU64>) {
        let links = self.links();
        let mut shaper = self.0.shaper.lock();
        shaper.advance(Instant::now());
        let port = port(shaper.host(host));
        shaper.set_limit(port, bandwidth);
        drop(shaper);
        let outgoing = links.by_sender.get(host).into_iter().flat_map(BTreeMap::values);
        let incoming = links.by_sender.values().filter_map(|by_receiver| by_receiver.get(host));
        outgoing.chain(incoming).for_each(|entry| entry.link.shape(&self.0.shaper));
    }

    fn link_entry<'a>(&self, links: &'a mut Links, from: &str, to: &str) -> &'a mut LinkEntry {
        let is_known =
            links.by_sender.get(from).is_some_and(|by_receiver| by_receiver.contains_key(to));
        if !is_known {
            let entry = self.new_link_entry(links, from.into(), to.into());
            links.by_sender.entry(from.into()).or_default().insert(to.into(), entry);
        }
        let by_receiver = links.by_sender.get_mut(from).expect("invariant: the row was made above");
        by_receiver.get_mut(to).expect("invariant: the cabling was made above")
    }

    fn new_link_entry(&self, links: &Links, from: Arc<str>, to: Arc<str>) -> LinkEntry {
        let mut model = LinkModel::new(links.default, LinkRng::new(self.0.seed, &from, &to));
        model.has_backoff = links.has_backoff;
        let shared_link = Arc::new(SharedLink::new(from, to, self.0.log.clone(), model));
        shared_link.shape(&self.0.shaper);
        LinkEntry { link: shared_link, is_default: true }
    }

    fn links(&self) -> MutexGuard<'_, Links> {
        self.0.links.lock()
    }
}

impl fmt::Debug for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Network").field("seed", &self.0.seed).finish_non_exhaustive()
    }
}

/// Holds the two addresses of a conn, and releases them when it is dropped.
pub(crate) struct AddrGuard {
    pub(crate) network: Network,
    pub(crate) local: MemAddr,
    pub(crate) remote: MemAddr,
}

impl Drop for AddrGuard {
    fn drop(&mut self) {
        self.network.bindings().remove_conn(&self.local, &self.remote);
    }
}

impl fmt::Debug for AddrGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AddrGuard")
            .field("local", &self.local)
            .field("remote", &self.remote)
            .finish()
    }
}

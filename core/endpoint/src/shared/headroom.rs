//! Closes idle conns before a limit of conns is reached, so that the next peer finds room.
//!
//! Only conns of authenticated peers count here, so a stranger causes no conn to be closed.

use std::{
    collections::BTreeMap,
    net::IpAddr,
    sync::{Arc, Weak},
    time::Duration,
};

use rumormill_pool::internal::Evictable;
use rumormill_primitives::sync::Mutex;
use tokio::{
    sync::Notify,
    time::{Instant, timeout},
};

use crate::link::{Link, OPEN};

/// Keeps a sixteenth of each limit of conns free, as far as conns are idle.
#[derive(Debug)]
pub(crate) struct Headroom {
    marks: Counts,
    conns: Mutex<Vec<(Weak<Link>, Origin)>>,
    grown: Notify,
}

/// Numbers of conns.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Counts {
    pub(crate) all: usize,
    pub(crate) accepted: usize,
    pub(crate) per_source: usize,
}

/// Which limits a conn counts towards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// This node has dialled it.
    Dialled,
    /// It was accepted, from this source if its transport has sources.
    Accepted(Option<IpAddr>),
}

impl Headroom {
    pub(crate) fn new(limits: Counts) -> Self {
        // Unlike the limit of all conns, the others have no reserve for handshakes.
        let below = |limit: usize| (limit - limit.div_ceil(FREE_SHARE)).max(1);
        let marks = Counts {
            all: limits.all - limits.all / FREE_SHARE,
            accepted: below(limits.accepted),
            per_source: below(limits.per_source),
        };
        Self { marks, conns: Mutex::default(), grown: Notify::new() }
    }

    /// Adds the conn of an authenticated peer.
    pub(crate) fn register(&self, link: &Arc<Link>, origin: Origin) {
        let mut conns = self.conns.lock();
        conns.retain(|(link, _)| link.strong_count() > 0);
        conns.push((Arc::downgrade(link), origin));
        let Counts { all, accepted, per_source } = self.marks;
        if conns.len() > all.min(accepted).min(per_source) {
            self.grown.notify_one();
        }
    }

    /// Closes idle conns whenever there are too many. Never returns. Cancel-safe.
    pub(crate) async fn keep(&self) {
        loop {
            if self.close_surplus() {
                self.grown.notified().await;
            } else {
                timeout(RETRY_INTERVAL, self.grown.notified()).await.ok();
            }
        }
    }

    /// Closes the conns beyond the marks, those that were idle longest first. Returns whether enough
    /// were idle.
    fn close_surplus(&self) -> bool {
        let upgrade = |(link, origin): &(Weak<Link>, Origin)| Some((link.upgrade()?, *origin));
        let mut open: Vec<_> = self.conns.lock().iter().filter_map(upgrade).collect();
        open.retain(|(link, _)| link.state() == OPEN);
        let mut usage = Usage::default();
        open.iter().for_each(|(_, origin)| usage.add(*origin));
        open.retain(|(_, origin)| usage.is_over(*origin, self.marks));
        let now = Instant::now();
        let idle_since = |link: &Link| link.idle_since().filter(|since| *since + MIN_IDLE <= now);
        let mut idle: Vec<_> = open
            .iter()
            .filter_map(|(link, origin)| Some((idle_since(link)?, link, *origin)))
            .collect();
        idle.sort_by_key(|(since, ..)| *since);
        for (_, link, origin) in idle {
            if usage.is_over(origin, self.marks) {
                tracing::debug!(remote = %link.remote(), "an idle conn is closed to make room");
                link.evict();
                usage.remove(origin);
            }
        }
        !open.iter().any(|(_, origin)| usage.is_over(*origin, self.marks))
    }
}

/// How many conns count towards each limit.
#[derive(Default)]
struct Usage {
    all: usize,
    accepted: usize,
    sources: BTreeMap<IpAddr, usize>,
}

impl Usage {
    fn add(&mut self, origin: Origin) {
        self.change(origin, |count| *count += 1);
    }

    fn remove(&mut self, origin: Origin) {
        self.change(origin, |count| *count -= 1);
    }

    fn change(&mut self, origin: Origin, change: impl Fn(&mut usize)) {
        change(&mut self.all);
        if let Origin::Accepted(source) = origin {
            change(&mut self.accepted);
            source.into_iter().for_each(|source| change(self.sources.entry(source).or_default()));
        }
    }

    /// Whether a limit that such a conn counts towards is beyond its mark.
    fn is_over(&self, origin: Origin, marks: Counts) -> bool {
        let of_source = |source| self.sources.get(&source).copied().unwrap_or_default();
        self.all > marks.all
            || matches!(origin, Origin::Accepted(_) if self.accepted > marks.accepted)
            || matches!(origin, Origin::Accepted(Some(ip)) if of_source(ip) > marks.per_source)
    }
}

/// One in so many conns of a limit is kept free.
const FREE_SHARE: usize = 16;
/// How long a conn has to be idle before it is closed for room that no peer needs yet.
const MIN_IDLE: Duration = Duration::from_millis(500);
/// How often to look for idle conns while there are too many.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

//! The session keys of two sessions: the newest one seals, and all of them open.
//!
//! A key is renewed by a new connection, which replaces one of the same role. An exchange inside a
//! connection would be a second protocol beside the handshake.

use std::{
    collections::VecDeque,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering::SeqCst},
    },
    time::Duration,
};

use rumormill_primitives::sync::{Mutex, MutexGuard};
use tokio::time::Instant;

use super::key::SessionKey;
use crate::{clock::Moment, frame::Tag};

/// The keys that two sessions have agreed on. Both may begin exchanges at the same time, and each
/// key is valid, so they need not agree on an order.
#[derive(Debug, Default)]
pub(crate) struct KeyRing {
    keys: Mutex<Keys>,
    /// How often the keys may have changed.
    version: AtomicU64,
}

/// The key that a conn has used last in one direction. It spares the lock until the ring changes.
#[derive(Debug, Default)]
pub(crate) struct CachedKey {
    /// A conn must not keep a key that is over.
    key: Weak<SessionKey>,
    version: u64,
}

#[derive(Debug, Default)]
struct Keys {
    /// All keys, the newest last.
    all: VecDeque<Arc<SessionKey>>,
    /// The newest key that the peer is known to have.
    current: Option<Arc<SessionKey>>,
    /// When a new key was last requested.
    renewed: Option<Instant>,
}

impl KeyRing {
    /// Adds a key. A dialer seals with it from now on, since the listener has proven to have it; a
    /// listener does so once a frame [was opened](Self::opened), or another conn uses the key.
    pub(crate) fn add(&self, key: &Arc<SessionKey>) {
        let mut keys = self.change();
        if keys.position(key).is_some() {
            drop(keys);
            return self.opened(key);
        }
        keys.all.push_back(key.clone());
        if key.is_confirmed() {
            keys.current = Some(key.clone());
        }
        if keys.all.len() > MAX_KEYS {
            keys.all.pop_front();
        }
    }

    /// Notes that the peer has `key`: a frame was opened with it, or a handshake has proven it.
    pub(crate) fn opened(&self, key: &Arc<SessionKey>) {
        if !key.confirm() {
            return;
        }
        let mut keys = self.change();
        if keys.current.as_ref().and_then(|current| keys.position(current)) < keys.position(key) {
            keys.current = Some(key.clone());
        }
    }

    /// Returns the key with this tag.
    pub(crate) fn find(&self, tag: Tag) -> Option<Arc<SessionKey>> {
        self.lock().all.iter().rfind(|key| key.tag() == tag).cloned()
    }

    /// Like [`find`](Self::find), for the next frame of a conn.
    pub(crate) fn opening(&self, tag: Tag, cached: &mut CachedKey) -> Option<Arc<SessionKey>> {
        self.cached_or(cached, |key| key.tag() == tag, || self.find(tag))
    }

    /// Returns the key that seals frames; `None` if a new one has to be agreed on first. `own` is
    /// the key of the conn, which the peer has even if no frame has shown that yet. It may have lost
    /// earlier ones.
    pub(crate) fn sealing(
        &self,
        own: &Weak<SessionKey>,
        cached: &mut CachedKey,
        now: Moment,
    ) -> Option<Arc<SessionKey>> {
        self.cached_or(cached, |key| key.is_usable(now), || self.choose(own, now))
    }

    fn choose(&self, own: &Weak<SessionKey>, now: Moment) -> Option<Arc<SessionKey>> {
        let keys = self.lock();
        let own = own.upgrade();
        let age = own.as_ref().and_then(|own| keys.position(own));
        let current = keys.current.as_ref().filter(|current| age <= keys.position(current));
        current.or(own.as_ref()).filter(|key| key.is_usable(now)).cloned()
    }

    /// Returns the newest key that the peer is known to have, unless it should be renewed.
    pub(crate) fn confirmed(&self, now: Moment) -> Option<Arc<SessionKey>> {
        self.lock().current.clone().filter(|key| !key.is_due(now))
    }

    /// Returns the key to offer to a dialer for another conn, if there is one. It may dial that conn
    /// before it has sent a frame over the first one, and ignores a key that it does not have.
    pub(crate) fn resumable(&self, now: Moment) -> Option<Arc<SessionKey>> {
        let newest = || self.lock().all.back().filter(|key| !key.is_due(now)).cloned();
        self.confirmed(now).or_else(newest)
    }

    /// Whether to request a new key now, since none was requested for a while.
    pub(crate) fn begin_renewal(&self, now: Instant) -> bool {
        let mut keys = self.lock();
        let is_idle = keys.renewed.is_none_or(|renewed| RENEWAL_INTERVAL <= now - renewed);
        if is_idle {
            keys.renewed = Some(now);
        }
        is_idle
    }

    /// Deletes the keys under which no frame can arrive any more.
    pub(crate) fn expire(&self, now: Instant) {
        let mut keys = self.change();
        keys.all.retain(|key| !key.is_over(now));
        keys.current.take_if(|key| key.is_over(now));
    }

    /// Deletes all keys.
    pub(crate) fn clear(&self) {
        *self.change() = Keys::default();
    }

    fn cached_or(
        &self,
        cached: &mut CachedKey,
        is_fit: impl Fn(&SessionKey) -> bool,
        find: impl FnOnce() -> Option<Arc<SessionKey>>,
    ) -> Option<Arc<SessionKey>> {
        // Read first, so that a change during the search is noticed the next time.
        let version = self.version.load(SeqCst);
        let known = cached.key.upgrade().filter(|key| cached.version == version && is_fit(key));
        known.or_else(|| {
            find().inspect(|key| *cached = CachedKey { key: Arc::downgrade(key), version })
        })
    }

    /// Takes the lock, and has all conns choose their keys again.
    fn change(&self) -> MutexGuard<'_, Keys> {
        let keys = self.lock();
        self.version.fetch_add(1, SeqCst);
        keys
    }

    fn lock(&self) -> MutexGuard<'_, Keys> {
        self.keys.lock()
    }
}

impl Keys {
    /// Returns the position of a key, which is higher the newer it is.
    fn position(&self, of: &Arc<SessionKey>) -> Option<usize> {
        self.all.iter().position(|key| Arc::ptr_eq(key, of))
    }
}

/// How long a request for a new key or conn may take before it is repeated.
pub(crate) const RENEWAL_INTERVAL: Duration = Duration::from_secs(10);
/// The maximum number of keys; the oldest one beyond it is deleted. Conns that begin together agree
/// on a key each.
const MAX_KEYS: usize = 16;

//! The dialled connections of a socket, one for each peer and expectation.

use std::{
    collections::HashMap,
    future::Future,
    net::SocketAddr,
    sync::{Arc, Weak},
    time::Duration,
};

use quinn::{Connection, ConnectionError};
use rumormill_primitives::sync::{Mutex, MutexGuard};
use rumormill_transport_api::{Expect, Result};
use tokio::{sync::watch, task::AbortHandle, time::timeout};

use crate::shared_connection::SharedConnection;

/// The key of a connection. A connection that was opened without an expectation is never used for a
/// dial with one.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct ConnKey {
    pub(crate) remote: SocketAddr,
    pub(crate) expect: Expect,
    /// The server name of the peer in TLS.
    pub(crate) server_name: Box<str>,
}

/// Dialled connections and attempts, each as long as a dial or a conn uses it. Unused entries are
/// removed when the cache has doubled since the last time, so it is never much larger than twice
/// the number of used ones.
#[derive(Default)]
pub(crate) struct ConnCache(Mutex<CacheState>);

#[derive(Default)]
struct CacheState {
    entries: HashMap<ConnKey, CacheEntry>,
    sweep_at: usize,
}

enum CacheEntry {
    Dialling(Weak<Attempt>),
    Open(Weak<SharedConnection>),
}

enum Found {
    Attempt(Arc<Attempt>),
    Connection(Arc<SharedConnection>),
}

impl ConnCache {
    /// Returns the connection for `key`: a usable one, or the outcome of the pending attempt, or
    /// that of a new attempt, which `begin` starts.
    ///
    /// Cancel-safe: the attempt goes on as long as any dial waits for it, and is aborted with the
    /// last.
    pub(crate) async fn get(
        &self,
        key: &ConnKey,
        begin: impl FnOnce() -> Result<Arc<Attempt>>,
    ) -> Result<Outcome> {
        let attempt = match self.lock().find(key, begin)? {
            Found::Attempt(attempt) => attempt,
            Found::Connection(connection) => return Ok(Ok(connection)),
        };
        let outcome = attempt.outcome().await;
        if let Ok(connection) = &outcome {
            self.lock().opened(key, &attempt, connection);
        }
        Ok(outcome)
    }

    /// Whether a connection for `key` is open, or is being dialled.
    pub(crate) fn contains(&self, key: &ConnKey) -> bool {
        let found = self.lock().entries.get(key).and_then(CacheEntry::alive);
        found.is_some()
    }

    fn lock(&self) -> MutexGuard<'_, CacheState> {
        self.0.lock()
    }
}

impl CacheState {
    fn find(
        &mut self,
        key: &ConnKey,
        begin: impl FnOnce() -> Result<Arc<Attempt>>,
    ) -> Result<Found> {
        if let Some(found) = self.entries.get(key).and_then(CacheEntry::alive) {
            return Ok(found);
        }
        let attempt = begin()?;
        if self.sweep_at <= self.entries.len() {
            self.entries.retain(|_, entry| entry.is_used());
            self.sweep_at = (2 * self.entries.len()).max(MIN_SWEEP_LEN);
        }
        self.entries.insert(key.clone(), CacheEntry::Dialling(Arc::downgrade(&attempt)));
        Ok(Found::Attempt(attempt))
    }

    /// Replaces `attempt` by its connection, unless there is a newer attempt by now.
    fn opened(
        &mut self,
        key: &ConnKey,
        attempt: &Arc<Attempt>,
        connection: &Arc<SharedConnection>,
    ) {
        match self.entries.get_mut(key) {
            Some(entry) if entry.is(attempt) => {
                *entry = CacheEntry::Open(Arc::downgrade(connection))
            }
            Some(_) | None => (),
        }
    }
}

impl CacheEntry {
    fn alive(&self) -> Option<Found> {
        match self {
            Self::Dialling(attempt) => {
                attempt.upgrade().filter(|attempt| attempt.is_usable()).map(Found::Attempt)
            }
            Self::Open(connection) => connection
                .upgrade()
                .filter(|connection| connection.is_usable())
                .map(Found::Connection),
        }
    }

    fn is_used(&self) -> bool {
        match self {
            Self::Dialling(attempt) => attempt.strong_count() > 0,
            Self::Open(connection) => connection.strong_count() > 0,
        }
    }

    fn is(&self, attempt: &Arc<Attempt>) -> bool {
        matches!(self, Self::Dialling(other) if other.as_ptr() == Arc::as_ptr(attempt))
    }
}

/// A handshake that several dials may wait for. It is aborted when the last of them is dropped.
pub(crate) struct Attempt {
    outcome: watch::Receiver<Option<Outcome>>,
    task: AbortHandle,
}

/// The outcome of an attempt, which all dials that wait for it get.
pub(crate) type Outcome = std::result::Result<Arc<SharedConnection>, ConnectionError>;

impl Attempt {
    pub(crate) fn begin(
        connecting: impl Future<Output = std::result::Result<Connection, ConnectionError>>
        + Send
        + 'static,
        handshake_timeout: Duration,
        share: impl FnOnce(Connection) -> SharedConnection + Send + 'static,
    ) -> Arc<Self> {
        let (sender, outcome) = watch::channel(None);
        let task = tokio::spawn(async move {
            let connected = timeout(handshake_timeout, connecting).await;
            let connected = connected.unwrap_or(Err(ConnectionError::TimedOut));
            sender.send_replace(Some(connected.map(|connection| Arc::new(share(connection)))));
        });
        Arc::new(Self { outcome, task: task.abort_handle() })
    }

    /// Whether the attempt is pending, or has succeeded and its connection is usable.
    fn is_usable(&self) -> bool {
        match &*self.outcome.borrow() {
            Some(Ok(connection)) => connection.is_usable(),
            Some(Err(_)) => false,
            None => !self.task.is_finished(),
        }
    }

    async fn outcome(&self) -> Outcome {
        let mut outcome = self.outcome.clone();
        let done = outcome.wait_for(Option::is_some).await;
        match done.ok().and_then(|done| done.clone()) {
            Some(outcome) => outcome,
            // The runtime of the attempt was shut down.
            None => Err(ConnectionError::LocallyClosed),
        }
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The minimum number of entries at which unused ones are removed.
const MIN_SWEEP_LEN: usize = 64;

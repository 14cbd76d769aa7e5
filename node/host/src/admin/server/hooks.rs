//! Connects the program around a node or broker to the admin API.

use std::{
    sync::{Arc, OnceLock},
    time::SystemTime,
};

use bytes::Bytes;
use rumormill_endpoint::Message;
use rumormill_gossip::RumorId;
use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::{Addr, NodeId};
use tokio::sync::{OwnedRwLockReadGuard, RwLock, broadcast, mpsc, oneshot};

use crate::config::Difference;

/// Connects the program around a node or broker to the admin API: only the program knows where the
/// configuration comes from, and has the inbox.
#[derive(Clone, Debug)]
pub struct Hooks(Arc<HooksInner>);

#[derive(Debug)]
struct HooksInner {
    config_file: OnceLock<String>,
    reloads: Mutex<Option<mpsc::Sender<Reload>>>,
    /// Has the requests that come before the program calls [`Hooks::reloads`], if it is known to do so.
    early_reloads: Mutex<Option<mpsc::Receiver<Reload>>>,
    messages: broadcast::Sender<MirroredMessage>,
    broadcasts: broadcast::Sender<MirroredBroadcast>,
    last_reload: Mutex<Option<ReloadRecord>>,
    /// Each call of a client holds it for reading, and a leave takes it for good.
    calls: Mutex<Arc<RwLock<()>>>,
}

/// Holds up a leave until it is dropped.
pub(crate) type OpenCall = OwnedRwLockReadGuard<()>;

/// A reload that has ended.
#[derive(Clone, Debug)]
pub(crate) struct ReloadRecord {
    pub(crate) at: SystemTime,
    pub(crate) result: Result<Vec<Difference>, String>,
}

/// A request to read the configuration again.
#[derive(Debug)]
#[non_exhaustive]
pub struct Reload {
    /// Whether to report only what would change.
    pub is_dry_run: bool,
    /// Takes the keys that have changed, or the error. Sending fails if the client has
    /// disconnected.
    pub answer: oneshot::Sender<Result<Vec<Difference>, String>>,
}

/// A message of an application, of which clients see the first bytes.
#[derive(Clone, Debug)]
pub(crate) struct MirroredMessage {
    pub(crate) from: NodeId,
    pub(crate) via: Arc<Addr>,
    pub(crate) is_request: bool,
    pub(crate) len: usize,
    pub(crate) bytes: Bytes,
}

/// A rumor of this node, which gossip delivers only to the others.
#[derive(Clone, Debug)]
pub(crate) struct MirroredBroadcast {
    pub(crate) id: RumorId,
    pub(crate) bytes: Bytes,
}

impl Hooks {
    pub(super) fn new() -> Self {
        Self(Arc::new(HooksInner {
            config_file: OnceLock::new(),
            reloads: Mutex::default(),
            early_reloads: Mutex::default(),
            messages: broadcast::Sender::new(MIRROR_CAPACITY),
            broadcasts: broadcast::Sender::new(MIRROR_CAPACITY),
            last_reload: Mutex::default(),
            calls: Mutex::default(),
        }))
    }

    /// Receives the reload requests of clients from now on. Until this is called, and once the
    /// receiver is dropped, the admin API refuses them.
    pub fn reloads(&self) -> mpsc::Receiver<Reload> {
        if let Some(receiver) = self.0.early_reloads.lock().take() {
            return receiver;
        }
        let (sender, receiver) = mpsc::channel(1);
        *self.0.reloads.lock() = Some(sender);
        receiver
    }

    /// Lets reload requests wait until the program calls [`reloads`](Self::reloads).
    pub(crate) fn expect_reloads(&self) {
        let receiver = self.reloads();
        *self.0.early_reloads.lock() = Some(receiver);
    }

    /// Adds the first 64 KiB of a message to the node's events, which clients follow. Never waits.
    pub fn mirror(&self, message: &Message) {
        let shown = message.bytes.get(..MAX_MIRRORED_BYTES).unwrap_or(&message.bytes);
        let mirrored = MirroredMessage {
            from: message.from,
            via: message.via.clone(),
            is_request: message.is_request(),
            len: message.bytes.len(),
            // A copy, since the message may be a small part of a large allocation.
            bytes: Bytes::copy_from_slice(shown),
        };
        // Fails if the server has stopped.
        let _ = self.0.messages.send(mirrored);
    }

    /// Records what a reload has changed, or why it was refused. Clients see the last one.
    pub fn record_reload(&self, result: Result<Vec<Difference>, String>) {
        let record = ReloadRecord { at: SystemTime::now(), result };
        *self.0.last_reload.lock() = Some(record);
    }

    /// Adds a rumor that this node has broadcast to its events. Never waits.
    pub(crate) fn mirror_broadcast(&self, id: RumorId, bytes: &[u8]) {
        // A copy, as for a message. Sending fails if the server has stopped.
        let _ =
            self.0.broadcasts.send(MirroredBroadcast { id, bytes: Bytes::copy_from_slice(bytes) });
    }

    /// Sets the file from which the node starts. A further call has no effect.
    pub(crate) fn set_config_file(&self, file: &str) {
        self.0.config_file.get_or_init(|| file.into());
    }

    pub(crate) fn config_file(&self) -> Option<&str> {
        self.0.config_file.get().map(String::as_str)
    }

    pub(crate) fn begin_call(&self) -> Option<OpenCall> {
        self.0.calls.lock().clone().try_read_owned().ok()
    }

    /// Waits for the calls of clients that are open now.
    pub(crate) async fn wait_for_open_calls(&self) {
        let calls = std::mem::take(&mut *self.0.calls.lock());
        drop(calls.write().await);
    }

    /// Refuses further calls of clients, and waits for the open ones.
    pub(crate) async fn finish_calls(&self) {
        let calls = self.0.calls.lock().clone();
        std::mem::forget(calls.write().await);
    }

    pub(crate) fn last_reload(&self) -> Option<ReloadRecord> {
        self.0.last_reload.lock().clone()
    }

    pub(crate) fn messages(&self) -> broadcast::Receiver<MirroredMessage> {
        self.0.messages.subscribe()
    }

    pub(crate) fn broadcasts(&self) -> broadcast::Receiver<MirroredBroadcast> {
        self.0.broadcasts.subscribe()
    }

    /// Returns the sender of reload requests, if the program receives them.
    pub(crate) fn reloader(&self) -> Option<mpsc::Sender<Reload>> {
        let reloads = self.0.reloads.lock();
        reloads.clone().filter(|sender| !sender.is_closed())
    }
}

/// Messages, and broadcasts, that wait for the task that records events. Further ones count as missed.
const MIRROR_CAPACITY: usize = 256;
/// Bytes of a message that clients see.
const MAX_MIRRORED_BYTES: usize = 64 << 10;

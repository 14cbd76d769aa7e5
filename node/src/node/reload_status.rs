//! When a configuration was reloaded last, and whether it could.

use std::time::SystemTime;

use rumormill_transport_api::sync::Mutex;

use super::Node;

/// The last reload of a node.
#[derive(Debug, Default)]
pub(super) struct ReloadStatus(Mutex<Option<LastReload>>);

/// A reload of a node's configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LastReload {
    /// When it ended.
    pub at: SystemTime,
    /// Whether the configuration was applied.
    pub is_applied: bool,
}

impl ReloadStatus {
    pub(super) fn record(&self, is_applied: bool) {
        *self.0.lock() = Some(LastReload::record(is_applied));
    }
}

impl Node {
    /// The last call of [`reload`](Self::reload) or [`reload_failed`](Self::reload_failed), if
    /// there was any.
    pub fn last_reload(&self) -> Option<LastReload> {
        *self.0.reload_status.0.lock()
    }

    /// Records a reload that has failed before [`reload`](Self::reload) could be called, because
    /// the configuration could not be read or was invalid.
    pub fn reload_failed(&self) {
        self.0.reload_status.record(false);
    }
}

impl LastReload {
    /// Records that a reload has ended now, for the metrics of this process. A [`Node`] does so
    /// itself; call this for a [`BrokerServer`](crate::broker_server::BrokerServer).
    pub fn record(is_applied: bool) -> Self {
        let last = Self { at: SystemTime::now(), is_applied };
        *IN_PROCESS.lock() = Some(last);
        last
    }

    /// The last reload in this process, if there was any.
    pub(super) fn in_process() -> Option<Self> {
        *IN_PROCESS.lock()
    }
}

static IN_PROCESS: Mutex<Option<LastReload>> = Mutex::new(None);

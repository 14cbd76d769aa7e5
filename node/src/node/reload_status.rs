//! When a configuration was reloaded last, and whether it could.

use rumormill_transport_api::sync::Mutex;

use super::{LastReload, Node};

/// The last reload of a node.
#[derive(Debug, Default)]
pub(super) struct ReloadStatus(Mutex<Option<LastReload>>);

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

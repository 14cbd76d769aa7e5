//! When a configuration was reloaded last, and whether it could.

use std::time::SystemTime;

use rumormill_transport_api::sync::Mutex;

/// A reload of a node's configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LastReload {
    /// When it ended.
    pub at: SystemTime,
    /// Whether the configuration was applied.
    pub is_applied: bool,
}

impl LastReload {
    /// Records that a reload has ended now, for the metrics of this process. A [`Node`](crate::Node) does so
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

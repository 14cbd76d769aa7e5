//! The place that a connection takes at its listener.

use std::sync::Arc;

use rumormill_transport_api::sync::Mutex;

use crate::admission::{Admission, Source};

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

//! A conn of a pool, whether it is in use, idle or closing.

use std::sync::Arc;

use rumormill_transport_api::AnyConn;

use crate::transport_stats::{Opened, TransportCounters};

/// A conn of a pool. It counts for its transport until it is dropped.
pub(super) struct OpenConn {
    pub(super) conn: AnyConn,
    pub(super) counters: Arc<TransportCounters>,
    /// Whether the user may have sent messages that no reply has confirmed.
    pub(super) has_unconfirmed: bool,
    /// Whether a request came with its dial. The peer may then have no proof of who this node is, for as
    /// long as the conn lasts.
    pub(super) is_early: bool,
}

impl OpenConn {
    pub(super) fn new(conn: AnyConn, counters: Arc<TransportCounters>) -> Self {
        counters.opened(Opened::Dialled);
        Self { conn, counters, has_unconfirmed: false, is_early: false }
    }
}

impl Drop for OpenConn {
    fn drop(&mut self) {
        self.counters.ended();
    }
}

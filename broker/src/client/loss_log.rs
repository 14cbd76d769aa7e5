//! Logs the messages that a client loses. A program that asks for no receipts gets no error for them.

use rumormill_primitives::{LogLimiter, sync::Mutex};
use rumormill_transport_api::{excerpt, with_causes};
use tokio::time::Instant;

use super::{error::DisconnectReason, report::ClientStats};
use crate::wire::RefusedWhy;

/// Logs each kind of loss when it first happens, and then ever more rarely.
#[derive(Debug)]
pub(super) struct LossLog(Mutex<LogLimiter<Loss>>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Loss {
    Conn,
    Refused(RefusedWhy),
}

impl LossLog {
    pub(super) fn refused(&self, why: RefusedWhy, topic: &str, messages: u32) {
        let Some(unlogged) = self.0.lock().admit(Loss::Refused(why), Instant::now()) else {
            return;
        };
        let topic = excerpt(topic);
        tracing::warn!(%topic, messages, reason = %why, "the broker has refused messages{unlogged}");
    }

    pub(super) fn lost_conn(&self, why: &DisconnectReason, messages: u64) {
        let Some(unlogged) = self.0.lock().admit(Loss::Conn, Instant::now()) else { return };
        let reason = with_causes(why);
        tracing::warn!(
            messages,
            reason,
            "the broker is lost, and may not have got the last messages{unlogged}"
        );
    }
}

impl Default for LossLog {
    fn default() -> Self {
        Self(Mutex::new(LogLimiter::new(MAX_KINDS)))
    }
}

/// Logs what a client leaves behind when it is dropped. One that was closed has reported that already.
pub(super) fn log_drop(stats: &ClientStats) {
    if let messages @ 1.. = stats.waiting + stats.in_flight {
        tracing::warn!(
            messages,
            "a client was dropped, and its last messages may be lost; call Client::close first"
        );
    }
}

const MAX_KINDS: usize = 16;

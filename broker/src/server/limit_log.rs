//! Logs the limits that clients reach, each with its key in the configuration.

use rumormill_primitives::{LogLimiter, sync::Mutex};
use tokio::time::Instant;

use super::conn::ClientConn;
use crate::wire::RefusedWhy;

/// A limit at which clients or subscriptions are refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Limit {
    /// The access to a topic.
    Access,
    Conns,
    /// The name that only the hub may have.
    HubName,
    Subscriptions,
    SubscriptionMemory,
}

/// Logs each limit when it is first reached, and then ever more rarely.
pub(crate) struct LimitLog(Mutex<LogLimiter<Limit>>);

impl LimitLog {
    /// Checks that a conn that has `count` subscriptions may have another one.
    pub(crate) fn check_subscriptions(
        &self,
        conn: &ClientConn,
        count: usize,
        max: usize,
    ) -> Result<(), RefusedWhy> {
        if count < max {
            return Ok(());
        }
        self.log(Limit::Subscriptions, max, || conn.label());
        Err(RefusedWhy::TooManySubscriptions)
    }

    /// Logs that a client has reached a limit of this value. `conn` returns its label.
    pub(crate) fn log(&self, reached: Limit, limit: usize, conn: impl FnOnce() -> Box<str>) {
        let Some(unlogged) = self.0.lock().admit(reached, Instant::now()) else { return };
        let (what, key) = match reached {
            Limit::Access => {
                let reason = RefusedWhy::NotAllowed;
                return tracing::warn!(conn = %conn(), %reason, "a client is refused{unlogged}");
            }
            Limit::Conns => ("a client is refused: too many are connected", "max_connections"),
            Limit::HubName => {
                return tracing::warn!(
                    conn = %conn(),
                    "a client has the name of the hub, by which no list admits it; rename it{unlogged}"
                );
            }
            Limit::Subscriptions => {
                ("a subscription is refused: its client has too many", "max_subscriptions")
            }
            Limit::SubscriptionMemory => {
                ("a subscription is refused: subscriptions have used up their memory", "memory")
            }
        };
        tracing::warn!(
            conn = %conn(),
            limit,
            "{what}; raise server.{key}, or broker.{key} of a node{unlogged}"
        );
    }
}

impl Default for LimitLog {
    fn default() -> Self {
        Self(Mutex::new(LogLimiter::new(LIMITS)))
    }
}

/// The number of variants of [`Limit`].
const LIMITS: usize = 5;

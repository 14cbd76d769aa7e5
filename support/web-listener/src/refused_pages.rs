//! The log of pages that were refused.

use std::net::SocketAddr;

use rumormill_transport_api::{LogLimiter, excerpt, sync::Mutex};
use tokio::time::Instant;

/// Logs each origin that a listener refuses once, and then ever more rarely, since only the operator
/// can admit it.
#[derive(Debug)]
pub struct RefusedPages(Mutex<LogLimiter<Box<str>>>);

impl RefusedPages {
    /// Logs that a page of `origin` was refused.
    pub fn log(&self, origin: &str, peer: SocketAddr) {
        let origin: Box<str> = excerpt(origin).into();
        let mut limiter = self.0.lock();
        if let Some(unlogged) = limiter.admit(origin.clone(), Instant::now()) {
            tracing::warn!(
                %peer,
                %origin,
                "a web page may not connect; add its origin to the option `origins` to admit it{unlogged}"
            );
        }
    }
}

impl Default for RefusedPages {
    fn default() -> Self {
        Self(Mutex::new(LogLimiter::new(MAX_ORIGINS)))
    }
}

/// The number of origins that are remembered.
const MAX_ORIGINS: usize = 64;

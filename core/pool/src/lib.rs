//! A pool of connections for raw requests and replies.
//!
//! Programs use this as `rumormill::pool`, whose docs have an introduction.
#![cfg_attr(docsrs, feature(doc_cfg))]

#[doc(hidden)]
pub mod internal;

mod conn_limiter;
#[expect(missing_docs, reason = "only the endpoint uses these items")]
mod connect;
mod pool;
mod retry;
#[expect(missing_docs, reason = "only the endpoint uses these items")]
mod transport_stats;

pub use connect::policy::{DialDenied, DialPolicy};
pub use pool::{Ended, Error, Idempotency, Limits, Pool, PooledConn, Snapshot};
pub use retry::{Jitter, Retry, RetryBudget};
pub use transport_stats::{ConnFailure, DialFailure, TransportSnapshot};

//! What the endpoint shares with the pool. It may change in each release.

pub use crate::{retry::{saturating_add, DialRetries, repeat}, connect::{checked_transport::CheckedTransport, host, local_faults::{FailedDial, LocalFaults, REDIAL_DELAY}, open::{open_conn, open_new_flow}, race::{ATTEMPT_DELAY, Race, begin_confirming, unless_overtaken}, tested_addrs::TestedAddrs, problem}, conn_limiter::{ConnLimiter, Evictable, LimitReached, Permit}, pool::dialer::Dialer, transport_stats::{Direction, Latency, Opened, TransportCounters, TransportStats}};

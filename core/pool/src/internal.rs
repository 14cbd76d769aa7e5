//! What the endpoint shares with the pool. It may change in each release.

pub use crate::{
    conn_limiter::{ConnLimiter, Evictable, LimitReached, Permit},
    connect::{
        checked_transport::CheckedTransport,
        host,
        local_faults::{FailedDial, LocalFaults, REDIAL_DELAY},
        open::{open_conn, open_new_flow},
        problem,
        race::{ATTEMPT_DELAY, Race, begin_confirming, unless_overtaken},
        tested_addrs::TestedAddrs,
    },
    pool::dialer::Dialer,
    retry::{DialRetries, repeat, saturating_add},
    transport_stats::{Direction, Latency, Opened, TransportCounters, TransportStats},
};

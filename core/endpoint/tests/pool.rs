//! Tests of the pool, over real transports and, where time matters, in virtual time.

mod cancelled;
mod close;
mod dead_conns;
mod early;
mod expiry;
mod fixture;
mod limits;
mod metered;
mod retries;
mod reused;
mod sharing;
mod transports;

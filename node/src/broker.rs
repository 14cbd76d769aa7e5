//! Brokers as a whole: one that a node hosts, and one that stands alone.

pub(crate) mod metrics;
pub(crate) mod running;
pub mod server;
pub(crate) mod transports;

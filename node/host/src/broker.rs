//! Brokers as a whole: one that a node hosts, and one that stands alone.

mod access;
pub(crate) mod hosted;
pub(crate) mod metrics;
pub mod server;

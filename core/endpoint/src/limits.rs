//! The limits of conns and of queues.

pub(crate) mod accept;
pub(crate) mod conn;
pub(crate) mod queue;

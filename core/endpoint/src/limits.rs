//! The limits of conns and of queues.

pub(crate) mod accept;
pub(crate) mod queue;

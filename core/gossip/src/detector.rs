//! Failure detection: probes and suspicions, with the extensions of Lifeguard.

pub(crate) mod neighbors;
pub(crate) mod probe;
pub(crate) mod reach;
pub(crate) mod starvation;
pub(crate) mod suspicion;
pub(crate) mod sweep;

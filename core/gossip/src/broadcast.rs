//! Rumors and topic messages, and the tree that carries them.
//!
//! The [broadcaster] is the state machine. The other modules hold its state, and know neither the table of
//! members nor how messages are sent.

pub(crate) mod broadcaster;

pub(crate) mod rumors;
pub(crate) mod topics;
pub(crate) mod tree;

pub(crate) mod quota;
pub(crate) mod quota_config;
pub(crate) mod watermarks;

use crate::signed::batch::Batch;

/// The approximate memory of a batch.
fn cost(batch: &Batch) -> usize {
    batch.whole.len() + batch.parts.as_ref().map_or(0, |parts| parts.len()) + OVERHEAD
}

/// The approximate memory of a batch besides its bytes.
pub(crate) const OVERHEAD: usize = 256;

//! What a node knows of broadcasts: the rumors and topic messages that it has received, and the tree that
//! carries them.
//!
//! These modules know neither the table of members nor how messages are sent. The
//! [state machine](crate::swim) connects them with both.

pub(crate) mod rumors;
pub(crate) mod topics;
pub(crate) mod tree;

pub(crate) mod quota;
pub(crate) mod watermarks;
pub(crate) mod wire;

use crate::signed::batch::Batch;

/// The approximate memory of a batch.
fn cost(batch: &Batch) -> usize {
    batch.whole.len() + OVERHEAD
}

/// The approximate memory of a batch besides its bytes.
pub(crate) const OVERHEAD: usize = 256;

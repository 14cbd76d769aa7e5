//! Names of version 0.1, for programs that were written with them.

/// [`MemListener`](crate::MemListener).
#[doc(hidden)]
#[deprecated(note = "renamed to `MemListener`")]
pub type MemPort = crate::MemListener;

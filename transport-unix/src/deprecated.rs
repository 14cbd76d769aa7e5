//! Names of version 0.1, for programs that were written with them.

/// [`UnixListener`](crate::UnixListener).
#[doc(hidden)]
#[deprecated(note = "renamed to `UnixListener`")]
pub type UnixPort = crate::UnixListener;

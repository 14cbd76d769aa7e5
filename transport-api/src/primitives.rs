//! Small tools that all crates of rumormill share. They know nothing of transports.

pub(crate) mod backoff;
pub(crate) mod log_limiter;
pub(crate) mod rate;

pub(crate) mod json_line;
pub(crate) mod passwords;
pub mod quantity;
pub(crate) mod suggest;

#[doc(hidden)]
pub mod atomic_file;
#[doc(hidden)]
pub mod blocking;
#[doc(hidden)]
pub mod buffer_pool;
pub(crate) mod histogram;
#[doc(hidden)]
pub mod long_buffers;
#[doc(hidden)]
pub mod sync;
#[doc(hidden)]
pub mod task;

//! Small tools that all crates of rumormill share. They know nothing of transports, and any release may
//! change them.

mod backoff;
mod histogram;
mod log_limiter;
mod rate;

mod bare_ipv6;
mod error_text;
mod json_line;
pub mod passwords;
pub mod quantity;
mod suggest;

pub mod buffer_pool;
pub mod cursor;
pub mod long_buffers;

pub mod atomic_file;
pub mod blocking;
pub mod sync;
pub mod task;

pub use backoff::backoff_delay;
pub use bare_ipv6::BareIpv6;
pub use error_text::with_causes;
pub use histogram::Histogram;
pub use json_line::json_line;
pub use log_limiter::{LogLimiter, Unlogged};
pub use rate::{EventLimiter, Rate, RateUsage};
pub use suggest::nearest;

//! Windows named pipes that only their owner can use, for tokio. The transport `pipe` and a node's
//! admin API use this crate.
//!
//! - **Permissions:** only processes of the listener's user can connect, from the creation of the
//!   pipe on. Other machines are refused. A pipe that an elevated process creates is open to all
//!   administrators.
//! - **A name in use is never shared:** a second listener gets [`Error::InUse`]. A name stays in use as long as the
//!   listener or one of its streams is open at either end.
//! - **The name exists as long as the listener does.** If clients connect faster than the listener
//!   accepts them, they wait.
//! - **What was written arrives,** even if the writer's process ends after `shutdown`.
//!
//! A name can be checked on every system ([`PipeName`]). The rest exists on Windows only.

#[cfg(windows)]
mod listener;

#[cfg(windows)]
mod connect;
#[cfg(windows)]
mod stream;

mod error;
mod name;

#[cfg(windows)]
mod first_instance;

#[cfg(windows)]
pub use connect::connect;
pub use error::{Error, Result};
#[cfg(windows)]
pub use listener::PipeListener;
pub use name::PipeName;
#[cfg(windows)]
pub use stream::{PipeReader, PipeStream, PipeWriter};

//! The integration tests of this crate, in one program.

mod api;
mod dtls;
mod programs;
mod state_dirs;

// The recorded modules of `api` name it at the root.
#[cfg(unix)]
use api::is;

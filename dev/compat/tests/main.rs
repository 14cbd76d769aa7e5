//! The integration tests of this crate, in one program.

mod dtls;
mod programs;
mod state_dirs;

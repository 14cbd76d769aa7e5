//! The integration tests of this crate, in one program.

mod dtls;
mod state_dirs;
mod stored_files;

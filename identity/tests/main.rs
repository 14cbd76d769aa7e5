//! The integration tests of this crate, in one program.

mod key_files;
mod signed_messages;
mod tls;

//! The integration tests of this crate, in one program.

mod certificate_files;
mod key_files;
mod ml_kem;
mod signed_messages;
mod tls;

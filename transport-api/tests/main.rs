//! The integration tests of this crate, in one program.

mod expectations;
mod frame;
mod handshakes;
mod passwords;
mod serve;
mod wrapper;

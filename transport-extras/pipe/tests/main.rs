//! The integration tests of this crate, in one program.

#![cfg(windows)]

mod conformance;
mod errors;

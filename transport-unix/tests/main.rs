//! The integration tests of this crate, in one program.
#![cfg(unix)]

mod conformance;
mod dialling;
mod listening;
mod processes;

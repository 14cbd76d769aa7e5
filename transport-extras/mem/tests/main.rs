//! The integration tests of this crate, in one program.

mod conformance;
mod faulty;
mod network;
mod traffic;

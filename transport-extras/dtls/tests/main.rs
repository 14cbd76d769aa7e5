//! The integration tests of this crate, in one program.

mod support;

mod authorities;
mod conformance;
mod cookies;
mod network;
mod nodes;
mod openssl;

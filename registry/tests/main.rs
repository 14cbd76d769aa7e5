//! The integration tests of this crate, in one program.

mod addresses;
mod registry;

//! The integration tests of this crate, in one program.

#![expect(deprecated, reason = "the released ways to subscribe have to keep working")]

mod client;
#[cfg(feature = "nats")]
mod nats;
mod server;
mod wire;

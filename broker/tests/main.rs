//! The integration tests of this crate, in one program.

mod client;
#[cfg(feature = "nats")]
mod nats;
mod server;
mod wire;

//! The integration tests of this crate: endpoints on a simulated network, in virtual time.

mod calls;
mod inbox;
mod overload;
mod queries;
mod streams;
#[cfg(feature = "typed")]
mod typed;

mod peer;

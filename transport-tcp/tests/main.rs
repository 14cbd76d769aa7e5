//! The integration tests of this crate, in one program.

mod conformance;
mod event_loops;
mod namespace;
#[cfg(target_os = "linux")]
mod redials;
mod tcp;
#[cfg(feature = "tls")]
mod tls;
#[cfg(feature = "tls")]
mod tls_conformance;
#[cfg(feature = "tls")]
mod tls_flood;

//! The integration tests of this crate, in one program.

mod support;

mod conformance;
mod http;
mod nginx;
mod other_peers;
mod proxies;
#[cfg(target_os = "linux")]
mod redials;
#[cfg(feature = "wss")]
mod wss;
#[cfg(feature = "wss")]
mod wss_conformance;

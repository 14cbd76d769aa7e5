//! The built-in sources through which a node discovers its cluster. Each is enabled by the cargo
//! feature of the same name.
//!
//! Each module exports a `FACTORY`, and submits it. To use a source, name it in the configuration
//! key `discover`.
#![cfg_attr(docsrs, feature(doc_cfg))]

#[cfg(feature = "exec")]
pub mod exec;
#[cfg(feature = "file")]
pub mod file;
#[cfg(feature = "kubernetes")]
pub mod kubernetes;
#[cfg(feature = "mdns")]
pub mod mdns;
#[cfg(feature = "srv")]
pub mod srv;

/// The provider of all factories of this crate.
pub const PROVIDER: &str = concat!(env!("CARGO_PKG_NAME"), " ", env!("CARGO_PKG_VERSION"));

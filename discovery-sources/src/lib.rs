//! The sources by which a node finds its cluster, each behind the cargo feature of its name.
//!
//! Each module exports a `FACTORY`, and submits it. Programs name a source in the key `discover`.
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

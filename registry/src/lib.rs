//! The transports of a program, by name.
//!
//! A [`Registry`] has the transports of a program by the schemes of their addresses, and builds
//! each of them once, at its first use. It names no transport itself: each transport crate that the
//! program links registers its own [`Factory`](rumormill_transport_api::Factory), or the program
//! passes it in.
//!
//! # How a transport is registered
//!
//! | the program | [`Registry::linked`] finds the transport |
//! |---|---|
//! | only lists its crate in Cargo.toml | no: a crate that no code names is not linked |
//! | has the line `use my_transport as _;`, or links a library that has it | yes, in every profile |
//! | is a C program with a Rust `staticlib` that has it | only under fat LTO: otherwise the linker drops it |
//! | is built for a platform without start-up code (some wasm targets) | no |
//!
//! A program as in the last two rows passes the factories itself, with [`Registry::of`] or
//! [`Registry::register`], which works everywhere.
//!
//! ```
//! use rumormill_registry::{Error, Registry};
//!
//! let registry = Registry::linked()?.with_hints(&[("tcp", "tcp")]);
//! let error = registry.transport("tcp").unwrap_err();
//! assert_eq!(
//!     error.to_string(),
//!     "no transport 'tcp' in this build; linked: none; \
//!      enable the cargo feature 'tcp' of rumormill"
//! );
//! # Ok::<(), Error>(())
//! ```

mod registry;

mod catalog;
mod error;

#[doc(hidden)]
pub use catalog::Catalog;
pub use error::{Error, Result};
pub use registry::Registry;

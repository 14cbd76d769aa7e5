//! The transports of a program, by name.
//!
//! A [`Registry`] maps the scheme of an address to a transport, and builds each transport once,
//! when it is first used. No transport is built in. Each transport crate that you link registers
//! its own [`Factory`](rumormill_transport_api::Factory), or you pass the factories in yourself.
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
//! In the last two cases, pass the factories to [`Registry::of`] or [`Registry::register`]. That
//! works on every platform.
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
mod verified_dial;

pub use error::{Error, Result};
pub use registry::Registry;
pub use {catalog::Catalog, verified_dial::VerifiedDial};

//! The configuration of a broker that is no node, and where each value comes from.
//!
//! ```
//! use rumormill::config::Sources;
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let sources = Sources {
//!     environment: vec![("RUMORMILL__SERVER__MAX_CONNECTIONS".into(), "50".into())],
//!     flags: vec!["topics=events,tasks:queue".into()],
//!     ..Sources::default()
//! };
//! let loaded = sources.load_broker(&rumormill::registry()?)?;
//! assert_eq!(loaded.config.broker.limits.max_conns, 50);
//! assert_eq!(loaded.config.broker.topics.len(), 2);
//! # Ok(())
//! # }
//! ```

pub use rumormill_host::config::broker::{Config, DEFAULT_ADDRESS, Loaded, Server, sample};

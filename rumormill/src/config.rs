//! The configuration of a node or a broker, and where each value comes from.
//!
//! To embed a node, you need only `Node::builder`, which can set every configuration key.
//!
//! [`Settings`] are plain structs. They are loaded from a TOML file, then from environment
//! variables, and then from builder methods or command-line flags. A later source overrides an
//! earlier one. If the configuration is invalid, the error lists all problems at once. One table in
//! this crate describes each key: its meaning, its allowed values, its default, and whether a
//! running node can apply a change. Parsing, printing and the reference page are all driven by that
//! table.
//!
//! ```
//! use std::time::Duration;
//!
//! use rumormill::{Admission, Node, config::Origin};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let loaded = Node::builder("docs", Admission::Open).set("gossip.probe_interval", "2s").load()?;
//! let gossip = loaded.to_settings().gossip;
//! assert_eq!(gossip.probe_interval, Duration::from_secs(2));
//! assert_eq!(gossip.probe_timeout, Duration::from_millis(500));
//!
//! let settings = loaded.settings();
//! let timeout = settings.iter().find(|setting| &*setting.key == "gossip.probe_timeout");
//! assert_eq!(timeout.map(|setting| &setting.origin), Some(&Origin::Default));
//! # Ok(())
//! # }
//! ```

#[cfg(feature = "broker")]
pub mod broker;

#[cfg(feature = "broker")]
pub use rumormill_host::config::Broker;
pub use rumormill_host::config::{
    Admin, Admission, Change, Difference, Endpoint, Error, Fault, Format, Identity, Leave, Level,
    Loaded, Log, NeedsRestart, Node, Origin, Preset, Problem, Queue, Reach, Setting, Settings,
    Sources, State, Tls, Token, Value, reference, sample,
};

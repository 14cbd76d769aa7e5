//! The configuration of a node or a broker, and where each value comes from.
//!
//! Programs use this as `rumormill::config`, whose docs have an introduction.
#![cfg_attr(docsrs, feature(doc_cfg))]

mod preset;
mod settings;
mod tls;

mod credentials;
mod loaded;
mod merge;
mod sources;

mod input;
mod origin;
mod pasted;
mod toml_file;

mod checks;
mod files;
mod issuer_key;
mod issuing;
mod service;
#[doc(hidden)]
pub mod state_files;
#[doc(hidden)]
pub mod ticket_text;

mod adaptive;
mod draft;
mod key;
mod kind;
mod loopback;
mod nats_listener;
mod rule;
mod table;
mod tags;
mod value;

#[cfg(feature = "broker")]
pub mod broker;
mod certificates;
#[cfg(feature = "broker")]
mod hosted;
mod live_certificates;
#[cfg(feature = "broker")]
mod topic;
#[cfg(not(feature = "broker"))]
mod topic_stub;

mod change;
mod problem;
mod reference;
mod template;

pub use change::{Change, Difference, NeedsRestart};
pub use files::{Identity, Token};
#[cfg(feature = "broker")]
pub use hosted::Broker;
pub use live_certificates::{LiveCertificates, MutualTls};
pub use loaded::Loaded;
pub use origin::Origin;
pub use preset::Preset;
pub use problem::{Error, Fault, Problem};
pub use reference::reference;
pub use service::{Admin, Format, Level, Log};
pub use settings::{Admission, Endpoint, Leave, Node, Queue, Reach, Settings, State};
pub use sources::{Setting, Sources};
pub use template::{sample, sample_without_admission};
pub use tls::Tls;
pub use value::Value;
pub use {
    adaptive::is_adaptive,
    credentials::Refreshed,
    files::{Files, load_ticket},
    issuer_key::IssuerKey,
    issuing::Issuing,
    kind::Checked,
    loopback::is_in_network,
    nats_listener::NatsListener,
    service::AdminTokens,
    sources::ProgramValues,
};

#[cfg(not(feature = "broker"))]
use self::topic_stub as topic;

// Unit tests need the transports that it links.
#[cfg(test)]
use rumormill as _;

#[cfg(test)]
mod tests;

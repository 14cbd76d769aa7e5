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

mod draft;
mod loaded;
mod sample;

use std::{collections::BTreeMap, net::SocketAddr, path::PathBuf, time::Duration};

use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, Context, Factory, Options};

use super::{Admin, Log, deprecated::is_transport};

pub use super::settings::of_broker::Settings;
pub(super) use draft::{BrokerKeys, Draft, HostedDraft};
pub use loaded::{Files, Loaded};
pub use sample::sample;

/// The settings of a broker that version 0.1 has. [`Settings`] adds the newer ones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Config {
    /// The addresses, the key and the stop of the broker.
    pub server: Server,
    /// The topics and limits of the broker.
    pub broker: rumormill_broker::Config,
    /// The worker threads of the program; `None`, the default, for one per processor.
    pub worker_threads: Option<usize>,
    /// The options of transports, by scheme. The registry and the transports check them.
    pub transports: BTreeMap<Box<str>, Options>,
    /// The admin API.
    pub admin: Admin,
    /// What the broker logs.
    pub log: Log,
}

/// The addresses, the key and the stop of a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Server {
    /// The TCP address at which the broker listens, if any.
    pub bind_address: Option<SocketAddr>,
    /// The Unix socket at which the broker listens, if any.
    pub socket_path: Option<PathBuf>,
    /// Further addresses at which the broker listens.
    pub listen: Vec<Addr>,
    /// The file of the broker's key; `None`, the default, for a broker without an identity.
    pub identity: Option<PathBuf>,
    /// How long the stop may take; 5 s by default.
    pub stop_deadline: Duration,
}

impl Config {
    /// Returns all addresses at which the broker listens: [`DEFAULT_ADDRESS`] if none is
    /// configured.
    ///
    /// # Errors
    /// If the path of the Unix socket is not a valid address.
    pub fn addresses(&self) -> rumormill_transport_api::Result<Vec<Addr>> {
        let mut addrs = Vec::new();
        if let Some(socket) = self.server.bind_address {
            addrs.push(Addr::new("tcp", &socket.to_string())?);
        }
        if let Some(path) = &self.server.socket_path {
            addrs.push(Addr::new("unix", &path.to_string_lossy())?);
        }
        addrs.extend(self.server.listen.iter().cloned());
        if addrs.is_empty() {
            addrs.push(DEFAULT_ADDRESS.parse()?);
        }
        Ok(addrs)
    }

    /// Passes the options of transports to a registry, before it builds any. Transports at which
    /// the broker listens carry the longest message of its topics, unless their `max_message` is
    /// set.
    ///
    /// # Errors
    /// As for [`Registry::configure`]. The transports before the one in the error are configured.
    pub fn configure(&self, registry: &Registry) -> rumormill_registry::Result<()> {
        let transports = self.transports.iter().filter(|(scheme, _)| is_transport(scheme));
        transports.into_iter().try_for_each(|(scheme, options)| {
            registry.configure(scheme, Context { options: options.clone(), ..Context::default() })
        })?;
        let addrs = self.addresses().unwrap_or_default();
        carry_frames(registry, &addrs, self.broker.limits.max_frame())
    }
}

impl Default for Server {
    fn default() -> Self {
        Self {
            bind_address: None,
            socket_path: None,
            listen: Vec::new(),
            identity: None,
            stop_deadline: Duration::from_secs(5),
        }
    }
}

/// Lets the transports of these addresses carry frames of `max_frame` bytes, unless their
/// `max_message` is set. None of them may have been built.
pub(crate) fn carry_frames(
    registry: &Registry,
    addrs: &[Addr],
    max_frame: usize,
) -> rumormill_registry::Result<()> {
    for factory in registry.factories().filter(|it| it.caps.max_message < max_frame) {
        let is_used = addrs.iter().any(|addr| addr.scheme() == factory.scheme);
        let mut context = registry.context(factory.scheme)?;
        if is_used && has_max_message(factory) && context.options.get(MAX_MESSAGE).is_none() {
            context.options.insert(MAX_MESSAGE, max_frame.to_string());
            registry.configure(factory.scheme, context)?;
        }
    }
    Ok(())
}

/// Whether the length of the longest message is an option of the transport.
pub(super) fn has_max_message(factory: &Factory) -> bool {
    factory.options.iter().any(|option| option.name == MAX_MESSAGE)
}

/// The option of a transport for the longest message that it carries.
pub(super) const MAX_MESSAGE: &str = "max_message";
/// The address of a broker for which none is configured. Only this machine can reach it.
pub const DEFAULT_ADDRESS: &str = "tcp://127.0.0.1:4322";

#[cfg(test)]
mod tests;

//! The configuration of a node or a broker, and where each value comes from.
//!
//! A program that embeds a node needs only [`Node::builder`](crate::Node::builder), which takes all keys.
//!
//! [`Settings`] are plain structs. [`Sources`] load them from a TOML file, the environment and
//! flags, each of which overrides the one before. An error lists all problems at once. A table has
//! each key with its meaning, the values that it takes, its default, and whether a running node can
//! apply a change. Reading, printing and the reference page use this table.
//!
//! ```
//! use std::time::Duration;
//!
//! use rumormill::config::{Origin, Sources};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let sources = Sources {
//!     environment: vec![("RUMORMILL__GOSSIP__PROBE_INTERVAL".into(), "2s".into())],
//!     flags: ["node.cluster=docs", "admission=open"].map(String::from).into(),
//!     ..Sources::default()
//! };
//! let loaded = sources.load(&rumormill::registry()?)?;
//! assert_eq!(loaded.config.gossip.probe_interval, Duration::from_secs(2));
//! assert_eq!(loaded.config.gossip.probe_timeout, Duration::from_millis(500));
//!
//! let settings = loaded.settings();
//! let timeout = settings.iter().find(|setting| &*setting.key == "gossip.probe_timeout");
//! assert_eq!(timeout.map(|setting| &setting.origin), Some(&Origin::Default));
//! # Ok(())
//! # }
//! ```

mod settings;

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
mod issuing;
mod service;

mod adaptive;
mod draft;
mod key;
mod kind;
pub(crate) mod loopback;
mod nats_listener;
mod rule;
mod table;
mod tags;
mod value;

#[cfg(feature = "broker")]
pub mod broker;
#[cfg(feature = "broker")]
mod certificates;
#[cfg(feature = "broker")]
mod topic;
#[cfg(not(feature = "broker"))]
mod topic_stub;

mod change;
mod conversion;
mod problem;
mod reference;
mod template;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    path::PathBuf,
    time::Duration,
};

use rumormill_endpoint::{self as endpoint, DialPolicy, QueueLimits, Retry, Signing, pool};
use rumormill_gossip as gossip;
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, Context, NodeId, Options, Timeouts};

#[doc(hidden)]
pub use adaptive::is_adaptive;
pub use change::{Change, Difference, NeedsRestart};
#[doc(hidden)]
pub use credentials::Refreshed;
pub(crate) use files::{Files, load_ticket};
pub use files::{Identity, Token};
pub(crate) use issuing::Issuing;
pub use loaded::Loaded;
pub(crate) use nats_listener::NatsListener;
pub use origin::Origin;
pub use problem::{Error, Fault, Problem};
pub use reference::reference;
pub(crate) use service::AdminTokens;
#[cfg(feature = "broker")]
pub use settings::BrokerSettings;
pub use settings::Settings;
pub(crate) use sources::ProgramValues;
pub use sources::{Setting, Sources};
pub use template::{sample, sample_without_admission};
pub use value::Value;

use self::conversion::is_transport;
#[cfg(not(feature = "broker"))]
use self::topic_stub as topic;

/// The settings of a node that version 0.1 has. [`Settings`] adds the newer ones.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Config {
    /// The node itself.
    pub node: Node,
    /// The addresses at which the node listens; none, the default, for a node that only dials.
    pub listen: Vec<Addr>,
    /// The addresses that the node advertises, best first; empty, the default, for those at which
    /// it listens.
    pub advertise: Vec<Addr>,
    /// The addresses of members that the node joins. One that answers is enough.
    pub join: Vec<Addr>,
    /// Which nodes may be members.
    pub admission: Admission,
    /// Membership and rumors.
    pub gossip: gossip::Config,
    /// Messages to other nodes.
    pub endpoint: Endpoint,
    /// Which of the addresses that members advertise are dialled.
    ///
    /// If no source sets `reach.loopback`, the builder and [`Sources`] turn it on for a node that listens
    /// only on the loopback. A `Config` that a program fills is used as it is.
    pub reach: DialPolicy,
    /// The limits of the pool of conns for raw requests. `conns` has no effect here:
    /// [`Endpoint::max_conns`] bounds the pool.
    pub pool: pool::Limits,
    /// The broker that the node hosts, if it listens anywhere.
    #[cfg(feature = "broker")]
    pub broker: Broker,
    /// The options of transports, by scheme. The registry and the transports check them.
    pub transports: BTreeMap<Box<str>, Options>,
    /// The admin API.
    pub admin: Admin,
    /// What the node logs.
    pub log: Log,
    /// How the node leaves.
    pub leave: Leave,
}

/// The identity of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Node {
    /// The name of the cluster. There is no default: two clusters that meet on recycled addresses
    /// must not merge.
    pub cluster: Box<str>,
    /// The name of the node for humans; empty, the default, for none.
    pub name: Box<str>,
    /// The file of the node's key; `None`, the default, for a fresh key at each start, and so a new
    /// node.
    pub identity: Option<PathBuf>,
    /// The file of the node's ticket, which a cluster with tickets requires.
    pub ticket: Option<PathBuf>,
    /// What applications publish about the node.
    pub metadata: Box<str>,
    /// The kind of network, which decides defaults.
    pub preset: Preset,
}

/// Which nodes may be members of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Admission {
    /// All nodes that know the name of the cluster. For tests, and networks that no attacker
    /// reaches.
    Open,
    /// These nodes and no others.
    Nodes(BTreeSet<NodeId>),
    /// Nodes that have a ticket.
    Tickets {
        /// The nodes whose keys sign tickets.
        issuers: BTreeSet<NodeId>,
        /// Files with signed lists of revoked tickets.
        revocations: Vec<PathBuf>,
    },
}

/// A kind of network, which decides the defaults of gossip, of timeouts, and of `reach`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Preset {
    /// One data centre.
    #[default]
    Lan,
    /// One machine: gossip as on one machine, and members are dialled at all loopback addresses and
    /// sockets of this machine.
    Local,
    /// Round trips of more than half a second: gossip as across continents, and the longest
    /// timeouts.
    Satellite,
    /// Several continents.
    Wan,
}

/// Messages to other nodes. [`endpoint::Config`] says what happens at each limit.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Endpoint {
    /// Whether frames are signed one by one, or encrypted with session keys, which is the default.
    pub signing: Signing,
    /// Whether to refuse peers whose messages other machines could read; the default is not to.
    pub confidential: bool,
    /// The longest message in bytes, both ways; 10 MiB by default.
    pub max_message: usize,
    /// How much may be queued to one peer, in each class; 4,096 messages and 32 MiB by default.
    pub outbox: QueueLimits,
    /// How much of each class may be queued for the application, from all peers together; 4,096
    /// messages and 64 MiB by default.
    pub inbox: QueueLimits,
    /// Peers that are known at a time; 16,384 by default. The default grows with
    /// `gossip.members_max`.
    pub max_peers: usize,
    /// Conns that are open at a time, including those of the pool; 1,000 by default.
    pub max_conns: usize,
    /// Accepted conns that are open at a time; 1,000 by default.
    pub max_accepted: usize,
    /// How long dials, handshakes and writes may take; the preset decides the default.
    pub timeouts: Timeouts,
    /// How long an idle conn is kept; 90 s by default.
    pub idle: Duration,
    /// When failed dials are retried; three attempts by default.
    pub retry: Retry,
}

/// The broker that a node hosts.
#[cfg(feature = "broker")]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Broker {
    /// The addresses at which the broker listens; none, the default, for no broker.
    pub listen: Vec<Addr>,
    /// The topics and limits of the broker.
    pub config: rumormill_broker::Config,
}

/// The admin API of a running process. By default there is none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Admin {
    /// A Unix socket, which only the user of the process can open.
    pub socket: Option<PathBuf>,
    /// A TCP address and port, for clients that show the token.
    pub tcp: Option<SocketAddr>,
    /// The file of the token, which only the user of the process can read.
    pub token: Option<PathBuf>,
}

/// What a process logs.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Log {
    /// The lowest level that is logged; the default is warnings.
    pub level: Level,
    /// The format of the log; the default is text.
    pub format: Format,
}

// Complete: these are the levels of `tracing`.
/// The lowest level that is logged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Level {
    /// Nothing is logged.
    Off,
    /// Errors.
    Error,
    /// Warnings.
    Warn,
    /// Events.
    Info,
    /// Details of events.
    Debug,
    /// Everything.
    Trace,
}

/// The format of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Format {
    /// A line of text, for humans.
    Text,
    /// A JSON object on a line.
    Json,
}

/// How a node leaves.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Leave {
    /// How long the leave may take in all: members confirm it, and queued messages are sent.
    pub deadline: Duration,
}

impl Config {
    /// Returns the defaults for a cluster with this name in one data centre.
    pub fn new(cluster: &str, admission: Admission) -> Self {
        Self::preset(cluster, admission, Preset::Lan)
    }

    /// Returns the defaults for a cluster with this name on this kind of network.
    pub fn preset(cluster: &str, admission: Admission, preset: Preset) -> Self {
        Self {
            node: Node {
                cluster: cluster.into(),
                name: Box::default(),
                identity: None,
                ticket: None,
                metadata: Box::default(),
                preset,
            },
            listen: Vec::new(),
            advertise: Vec::new(),
            join: Vec::new(),
            admission,
            gossip: preset.gossip(),
            endpoint: Endpoint { timeouts: preset.timeouts(), ..Endpoint::default() },
            reach: preset.reach(),
            pool: pool::Limits::default(),
            #[cfg(feature = "broker")]
            broker: Broker::default(),
            transports: BTreeMap::new(),
            admin: Admin::default(),
            log: Log::default(),
            leave: Leave::default(),
        }
    }

    /// Returns the configuration of the node's endpoint, with the contents of the [`Files`].
    pub(crate) fn endpoint(&self, files: &Files) -> endpoint::Config {
        let Endpoint { signing, confidential, max_message, outbox, inbox, .. } = self.endpoint;
        let Endpoint { max_peers, max_conns, max_accepted, timeouts, idle, retry, .. } =
            self.endpoint;
        let is_default = max_peers == Endpoint::default().max_peers;
        let max_peers = if is_default { max_peers.max(self.gossip.members_max) } else { max_peers };
        endpoint::Config {
            ticket: files.ticket.clone(),
            reach: self.reach.clone(),
            signing,
            confidential,
            max_message,
            outbox,
            inbox,
            max_peers,
            max_conns,
            pool: self.pool,
            max_accepted,
            timeouts,
            idle,
            retry,
            ..endpoint::Config::new(&self.node.cluster, files.admission.clone())
        }
    }

    /// Passes the options of transports to a registry, before it builds any.
    ///
    /// # Errors
    /// As for [`Registry::configure`]. The transports before the one in the error are configured.
    pub fn configure(&self, registry: &Registry) -> rumormill_registry::Result<()> {
        configure_transports(registry, &self.transports)
    }
}

fn configure_transports(
    registry: &Registry,
    transports: &BTreeMap<Box<str>, Options>,
) -> rumormill_registry::Result<()> {
    for (scheme, options) in transports.iter().filter(|(scheme, _)| is_transport(scheme)) {
        registry.configure(scheme, context_with(registry, scheme, options)?)?;
    }
    Ok(())
}

/// Returns the context of a transport with these options. What the program has set stays, such as its
/// extensions and credentials.
fn context_with(
    registry: &Registry,
    scheme: &str,
    options: &Options,
) -> rumormill_registry::Result<Context> {
    let mut context = registry.context(scheme)?;
    options.iter().for_each(|(name, value)| _ = context.options.insert(name, value));
    Ok(context)
}

impl Preset {
    fn gossip(self) -> gossip::Config {
        match self {
            Self::Lan => gossip::Config::lan(),
            Self::Local => gossip::Config::local(),
            Self::Satellite | Self::Wan => gossip::Config::wan(),
        }
    }

    /// The addresses of one machine are the loopback, sockets in files, and names in a process. A
    /// member can make others dial any port of the loopback, so a limit to some directories would
    /// protect nothing.
    fn reach(self) -> DialPolicy {
        match self {
            Self::Lan | Self::Satellite | Self::Wan => DialPolicy::default(),
            Self::Local => DialPolicy {
                loopback: true,
                directories: vec!["/".into()],
                local: true,
                ..DialPolicy::default()
            },
        }
    }

    fn timeouts(self) -> Timeouts {
        match self {
            Self::Lan | Self::Local => Timeouts::lan(),
            Self::Satellite => Timeouts::satellite(),
            Self::Wan => Timeouts::wan(),
        }
    }
}

impl Default for Endpoint {
    fn default() -> Self {
        let endpoint = endpoint::Config::new("", endpoint::Admission::Open);
        Self {
            signing: endpoint.signing,
            confidential: endpoint.confidential,
            max_message: endpoint.max_message,
            outbox: endpoint.outbox,
            inbox: endpoint.inbox,
            max_peers: endpoint.max_peers,
            max_conns: endpoint.max_conns,
            max_accepted: endpoint.max_accepted,
            timeouts: endpoint.timeouts,
            idle: endpoint.idle,
            retry: endpoint.retry,
        }
    }
}

impl Default for Log {
    fn default() -> Self {
        Self { level: Level::Warn, format: Format::Text }
    }
}

impl Default for Leave {
    fn default() -> Self {
        Self { deadline: Duration::from_secs(5) }
    }
}

#[cfg(test)]
mod tests;

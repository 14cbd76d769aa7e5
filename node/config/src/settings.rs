//! All settings of a node, grouped like its configuration file.
//!
//! The builder, the file, the environment and the flags fill [`Settings`], and the node reads nothing else. A key is
//! one field here, and one row in `table.rs` or below it: see CONTRIBUTING.md.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    time::Duration,
};

use rumormill_discovery::Context;
use rumormill_endpoint::{self as endpoint, DialPolicy, QueueLimits, Retry, Secret, Signing, pool};
use rumormill_gossip as gossip;
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, IpNetwork, NodeId, Options, Timeouts};

use super::{Admin, Log, Preset, Tls, service::configure_transports};

/// All settings of a node, grouped like its configuration file. Later versions add fields.
///
/// A setting whose default depends on others is an `Option`, and `None` chooses that default.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Settings {
    /// The addresses at which the node listens; none, the default, for a node that only dials.
    pub listen: Vec<Addr>,
    /// The addresses that the node advertises, best first; empty, the default, for those at which
    /// it listens.
    pub advertise: Vec<Addr>,
    /// The addresses of members that the node joins. One that answers is enough.
    pub join: Vec<Addr>,
    /// The sources of addresses to join, as in `srv://_rumormill._tcp.example.com`. The default is none.
    pub discover: Vec<Addr>,
    /// The node itself.
    pub node: Node,
    /// Which nodes may be members.
    pub admission: Admission,
    /// Mutual TLS between nodes.
    pub tls: Tls,
    /// The keys of `[gossip]` that need a restart. The three that a reload can change follow.
    pub gossip: gossip::Config,
    /// Whether the node relays connections between members that cannot dial each other; the default
    /// is true.
    pub relay: bool,
    /// Whether a member whose machine refuses dials is declared failed without the full suspicion, by this
    /// node and about it. The default is true.
    pub crash_detection: bool,
    /// Whether the node takes no work while it loses most of its traffic or stalls often; the default is true.
    pub degradation: bool,
    /// The limits of the members' states.
    pub state: State,
    /// Messages to other nodes.
    pub endpoint: Endpoint,
    /// Which of the addresses that members advertise are dialled.
    pub reach: Reach,
    /// The limits of the pool of conns for raw requests. `conns` has no effect here:
    /// [`Endpoint::max_conns`] bounds the pool.
    pub pool: pool::Limits,
    /// The broker that the node hosts, if it listens anywhere.
    #[cfg(feature = "broker")]
    pub broker: super::Broker,
    /// The options of transports, by scheme. The registry and the transports check them.
    pub transports: BTreeMap<Box<str>, Options>,
    /// The admin API.
    pub admin: Admin,
    /// What the node logs.
    pub log: Log,
    /// How the node leaves.
    pub leave: Leave,
}

/// The identity of a node, and what it says about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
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
    /// The directory in which the node keeps its key and what it learns. The default is none.
    pub state_dir: Option<PathBuf>,
    /// For how long the tickets that this node issues are valid; 90 days by default.
    pub ticket_lifetime: Duration,
    /// What applications publish about the node.
    pub metadata: Box<str>,
    /// The tags with which the node starts, by name. The default is none.
    pub tags: BTreeMap<Box<str>, Box<str>>,
    /// For how long a report of the node's service to the admin API keeps the node ready. The default is none: the
    /// node needs no reports.
    pub health_ttl: Option<Duration>,
    /// The kind of network, which decides defaults.
    pub preset: Preset,
}

/// Which nodes may be members: all, those of a list, or those with a ticket. Exactly one of these has to be chosen.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Admission {
    /// Whether all nodes that know the name of the cluster are admitted. For tests, and networks that no attacker
    /// reaches.
    pub open: bool,
    /// These nodes and no others.
    pub nodes: Option<BTreeSet<NodeId>>,
    /// The secrets of the cluster; the first issues the node's ticket.
    pub secrets: Vec<Secret>,
    /// A file with further secrets, one in each line.
    pub secret_file: Option<PathBuf>,
    /// The nodes whose keys sign tickets.
    pub issuers: Option<BTreeSet<NodeId>>,
    /// Files with signed lists of revoked tickets.
    pub revocations: Vec<PathBuf>,
    /// The file of an issuer's key, with which this node invites, renews and removes members.
    pub issuer_key: Option<PathBuf>,
    /// Whether the node presents its ticket, but admits every node, while an open cluster moves to a secret.
    /// The default is false.
    pub permissive: bool,
}

/// The limits of the members' states.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct State {
    /// The most bytes of the node's state beside its tags; 4 MiB by default.
    pub max_size: usize,
    /// The most bytes of the states of all members that the node holds; 64 MiB by default.
    pub max_total: usize,
}

/// Messages to other nodes. [`endpoint::Config`] says what happens at each limit.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Endpoint {
    /// Whether frames are signed one by one, or encrypted with session keys, which is the default.
    pub signing: Signing,
    /// Whether to refuse peers whose messages other machines could read; the default is not to.
    pub confidential: bool,
    /// Whether to refuse peers without the post-quantum key exchange; the default is not to.
    pub require_post_quantum: bool,
    /// The longest message in bytes, both ways; 10 MiB by default.
    pub max_message: usize,
    /// How much may be queued to one peer, in each class; 4,096 messages and 32 MiB by default.
    pub outbox: Queue,
    /// How much of each class may be queued for the application, from all peers together; 4,096
    /// messages and 64 MiB by default.
    pub inbox: Queue,
    /// Peers that are known at a time; by default 16,384, or `gossip.members_max` if that is more.
    pub max_peers: Option<usize>,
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

/// How much may be queued.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Queue {
    /// The number of messages.
    pub messages: usize,
    /// Their bytes. The default also has room for one message of [`Endpoint::max_message`].
    pub bytes: Option<usize>,
}

/// Which of the addresses that members advertise are dialled. [`DialPolicy`] says what each field means.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Reach {
    /// The schemes that are dialled; `None`, the default, for all.
    pub schemes: Option<BTreeSet<Box<str>>>,
    /// The networks that are dialled; empty, the default, for all.
    pub networks: Vec<IpNetwork>,
    /// The networks that are never dialled.
    pub denied: Vec<IpNetwork>,
    /// Whether loopback addresses are dialled. By default they are with [`Preset::Local`], and by a node that
    /// starts with only loopback addresses.
    pub loopback: Option<bool>,
    /// Whether names are dialled without a check of their addresses.
    pub names: bool,
    /// The directories whose sockets are dialled. By default those are all with [`Preset::Local`], and else the
    /// private directories of the sockets of a node that starts with only addresses of this machine.
    pub directories: Option<Vec<PathBuf>>,
    /// Whether other names within this machine are dialled.
    pub local: bool,
    pub(super) default_loopback: bool,
    pub(super) default_directories: Vec<PathBuf>,
}

/// How a node leaves.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Leave {
    /// How long the leave may take in all: members confirm it, and queued messages are sent. The default is 5 s,
    /// or 25 s for a node that holds shards.
    pub deadline: Option<Duration>,
}

impl Settings {
    /// Returns the defaults for a cluster with open admission on this kind of network.
    #[doc(hidden)]
    pub fn open(cluster: &str, preset: Preset) -> Self {
        let ticket_lifetime = Duration::from_secs(90 * 24 * 3600);
        Self {
            listen: Vec::new(),
            advertise: Vec::new(),
            join: Vec::new(),
            discover: Vec::new(),
            node: Node { cluster: cluster.into(), ticket_lifetime, preset, ..Node::default() },
            admission: Admission { open: true, ..Admission::default() },
            tls: Tls::default(),
            gossip: preset.gossip(),
            relay: true,
            crash_detection: true,
            degradation: true,
            state: State {
                max_size: rumormill_state::MAX_STATE,
                max_total: rumormill_state::MAX_ALL_STATES,
            },
            endpoint: Endpoint::of(preset),
            reach: Reach::of(preset),
            pool: pool::Limits::default(),
            #[cfg(feature = "broker")]
            broker: super::Broker::default(),
            transports: BTreeMap::new(),
            admin: Admin::default(),
            log: Log::default(),
            leave: Leave { deadline: None },
        }
    }

    /// Passes the options of transports and the certificates of mutual TLS to a registry, before it builds any.
    ///
    /// # Errors
    /// As for [`Registry::configure`]. The transports before the one in the error are configured.
    pub fn configure(&self, registry: &Registry) -> rumormill_registry::Result<()> {
        configure_transports(registry, &self.transports)?;
        self.tls.configure_for(registry, !self.listen.is_empty())
    }

    /// Returns the files that these settings name, and that only a reload reads again.
    #[doc(hidden)] // For the program, which reloads when one of them changes.
    pub fn watched_files(&self) -> Vec<PathBuf> {
        let Admission { secret_file, revocations, .. } = &self.admission;
        let files = self.node.ticket.iter().chain(self.admin.token_files());
        files.chain(secret_file).chain(revocations).cloned().collect()
    }

    /// Returns the input from which a source of this node is built.
    #[doc(hidden)]
    pub fn source_context(&self, source: &Addr) -> Context {
        let mut context = Context::from(source.clone());
        context.cluster = Some(self.node.cluster.clone());
        context.listen.clone_from(&self.listen);
        context
    }
}

impl Leave {
    /// The deadline of a node without shards.
    #[doc(hidden)]
    pub const DEFAULT_DEADLINE: Duration = Duration::from_secs(5);
}

impl Admission {
    /// Whether members need a ticket.
    pub(super) fn has_tickets(&self) -> bool {
        self.issuers.is_some()
            || self.issuer_key.is_some()
            || self.secret_file.is_some()
            || !self.secrets.is_empty()
    }
}

impl Endpoint {
    fn of(preset: Preset) -> Self {
        let default = Self::defaults();
        Self {
            signing: default.signing,
            confidential: default.confidential,
            require_post_quantum: default.require_post_quantum,
            max_message: default.max_message,
            outbox: Queue { messages: default.outbox.messages, bytes: None },
            inbox: Queue { messages: default.inbox.messages, bytes: None },
            max_peers: None,
            max_conns: default.max_conns,
            max_accepted: default.max_accepted,
            timeouts: preset.timeouts(),
            idle: default.idle,
            retry: default.retry,
        }
    }

    /// Returns the defaults of an endpoint without a node.
    pub(super) fn defaults() -> endpoint::Config {
        endpoint::Config::new("", endpoint::Admission::Open)
    }
}

impl Queue {
    pub(super) fn or(self, default: QueueLimits) -> QueueLimits {
        QueueLimits { messages: self.messages, bytes: self.bytes.unwrap_or(default.bytes) }
    }
}

impl Reach {
    /// The addresses of one machine are the loopback, sockets in files, and names in a process. A
    /// member can make others dial any port of the loopback, so a limit to some directories would
    /// protect nothing.
    fn of(preset: Preset) -> Self {
        let is_local = preset == Preset::Local;
        Self {
            denied: DialPolicy::default().denied,
            local: is_local,
            default_loopback: is_local,
            default_directories: Vec::from_iter(is_local.then(|| "/".into())),
            ..Self::default()
        }
    }

    /// Returns the policy that applies, with the defaults for the addresses of the node.
    pub fn policy(&self) -> DialPolicy {
        DialPolicy {
            schemes: self.schemes.clone(),
            networks: self.networks.clone(),
            denied: self.denied.clone(),
            loopback: self.loopback.unwrap_or(self.default_loopback),
            names: self.names,
            directories: self.directories.as_ref().unwrap_or(&self.default_directories).clone(),
            local: self.local,
        }
    }

    /// Takes the defaults that were found for other settings.
    #[doc(hidden)]
    pub fn keep_defaults_of(&mut self, other: &Self) {
        self.default_loopback = other.default_loopback;
        self.default_directories.clone_from(&other.default_directories);
    }
}

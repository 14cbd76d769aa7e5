//! All settings of a node and of a broker, in types that can grow.
//!
//! The builder, the file, the environment and the flags fill [`Settings`], and the node reads nothing
//! else. To add a key:
//!
//! 1. Add a field with its default: to [`Settings`] for nodes, to `broker::Settings` for brokers that
//!    are no nodes, or to [`BrokerSettings`] for all brokers. A key of both nodes and brokers is a field of
//!    the first two and of [`Common`].
//! 2. Add one row in `table.rs` or below it. Reading, printing, the reference and the differences of a
//!    reload follow from the row.
//! 3. If the key needs a check or names a file, add that to `service.rs` for a key of both, and to `checks/`
//!    and `files.rs` for others.
//! 4. Apply it where the node starts and reloads, or in `HostedBroker`, which does both for all brokers.

use std::collections::BTreeMap;
use std::{path::PathBuf, time::Duration};

use rumormill_discovery::Context;
#[cfg(feature = "broker")]
use rumormill_identity::PkiFiles;
use rumormill_transport_api::Addr;

use super::{Admission, Config, service::Common};
use crate::tickets::Secret;

/// All settings of a node. Later versions add fields.
///
/// A [`Config`] converts into this with `into`.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Settings {
    /// The settings that version 0.1 has.
    pub config: Config,
    /// The directory in which the node keeps its key and what it learns. The default is none.
    pub state_dir: Option<PathBuf>,
    /// The secrets of the cluster; the first issues the node's ticket. With any of them, `config.admission`
    /// is by tickets, and lists further issuers or none.
    pub secrets: Vec<Secret>,
    /// A file with further secrets, one in each line.
    pub secret_file: Option<PathBuf>,
    /// The file of an issuer's key, with which this node invites, renews and removes members.
    pub issuer_key: Option<PathBuf>,
    /// Whether the node presents its ticket, but admits every node, while an open cluster moves to a secret.
    /// The default is false.
    pub permissive_admission: bool,
    /// For how long the tickets that this node issues are valid; 90 days by default.
    pub ticket_lifetime: Duration,
    /// The tags with which the node starts, by name. The default is none.
    pub tags: BTreeMap<Box<str>, Box<str>>,
    /// For how long a report of the node's service to the admin API keeps the node ready. The default is none: the
    /// node needs no reports.
    pub health_ttl: Option<Duration>,
    /// The most bytes of the node's state beside its tags; 4 MiB by default.
    pub max_state: usize,
    /// The most bytes of the states of all members that the node holds; 64 MiB by default.
    pub max_all_states: usize,
    /// The sources of addresses to join, as in `srv://_rumormill._tcp.example.com`. The default is none.
    pub discover: Vec<Addr>,
    /// Whether the node relays connections between members that cannot dial each other; the default
    /// is true.
    pub relay: bool,
    /// Whether a member whose machine refuses dials is declared failed without the full suspicion, by this
    /// node and about it. The default is true.
    pub crash_detection: bool,
    /// Whether the node takes no work while it loses most of its traffic or stalls often; the default is true.
    pub degradation: bool,
    /// The origins of web pages that may use the admin API over TCP, with its token, as in
    /// `https://ops.example.com`. The default is none: only the page that the API serves itself.
    pub admin_origins: Vec<Box<str>>,
    /// The file of a second token for the admin API over TCP, which allows only requests that change
    /// nothing. The default is none.
    pub admin_read_token: Option<PathBuf>,
    /// The file of a token for services, which can call and serve but cannot operate the node. The default is none.
    pub admin_service_token: Option<PathBuf>,
    /// A Unix socket at which the group of the process has the rights of that token. The default is none.
    pub admin_service_socket: Option<PathBuf>,
    /// Further settings of the hosted broker.
    #[cfg(feature = "broker")]
    pub broker: BrokerSettings,
}

/// The settings of a hosted or standalone broker that are newer than version 0.1.
#[cfg(feature = "broker")]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BrokerSettings {
    /// The files of the certificates by which the broker and its clients prove names over transports
    /// that encrypt. The default is none: they prove node ids.
    pub certificates: Option<PkiFiles>,
    /// Whether topics without an access list admit all clients, and not only the
    /// [trusted](rumormill_broker::Access::Trusted) ones. The default is false.
    pub open: bool,
    /// The NATS servers to which the broker [attaches](rumormill_broker::Broker::attach) as a leaf node;
    /// by default none.
    #[cfg(feature = "nats")]
    pub uplink: Vec<Addr>,
}

impl Settings {
    /// Returns the files that these settings name, and that only a reload reads again.
    #[doc(hidden)] // For the program, which reloads when one of them changes.
    pub fn watched_files(&self) -> Vec<PathBuf> {
        let mut files = Vec::from_iter(self.config.node.ticket.clone());
        files.extend(self.common().watched_files());
        files.extend(self.secret_file.clone());
        if let Admission::Tickets { revocations, .. } = &self.config.admission {
            files.extend_from_slice(revocations);
        }
        files
    }

    pub(super) fn common(&self) -> Common {
        Common {
            admin: self.config.admin.clone(),
            admin_origins: self.admin_origins.clone(),
            admin_read_token: self.admin_read_token.clone(),
            admin_service_token: self.admin_service_token.clone(),
        }
    }

    /// Whether the node has a key with which it issues tickets.
    pub(super) fn can_issue(&self) -> bool {
        !self.secrets.is_empty() || self.secret_file.is_some() || self.issuer_key.is_some()
    }

    /// Returns the input from which a source of this node is built.
    pub(crate) fn source_context(&self, source: &Addr) -> Context {
        let mut context = Context::from(source.clone());
        context.cluster = Some(self.config.node.cluster.clone());
        context.listen.clone_from(&self.config.listen);
        context
    }

    /// Returns `config` with the defaults of all newer settings.
    pub(super) fn new(config: Config) -> Self {
        Self {
            config,
            state_dir: None,
            secrets: Vec::new(),
            secret_file: None,
            issuer_key: None,
            permissive_admission: false,
            ticket_lifetime: Duration::from_secs(90 * 24 * 3600),
            tags: BTreeMap::new(),
            health_ttl: None,
            max_state: rumormill_state::MAX_STATE,
            max_all_states: rumormill_state::MAX_ALL_STATES,
            discover: Vec::new(),
            relay: true,
            crash_detection: true,
            degradation: true,
            admin_origins: Vec::new(),
            admin_read_token: None,
            admin_service_token: None,
            admin_service_socket: None,
            #[cfg(feature = "broker")]
            broker: BrokerSettings::default(),
        }
    }
}

/// `config::broker` exports these.
#[cfg(feature = "broker")]
pub(super) mod of_broker {
    use std::path::PathBuf;

    use crate::config::{BrokerSettings, broker::Config, service::Common};

    /// All settings of a broker that is no node. Later versions add fields.
    ///
    /// A [`Config`] converts into this with `into`.
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    #[non_exhaustive]
    pub struct Settings {
        /// The settings that version 0.1 has.
        pub config: Config,
        /// The origins of web pages that may use the admin API over TCP, with its token, as in
        /// `https://ops.example.com`. The default is none: only the page that the API serves itself.
        pub admin_origins: Vec<Box<str>>,
        /// The file of a second token for the admin API over TCP, which allows only requests that change
        /// nothing. The default is none.
        pub admin_read_token: Option<PathBuf>,
        /// Further settings of the broker.
        pub broker: BrokerSettings,
    }

    impl Settings {
        /// Returns the files that these settings name, and that only a reload reads again.
        #[doc(hidden)] // For the program, which reloads when one of them changes.
        pub fn watched_files(&self) -> Vec<PathBuf> {
            self.common().watched_files().collect()
        }

        pub(in crate::config) fn common(&self) -> Common {
            Common {
                admin: self.config.admin.clone(),
                admin_origins: self.admin_origins.clone(),
                admin_read_token: self.admin_read_token.clone(),
                admin_service_token: None,
            }
        }
    }
}

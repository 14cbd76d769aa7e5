//! What all NATS listeners and conns of a broker share.

use std::{
    collections::BTreeSet,
    fmt::Display,
    sync::{Arc, Once, atomic::AtomicBool},
    time::Duration,
};

use data_encoding::BASE32_NOPAD;
use rumormill_primitives::{LogLimiter, sync::Mutex};
use rumormill_transport_api::{Addr, NodeId};
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};

use super::{account_files::AccountFiles, op::MAX_CONTROL_LINE, settings::SCHEME};
use crate::{
    memory::MemoryLimiter,
    server::{BrokerInner, ClientConn},
};

/// What all NATS listeners and conns of a broker share.
pub(crate) struct Server {
    pub(super) inner: Arc<BrokerInner>,
    /// Identifies this run of the broker.
    pub(super) id: String,
    pub(super) started: Instant,
    /// Each listener for clients and each conn has a receiver.
    pub(super) state: watch::Sender<State>,
    pub(super) accounts: watch::Sender<AccountFiles>,
    /// The share of the broker's memory for messages that have arrived in part, so that clients that stop
    /// in the middle of one cannot take all of it.
    pub(super) partial_memory: MemoryLimiter,
    /// The other brokers that share all subjects with this one.
    pub(crate) peers: watch::Sender<BTreeSet<NodeId>>,
    /// Whether the broker is attached to a hub now.
    pub(super) is_attached: AtomicBool,
    /// The warning that a client has sent a password without TLS.
    pub(super) plain_client_login: Once,
    /// The same for the broker's password at its hub.
    pub(super) plain_hub_login: Once,
    warnings: Mutex<LogLimiter<(&'static str, String)>>,
}

/// What clients are told whenever it changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct State {
    /// The longest message of any topic, in bytes.
    pub(super) max_payload: usize,
    /// Hosts and ports of the brokers to which clients may connect.
    pub(super) connect_urls: Vec<Box<str>>,
    /// The broker is about to stop.
    pub(super) is_lame_duck: bool,
    /// Of the last hub to which the broker has attached.
    pub(super) hub: Option<HubTraits>,
}

/// What clients need to know of a hub.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct HubTraits {
    pub(super) version: String,
    pub(super) max_payload: usize,
    pub(super) has_jetstream: bool,
    /// The level of the API of JetStream, or 0 if the hub names none.
    pub(super) api_level: u64,
}

impl State {
    /// Returns the version of nats-server that the broker claims. Clients choose their features by it, and
    /// those of JetStream are the hub's.
    pub(super) fn version(&self) -> &str {
        let of_hub = self.hub.as_ref().map(|hub| &*hub.version);
        of_hub.filter(|version| !version.is_empty()).unwrap_or(VERSION)
    }

    /// Returns the length of the longest message that reaches all subscribers, including those at the hub.
    pub(super) fn announced_max_payload(&self) -> usize {
        let of_hub = self.hub.as_ref().map(|hub| hub.max_payload);
        of_hub.filter(|len| (1..self.max_payload).contains(len)).unwrap_or(self.max_payload)
    }

    /// Returns whether the claimed version traces messages.
    pub(super) fn has_tracing(&self) -> bool {
        let numbers = self.version().split('.').map_while(|number| number.parse::<u32>().ok());
        numbers.ge(MIN_TRACING_VERSION)
    }
}

impl Server {
    pub(crate) fn new(inner: &Arc<BrokerInner>) -> Arc<Self> {
        let server = Self {
            inner: inner.clone(),
            id: BASE32_NOPAD.encode(&rand::random::<[u8; 20]>()),
            started: Instant::now(),
            state: watch::Sender::default(),
            accounts: watch::Sender::default(),
            partial_memory: MemoryLimiter::new(0),
            peers: watch::Sender::default(),
            is_attached: AtomicBool::new(false),
            plain_client_login: Once::new(),
            plain_hub_login: Once::new(),
            warnings: Mutex::new(LogLimiter::new(MAX_WARNING_KINDS)),
        };
        server.read_config();
        server.into()
    }

    /// Takes over the broker's current configuration.
    pub(crate) fn read_config(&self) {
        self.change(|state| {
            let config = self.inner.current_config();
            let sizes = config.get().topics.values().map(|topic| topic.max_message_size);
            state.max_payload = sizes.max().unwrap_or(0);
            let longest = state.max_payload.saturating_add(2 * MAX_CONTROL_LINE);
            self.partial_memory.set_limit(longest.max(config.get().limits.memory / 2));
        });
    }

    pub(crate) fn set_connect_urls(&self, addrs: &[Addr]) {
        let of_nats = addrs.iter().filter(|addr| addr.scheme() == SCHEME).take(MAX_CONNECT_URLS);
        self.change(|state| state.connect_urls = of_nats.map(|addr| addr.rest().into()).collect());
    }

    pub(super) fn set_hub(&self, hub: HubTraits) {
        self.change(|state| state.hub = Some(hub));
    }

    /// Closes the listeners and tells the clients that the broker will stop. Serves them until they
    /// have left, for `grace` at most. Returns how long that took. Cancel-safe.
    pub(crate) async fn lame_duck(&self, grace: Duration) -> Duration {
        let started = Instant::now();
        self.change(|state| state.is_lame_duck = true);
        if !self.state.is_closed() {
            drop(timeout(grace, self.state.closed()).await);
        }
        started.elapsed()
    }

    /// Logs what has gone wrong for a client, unless much of this kind was logged.
    pub(super) fn warn(&self, conn: &ClientConn, what: &'static str, reason: impl Display) {
        self.warn_of_kind(conn, (what, String::new()), reason);
    }

    /// Logs why a conn has ended. Each reason is a kind of its own, so that a frequent one hides no other.
    pub(super) fn warn_of_end(&self, conn: &ClientConn, what: &'static str, reason: &str) {
        self.warn_of_kind(conn, (what, reason.chars().take(MAX_KIND_LEN).collect()), reason);
    }

    fn warn_of_kind(&self, conn: &ClientConn, kind: (&'static str, String), reason: impl Display) {
        let what = kind.0;
        let mut warnings = self.warnings.lock();
        if let Some(unlogged) = warnings.admit(kind, Instant::now()) {
            drop(warnings);
            tracing::warn!(conn = %conn.label(), %reason, "{what}{unlogged}");
        }
    }

    fn change(&self, change: impl FnOnce(&mut State)) {
        self.state.send_if_modified(|state| {
            let before = state.clone();
            change(state);
            before != *state
        });
    }
}

/// The version of nats-server whose protocol this is.
const VERSION: &str = "2.9.0";
const MIN_TRACING_VERSION: [u32; 2] = [2, 11];
const MAX_WARNING_KINDS: usize = 64;
/// The characters of a reason that decide its kind. What a client has sent comes after them.
const MAX_KIND_LEN: usize = 64;
/// Further brokers are left out.
const MAX_CONNECT_URLS: usize = 64;

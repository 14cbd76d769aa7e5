//! Starting a node.
//!
//! A node that fails to start closes what it had opened before it returns the error. Tasks that are
//! merely aborted would hold their address a moment longer, and the next attempt would find it in
//! use.

use std::{
    pin::Pin,
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

use bytes::Bytes;
use rumormill_discovery::AnySource;
use rumormill_endpoint::{Clock, Endpoint, Inbox, Inboxes};
use rumormill_gossip::Gossip;
use rumormill_identity::ExpiryMonitor;
use rumormill_primitives::{sync::Mutex, task::boxed};
use rumormill_protocol::{Interceptor, Propagator, Protocol, Protocols};
use rumormill_registry::Registry;
use rumormill_state::Edit;
use rumormill_transport_api::Addr;
use tokio::sync::{Notify, OnceCell, watch};
use tracing::warn;

use super::{
    Inner, Node, StartError, exclusion::ExclusionCheck, keepalive, operator::ReloadStatus, routes,
    state,
};
#[cfg(feature = "broker")]
use crate::broker::hosted::HostedBroker;
use crate::{
    addresses::{
        Bound, MachineIps, OwnAddressReader, OwnProfile,
        advertise::{self, is_loopback},
        interfaces::{self, InterfaceAddress},
        ipv6, warn_of_undiallable,
    },
    admission::Admitter,
    certificate_expiry,
    client::{Client, Directory},
    config::{Loaded, Settings, loopback::is_in_network},
    join::{JoinLoop, Seed},
    tickets::{StateDir, StateLock},
};

/// What a builder passes to the start beside the settings.
#[derive(Default)]
pub(crate) struct StartOptions {
    /// The protocols that are served before the node listens.
    pub(crate) protocols: Vec<Protocol>,
    pub(crate) propagator: Option<Arc<dyn Propagator>>,
    pub(crate) interceptor: Option<Arc<dyn Interceptor>>,
    /// The first keys and the readiness of the node.
    pub(crate) state: Edit,
    /// The sources that the program has built, with their names.
    pub(crate) sources: Vec<(Box<str>, AnySource)>,
    /// Whether the program will drop the inbox.
    pub(crate) has_no_inbox: bool,
    /// The seed of all random choices and the clock, in a simulation.
    pub(crate) simulation: Option<(u64, Clock)>,
}

impl StartOptions {
    /// Starts the protocols, and returns them with the seed.
    fn apply(self, endpoint: &Arc<Endpoint>) -> Result<(Protocols, Option<u64>), StartError> {
        let protocols = Protocols::start(endpoint, self.propagator, self.interceptor);
        self.protocols.into_iter().try_for_each(|protocol| protocols.serve(protocol))?;
        Ok((protocols, self.simulation.map(|(seed, _)| seed)))
    }
}

impl Node {
    /// Starts a node as the builder does, but without its admin API.
    pub(crate) async fn start_without_admin(
        registry: Registry,
        loaded: &Loaded,
        options: StartOptions,
    ) -> Result<(Self, Inbox), StartError> {
        let expiry = certificate_expiry::monitor(&registry);
        let (endpoint, inboxes, registry) = start_endpoint(registry, loaded, &options)?;
        let started =
            Self::start_on_endpoint(endpoint.clone(), inboxes, registry, expiry, loaded, options)
                .await;
        if started.is_err() {
            // Frees the addresses, so that the caller can try again at once.
            endpoint.close(Duration::ZERO).await;
        }
        started
    }

    /// Starts a node on an endpoint that does not listen yet. An error leaves the endpoint open.
    async fn start_on_endpoint(
        endpoint: Arc<Endpoint>,
        inboxes: Inboxes,
        registry: Arc<Registry>,
        expiry: ExpiryMonitor,
        loaded: &Loaded,
        mut options: StartOptions,
    ) -> Result<(Self, Inbox), StartError> {
        let sources = std::mem::take(&mut options.sources);
        let first_state = std::mem::take(&mut options.state);
        let (protocols, seed) = options.apply(&endpoint)?;
        let (settings, admitter) = (loaded.to_settings(), Admitter::new(endpoint.clone(), loaded));
        #[cfg(feature = "admin")]
        if settings.node.health_ttl.is_some() {
            // After a quick restart, callers still take this node for an owner.
            protocols.expect_workers(super::VACANCY_TIMEOUT);
        }
        let state_lock =
            settings.node.state_dir.as_ref().and_then(|dir| StateLock::shared(&StateDir::new(dir)));
        Box::pin(admitter.catch_up(&registry, loaded)).await;
        let addresses = listen(&endpoint, &settings.listen).await?;
        #[cfg(feature = "broker")]
        let (broker, broker_addresses) = start_hosted_broker(&registry, loaded, &expiry).await?;
        #[cfg(not(feature = "broker"))]
        let broker_addresses = Vec::new();
        let bound = Bound { node: &addresses, broker: &broker_addresses, registry: &registry };
        let (own, interfaces) = first_profile(&registry, &settings, bound)?;
        let Inboxes { control, gossip, bulk } = inboxes;
        let gossip = Gossip::start(
            endpoint.clone(),
            [control, gossip],
            settings.gossip.clone(),
            own.profile.clone(),
            seed,
        );
        let gossip = Arc::new(gossip?);
        gossip.set_relaying(settings.relay);
        gossip.set_crash_detection(settings.crash_detection);
        gossip.set_degradation(settings.degradation);
        routes::serve(&endpoint, &gossip, &protocols);
        let (join_addrs, join_addrs_receiver) = watch::channel(settings.join.clone());
        let (ready_sender, is_ready, became_ready) = ready_channel();
        let layers = (&endpoint, &*gossip, &protocols);
        let state = state::start(layers, is_ready.clone(), &settings, (first_state, seed))?;
        let layers = (&endpoint, &gossip, &protocols);
        let (clients, serving_clients) =
            Directory::start(layers, &state, is_ready.clone(), settings.endpoint.max_conns);
        let advertised = watch::Sender::new(own.addresses());
        let own_addrs = OwnAddressReader {
            bound: addresses.clone().into(),
            advertised: advertised.subscribe(),
        };
        let layers = (&endpoint, &gossip, &registry);
        let channels = (join_addrs_receiver, ready_sender);
        let join_loop = JoinLoop::new(layers, own_addrs, channels, &settings, (sources, seed));
        let status = &join_loop.status;
        let inner = Inner {
            exclusion: ExclusionCheck::new(&endpoint, &gossip, &protocols, &admitter, status),
            endpoint,
            gossip,
            protocols,
            admitter,
            state,
            clients,
            #[cfg(feature = "broker")]
            broker,
            #[cfg(feature = "broker")]
            key: loaded.files.key.clone(),
            addresses,
            broker_addresses,
            registry,
            settings: Mutex::new(settings),
            advertised,
            announced: watch::Sender::new(own.broker_addresses()),
            profile: Arc::new(tokio::sync::Mutex::new(own)),
            tokens: watch::Sender::new(loaded.checked.tokens.clone()),
            join_addrs,
            is_ready,
            became_ready,
            join_status: join_loop.status.clone(),
            requested_joins: join_loop.requested.clone(),
            discovery: join_loop.discovery.clone(),
            join_task: tokio::spawn(boxed(join_loop.run())).abort_handle(),
            address_tasks: Mutex::default(),
            expiry,
            reload_status: ReloadStatus::default(),
            state_lock: Mutex::new(state_lock),
            is_leaving: AtomicBool::new(false),
            shutdown_report: OnceCell::new(),
            has_left: watch::Sender::new(false),
            #[cfg(feature = "admin")]
            admin: crate::admin::server::AdminHandle::default(),
            #[cfg(feature = "admin")]
            service_health: Default::default(),
        };
        let node = Self(Arc::new(inner));
        node.watch_addresses(&interfaces);
        node.keep_admitted();
        #[cfg(feature = "broker")]
        node.admit_members_to_broker();
        node.0.address_tasks.lock().spawn(boxed(serving_clients));
        node.0.address_tasks.lock().spawn(boxed(node.follow_drains()));
        Ok((node, bulk))
    }
}

/// Starts a client. Boxed, so that the future is compiled here and not in each crate that awaits it.
pub(super) fn start_client(
    registry: Registry,
    loaded: &Loaded,
    mut options: StartOptions,
) -> Pin<Box<dyn Future<Output = Result<Client, StartError>> + Send + '_>> {
    Box::pin(async move {
        // Without its inboxes, the endpoint drops direct messages and gossip.
        let (endpoint, _, registry) = start_endpoint(registry, loaded, &options)?;
        endpoint.declare_client();
        let sources = std::mem::take(&mut options.sources);
        let seeds = Seed::all(endpoint.node(), registry, &loaded.settings, sources);
        let (protocols, _) = options.apply(&endpoint)?;
        Ok(Client::connect(endpoint, protocols, seeds, loaded).await?)
    })
}

/// Starts an endpoint that does not listen yet, and returns it with its inboxes and its transports.
fn start_endpoint(
    registry: Registry,
    loaded: &Loaded,
    options: &StartOptions,
) -> Result<(Arc<Endpoint>, Inboxes, Arc<Registry>), StartError> {
    let Loaded { settings, files, .. } = loaded;
    loaded.warnings().iter().for_each(|problem| warn!("{problem}"));
    settings.configure(&registry)?;
    keepalive::set_default(&registry)?;
    create_state_dir(loaded)?;
    let registry = Arc::new(registry.with_credentials(files.key.credentials().into()));
    let mut of_endpoint = loaded.endpoint();
    if let Some((seed, clock)) = options.simulation {
        (of_endpoint.seed, of_endpoint.clock) = (Some(seed), clock);
    }
    let (endpoint, inboxes) = Endpoint::start(registry.clone(), files.key.clone(), of_endpoint)?;
    // Otherwise a transfer that arrives during the start would succeed.
    if options.has_no_inbox {
        inboxes.bulk.close();
    }
    Ok((Arc::new(endpoint), inboxes, registry))
}

/// Creates the state directory, if there is one, and saves the key of a first start there.
fn create_state_dir(loaded: &Loaded) -> Result<(), StartError> {
    let Some(dir) = loaded.settings.node.state_dir.as_ref().map(StateDir::new) else {
        return Ok(());
    };
    dir.create()?;
    if loaded.settings.node.identity == Some(dir.key_file()) {
        dir.keep_key(&loaded.files.key)?;
    }
    Ok(())
}

/// Listens at all addresses. Returns them as bound.
async fn listen(endpoint: &Endpoint, addrs: &[Addr]) -> Result<Vec<Addr>, StartError> {
    let mut bound = Vec::with_capacity(addrs.len());
    for addr in addrs {
        if ipv6::is_skipped(addr, addrs) {
            warn!(%addr, "this system has no IPv6, so the node listens only in IPv4");
            continue;
        }
        let listening = endpoint.listen(addr).await;
        bound.push(
            listening.map_err(|source| StartError::Listen {
                addr: addr.clone(),
                source: source.into(),
            })?,
        );
    }
    Ok(bound)
}

/// Returns what the node advertises at first, and the addresses of this machine that it has considered.
fn first_profile(
    registry: &Registry,
    settings: &Settings,
    bound: Bound<'_>,
) -> Result<(OwnProfile, Vec<InterfaceAddress>), StartError> {
    let interfaces = read_interfaces(bound);
    let metadata = Bytes::copy_from_slice(metadata(settings));
    let ips = MachineIps::new(&interfaces, Vec::new());
    let mut own = OwnProfile::new(settings, bound, ips, metadata)?;
    own.log_omitted(settings, bound.node);
    warn_of_internal_ipv4(settings, bound.node, &interfaces);
    warn_of_loopback(settings, bound.node, &own);
    warn_of_undiallable(registry, settings, bound.node, &own.addresses());
    warn_if_open(registry, settings, bound.node);
    Ok((own, interfaces))
}

/// Returns the addresses of this machine, if the node listens at an unspecified one.
fn read_interfaces(bound: Bound<'_>) -> Vec<InterfaceAddress> {
    if !bound.has_unspecified() {
        return Vec::new();
    }
    // The first poll of the interfaces logs an error.
    interfaces::read().unwrap_or_default()
}

/// Warns if every host of the network can become a member.
fn warn_if_open(registry: &Registry, settings: &Settings, bound: &[Addr]) {
    let is_public = |addr: &&Addr| {
        let transport = registry.transport(addr.scheme());
        transport.is_ok_and(|transport| is_in_network(addr, &transport))
    };
    if let Some(addr) = bound.iter().find(is_public).filter(|_| settings.admission.open) {
        warn!(%addr, "admission is open, so every host that reaches this address can join; use `rumormill init`, or a secret");
    }
}

/// Warns if other nodes cannot reach this one because of the loopback.
fn warn_of_loopback(settings: &Settings, bound: &[Addr], own: &OwnProfile) {
    let loopback = |addrs: &[Addr]| addrs.iter().find(|addr| is_loopback(addr)).cloned();
    let is_behind_proxy = !settings.advertise.is_empty() && loopback(&settings.advertise).is_none();
    if settings.reach.policy().loopback || is_behind_proxy {
        return;
    }
    if let Some(addr) = loopback(bound) {
        warn!(%addr, "members are not dialled on the loopback; for a cluster on one machine set reach.loopback, or the preset local");
    } else if let (Some(addr), Some(ip)) = (loopback(&own.addresses()), own.ips.usable.first()) {
        let (has, lacks, also) =
            if ip.is_ipv4() { ("IPv4", "IPv6", "0.0.0.0") } else { ("IPv6", "IPv4", "[::]") };
        warn!(%addr, "this machine has only {has} addresses that others reach, and the node accepts only {lacks}; listen at {also} as well");
    } else if let Some(addr) = loopback(&own.addresses()) {
        warn!(%addr, "this machine has no network yet, and the node advertises the loopback until it has; for a cluster on one machine set reach.loopback, or the preset local");
    }
}

/// Warns if the node accepts only IPv4, which this machine has only for its containers.
fn warn_of_internal_ipv4(settings: &Settings, bound: &[Addr], interfaces: &[InterfaceAddress]) {
    let is_ipv4 = |addr| advertise::unspecified(addr).is_some_and(|socket| socket.is_ipv4());
    if bound.is_empty() || !bound.iter().all(is_ipv4) || !settings.advertise.is_empty() {
        return;
    }
    // Without any IPv4 address, the node advertises the loopback, which has its own warning.
    if advertise::are_ipv6(&advertise::external(interfaces))
        && let Some(ip) = advertise::usable(interfaces).iter().find(|ip| ip.is_ipv4())
    {
        warn!(%ip, "the node accepts only IPv4, which this machine seems to have only for its containers; for other machines, listen at [::] as well");
    }
}

/// Starts the broker that the node hosts, if the configuration has one. Returns its addresses as bound.
#[cfg(feature = "broker")]
async fn start_hosted_broker(
    registry: &Registry,
    loaded: &Loaded,
    expiry: &ExpiryMonitor,
) -> Result<(Option<HostedBroker>, Vec<Addr>), StartError> {
    let addrs = &loaded.settings.broker.listen;
    if addrs.is_empty() {
        return Ok((None, Vec::new()));
    }
    let of_broker = further_transports(registry)?;
    let (hosted, bound) = HostedBroker::start(of_broker, loaded.into()).await?;
    expiry.include(hosted.expiry());
    Ok((Some(hosted), bound))
}

/// Returns further instances of the node's transports, for a broker or its client. Those of the cluster
/// prove the node id, and carry no longer messages than the cluster needs.
#[cfg(feature = "broker")]
pub(super) fn further_transports(registry: &Registry) -> rumormill_registry::Result<Registry> {
    let further = Registry::of(registry.factories().copied())?;
    for scheme in registry.schemes() {
        further.configure(scheme, registry.context(scheme)?)?;
    }
    Ok(further)
}

/// Returns the join loop's sender, a receiver for the state, and what wakes the callers of `ready`.
///
/// tokio wakes the receivers of one channel in a random order, which no seed repeats. So each of these
/// channels has one task that waits for it.
fn ready_channel() -> (watch::Sender<bool>, watch::Receiver<bool>, Arc<Notify>) {
    let (has_joined_sender, mut has_joined) = watch::channel(false);
    let (is_ready_sender, is_ready) = watch::channel(false);
    let became_ready = Arc::new(Notify::new());
    let waiters = became_ready.clone();
    // It ends with the join loop at the latest.
    tokio::spawn(boxed(async move {
        if has_joined.wait_for(|has_joined| *has_joined).await.is_ok() {
            is_ready_sender.send_replace(true);
            waiters.notify_waiters();
        }
    }));
    (has_joined_sender, is_ready, became_ready)
}

pub(super) fn metadata(settings: &Settings) -> &[u8] {
    settings.node.metadata.as_bytes()
}

//! Starting a node.
//!
//! A node that fails to start closes what it had opened before it returns the error. Tasks that are
//! merely aborted would hold their address a moment longer, and the next attempt would find it in
//! use.

use std::sync::{Arc, atomic::AtomicBool};

use bytes::Bytes;
use rumormill_config::{Loaded, Settings, is_in_network};
use rumormill_discovery::AnySource;
use rumormill_endpoint::{Clock, Endpoint, Error as EndpointError, Inbox, Inboxes};
use rumormill_gossip::{Gossip, ProfileError};
use rumormill_identity::ExpiryMonitor;
use rumormill_primitives::{sync::Mutex, task::boxed};
use rumormill_protocol::{Interceptor, Propagator, Protocol, Protocols, ServeError};
use rumormill_registry::{Error as RegistryError, Registry};
use rumormill_state::Edit;
use rumormill_transport_api::Addr;
use tokio::sync::watch;
use tracing::warn;

use super::{NodeCore, keepalive, leave_hooks::LeaveHooks, routes, state};
use crate::{
    addresses::{
        Bound, MachineIps, OwnAddressReader, OwnProfile,
        advertise::{self, is_loopback},
        interfaces::{self, InterfaceAddress},
        ipv6, warn_of_undiallable,
    },
    admission::Admitter,
    certificate_expiry,
    client::{Client, Directory, FollowError},
    join::{JoinLoop, Seed},
    tickets::{StateDir, StateError, StateLock},
};

/// What a builder passes to the start beside the settings.
// Complete: only the host builds it, and both crates have one version.
#[derive(Default)]
pub struct StartOptions {
    /// The protocols that are served before the node listens.
    pub protocols: Vec<Protocol>,
    pub propagator: Option<Arc<dyn Propagator>>,
    pub interceptor: Option<Arc<dyn Interceptor>>,
    /// The first keys and the readiness of the node.
    pub state: Edit,
    /// The sources that the program has built, with their names.
    pub sources: Vec<(Box<str>, AnySource)>,
    /// Whether the program will drop the inbox.
    pub has_no_inbox: bool,
    /// The seed of all random choices and the clock, in a simulation.
    pub simulation: Option<(u64, Clock)>,
}

/// A node that has an endpoint, and has met no member yet.
///
/// After an error the caller closes that endpoint, which frees the addresses for the next attempt at once.
pub struct Starting {
    pub endpoint: Arc<Endpoint>,
    pub registry: Arc<Registry>,
    pub protocols: Protocols,
    /// The certificates of the listeners.
    pub expiry: ExpiryMonitor,
    inboxes: Inboxes,
    options: StartOptions,
}

/// What a node has once it listens.
pub struct Listening {
    addresses: Vec<Addr>,
    admitter: Arc<Admitter>,
    state_lock: Option<StateLock>,
}

impl Starting {
    /// Starts an endpoint that does not listen yet. An error leaves nothing open.
    pub fn new<E>(registry: Registry, loaded: &Loaded, mut options: StartOptions) -> Result<Self, E>
    where
        E: From<RegistryError> + From<StateError> + From<EndpointError>,
    {
        let Loaded { settings, files, .. } = loaded;
        let expiry = certificate_expiry::monitor(&registry);
        loaded.warnings().iter().for_each(|problem| warn!("{problem}"));
        settings.configure(&registry)?;
        keepalive::set_default(&registry)?;
        create_state_dir(loaded)?;
        let registry = Arc::new(registry.with_credentials(files.key.credentials().into()));
        let mut config = loaded.endpoint();
        if let Some((seed, clock)) = options.simulation {
            (config.seed, config.clock) = (Some(seed), clock);
        }
        let (endpoint, inboxes) = Endpoint::start(registry.clone(), files.key.clone(), config)?;
        // Otherwise a transfer that arrives during the start would succeed.
        if options.has_no_inbox {
            inboxes.bulk.close();
        }
        let endpoint = Arc::new(endpoint);
        let protocols =
            Protocols::start(&endpoint, options.propagator.take(), options.interceptor.take());
        Ok(Self { endpoint, registry, protocols, expiry, inboxes, options })
    }

    /// Serves the protocols of the builder.
    pub fn serve(&mut self) -> Result<(), ServeError> {
        self.options.protocols.drain(..).try_for_each(|protocol| self.protocols.serve(protocol))
    }

    /// Makes a client of the endpoint instead of a node.
    pub async fn into_client(self, loaded: &Loaded) -> Result<Client, FollowError> {
        let Self { endpoint, registry, protocols, inboxes, options, .. } = self;
        // Without its inboxes, the endpoint drops direct messages and gossip.
        drop(inboxes);
        endpoint.internals().declare_client();
        let seeds = Seed::all(endpoint.node(), registry, &loaded.settings, options.sources);
        Client::connect(endpoint, protocols, seeds, loaded).await
    }

    /// Listens at all addresses.
    ///
    /// # Errors
    /// The address at which the endpoint cannot listen, and the cause.
    pub async fn listen(
        &mut self,
        loaded: &Loaded,
    ) -> Result<Listening, (Addr, Box<EndpointError>)> {
        let Settings { listen, node, .. } = &loaded.settings;
        let admitter = Admitter::new(self.endpoint.clone(), loaded);
        let state_lock =
            node.state_dir.as_ref().and_then(|dir| StateLock::shared(&StateDir::new(dir)));
        Box::pin(admitter.catch_up(&self.registry, loaded)).await;
        let mut addresses = Vec::with_capacity(listen.len());
        for addr in listen {
            if ipv6::is_skipped(addr, listen) {
                warn!(%addr, "this system has no IPv6, so the node listens only in IPv4");
                continue;
            }
            let bound = self.endpoint.listen(addr).await;
            addresses.push(bound.map_err(|error| (addr.clone(), error.into()))?);
        }
        Ok(Listening { addresses, admitter, state_lock })
    }

    /// Starts the membership and all tasks. The record of the node announces a broker at `broker_addresses`.
    pub fn finish<E>(
        self,
        Listening { addresses, admitter, state_lock }: Listening,
        settings: &Settings,
        broker_addresses: Vec<Addr>,
    ) -> Result<(Arc<NodeCore>, Inbox), E>
    where
        E: From<ProfileError> + From<ServeError> + From<rumormill_state::StateError>,
    {
        let Self { endpoint, registry, protocols, expiry, inboxes, options } = self;
        let seed = options.simulation.map(|(seed, _)| seed);
        let bound = Bound { node: &addresses, broker: &broker_addresses, registry: &registry };
        let (own, interfaces) = first_profile(&registry, settings, bound)?;
        let Inboxes { control, gossip, bulk } = inboxes;
        let gossip = Gossip::start(
            endpoint.clone(),
            [control, gossip],
            settings.gossip.clone(),
            own.profile.clone(),
            seed,
        );
        let gossip = Arc::new(gossip?);
        gossip.internals().set_relaying(settings.relay);
        gossip.internals().set_crash_detection(settings.crash_detection);
        gossip.internals().set_degradation(settings.degradation);
        routes::serve(&endpoint, &gossip, &protocols);
        let (join_addrs, join_addrs_receiver) = watch::channel(settings.join.clone());
        let advertised = watch::Sender::new(own.addresses());
        let own_addrs = OwnAddressReader {
            bound: addresses.clone().into(),
            advertised: advertised.subscribe(),
        };
        let layers = (&endpoint, &gossip, &registry);
        let join_loop = JoinLoop::new(
            layers,
            &protocols,
            own_addrs,
            join_addrs_receiver,
            settings,
            (options.sources, seed),
        );
        let search = join_loop.search.clone();
        let layers = (&endpoint, &*gossip, &protocols);
        let state = state::start::<E>(
            layers,
            search.status.has_cluster.clone(),
            settings,
            (options.state, seed),
        )?;
        let layers = (&endpoint, &gossip, &protocols);
        let max_conns = settings.endpoint.max_conns;
        let (clients, serving_clients) =
            Directory::start(layers, &state, search.clone(), max_conns);
        let core = NodeCore {
            endpoint,
            gossip,
            protocols,
            admitter,
            state,
            clients,
            addresses,
            broker_addresses,
            registry,
            settings: Mutex::new(settings.clone()),
            advertised,
            announced: watch::Sender::new(own.broker_addresses()),
            profile: Arc::new(tokio::sync::Mutex::new(own)),
            join_addrs,
            join_status: join_loop.status.clone(),
            requested_joins: join_loop.requested.clone(),
            discovery: join_loop.discovery.clone(),
            join_task: tokio::spawn(boxed(join_loop.run())).abort_handle(),
            search_task: tokio::spawn(boxed(search.clone().run())).abort_handle(),
            search,
            tasks: Mutex::default(),
            expiry,
            state_lock: Mutex::new(state_lock),
            is_leaving: AtomicBool::new(false),
            leave_hooks: LeaveHooks::new(),
        };
        let core = Arc::new(core);
        core.watch_addresses(&interfaces);
        core.spawn(boxed(core.admission().keep_admitted()));
        core.spawn(boxed(core.admission().follow_exclusion()));
        core.spawn(boxed(serving_clients));
        core.spawn(boxed(core.follow_drains()));
        Ok((core, bulk))
    }
}

/// Creates the state directory, if there is one, and saves the key of a first start there.
fn create_state_dir(loaded: &Loaded) -> Result<(), StateError> {
    let Some(dir) = loaded.settings.node.state_dir.as_ref().map(StateDir::new) else {
        return Ok(());
    };
    dir.create()?;
    if loaded.settings.node.identity == Some(dir.key_file()) {
        dir.keep_key(&loaded.files.key)?;
    }
    Ok(())
}

/// Returns what the node advertises at first, and the addresses of this machine that it has considered.
fn first_profile(
    registry: &Registry,
    settings: &Settings,
    bound: Bound<'_>,
) -> Result<(OwnProfile, Vec<InterfaceAddress>), ProfileError> {
    let interfaces = read_interfaces(bound);
    let metadata = Bytes::copy_from_slice(settings.node.metadata.as_bytes());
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

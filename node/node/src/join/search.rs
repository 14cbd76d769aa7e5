//! Finds out when a node has found its cluster, so that it may act for it.
//!
//! To have reached a node proves nothing: nodes that start together reach each other first, and a seed that restarts
//! is alone until the members dial it. So a node *has its cluster* only through a member that has it, or by founding
//! it. `rules.rs` decides that, and this file sends and receives the messages.

mod rules;
mod wire;

use std::{sync::Arc, time::Duration};

use rumormill_config::Settings;
use rumormill_endpoint::{Endpoint, Features};
use rumormill_gossip::{Gossip, MemberInfo};
use rumormill_primitives::sync::Mutex;
use rumormill_protocol::Protocols;
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, HostPort, NodeId};
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep_until},
};
use tracing::{debug, info, warn};

pub use self::wire::recode_search_message;
use self::{
    rules::{DISCOVERY_WAIT, Member, Obstacle, Rules, Success},
    wire::Message,
};
use super::{Discovery, JoinStatus, saved_members};

/// The search of a node for its cluster. It ends once, and never begins again.
pub(crate) struct ClusterSearch {
    endpoint: Arc<Endpoint>,
    gossip: Arc<Gossip>,
    pub(crate) status: Arc<JoinStatus>,
    discovery: Arc<Discovery>,
    /// `None` once the node has its cluster.
    rules: Mutex<Option<Rules>>,
    has_cluster: watch::Sender<bool>,
    /// Wakes the waiters in an order that a seed repeats, which `has_cluster` would not.
    ended: Notify,
}

impl ClusterSearch {
    /// Begins the search of a node that has just begun to listen, and replies to those of other nodes.
    pub(crate) fn start(
        (endpoint, gossip, protocols): (&Arc<Endpoint>, &Arc<Gossip>, &Protocols),
        status: Arc<JoinStatus>,
        discovery: Arc<Discovery>,
        settings: &Settings,
    ) -> Arc<Self> {
        let screen = &discovery.screen;
        let can_be_found = settings.listen.iter().any(|it| !is_ephemeral(&screen.registry, it));
        let epoch = gossip.watch_records().0.borrow().version.epoch;
        let mut rules = Rules::new(endpoint.node(), epoch, can_be_found, Instant::now());
        let remembers_members =
            || settings.node.state_dir.as_ref().is_some_and(|dir| !saved_members(dir).is_empty());
        if settings.join.is_empty() && !discovery.is_configured() && !remembers_members() {
            rules.on_round_ended();
        }
        let search = Arc::new(Self {
            endpoint: endpoint.clone(),
            gossip: gossip.clone(),
            status,
            discovery,
            rules: Mutex::new(Some(rules)),
            has_cluster: watch::Sender::new(false),
            ended: Notify::new(),
        });
        // Weak, so that neither keeps the node running.
        let weak = Arc::downgrade(&search);
        let receiver = weak.clone();
        gossip.set_search_handler(Box::new(move |from, bytes| {
            receiver.upgrade().inspect(|search| search.receive(from, bytes));
        }));
        protocols.explain_joining(Box::new(move || weak.upgrade()?.obstacle()));
        search
    }

    /// Whether the node has found or founded its cluster.
    pub(crate) fn has_cluster(&self) -> bool {
        *self.has_cluster.borrow()
    }

    /// Waits until the node has found or founded its cluster. Cancel-safe.
    pub(crate) async fn ended(&self) {
        let ended = self.ended.notified();
        if !self.has_cluster() {
            ended.await;
        }
    }

    /// Says what the node is waiting for; `None` once it has its cluster.
    pub(crate) fn obstacle(&self) -> Option<String> {
        let obstacle = self.rules.lock().as_ref()?.obstacle(Instant::now());
        let failure = || self.status.last_failure().or_else(|| self.discovery.problem());
        Some(match obstacle {
            Obstacle::NoMember => failure().unwrap_or_else(|| obstacle.to_string()),
            _ => obstacle.to_string(),
        })
    }

    pub(crate) fn watch(&self) -> watch::Receiver<bool> {
        self.has_cluster.subscribe()
    }

    /// Notes that the node has joined a member, or has none to join.
    pub(super) fn on_joined(&self) {
        self.update(Rules::on_joined);
    }

    /// Notes that the node has tried each address.
    pub(super) fn on_round_ended(&self) {
        self.update(Rules::on_round_ended);
    }

    /// Asks a node that is being joined, so that a running cluster is found in the time of the join.
    pub(super) fn ask_before_join(&self, node: NodeId) {
        if !self.has_cluster() && self.has_search(node) {
            self.send(node, &Message::Question);
        }
    }

    /// Asks members until the node has its cluster, or has left.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut warn_at = Some(Instant::now() + WARN_AFTER);
        loop {
            let changed = self.gossip.members_changed();
            let Some(due) = self.update(|rules| rules.take_due(Instant::now())) else { return };
            due.asks.into_iter().for_each(|node| self.send(node, &Message::Question));
            if let Some(node) = due.exchange {
                debug!(%node, "a member of the cluster knows further members; exchanging state");
                self.gossip.exchange_members(node).await;
            }
            // A node that reaches no member has warned of each address.
            if warn_at.take_if(|at| Instant::now() >= *at).is_some()
                && !self.gossip.read_members(super::is_alone)
            {
                warn!(reason = self.obstacle(), "this node is still looking for its cluster");
            }
            tokio::select! {
                biased;
                () = self.ended() => return,
                is_running = changed => if !is_running { return },
                () = sleep_until(due.next) => (),
            }
        }
    }

    /// Changes the rules, which know the present members, and ends the search if they allow it. Returns `None` if it
    /// has ended.
    fn update<T>(&self, change: impl FnOnce(&mut Rules) -> T) -> Option<T> {
        let mut locked = self.rules.lock();
        let rules = locked.as_mut()?;
        rules.set_members(self.live_members());
        let result = change(rules);
        match rules.success(Instant::now()) {
            Some(Success::Found(member)) => debug!(%member, "this node has found its cluster"),
            Some(Success::Founded) => info!("no running cluster was found, so this node founds it"),
            None => return Some(result),
        }
        let askers = rules.members_to_notify();
        *locked = None;
        self.has_cluster.send_replace(true);
        self.ended.notify_waiters();
        drop(locked);
        let listing = self.listing();
        for asker in askers {
            self.send(asker, &listing);
        }
        None
    }

    fn receive(&self, from: NodeId, bytes: &[u8]) {
        let now = Instant::now();
        match Message::decode(bytes) {
            Some(Message::Question) => self.send(from, &self.reply(from, now)),
            Some(Message::Looking { wait }) => {
                self.update(|rules| rules.on_looking(from, wait, now));
            }
            Some(Message::HasCluster(members)) => {
                self.update(|rules| rules.on_cluster(from, members, now));
            }
            None => debug!(%from, "dropped a malformed message of the search for the cluster"),
        }
    }

    fn reply(&self, asker: NodeId, now: Instant) -> Message {
        match &mut *self.rules.lock() {
            Some(rules) => {
                rules.on_question(asker);
                Message::Looking { wait: rules.own_wait(now) }
            }
            None => self.listing(),
        }
    }

    fn listing(&self) -> Message {
        Message::listing(self.live_members().into_iter().map(|member| member.node))
    }

    fn send(&self, to: NodeId, message: &Message) {
        self.gossip.send_search(to, &message.encode());
    }

    /// Returns the live members, the oldest first.
    fn live_members(&self) -> Vec<Member> {
        let start = |member: &MemberInfo| (member.version.epoch, member.node);
        let mut starts: Vec<_> = self
            .gossip
            .read_members(|all| all.iter().filter(|it| it.status().is_live()).map(start).collect());
        starts.sort_unstable();
        let member = |(epoch, node)| Member { node, epoch, has_search: self.has_search(node) };
        starts.into_iter().map(member).collect()
    }

    fn has_search(&self, node: NodeId) -> bool {
        self.endpoint.peer_features(node).is_none_or(|it| it.contains(Features::CLUSTER_SEARCH))
    }
}

/// Whether the system chooses the port of a listener. No member can have had that address before.
fn is_ephemeral(registry: &Registry, addr: &Addr) -> bool {
    match registry.host_port(addr) {
        Some(HostPort::Name { port, .. }) => port == 0,
        Some(HostPort::Socket(socket)) => socket.port() == 0,
        None => false,
    }
}

/// How long to wait for the end of a search. That is enough for a node that founds its cluster.
#[doc(hidden)]
pub(crate) const SEARCH_TIMEOUT: Duration = DISCOVERY_WAIT.saturating_add(Duration::from_secs(1));
/// A search that takes so long is logged.
const WARN_AFTER: Duration = Duration::from_secs(30);

//! Finds out when a node has found its cluster, so that it may act for it.
//!
//! To have reached a node proves nothing: nodes that start together reach each other first, and a seed that restarts
//! is alone until the members dial it. So a node *has its cluster* only through a member that has it, or by founding
//! it. `rules.rs` and `wait.rs` decide that, and this file sends and receives the messages.

mod obstacle;
mod rules;
mod wait;
mod wire;

use std::{sync::Arc, time::Duration};

use rumormill_config::Settings;
use rumormill_endpoint::Endpoint;
use rumormill_gossip::{Gossip, MemberInfo};
use rumormill_primitives::sync::Mutex;
use rumormill_protocol::Protocols;
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, HostPort, NodeId};
use tokio::time::{Instant, sleep_until};
use tracing::{debug, info, warn};

pub use self::wire::recode_search_message;
use self::{
    obstacle::Obstacle,
    rules::{Member, Rules},
    wait::{Signs, Wait},
    wire::Message,
};
use super::{Discovery, JoinStatus, remembered::LastMembers};
use crate::addresses::OwnAddressReader;

/// The search of a node for its cluster. It ends once, and never begins again.
pub(crate) struct ClusterSearch {
    endpoint: Arc<Endpoint>,
    gossip: Arc<Gossip>,
    pub(crate) status: Arc<JoinStatus>,
    discovery: Arc<Discovery>,
    last_members: LastMembers,
    state: Mutex<State>,
}

struct State {
    rules: Rules,
    wait: Wait,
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
        let rules = Rules::new(Member { epoch, node: endpoint.node() });
        let mut wait = Wait::new(can_be_found, settings.gossip.probe_timeout, Instant::now());
        let last_members = LastMembers::read(settings.node.state_dir.as_deref());
        // If a name leads to this node, only the first round shows that.
        let is_own = |addr| screen.own_addrs.as_ref().is_some_and(|own| own.read().contains(addr));
        if !discovery.is_configured() && settings.join.iter().all(is_own) {
            wait.set_first(Instant::now());
            if last_members.is_empty() && settings.join.is_empty() {
                status.end_round();
            }
        }
        let search = Arc::new(Self {
            endpoint: endpoint.clone(),
            gossip: gossip.clone(),
            status,
            discovery,
            last_members,
            state: Mutex::new(State { rules, wait }),
        });
        // Weak, so that neither keeps the node running.
        let weak = Arc::downgrade(&search);
        let receiver = weak.clone();
        gossip.internals().set_search_handler(Box::new(move |from, bytes| {
            receiver.upgrade().inspect(|search| search.receive(from, bytes));
        }));
        protocols.internals().explain_joining(Box::new(move || weak.upgrade()?.obstacle()));
        search
    }

    /// Whether the node has found or founded its cluster.
    pub(crate) fn has_cluster(&self) -> bool {
        self.status.has_cluster.initialized()
    }

    /// Waits until the node has found or founded its cluster. Cancel-safe.
    pub(crate) async fn ended(&self) {
        self.status.has_cluster.wait().await;
    }

    /// Returns how long to wait for the end of the search. That is enough for a node that founds its cluster.
    pub(crate) fn timeout(&self) -> Duration {
        self.state.lock().wait.usual_limit()
    }

    /// Whether the node has no seed but itself, and has no cluster yet.
    pub(super) fn is_waiting_as_first(&self) -> bool {
        !self.has_cluster() && self.state.lock().wait.is_first()
    }

    /// Says what the node is waiting for; `None` once it has its cluster.
    pub(crate) fn obstacle(&self) -> Option<String> {
        if self.has_cluster() {
            return None;
        }
        if !self.status.has_joined() {
            let failure = self.status.last_failure().or_else(|| self.discovery.problem());
            return Some(failure.unwrap_or_else(|| Obstacle::NoMember.to_string()));
        }
        let state = self.state.lock();
        // Without one, the driver is about to find that the wait is over.
        let obstacle = self.obstacle_to_founding(&state, Instant::now());
        Some(obstacle.unwrap_or_else(|| state.wait.end(Signs::default()).1).to_string())
    }

    /// Ends the search if that is possible for a node that has joined a member, or has none to join.
    pub(super) fn on_joined(&self) {
        let mut state = self.state.lock();
        if !self.has_cluster() {
            state.rules.set_members(self.live_members(), Instant::now());
            self.try_to_end(&state);
        }
    }

    /// Notes that the node has tried each address, and whether it has no seed but itself.
    pub(super) fn on_round_ended(&self, is_first: bool) {
        if is_first {
            self.state.lock().wait.set_first(Instant::now());
        }
        self.status.end_round();
        self.update(|_| ());
    }

    /// Asks a node that is being joined, so that a running cluster is found in the time of the join.
    pub(super) fn ask_before_join(&self, node: NodeId) {
        if !self.has_cluster() {
            self.send(node, &Message::Question);
        }
    }

    /// Asks members until the node has its cluster, or has left.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut warn_at = Some(Instant::now() + WARN_AFTER);
        loop {
            let changed = self.gossip.internals().members_changed();
            self.observe_network();
            let Some((due, wait_end)) = self.update(|state| {
                (state.rules.take_due(Instant::now()), state.wait.end(self.signs(state)).0)
            }) else {
                return;
            };
            let next = if wait_end > Instant::now() { due.next.min(wait_end) } else { due.next };
            due.asks.into_iter().for_each(|node| self.send(node, &Message::Question));
            if let Some(node) = due.exchange {
                debug!(%node, "a member of the cluster knows further members; exchanging state");
                self.gossip.internals().exchange_members(node).await;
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
                () = sleep_until(next) => (),
            }
        }
    }

    fn observe_network(&self) {
        if !self.is_waiting_as_first() {
            return;
        }
        let screen = &self.discovery.screen;
        // A cluster on one machine needs no network. A member that is met without one shows that this is such a cluster.
        let own_addrs = screen.own_addrs.as_ref().filter(|_| !screen.policy.loopback);
        let is_offline = self.gossip.read_members(super::is_alone)
            && own_addrs.is_some_and(OwnAddressReader::is_offline);
        self.state.lock().wait.set_offline(is_offline, Instant::now());
    }

    /// Changes the state, which knows the present members, and ends the search if it allows that. Returns `None` if
    /// the search has ended.
    fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> Option<T> {
        let mut state = self.state.lock();
        if self.has_cluster() {
            return None;
        }
        state.rules.set_members(self.live_members(), Instant::now());
        let result = change(&mut state);
        if self.status.has_joined() {
            self.try_to_end(&state);
        }
        (!self.has_cluster()).then_some(result)
    }

    /// Ends the search of a node that has joined, if it has found its cluster or may found it.
    fn try_to_end(&self, state: &State) {
        let now = Instant::now();
        if let Some(member) = state.rules.found(now) {
            debug!(%member, "this node has found its cluster");
        } else if self.obstacle_to_founding(state, now).is_some() {
            return;
        } else if let members @ 1.. = self.signs(state).silent_members {
            warn!(
                members,
                "members that this node remembers do not answer, so it founds the cluster alone; if they are still running, there are two clusters until they meet"
            );
        } else {
            info!("no running cluster was found, so this node founds it");
        }
        self.status.has_cluster.set(()).expect("invariant: the search ends once, under its lock");
        let listing = self.listing();
        for asker in state.rules.members_to_notify() {
            self.send(asker, &listing);
        }
    }

    fn obstacle_to_founding(&self, state: &State, now: Instant) -> Option<Obstacle> {
        let (end, waiting) = state.wait.end(self.signs(state));
        match (now < end).then_some(waiting) {
            _ if state.rules.has_witness() => Some(Obstacle::MembersMissing),
            waiting @ Some(Obstacle::Remembered { .. }) => waiting,
            _ if !self.status.has_had_round() => Some(Obstacle::Dialling),
            waiting => state.rules.obstacle(now).or(waiting),
        }
    }

    fn signs(&self, state: &State) -> Signs {
        let is_alone = state.rules.is_alone();
        let mut signs = Signs::default();
        if is_alone && state.wait.is_first() {
            signs.silent_members = self.last_members.count_silent(&self.discovery, &self.status);
        }
        // Otherwise the dialers are newcomers, which keep dialling each other throughout a cold start.
        if is_alone || self.status.has_timeout() {
            signs.dialled_at = self.endpoint.internals().last_accepted_handshake();
        }
        signs
    }

    fn receive(&self, from: NodeId, bytes: &[u8]) {
        let now = Instant::now();
        match Message::decode(bytes) {
            Some(Message::Question) => self.send(from, &self.reply(from, now)),
            Some(Message::Looking { wait }) => {
                self.update(|state| state.rules.on_looking(from, wait, now));
            }
            Some(Message::HasCluster(members)) => {
                self.update(|state| state.rules.on_cluster(from, members, now));
            }
            None => debug!(%from, "dropped a malformed message of the search for the cluster"),
        }
    }

    fn reply(&self, asker: NodeId, now: Instant) -> Message {
        let mut state = self.state.lock();
        if self.has_cluster() {
            return self.listing();
        }
        state.rules.on_question(asker);
        // The asker is about to be a member, so what a lone node waits for does not concern it.
        let signs = if state.rules.is_alone() { Signs::default() } else { self.signs(&state) };
        let wait = state.wait.end(signs).0.saturating_duration_since(now);
        let is_busy = !self.status.has_had_round() || state.rules.has_witness();
        Message::Looking { wait: if is_busy { wait.max(state.rules.interval()) } else { wait } }
    }

    fn listing(&self) -> Message {
        Message::listing(self.live_members().into_iter().map(|member| member.node))
    }

    fn send(&self, to: NodeId, message: &Message) {
        self.gossip.internals().send_search(to, &message.encode());
    }

    /// Returns the live members, the oldest first.
    fn live_members(&self) -> Vec<Member> {
        let member = |info: &MemberInfo| Member { epoch: info.version.epoch, node: info.node };
        let mut members: Vec<_> = self.gossip.read_members(|all| {
            all.iter().filter(|it| it.status().is_live()).map(member).collect()
        });
        members.sort_unstable();
        members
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

/// A search that takes so long is logged.
const WARN_AFTER: Duration = Duration::from_secs(30);

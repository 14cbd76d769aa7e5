//! The running parts of a node, and the order in which they start, reload and leave.

mod start;

mod addresses;
mod keepalive;
mod readiness;
pub mod routes;
mod state;

mod drain_report;
mod leave;
mod leave_hooks;
mod reload;

use std::sync::{Arc, atomic::AtomicBool};

use bytes::Bytes;
use rumormill_config::Settings;
use rumormill_endpoint::Endpoint;
use rumormill_gossip::{Gossip, JoinError, ProfileError};
use rumormill_identity::ExpiryMonitor;
use rumormill_primitives::{sync::Mutex, task::Boxed};
use rumormill_protocol::Protocols;
use rumormill_registry::Registry;
use rumormill_state::ClusterState;
use rumormill_transport_api::{Addr, NodeId};
use tokio::{
    sync::watch,
    task::{AbortHandle, JoinSet},
    time::timeout,
};

pub use self::{
    drain_report::DrainReport,
    leave_hooks::{AlreadyLeaving, FailedHook},
    readiness::NotReady,
    start::{Listening, StartOptions, Starting},
};
use crate::{
    addresses::OwnProfile,
    admission::{Admitter, Context},
    client::Followers,
    join::{ClusterSearch, Discovery, JoinStatus, RequestedJoins, SourceStatus},
    tickets::StateLock,
};

/// The layers of a running node, with the tasks that keep it joined, admitted and reachable. Dropping it ends the
/// node as a crash does.
pub struct NodeCore {
    endpoint: Arc<Endpoint>,
    gossip: Arc<Gossip>,
    protocols: Protocols,
    admitter: Arc<Admitter>,
    state: ClusterState,
    clients: Arc<Followers>,
    /// The addresses at which the node listens, as bound.
    addresses: Vec<Addr>,
    /// The same for the broker that its record announces.
    broker_addresses: Vec<Addr>,
    registry: Arc<Registry>,
    /// The settings in force. Only a reload changes them.
    settings: Mutex<Settings>,
    /// What gossip advertises of this node. A change holds the lock until gossip has it, so that
    /// both see all changes in the same order.
    profile: Arc<tokio::sync::Mutex<OwnProfile>>,
    /// The addresses of the node in that profile.
    advertised: watch::Sender<Vec<Addr>>,
    /// Those of its broker.
    announced: watch::Sender<Vec<Addr>>,
    join_addrs: watch::Sender<Vec<Addr>>,
    requested_joins: Arc<RequestedJoins>,
    join_status: Arc<JoinStatus>,
    discovery: Arc<Discovery>,
    search: Arc<ClusterSearch>,
    search_task: AbortHandle,
    join_task: AbortHandle,
    /// The tasks that run until the calls and streams of a leave have ended.
    tasks: Mutex<JoinSet<()>>,
    /// The certificates of its listeners and of its broker.
    expiry: ExpiryMonitor,
    /// Held until the node has ended.
    state_lock: Mutex<Option<StateLock>>,
    is_leaving: AtomicBool,
    leave_hooks: leave_hooks::LeaveHooks,
}

impl NodeCore {
    pub fn endpoint(&self) -> &Arc<Endpoint> {
        &self.endpoint
    }

    pub fn gossip(&self) -> &Gossip {
        &self.gossip
    }

    pub fn protocols(&self) -> &Protocols {
        &self.protocols
    }

    pub fn state(&self) -> &ClusterState {
        &self.state
    }

    pub fn registry(&self) -> &Arc<Registry> {
        &self.registry
    }

    pub fn admitter(&self) -> &Arc<Admitter> {
        &self.admitter
    }

    pub fn clients(&self) -> &Followers {
        &self.clients
    }

    pub fn join_status(&self) -> &Arc<JoinStatus> {
        &self.join_status
    }

    /// Reads the settings in force.
    pub fn read_settings<T>(&self, read: impl FnOnce(&Settings) -> T) -> T {
        read(&self.settings.lock())
    }

    /// The certificates of the node and its broker.
    pub fn certificates(&self) -> &ExpiryMonitor {
        &self.expiry
    }

    /// Joins at `addr`, and does so again whenever the member there is gone.
    pub async fn join(&self, addr: &Addr) -> Result<NodeId, JoinError> {
        self.requested_joins.join(&self.gossip, addr).await
    }

    /// Returns what each source of addresses has found.
    pub fn sources(&self) -> Vec<SourceStatus> {
        self.discovery.statuses()
    }

    /// Waits for a node that is about to find or to found its cluster. Cancel-safe.
    pub async fn await_search(&self) {
        timeout(self.search.timeout(), self.search.ended()).await.unwrap_or_default();
    }

    /// Says what the search for the cluster is waiting for; `None` once the node has its cluster.
    pub fn search_obstacle(&self) -> Option<String> {
        self.search.obstacle()
    }

    /// Replaces the metadata of the node.
    pub async fn set_metadata(&self, metadata: Bytes) -> Result<(), ProfileError> {
        let mut current = self.profile.lock().await;
        self.gossip.set_metadata(metadata.clone()).await?;
        current.profile.metadata = metadata;
        Ok(())
    }

    /// Returns what invites, renews and removes members.
    pub fn admission(&self) -> Context {
        Context {
            admitter: self.admitter.clone(),
            gossip: self.gossip.clone(),
            protocols: self.protocols.clone(),
            join_status: self.join_status.clone(),
            profile: self.profile.clone(),
        }
    }

    /// Runs a task until the calls and streams of a leave have ended, or until the node is dropped.
    pub fn spawn(&self, task: Boxed<()>) {
        self.tasks.lock().spawn_on(task, self.endpoint.internals().runtime());
    }
}

#[cfg(test)]
impl NodeCore {
    /// Returns what a test needs to run another join loop.
    pub(crate) fn join_parts(&self) -> (Arc<Gossip>, Arc<ClusterSearch>, Arc<Discovery>) {
        (self.gossip.clone(), self.search.clone(), self.discovery.clone())
    }
}

impl Drop for NodeCore {
    fn drop(&mut self) {
        self.join_task.abort();
        self.search_task.abort();
        self.protocols.close();
    }
}

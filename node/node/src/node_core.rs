//! The running parts of a node, and the order in which they start, reload and leave.

mod start;

mod addresses;
mod exclusion;
mod keepalive;
pub mod routes;
mod state;

mod leave;
mod reload;

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use rumormill_config::Settings;
use rumormill_endpoint::Endpoint;
use rumormill_gossip::{Exclusion, Gossip, ProfileError};
use rumormill_identity::ExpiryMonitor;
use rumormill_primitives::{sync::Mutex, task::Boxed};
use rumormill_protocol::Protocols;
use rumormill_registry::Registry;
use rumormill_state::ClusterState;
use rumormill_transport_api::Addr;
use tokio::{
    sync::{Notify, watch},
    task::{AbortHandle, JoinSet},
};

pub use self::{
    leave::{Departure, Schedule},
    start::{Listening, StartOptions, Starting},
};
use crate::{
    addresses::OwnProfile,
    admission::{Admitter, Context},
    client::Followers,
    join::{ClusterSearch, Discovery, JoinStatus, RequestedJoins},
    tickets::StateLock,
};

/// The layers of a running node, with the tasks that keep it joined, admitted and reachable. Dropping it ends the
/// node as a crash does.
pub struct NodeCore {
    pub endpoint: Arc<Endpoint>,
    pub gossip: Arc<Gossip>,
    pub protocols: Protocols,
    pub admitter: Arc<Admitter>,
    exclusion: Arc<exclusion::ExclusionCheck>,
    pub state: ClusterState,
    pub clients: Arc<Followers>,
    /// The addresses at which the node listens, as bound.
    pub addresses: Vec<Addr>,
    /// The same for the broker that its record announces.
    pub broker_addresses: Vec<Addr>,
    pub registry: Arc<Registry>,
    /// The settings in force. Only a reload changes them.
    pub settings: Mutex<Settings>,
    /// What gossip advertises of this node. A change holds the lock until gossip has it, so that
    /// both see all changes in the same order.
    profile: Arc<tokio::sync::Mutex<OwnProfile>>,
    /// The addresses of the node in that profile.
    pub advertised: watch::Sender<Vec<Addr>>,
    /// Those of its broker.
    pub announced: watch::Sender<Vec<Addr>>,
    join_addrs: watch::Sender<Vec<Addr>>,
    pub requested_joins: Arc<RequestedJoins>,
    /// Whether the node has joined, or has nothing to join.
    pub is_ready: watch::Receiver<bool>,
    /// Wakes those that wait until the node has joined.
    pub became_ready: Arc<Notify>,
    pub join_status: Arc<JoinStatus>,
    pub discovery: Arc<Discovery>,
    pub search: Arc<ClusterSearch>,
    search_task: AbortHandle,
    join_task: AbortHandle,
    /// The tasks that run until the calls and streams of a leave have ended.
    tasks: Mutex<JoinSet<()>>,
    /// The certificates of its listeners and of its broker.
    pub expiry: ExpiryMonitor,
    /// Held until the node has ended.
    state_lock: Mutex<Option<StateLock>>,
    is_leaving: AtomicBool,
}

impl NodeCore {
    /// Whether the node has joined, or has nothing to join.
    pub fn has_joined(&self) -> bool {
        *self.is_ready.borrow()
    }

    /// Whether a leave has begun.
    pub fn is_leaving(&self) -> bool {
        self.is_leaving.load(Relaxed)
    }

    /// Checks now whether the cluster has excluded the node.
    pub fn check_exclusion(&self) -> Option<Exclusion> {
        self.exclusion.run()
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

    /// Runs a task until [`stop_tasks`](Self::stop_tasks), or until the node is dropped.
    pub fn spawn(&self, task: Boxed<()>) {
        self.tasks.lock().spawn_on(task, self.endpoint.runtime());
    }

    /// Aborts the tasks that watch addresses, keep the node admitted and serve its clients.
    pub fn stop_tasks(&self) {
        self.tasks.lock().abort_all();
    }

    /// Lets another process use the state directory.
    pub fn unlock_state_dir(&self) {
        self.state_lock.lock().take();
    }

    /// Ends the node as dropping it would.
    pub async fn crash(&self) {
        self.begin_leave();
        self.stop_tasks();
        self.endpoint.close(Duration::ZERO).await;
        self.protocols.close();
        self.unlock_state_dir();
    }
}

impl Drop for NodeCore {
    fn drop(&mut self) {
        self.join_task.abort();
        self.search_task.abort();
        self.protocols.close();
    }
}

//! What the admin API needs of a node, which tests replace by a fake one.

use std::time::Duration;

use bytes::Bytes;
use rumormill_endpoint::{PeerStatus, RecentRefusal, RequestFailure, SendError};
use rumormill_gossip::{
    BroadcastError, Event, ForgetError, JoinError, MemberInfo, RumorId, RumorReceiver, Topic,
    TopicError,
};
use rumormill_protocol::Protocols;
use rumormill_registry::Error as RegistryError;
use rumormill_state::ClusterState;
use rumormill_transport_api::{Addr, AddrUse, HostPort, NodeId};
use tokio::sync::{broadcast, watch};

use crate::{
    config::AdminTokens,
    node::{JoinAttempt, LastReload, Metrics, Node, ShutdownReport, SourceStatus},
};

/// What the admin API needs of a node.
pub(crate) trait NodeApi: Send + Sync + 'static {
    /// The node itself, for requests about tickets. A fake one has none.
    fn as_node(&self) -> Option<&Node> {
        None
    }
    fn info(&self) -> NodeInfo;
    fn members(&self) -> Vec<MemberInfo>;
    fn reach(&self, member: NodeId) -> MemberReach;
    fn state(&self) -> &ClusterState;
    fn metrics(&self) -> Metrics;
    fn prometheus(&self) -> String {
        self.metrics().prometheus()
    }
    fn last_reload(&self) -> Option<LastReload>;
    fn join_attempts(&self) -> Vec<JoinAttempt>;
    fn sources(&self) -> Vec<SourceStatus> {
        Vec::new()
    }
    fn refusals(&self) -> Vec<RecentRefusal>;
    /// The tokens that clients show over TCP.
    fn tokens(&self) -> watch::Receiver<AdminTokens>;
    /// The origins of web pages that may use the API over TCP.
    fn origins(&self) -> Vec<Box<str>>;
    /// The longest message in bytes.
    fn max_message(&self) -> usize;
    fn events(&self) -> broadcast::Receiver<Event>;
    /// `None` if the node receives no rumors.
    fn rumors(&self) -> Option<RumorReceiver>;
    fn broadcast(
        &self,
        bytes: Bytes,
    ) -> impl Future<Output = Result<RumorId, BroadcastError>> + Send;
    fn topic(&self, name: &str) -> Result<Topic, TopicError>;
    fn send(&self, to: NodeId, bytes: Bytes) -> Result<(), SendError>;
    fn request(
        &self,
        to: NodeId,
        bytes: Bytes,
        deadline: Duration,
    ) -> impl Future<Output = Result<Bytes, RequestFailure>> + Send;
    fn protocols(&self) -> &Protocols;
    /// The broker that the node hosts.
    #[cfg(feature = "broker")]
    fn broker(&self) -> Option<rumormill_broker::Broker> {
        None
    }
    /// The addresses of the brokers that live members host.
    #[cfg(feature = "broker")]
    fn brokers(&self) -> Vec<(NodeId, Addr)> {
        Vec::new()
    }
    /// Checks that the node can dial an address, without dialling it.
    fn check_addr(&self, addr: &Addr) -> Result<(), RegistryError>;
    fn join(&self, addr: &Addr) -> impl Future<Output = Result<NodeId, JoinError>> + Send;
    fn forget(&self, node: NodeId) -> impl Future<Output = Result<(), ForgetError>> + Send;
    fn leave(&self) -> impl Future<Output = ShutdownReport> + Send;
}

/// The identity and addresses of a node.
#[derive(Clone, Debug)]
pub(crate) struct NodeInfo {
    pub(super) node: NodeId,
    pub(super) name: Box<str>,
    pub(super) cluster: Box<str>,
    /// The addresses that other members are told.
    pub(super) advertised: Vec<Addr>,
    /// The addresses at which it listens, as bound.
    pub(super) listen: Vec<Addr>,
    pub(super) is_ready: bool,
}

/// How the node reaches a member, and for how long the member has had its status.
#[derive(Clone, Debug, Default)]
pub(crate) struct MemberReach {
    /// `None` if the endpoint does not know the member.
    pub(super) peer: Option<PeerStatus>,
    pub(super) status_age: Option<Duration>,
    /// The member that has reported the suspicion or the failure of this one.
    pub(super) reported_by: Option<NodeId>,
}

impl NodeInfo {
    /// The addresses at which the node listens. If one of them is unspecified, such as `0.0.0.0`, no
    /// peer could dial it, so these are the advertised ones.
    pub(super) fn addresses(&self) -> &[Addr] {
        let is_unspecified = |addr: &Addr| match HostPort::parse(addr) {
            Ok(HostPort::Socket(socket)) => socket.ip().is_unspecified(),
            _ => false,
        };
        if self.listen.iter().any(is_unspecified) { &self.advertised } else { &self.listen }
    }
}

impl NodeApi for Node {
    fn as_node(&self) -> Option<&Node> {
        Some(self)
    }

    fn info(&self) -> NodeInfo {
        NodeInfo {
            node: self.id(),
            name: self.name(),
            cluster: self.cluster().into(),
            advertised: self.advertised(),
            listen: self.addresses(),
            is_ready: self.is_ready(),
        }
    }

    fn members(&self) -> Vec<MemberInfo> {
        self.members()
    }

    fn state(&self) -> &ClusterState {
        self.state()
    }

    fn reach(&self, member: NodeId) -> MemberReach {
        let peer = self.endpoint().peer_status(member);
        MemberReach { peer, status_age: self.gossip().status_since(member), reported_by: None }
    }

    #[cfg(feature = "broker")]
    fn brokers(&self) -> Vec<(NodeId, Addr)> {
        self.brokers()
    }

    fn prometheus(&self) -> String {
        self.prometheus()
    }

    fn metrics(&self) -> Metrics {
        self.metrics()
    }

    fn last_reload(&self) -> Option<LastReload> {
        self.last_reload()
    }

    fn join_attempts(&self) -> Vec<JoinAttempt> {
        self.join_attempts()
    }

    fn sources(&self) -> Vec<SourceStatus> {
        self.sources()
    }

    fn refusals(&self) -> Vec<RecentRefusal> {
        self.endpoint().recent_refusals()
    }

    fn tokens(&self) -> watch::Receiver<AdminTokens> {
        self.admin_tokens()
    }

    fn origins(&self) -> Vec<Box<str>> {
        self.settings().admin_origins
    }

    fn max_message(&self) -> usize {
        self.endpoint().max_message()
    }

    fn events(&self) -> broadcast::Receiver<Event> {
        self.events()
    }

    fn rumors(&self) -> Option<RumorReceiver> {
        Some(self.rumors())
    }

    async fn broadcast(&self, bytes: Bytes) -> Result<RumorId, BroadcastError> {
        self.broadcast(bytes).await
    }

    fn topic(&self, name: &str) -> Result<Topic, TopicError> {
        self.topic(name)
    }

    fn send(&self, to: NodeId, bytes: Bytes) -> Result<(), SendError> {
        self.send(to, bytes)
    }

    async fn request(
        &self,
        to: NodeId,
        bytes: Bytes,
        deadline: Duration,
    ) -> Result<Bytes, RequestFailure> {
        self.request_with_reason(to, bytes, deadline).await
    }

    #[cfg(feature = "broker")]
    fn broker(&self) -> Option<rumormill_broker::Broker> {
        self.broker().cloned()
    }

    fn protocols(&self) -> &Protocols {
        self.protocols()
    }

    fn check_addr(&self, addr: &Addr) -> Result<(), RegistryError> {
        self.registry().check_addr(addr, AddrUse::DialReceived)
    }

    async fn join(&self, addr: &Addr) -> Result<NodeId, JoinError> {
        self.join(addr).await
    }

    async fn forget(&self, node: NodeId) -> Result<(), ForgetError> {
        self.gossip().forget(node).await
    }

    async fn leave(&self) -> ShutdownReport {
        self.leave().await
    }
}

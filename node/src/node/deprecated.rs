//! Names of released versions, for programs that were written with them.

use std::time::Duration;
#[cfg(feature = "admin")]
use std::{net::SocketAddr, path::PathBuf};

use rumormill_endpoint::{PeerSender, SendError};
#[cfg(feature = "stream")]
use rumormill_gossip::EventStream;
use rumormill_gossip::{Event, JoinError, KeyConflict, MemberInfo};
use rumormill_identity::Timestamp;
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, NodeId};
use tokio::sync::broadcast;

use super::{
    InviteError, JoinAttempt, LastReload, Metrics, Node, ReloadError, RemoveError, SourceStatus,
};
#[cfg(feature = "admin")]
use crate::admin::Hooks;
use crate::{
    config::{Config, Difference, Loaded, Settings, Token},
    tickets::Invitation,
};

// The docs show these as methods of `Operator`, `Gossip` and `Endpoint`. `config` has become `settings`.
impl Node {
    #[doc(hidden)]
    pub fn cluster(&self) -> &str {
        self.operator().cluster()
    }

    #[doc(hidden)]
    pub fn check_reload(&self, loaded: &Loaded) -> Result<Vec<Difference>, ReloadError> {
        self.operator().check_reload(loaded)
    }

    #[doc(hidden)]
    pub async fn reload(&self, loaded: &Loaded) -> Result<Vec<Difference>, ReloadError> {
        self.operator().reload(loaded).await
    }

    #[doc(hidden)]
    pub fn advertised(&self) -> Vec<Addr> {
        self.operator().advertised()
    }

    #[doc(hidden)]
    #[cfg(feature = "broker")]
    pub fn broker_addresses(&self) -> Vec<Addr> {
        self.operator().broker_addresses()
    }

    #[doc(hidden)]
    pub fn is_ready(&self) -> bool {
        self.operator().is_ready()
    }

    #[doc(hidden)]
    pub async fn join(&self, addr: &Addr) -> Result<NodeId, JoinError> {
        self.operator().join(addr).await
    }

    #[doc(hidden)]
    pub fn join_attempts(&self) -> Vec<JoinAttempt> {
        self.operator().join_attempts()
    }

    #[doc(hidden)]
    pub fn sources(&self) -> Vec<SourceStatus> {
        self.operator().sources()
    }

    #[doc(hidden)]
    pub fn settings(&self) -> Settings {
        self.operator().settings()
    }

    #[doc(hidden)]
    pub fn last_reload(&self) -> Option<LastReload> {
        self.operator().last_reload()
    }

    #[doc(hidden)]
    pub fn reload_failed(&self) {
        self.operator().reload_failed()
    }

    #[doc(hidden)]
    pub fn registry(&self) -> &Registry {
        self.operator().registry()
    }

    #[doc(hidden)]
    pub fn invite(&self, valid_for: Duration) -> Result<Invitation, InviteError> {
        self.operator().invite(valid_for)
    }

    #[doc(hidden)]
    pub async fn remove(&self, member: NodeId) -> Result<(), RemoveError> {
        self.operator().remove(member).await.map(drop)
    }

    #[doc(hidden)]
    pub fn ticket_expires(&self) -> Option<Timestamp> {
        self.operator().ticket_expires()
    }

    #[doc(hidden)]
    pub fn certificate_expires(&self) -> Option<Timestamp> {
        self.operator().certificate_expires()
    }

    #[doc(hidden)]
    pub async fn left(&self) {
        self.operator().left().await
    }

    #[doc(hidden)]
    pub async fn key_conflict(&self) -> KeyConflict {
        self.operator().key_conflict().await
    }

    #[doc(hidden)]
    pub fn metrics(&self) -> Metrics {
        self.operator().metrics()
    }

    #[doc(hidden)]
    #[cfg(feature = "admin")]
    pub fn admin_socket(&self) -> Option<PathBuf> {
        self.operator().admin_socket()
    }

    #[doc(hidden)]
    #[cfg(feature = "admin")]
    pub fn admin_tcp(&self) -> Option<SocketAddr> {
        self.operator().admin_tcp()
    }

    #[doc(hidden)]
    pub fn token(&self) -> Option<Token> {
        self.operator().token()
    }

    #[doc(hidden)]
    #[cfg(feature = "admin")]
    pub fn hooks(&self) -> Option<Hooks> {
        self.operator().hooks()
    }

    #[doc(hidden)]
    pub fn members(&self) -> Vec<MemberInfo> {
        self.0.gossip.members()
    }

    #[doc(hidden)]
    pub fn live_members(&self) -> Vec<MemberInfo> {
        self.0.gossip.live_members()
    }

    #[doc(hidden)]
    pub fn events(&self) -> broadcast::Receiver<Event> {
        self.0.gossip.events()
    }

    #[doc(hidden)]
    #[cfg(feature = "stream")]
    pub fn event_stream(&self) -> EventStream {
        self.0.gossip.event_stream()
    }

    #[doc(hidden)]
    pub fn sender(&self, to: NodeId) -> Result<PeerSender, SendError> {
        self.0.endpoint.sender(to)
    }

    #[doc(hidden)]
    pub fn config(&self) -> Config {
        self.0.settings().to_released()
    }
}

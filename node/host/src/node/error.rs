//! Errors of starting and reloading a node.

use rumormill_endpoint::Error as EndpointError;
use rumormill_gossip::ProfileError;
use rumormill_registry::Error as RegistryError;
use rumormill_transport_api::{Addr, NodeId};

#[cfg(feature = "broker")]
use crate::broker::hosted::{HostError, NotListening};
use crate::config::{Error as ConfigError, NeedsRestart};

/// Why a node did not start. Nothing is left open.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The admin API cannot listen.
    #[cfg(feature = "admin")]
    #[error(transparent)]
    Admin(#[from] crate::admin::server::Error),
    /// The broker to host refused its topics or limits.
    #[cfg(feature = "broker")]
    #[error(transparent)]
    Broker(#[from] rumormill_broker::ConfigError),
    /// The broker to host cannot listen.
    #[cfg(feature = "broker")]
    #[error("the broker that it hosts does not start")]
    BrokerListen(#[from] NotListening),
    /// An address of the hosted broker's uplink, or a file that it names, cannot be used.
    #[cfg(feature = "nats")]
    #[error("the uplink of the broker that it hosts does not start")]
    BrokerUplink(#[from] rumormill_broker::nats::AttachError),
    /// A client has found no member to follow.
    #[error(transparent)]
    Client(#[from] rumormill_node::FollowError),
    /// The configuration is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The endpoint refused its configuration.
    #[error(transparent)]
    Endpoint(Box<EndpointError>),
    /// The endpoint cannot listen at an address.
    #[error("cannot listen at {}", .addr.redacted())]
    Listen {
        /// The address.
        addr: Addr,
        /// The cause.
        source: Box<EndpointError>,
    },
    /// The configuration turns the admin API on, and this build has none.
    #[cfg(not(feature = "admin"))]
    #[error(transparent)]
    NoAdmin(#[from] super::NoAdmin),
    /// A record cannot hold the name, addresses or metadata of the node.
    #[error(transparent)]
    Profile(#[from] ProfileError),
    /// A protocol of the builder has an invalid name, or the name of another one.
    #[error(transparent)]
    Protocol(#[from] rumormill_protocol::ServeError),
    /// A transport refused its configuration, or two transports have the same scheme.
    #[error(transparent)]
    Registry(Box<RegistryError>),
    /// The state directory cannot be used.
    #[error(transparent)]
    State(#[from] crate::tickets::StateError),
    /// The state of the node cannot hold its first keys or its tags.
    #[error(transparent)]
    Tags(#[from] rumormill_state::StateError),
}

rumormill_primitives::readable_debug!(StartError);

impl From<EndpointError> for StartError {
    fn from(error: EndpointError) -> Self {
        Self::Endpoint(error.into())
    }
}

#[cfg(feature = "broker")]
impl From<HostError> for StartError {
    fn from(error: HostError) -> Self {
        match error {
            HostError::Config(error) => Self::Broker(error),
            HostError::Listen(error) => Self::BrokerListen(error),
            HostError::Registry(error) => Self::Registry(error),
            #[cfg(feature = "nats")]
            HostError::Uplink(error) => Self::BrokerUplink(error),
        }
    }
}

impl From<RegistryError> for StartError {
    fn from(error: RegistryError) -> Self {
        Self::Registry(error.into())
    }
}

/// Why a running node did not reload its configuration. No key has changed.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum ReloadError {
    /// The key file holds the key of another node.
    #[error("nothing was changed: the key of node.identity is now that of {0}; start it anew")]
    AnotherKey(NodeId),
    /// The hosted broker refused its topics or limits.
    #[cfg(feature = "broker")]
    #[error("nothing was changed")]
    Broker(#[from] rumormill_broker::ConfigError),
    /// Some of the changes need a restart.
    #[error(transparent)]
    NeedsRestart(#[from] NeedsRestart),
    /// The node has left.
    #[error("nothing was changed: the node has left")]
    Over,
    /// The node cannot advertise its new name, addresses or metadata.
    #[error("nothing was changed")]
    Profile(#[from] StartError),
    /// The state of the node cannot hold its new tags.
    #[error("nothing was changed")]
    Tags(#[from] rumormill_state::StateError),
}

rumormill_primitives::readable_debug!(ReloadError);

impl From<ProfileError> for ReloadError {
    fn from(error: ProfileError) -> Self {
        Self::Profile(error.into())
    }
}

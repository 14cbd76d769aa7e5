//! Errors of starting and reloading a broker.

use rumormill_broker::ConfigError as BrokerConfigError;
use rumormill_registry::Error as RegistryError;

pub use crate::broker::hosted::NotListening;
use crate::{
    broker::hosted::HostError,
    config::{Error as ConfigError, NeedsRestart},
};

/// Why a broker did not start. Nothing is left open.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The configured path of the Unix socket is not a valid address.
    #[error(transparent)]
    Address(rumormill_transport_api::Error),
    /// The admin API cannot listen.
    #[cfg(feature = "admin")]
    #[error(transparent)]
    Admin(#[from] crate::admin::server::Error),
    /// The broker refused its topics or limits.
    #[error(transparent)]
    Broker(#[from] BrokerConfigError),
    /// The configuration is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The broker cannot listen at an address.
    #[error(transparent)]
    Listen(#[from] NotListening),
    /// The configuration turns the admin API on, and this build has none.
    #[cfg(not(feature = "admin"))]
    #[error(transparent)]
    NoAdmin(#[from] crate::no_admin::NoAdmin),
    /// A transport refused its configuration, or two transports have the same scheme.
    #[error(transparent)]
    Registry(Box<RegistryError>),
    /// An address of the uplink, or a file that it names, cannot be used.
    #[cfg(feature = "nats")]
    #[error("the uplink does not start")]
    Uplink(#[from] rumormill_broker::nats::AttachError),
}

rumormill_primitives::readable_debug!(StartError);

impl From<HostError> for StartError {
    fn from(error: HostError) -> Self {
        match error {
            HostError::Config(error) => Self::Broker(error),
            HostError::Listen(error) => Self::Listen(error),
            HostError::Registry(error) => Self::Registry(error),
            #[cfg(feature = "nats")]
            HostError::Uplink(error) => Self::Uplink(error),
        }
    }
}

impl From<RegistryError> for StartError {
    fn from(error: RegistryError) -> Self {
        Self::Registry(error.into())
    }
}

/// Why a running broker did not reload its configuration. No key has changed.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum ReloadError {
    /// The broker refused its topics or limits.
    #[error("nothing was changed")]
    Broker(#[from] BrokerConfigError),
    /// Some of the changes need a restart.
    #[error(transparent)]
    NeedsRestart(#[from] NeedsRestart),
    /// The broker is stopping, or has stopped.
    #[error("nothing was changed: the broker stops")]
    Over,
}

rumormill_primitives::readable_debug!(ReloadError);

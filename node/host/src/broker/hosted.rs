//! How a broker starts and reloads, whether a node hosts it or a `BrokerServer`.

use std::sync::Arc;

#[cfg(feature = "nats")]
use rumormill_broker::nats::AttachError;
use rumormill_broker::{Broker, ClusterMembers, Config, ConfigError, ListenError};
use rumormill_identity::{ExpiryMonitor, SecretKey};
use rumormill_node::certificate_expiry;
use rumormill_registry::{Error as RegistryError, Registry};
use rumormill_transport_api::{Addr, NodeId};

use super::access::{self, AccessLog};
use crate::config::{self, LiveCertificates, NeedsRestart, broker::carry_frames};

/// A running broker, with the certificates with which it listens.
pub(crate) struct HostedBroker {
    broker: Broker,
    /// The id that its transports prove.
    pub(super) node: NodeId,
    certificates: Option<LiveCertificates>,
    expiry: ExpiryMonitor,
    access_log: Option<AccessLog>,
}

/// What the configuration of a node or of a broker server says about its broker.
pub(crate) struct BrokerSetup {
    key: Option<SecretKey>,
    settings: config::Broker,
    certificates: Option<LiveCertificates>,
    /// The node that hosts it, if any.
    host: Option<NodeId>,
}

/// Why a broker did not start. The public errors of nodes and of broker servers have a variant for each.
pub(crate) enum HostError {
    Config(ConfigError),
    Listen(NotListening),
    Registry(Box<RegistryError>),
    #[cfg(feature = "nats")]
    Uplink(AttachError),
}

/// An address at which a broker cannot listen.
#[derive(thiserror::Error)]
#[error("cannot listen at {}", .addr.redacted())]
#[non_exhaustive]
pub struct NotListening {
    /// The address.
    pub addr: Addr,
    /// The cause.
    pub source: Box<ListenError>,
}

rumormill_primitives::readable_debug!(NotListening);

impl HostedBroker {
    /// Starts a broker with the transports of `registry`, none of which may have been built. Returns it with
    /// its addresses as bound.
    pub(crate) async fn start(
        registry: Registry,
        mut setup: BrokerSetup,
    ) -> Result<(Self, Vec<Addr>), HostError> {
        setup.certificates = setup.follow_certificates();
        let expiry = certificate_expiry::monitor(&registry);
        // Transports that encrypt need a key, even if the configuration names none.
        let key = setup.key.clone().unwrap_or_else(SecretKey::generate);
        let registry = registry.with_credentials(key.credentials().into());
        let registry =
            prepare(registry, &setup).map_err(|error| HostError::Registry(error.into()))?;
        let broker = Broker::start(registry.clone(), setup.key, setup.settings.config.clone())
            .map_err(HostError::Config)?;
        if let Some(host) = setup.host {
            broker.set_members(ClusterMembers {
                live: [host].into(),
                is_joining: true,
                ..ClusterMembers::default()
            });
        }
        // Before the listeners, so that the first clients find the subscribers of the hub.
        #[cfg(feature = "nats")]
        if !setup.settings.uplink.is_empty() {
            broker.attach(&setup.settings.uplink).await.map_err(HostError::Uplink)?;
        }
        let bound = listen(&broker, &setup.settings.listen).await.map_err(HostError::Listen)?;
        let access_log = AccessLog::of(&broker, &registry, setup.host);
        if let Some(log) = &access_log {
            log.report(&broker, &setup.settings);
        }
        expiry.include(broker.expiry_monitor());
        let certificates = setup.certificates;
        if let Some(certificates) = &certificates {
            certificates.report_to(&expiry);
        }
        Ok((Self { broker, node: key.node(), certificates, expiry, access_log }, bound))
    }

    pub(crate) fn broker(&self) -> &Broker {
        &self.broker
    }

    /// Returns the topics and limits that [`apply`](Self::apply) would set. They keep the publish window of
    /// the running broker, which its clients know.
    ///
    /// # Errors
    /// [`NeedsRestart`] if a topic allows messages that are longer than the window.
    pub(crate) fn check(&self, setup: &BrokerSetup) -> Result<Config, NeedsRestart> {
        let window = self.broker.config().limits.publish_window;
        let mut config = setup.settings.config.clone();
        let too_long = config.topics.iter().find(|(_, topic)| topic.max_message_size > window);
        if let Some((name, _)) = too_long {
            return Err(NeedsRestart::of(vec![format!("topics.{name}.max_message_size").into()]));
        }
        config.limits.publish_window = window;
        Ok(config)
    }

    /// Applies another configuration: all of it, or nothing.
    pub(crate) fn apply<E>(&self, setup: &BrokerSetup) -> Result<(), E>
    where
        E: From<NeedsRestart> + From<ConfigError>,
    {
        self.broker.reload(self.check(setup)?)?;
        if let Some(log) = &self.access_log {
            log.report(&self.broker, &setup.settings);
        }
        if let (Some(current), Some(new)) = (&self.certificates, &setup.follow_certificates()) {
            current.replace_by(new);
        }
        Ok(())
    }

    /// The certificates of all its listeners and of its uplink.
    pub(crate) fn expiry(&self) -> &ExpiryMonitor {
        &self.expiry
    }

    pub(crate) fn take_renewal(&self) -> Option<rumormill_transport_api::Result<()>> {
        self.certificates.as_ref()?.take_renewal()
    }
}

impl BrokerSetup {
    /// Returns certificates that start as the loaded ones, and are renewed from their files.
    fn follow_certificates(&self) -> Option<LiveCertificates> {
        Some(self.certificates.as_ref()?.following(self.settings.certificates.as_ref()?))
    }
}

impl From<&config::Loaded> for BrokerSetup {
    fn from(loaded: &config::Loaded) -> Self {
        Self {
            key: Some(loaded.files.key.clone()),
            host: Some(loaded.files.key.node()),
            settings: access::opened(loaded.settings.broker.clone()),
            certificates: loaded.checked.certificates.clone(),
        }
    }
}

impl From<&config::broker::Loaded> for BrokerSetup {
    fn from(loaded: &config::broker::Loaded) -> Self {
        Self {
            key: loaded.key.clone(),
            host: None,
            settings: access::opened(loaded.config.hosted()),
            certificates: loaded.checked.certificates.clone(),
        }
    }
}

/// Gives the transports the certificates of the broker, and room for its longest message.
fn prepare(registry: Registry, setup: &BrokerSetup) -> rumormill_registry::Result<Arc<Registry>> {
    if let Some(certificates) = &setup.certificates {
        registry.configure_secure(|context| certificates.add_to(context))?;
    }
    carry_frames(&registry, &setup.settings.listen, setup.settings.config.limits.max_frame())?;
    Ok(registry.into())
}

/// Listens at all addresses. Returns them as bound.
async fn listen(broker: &Broker, addrs: &[Addr]) -> Result<Vec<Addr>, NotListening> {
    let failed = |addr: &Addr, source: ListenError| NotListening {
        addr: addr.clone(),
        source: source.into(),
    };
    // Accounts hold for all listeners, so none may start without them.
    #[cfg(feature = "nats")]
    for addr in addrs {
        broker.add_accounts_of(addr).map_err(|error| failed(addr, error))?;
    }
    let mut bound = Vec::with_capacity(addrs.len());
    for addr in addrs {
        bound.push(broker.listen(addr).await.map_err(|error| failed(addr, error))?);
    }
    Ok(bound)
}

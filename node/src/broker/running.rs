//! Where a running broker listens and how it reloads, for nodes that host one and for broker servers.

use rumormill_broker::{Broker, Config, ListenError};
use rumormill_transport_api::Addr;

use crate::config::NeedsRestart;

/// An address at which a broker cannot listen.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen at {addr}")]
pub struct NotListening {
    /// The address.
    pub addr: Addr,
    /// The cause.
    pub source: Box<ListenError>,
}

/// Starts the uplink, if the settings have one. This comes before the listeners, so that the first clients
/// find the subscribers of the hub.
#[cfg(feature = "nats")]
pub(crate) async fn attach(
    broker: &Broker,
    settings: &crate::config::BrokerSettings,
) -> Result<(), rumormill_broker::nats::AttachError> {
    if settings.uplink.is_empty() { Ok(()) } else { broker.attach(&settings.uplink).await }
}

/// Listens at all addresses. Returns them as bound.
pub(crate) async fn listen(broker: &Broker, addrs: &[Addr]) -> Result<Vec<Addr>, NotListening> {
    let mut bound = Vec::with_capacity(addrs.len());
    for addr in addrs {
        let failed =
            |source: ListenError| NotListening { addr: addr.clone(), source: source.into() };
        bound.push(broker.listen(addr).await.map_err(failed)?);
    }
    Ok(bound)
}

/// Returns the configuration for a reload, with the publish window of the running broker, which its
/// clients know.
///
/// # Errors
/// [`NeedsRestart`] if a topic allows messages that are longer than the window.
pub(crate) fn keep_publish_window(
    broker: &Broker,
    mut config: Config,
) -> Result<Config, NeedsRestart> {
    let window = broker.config().limits.publish_window;
    let too_long = config.topics.iter().find(|(_, topic)| window < topic.max_message_size);
    if let Some((name, _)) = too_long {
        return Err(NeedsRestart { keys: vec![format!("topics.{name}.max_message_size").into()] });
    }
    config.limits.publish_window = window;
    Ok(config)
}

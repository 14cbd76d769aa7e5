//! Opens a broker to all clients if its operator says so, and logs which clients it admits.

use rumormill_broker::{Access, Broker, Config, TopicConfig};
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, HostPort, NodeId, excerpt};
use tracing::warn;

use crate::config::{BrokerSettings, loopback::is_in_network};

/// Returns the configuration with which a broker runs. An open one admits all clients where a topic has no list.
pub(super) fn opened(mut config: Config, settings: &BrokerSettings) -> Config {
    let all = config.topics.values_mut().flat_map(|it| [&mut it.publish, &mut it.subscribe]);
    for access in all.filter(|access| settings.open && **access == Access::Trusted) {
        *access = Access::Anybody;
    }
    config
}

/// Logs one line about who is admitted, if other machines can reach a listener.
pub(super) fn report(
    broker: &Broker,
    registry: &Registry,
    settings: &BrokerSettings,
    host: Option<NodeId>,
) {
    let is_reachable = |addr: &Addr| match registry.transport(addr.scheme()) {
        Ok(transport) => is_in_network(addr, &transport),
        Err(_) => !matches!(
            HostPort::parse(addr),
            Ok(HostPort::Socket(socket)) if socket.ip().to_canonical().is_loopback()
        ),
    };
    let Some(addr) = broker.addresses().into_iter().find(is_reachable) else { return };
    let addr = addr.without_options();
    let topics = broker.config().topics;
    let first_with = |access: Access| {
        let has = |topic: &TopicConfig| topic.publish == access || topic.subscribe == access;
        topics.iter().find(|(_, topic)| has(topic)).map(|(name, _)| excerpt(name.as_str()))
    };
    let (members, key) = match host {
        Some(_) => ("members of the cluster, ", "broker.open = true"),
        None => ("", "server.open = true (--open)"),
    };
    if settings.open {
        warn!(%addr, "the broker is open to all machines that reach it; to close it, remove {key}");
    } else if let Some(topic) = first_with(Access::Anybody) {
        // Version 0.12 printed this value as the default, so the operator may never have chosen it.
        warn!(
            %addr,
            %topic,
            "a topic is open to all machines that reach the broker; to close it, remove \"anybody\" \
             from its publish and subscribe"
        );
    } else if first_with(Access::Trusted).is_some() {
        warn!(
            %addr,
            "of other machines, the broker admits only {members}holders of an account or a certificate, \
             and listed keys; to admit all, write \"anybody\" in a topic's publish and subscribe, or {key}"
        );
    }
}

//! Opens a broker to all clients if its operator says so, and logs which clients it admits.

use std::collections::BTreeSet;

use rumormill_broker::{Access, Broker, Principal, TopicConfig, TopicName};
use rumormill_primitives::sync::Mutex;
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, HostPort, NodeId, excerpt};
use tracing::warn;

use crate::config::{self, is_in_network};

/// Returns the settings with which a broker runs. An open one admits all clients where a topic has no list.
pub(super) fn opened(mut settings: config::Broker) -> config::Broker {
    let only_trusted = Access::Only(vec![Principal::Trusted]);
    for topic in settings.config.topics.values_mut() {
        let has_groups = !topic.groups.is_empty();
        for access in [&mut topic.publish, &mut topic.subscribe] {
            if settings.open && *access == Access::Trusted {
                *access = Access::Anybody;
            } else if !settings.open && !has_groups && *access == only_trusted {
                // Version 0.13 printed the default like this. As a list, it would lift the restrictions
                // that a dead-letter topic has from its queues.
                *access = Access::Trusted;
            }
        }
    }
    settings
}

/// Logs one line about who is admitted: at the start, and after each reload that admits more clients.
pub(super) struct AccessLog {
    /// A listener that other machines can reach.
    addr: Addr,
    /// The node that hosts the broker, if any.
    host: Option<NodeId>,
    last: Mutex<Option<Admitted>>,
}

/// Where a broker admits all clients.
enum Admitted {
    /// In all topics without a list.
    Open,
    Topics(BTreeSet<TopicName>),
}

impl AccessLog {
    /// Returns `None` if no other machine can reach a listener.
    pub(super) fn of(broker: &Broker, registry: &Registry, host: Option<NodeId>) -> Option<Self> {
        let is_reachable = |addr: &Addr| match registry.transport(addr.scheme()) {
            Ok(transport) => is_in_network(addr, &transport),
            Err(_) => !matches!(
                HostPort::parse(addr),
                Ok(HostPort::Socket(socket)) if socket.ip().to_canonical().is_loopback()
            ),
        };
        let addr = broker.addresses().into_iter().find(is_reachable)?.without_options();
        Some(Self { addr, host, last: Mutex::default() })
    }

    /// Logs what the current configuration admits beyond the last one.
    pub(super) fn report(&self, broker: &Broker, settings: &config::Broker) {
        let addr = &self.addr;
        let (members, key) = match self.host {
            Some(_) => ("members of the cluster, ", "broker.open = true"),
            None => ("", "server.open = true (--open)"),
        };
        if settings.open {
            if !matches!(self.last.lock().replace(Admitted::Open), Some(Admitted::Open)) {
                warn!(%addr, "the broker is open to all machines that reach it; to close it, remove {key}");
            }
            return;
        }
        let topics = broker.config().topics;
        let with = |is_it: fn(&Access) -> bool| -> BTreeSet<TopicName> {
            let has = |topic: &TopicConfig| is_it(&topic.publish) || is_it(&topic.subscribe);
            topics.iter().filter(|(_, topic)| has(topic)).map(|(name, _)| name.clone()).collect()
        };
        let open = with(|access| *access == Access::Anybody);
        let last = self.last.lock().replace(Admitted::Topics(open.clone()));
        let opened = match &last {
            Some(Admitted::Topics(before)) => open.difference(before).next(),
            Some(Admitted::Open) | None => open.first(),
        };
        if let Some(topic) = opened {
            // Version 0.12 printed this value as the default, so the operator may never have chosen it.
            warn!(
                %addr,
                topic = %excerpt(topic.as_str()),
                "a topic is open to all machines that reach the broker; to close it, remove \"anybody\" \
                 from its publish and subscribe"
            );
        } else if last.is_none() && !with(Access::depends_on_trust).is_empty() {
            warn!(
                %addr,
                "of other machines, the broker admits only {members}holders of an account or a certificate, \
                 and listed keys; to admit all, write \"anybody\" in a topic's publish and subscribe, or {key}"
            );
        }
    }
}

//! The keys of `[broker]`: the broker that a node hosts.

use super::{
    certificates::certificates,
    duration, integer,
    limits::{performance, server_limits},
    list, size,
};
use crate::config::{
    draft::Draft,
    key::{Key, keys},
    rule::address,
};

pub(in crate::config) const LISTEN: &[Key<Draft>] = keys! {
    Draft:
    "broker.listen", Restart list(address()), |c| c.broker.listen,
        "The addresses at which the node hosts a broker, whose topics are tables [[topics]]. Empty: it hosts none.";
};

#[cfg(feature = "nats")]
pub(in crate::config) const UPLINK: &[Key<Draft>] = keys! {
    Draft:
    "broker.uplink", Restart list(crate::config::rule::hub_address()), |c| c.settings.broker.uplink,
        "The ports for leaf nodes of a NATS server or cluster, as in \"nats://hub:7422\". The broker shares messages with it, and its clients can use JetStream there. Empty: all messages stay local.";
};

pub(in crate::config) const CERTIFICATES: &[Key<Draft>] =
    certificates!(Draft, "broker", |c| c.certificates);

pub(in crate::config) const LIMITS: &[Key<Draft>] =
    server_limits!(Draft, "broker", |c| c.broker.config.limits, c.publish_window);

pub(in crate::config) const PERFORMANCE: &[Key<Draft>] =
    performance!(Draft, "broker", |c| c.broker.config.limits);

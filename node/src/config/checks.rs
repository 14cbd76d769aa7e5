//! Checks of a whole configuration: what single keys cannot check, such as contradictions.

mod address_lists;
mod addresses;
mod admission;
#[cfg(feature = "broker")]
mod broker;
mod discovery;
mod listeners;
mod transports;

use std::collections::BTreeSet;

use rumormill_registry::Registry;
use rumormill_transport_api::excerpt;

use self::listeners::ListenAddr;
pub(super) use self::transports::Trials;
use super::{
    Endpoint,
    diagnostics::{Diagnostics, Severity},
    draft::Draft,
    key_ref::KeyRef,
    kind::ConfigKind,
    origin::{KeyLocations, SourceLocation},
    problem::Fault,
    value::Value,
};

/// A draft, and the problems that its checks have found.
pub(super) struct Checks<'a, K> {
    pub(super) draft: K,
    pub(super) locations: KeyLocations,
    pub(super) invalid_keys: BTreeSet<String>,
    pub(super) diagnostics: Diagnostics,
    pub(super) registry: &'a Registry,
    pub(super) trials: Trials,
}

impl Checks<'_, Draft> {
    pub(super) fn check_node(&mut self) {
        self.check_cluster();
        self.check_admission();
        self.check_gossip();
        self.check_endpoint();
        self.check_members_max();
        self.check_common();
        self.check_addresses();
        self.check_discovery();
        self.check_transports();
        self.check_topics();
        #[cfg(feature = "broker")]
        self.check_hosted_broker();
    }

    #[cfg(feature = "broker")]
    fn check_hosted_broker(&mut self) {
        let addrs = self.draft.broker.listen.clone();
        self.check_listen_addresses("broker.listen", &addrs);
        self.check_streams("broker.listen", &addrs);
        self.check_broker(Some(&addrs));
        if !addrs.is_empty()
            && self.draft.hosted.topics.is_empty()
            && !self.invalid_keys.contains("topics")
        {
            let problem = "but there are no topics; add tables [[topics]]";
            self.reject("broker.listen", problem);
        } else if addrs.is_empty() && !self.draft.hosted.topics.is_empty() {
            let location = self.location_of("topics[0]");
            let fault = Fault::Missing { remedy: "say where the broker of these topics listens" };
            self.diagnostics.push(&location, "broker.listen", None, fault);
        }
    }

    fn check_cluster(&mut self) {
        if !self.locations.contains_key("node.cluster") {
            self.missing("node.cluster", "give the cluster a name that no other has");
        }
    }

    fn check_gossip(&mut self) {
        let gossip = &self.draft.gossip;
        let is_timeout_long = gossip.probe_interval <= gossip.probe_timeout;
        let is_interval_long = gossip.record_age_max <= gossip.resign_interval;
        let is_kept_short = gossip.tombstones_kept < gossip.record_age_max;
        if is_timeout_long {
            let remedy = "make the timeout shorter than the interval";
            self.clash("gossip.probe_timeout", "gossip.probe_interval", remedy);
        }
        if is_interval_long {
            let remedy = "make the interval shorter than that age, by half or more";
            self.clash("gossip.resign_interval", "gossip.record_age_max", remedy);
        }
        if is_kept_short {
            let remedy = "keep tombstones at least for that age, or the dead return by replay";
            self.clash("gossip.tombstones_kept", "gossip.record_age_max", remedy);
        }
    }

    /// Warns if both limits are set, and that of the members cannot be reached. A default follows the
    /// other limit.
    fn check_members_max(&mut self) {
        let (key, max_peers) = ("gossip.members_max", self.draft.endpoint.max_peers);
        let is_set = |key: &str| self.locations.contains_key(key);
        let is_limited = max_peers != Endpoint::default().max_peers;
        if is_set(key) && is_limited && self.draft.gossip.members_max > max_peers {
            let problem = format!(
                "but endpoint.max_peers is {max_peers}, and each member is a peer; raise that, too"
            );
            let (location, value) = (self.location_of(key), self.value_excerpt(key));
            let fault = Fault::Contradiction { problem: problem.into() };
            self.diagnostics.report(Severity::Warning, &location, key, value, fault);
        }
    }

    fn check_endpoint(&mut self) {
        let endpoint = &self.draft.endpoint;
        let needed = endpoint.max_message.saturating_add(MESSAGE_OVERHEAD_BYTES);
        let is_cap_low = endpoint.retry.cap < endpoint.retry.base;
        let queues = [endpoint.outbox.bytes, endpoint.inbox.bytes].map(|bytes| bytes < needed);
        if is_cap_low {
            let remedy = "make the longest wait at least the first";
            self.clash("endpoint.retry.cap", "endpoint.retry.base", remedy);
        }
        for (key, is_small) in QUEUES.into_iter().zip(queues) {
            // A queue whose limit is not set takes one message of any allowed length.
            if is_small && self.locations.contains_key(key) {
                let remedy = "make room for one of the longest, and 64 bytes more";
                self.clash(key, "endpoint.max_message", remedy);
            }
        }
    }
}

impl<K: ConfigKind> Checks<'_, K> {
    pub(super) fn missing(&mut self, key: &'static str, remedy: &'static str) {
        self.diagnostics.push(&SourceLocation::unset(), key, None, Fault::Missing { remedy });
    }

    /// Rejects two settings that contradict each other. The problem names the one that was set
    /// later.
    pub(super) fn clash(&mut self, key: &'static str, other: &'static str, remedy: &str) {
        let is_set = |key: &str| self.locations.contains_key(key);
        // Without a valid preset, the default of the other key is not known.
        if self.invalid_keys.contains("node.preset") && !(is_set(key) && is_set(other)) {
            return;
        }
        let (key, other) = self.by_order(key, other);
        let beside = self.value_excerpt(other).unwrap_or_default();
        self.reject_beside(key, other, &format!("but {other} is {beside}; {remedy}"));
    }

    /// Returns both keys, the one that was set later first.
    pub(super) fn by_order(
        &self,
        key: &'static str,
        other: &'static str,
    ) -> (&'static str, &'static str) {
        let order = |key: &str| self.locations.get(key).map(|found| found.location.order);
        if order(key) < order(other) { (other, key) } else { (key, other) }
    }

    pub(super) fn reject(&mut self, key: &'static str, problem: &str) {
        self.reject_beside(key, key, problem);
    }

    /// Rejects a setting that contradicts another one, unless the value of either was refused
    /// before.
    pub(super) fn reject_beside(&mut self, key: &'static str, other: &'static str, problem: &str) {
        if self.invalid_keys.contains(key) || self.invalid_keys.contains(other) {
            return;
        }
        let (location, value) = (self.location_of(key), self.value_excerpt(key));
        let fault = Fault::Contradiction { problem: problem.into() };
        self.diagnostics.push(&location, key, value, fault);
    }

    pub(super) fn value_excerpt(&mut self, key: &str) -> Option<Box<str>> {
        let value = KeyRef::find(key)?.show(&mut self.draft)?;
        Some(match value {
            Value::List(values) if values.is_empty() => "an empty list".into(),
            Value::List(_) => "a list".into(),
            Value::Text(text) => format!("\"{}\"", excerpt(&text)).into(),
            value => value.to_string().into(),
        })
    }
}

const QUEUES: [&str; 2] = ["endpoint.outbox.bytes", "endpoint.inbox.bytes"];
/// What the endpoint counts for a message in addition to its length.
const MESSAGE_OVERHEAD_BYTES: usize = 64;

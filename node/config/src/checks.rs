//! Checks of a whole configuration: what single keys cannot check, such as contradictions.

#[cfg(feature = "broker")]
mod broker;
mod listeners;
mod node;
mod transports;

use std::collections::BTreeSet;

use rumormill_registry::Registry;
use rumormill_transport_api::excerpt;

use self::listeners::ListenAddr;
use super::{
    key::KeyRef,
    kind::ConfigKind,
    origin::{KeyLocations, SourceLocation},
    problem::{Diagnostics, Fault},
    value::Value,
};

pub(super) use self::transports::Trials;

/// A draft, and the problems that its checks have found.
pub(super) struct Checks<'a, K> {
    pub(super) draft: K,
    pub(super) locations: KeyLocations,
    pub(super) invalid_keys: BTreeSet<String>,
    pub(super) diagnostics: Diagnostics,
    pub(super) registry: &'a Registry,
    pub(super) trials: Trials,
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
        let location = self.location_of(key);
        let value = self.value_excerpt(key);
        let fault = Fault::Contradiction { problem: problem.into() };
        self.diagnostics.push(&location, key, value, fault);
    }

    fn location_of(&self, path: &str) -> SourceLocation {
        self.locations.get(path).map_or_else(SourceLocation::unset, |found| found.location.clone())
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

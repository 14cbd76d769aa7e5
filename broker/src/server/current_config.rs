//! The current configuration, and which of its entries a topic has.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    mem,
};

use super::{group_access::GroupAccess, restrictions};
use crate::{Config, TopicConfig, TopicName};

/// The current configuration.
#[derive(Clone)]
pub(crate) struct CurrentConfig {
    pub(crate) config: Config,
    /// The patterns among the names of its topics, most specific first.
    pub(crate) patterns: Vec<TopicName>,
    /// The patterns of which some topics have the restrictions of other patterns, too.
    pub(crate) crossed: BTreeSet<TopicName>,
    /// Dead-letter topics with the restrictions of their queues.
    pub(crate) dead_letters: BTreeMap<TopicName, TopicConfig>,
    /// The access of groups, for each entry that has permissions for them.
    pub(crate) groups: BTreeMap<TopicName, GroupAccess>,
    /// The last entries of [removed queues](super::removed_queues), by their own names.
    pub(crate) removed: BTreeMap<TopicName, TopicConfig>,
}

impl CurrentConfig {
    pub(crate) fn get(&self) -> &Config {
        &self.config
    }

    /// Returns the groups in which a topic admits further clients, with the [`restrictions`] of other
    /// entries.
    pub(crate) fn groups(&self, name: &str) -> GroupAccess {
        if self.groups.is_empty() {
            return GroupAccess::default();
        }
        let of_entry = |entry: &str| self.groups.get(entry).cloned().unwrap_or_default();
        let pattern = self.patterns.iter().find(|pattern| pattern.covers_text(name));
        match pattern.filter(|_| self.own_entry(name).is_none()) {
            Some(pattern) if self.crossed.contains(pattern) => {
                let all = restrictions::restricting(&self.config.topics, name);
                let all = all.map(|(entry, config)| (of_entry(entry.as_str()), &config.subscribe));
                GroupAccess::of_all(&all.collect::<Vec<_>>())
            }
            Some(pattern) => of_entry(pattern.as_str()),
            None => of_entry(name),
        }
    }

    /// Returns the entry of a topic: that with its name, else the most specific pattern that covers
    /// it. It has the [`restrictions`] of other entries, too.
    pub(crate) fn entry(&self, name: &TopicName) -> Option<(&TopicName, Cow<'_, TopicConfig>)> {
        self.entry_of_text(name.as_str())
    }

    pub(crate) fn entry_of_text(&self, name: &str) -> Option<(&TopicName, Cow<'_, TopicConfig>)> {
        match self.removed.get_key_value(name) {
            Some((name, config)) => Some((name, Cow::Borrowed(config))),
            None => self.configured_entry(name),
        }
    }

    /// Returns the entry that a topic has once no removed queue has its name.
    pub(crate) fn configured_entry(
        &self,
        name: &str,
    ) -> Option<(&TopicName, Cow<'_, TopicConfig>)> {
        if let Some((name, config)) = self.own_entry(name) {
            return Some((name, Cow::Borrowed(config)));
        }
        let pattern = self.patterns.iter().find(|pattern| pattern.covers_text(name))?;
        let mut config = Cow::Borrowed(self.config.topics.get(pattern)?);
        if self.crossed.contains(pattern) {
            config = Cow::Owned(restrictions::restricted(&self.config.topics, name, &config));
        }
        Some((pattern, config))
    }

    /// Returns whether a topic has the entry of a pattern, and no restrictions of others. All such topics
    /// have the same rules.
    pub(crate) fn has_only_entry(&self, name: &str, pattern: &TopicName) -> bool {
        let first = self.patterns.iter().find(|pattern| pattern.covers_text(name));
        first == Some(pattern) && self.own_entry(name).is_none() && !self.crossed.contains(pattern)
    }

    fn own_entry(&self, name: &str) -> Option<(&TopicName, &TopicConfig)> {
        self.dead_letters.get_key_value(name).or_else(|| self.config.topics.get_key_value(name))
    }

    /// Returns the entries of all topics that a pattern covers, or that of a single topic, with their groups.
    pub(crate) fn entries(&self, pattern: &TopicName) -> Vec<(Cow<'_, TopicConfig>, GroupAccess)> {
        if !pattern.is_pattern() {
            let entry = self.entry(pattern).into_iter();
            return entry.map(|(_, config)| (config, self.groups(pattern.as_str()))).collect();
        }
        let names =
            self.config.topics.keys().filter(|name| !name.is_pattern()).chain(&self.patterns);
        let mut entries = Vec::new();
        for name in names.filter(|name| pattern.overlaps(name)) {
            let groups = self.groups.get(name).cloned().unwrap_or_default();
            let entry = self.own_entry(name.as_str());
            entries.extend(entry.map(|(_, config)| (Cow::Borrowed(config), groups)));
            // Less specific entries count for none of the topics.
            if name.contains(pattern) {
                break;
            }
        }
        entries
    }

    /// Returns the names of those entries that are patterns.
    pub(crate) fn pattern_entries(&self, pattern: &TopicName) -> impl Iterator<Item = &TopicName> {
        let mut is_covered = !pattern.is_pattern() && self.config.topics.contains_key(pattern);
        let overlapping = self.patterns.iter().filter(|name| pattern.overlaps(name));
        overlapping.take_while(move |name| !mem::replace(&mut is_covered, name.contains(pattern)))
    }
}

impl From<Config> for CurrentConfig {
    fn from(config: Config) -> Self {
        let mut patterns: Vec<_> =
            config.topics.keys().filter(|name| name.is_pattern()).cloned().collect();
        // Patterns that cover the same name have the same levels where both are exact.
        let ranks = |pattern: &TopicName| pattern.levels().map(|it| it.rank()).collect::<Vec<_>>();
        patterns.sort_by_cached_key(ranks);
        let restricted = restrictions::restricted_patterns(&config.topics);
        let is_crossed = |it: &&TopicName| restrictions::crossing(&restricted, it).next().is_some();
        let crossed = patterns.iter().filter(is_crossed).cloned().collect();
        let dead_letters = restrictions::of_dead_letters(&config.topics);
        let with_groups = config.topics.iter().filter(|(_, entry)| !entry.groups.is_empty());
        let groups =
            with_groups.map(|(name, entry)| (name.clone(), GroupAccess::new(entry))).collect();
        Self { config, patterns, crossed, dead_letters, groups, removed: BTreeMap::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_specific_entry_counts() {
        let names = [">", "a.>", "a.*", "a.*.c", "*.b", "a.b"];
        let entries = names.map(|name| (name.parse().expect("a name"), TopicConfig::default()));
        let config = Config { topics: entries.into(), ..Config::default() };
        let current = CurrentConfig::from(config);
        let cases = [
            ("a.b", "a.b"),
            ("a.x", "a.*"),
            ("x.b", "*.b"),
            ("a.x.c", "a.*.c"),
            ("a.x.y", "a.>"),
            ("x", ">"),
        ];
        for (name, wanted) in cases {
            let entry = current.entry(&name.parse().expect("a name"));
            assert_eq!(entry.map(|(entry, _)| entry.as_str()), Some(wanted), "{name}");
        }
        let cases: [(_, &[_]); 3] =
            [("a.b", &[]), ("a.x", &["a.*"]), ("*.b", &["a.*", "a.>", "*.b"])];
        for (pattern, wanted) in cases {
            let pattern = pattern.parse().expect("a name");
            let entries: Vec<_> =
                current.pattern_entries(&pattern).map(TopicName::as_str).collect();
            assert_eq!(entries, wanted, "{pattern}");
        }
    }
}

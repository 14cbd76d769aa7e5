//! The current configuration, and which of its entries a topic has.

use std::{collections::BTreeMap, mem};

use crate::{Config, Retention, TopicConfig, TopicName};

/// The current configuration.
#[derive(Default)]
pub(crate) struct CurrentConfig {
    pub(crate) config: Config,
    /// The patterns among the names of its topics, most specific first.
    pub(crate) patterns: Vec<TopicName>,
    /// What the topics of an entry keep, if it is anything.
    pub(crate) retention: BTreeMap<TopicName, Retention>,
}

impl CurrentConfig {
    pub(crate) fn get(&self) -> &Config {
        &self.config
    }

    /// Returns what a topic keeps.
    pub(crate) fn retention(&self, name: &TopicName) -> Retention {
        let entry = self.entry(name).map_or(name, |(entry, _)| entry);
        self.retention.get(entry).copied().unwrap_or_default()
    }

    /// Returns the entry of a topic: that with its name, else the most specific pattern that covers
    /// it.
    pub(crate) fn entry(&self, name: &TopicName) -> Option<(&TopicName, &TopicConfig)> {
        self.entry_of_text(name.as_str())
    }

    pub(crate) fn entry_of_text(&self, name: &str) -> Option<(&TopicName, &TopicConfig)> {
        let topics = &self.config.topics;
        topics.get_key_value(name).or_else(|| {
            let pattern = self.patterns.iter().find(|pattern| pattern.covers_text(name))?;
            topics.get_key_value(pattern)
        })
    }

    /// Returns the entries of all topics that a pattern covers, or that of a single topic.
    pub(crate) fn entries(&self, pattern: &TopicName) -> Vec<&TopicConfig> {
        let topics = &self.config.topics;
        let names = topics.keys().filter(|name| !name.is_pattern()).chain(&self.patterns);
        let mut entries = Vec::new();
        for name in names.filter(|name| pattern.overlaps(name)) {
            entries.extend(topics.get(name));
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
        Self { config, patterns, retention: BTreeMap::new() }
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

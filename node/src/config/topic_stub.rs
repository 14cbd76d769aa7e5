//! Stands in for `topic.rs` in a build without brokers, which has no topics.

use std::collections::VecDeque;

use super::{
    checks::Checks, difference::Difference, entry::Entry, key::ReloadEffect, kind::ConfigKind,
    merge::Merger, topic_keys::Draft,
};

pub(super) fn differences(_: &mut [Draft], _: &mut [Draft]) -> Vec<(ReloadEffect, Difference)> {
    Vec::new()
}

impl<K: ConfigKind> Merger<'_, K> {
    pub(super) fn take_topic_names(&mut self, _: &Entry, _: &mut VecDeque<Entry>) -> Option<Entry> {
        None
    }

    pub(super) fn indexed(&mut self, path: String) -> String {
        path
    }

    /// Returns the entry, since it belongs to no topic.
    pub(super) fn merge_topic(&mut self, entry: Entry) -> Option<Entry> {
        Some(entry)
    }
}

impl<K: ConfigKind> Checks<'_, K> {
    pub(super) fn check_topics(&mut self) {}
}

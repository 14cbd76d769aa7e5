//! Stands in for `topic.rs` in a build without brokers, which has no topics.

use std::collections::VecDeque;

use super::{
    change::Difference,
    checks::Checks,
    key::{Key, ReloadEffect},
    kind::ConfigKind,
    merge::Merger,
    sources::Entry,
};

/// The draft of a topic, of which there is none.
#[derive(Clone, Debug)]
pub(super) enum Draft {}

/// The broker of a node, of which there is none.
#[derive(Clone, Debug, Default)]
pub(super) struct HostedDraft {
    pub(super) topics: Vec<Draft>,
}

pub(super) fn is_list(_: &str) -> bool {
    false
}

pub(super) fn split(_: &str) -> Option<(usize, Option<&str>)> {
    None
}

pub(super) fn path(_: usize, name: &str) -> String {
    name.into()
}

pub(super) fn canonical(path: String) -> String {
    path
}

pub(super) fn find_joined(_: &str) -> Option<String> {
    None
}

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

pub(super) const KEYS: &[Key<Draft>] = &[];
pub(super) const LIST: &str = "topics";

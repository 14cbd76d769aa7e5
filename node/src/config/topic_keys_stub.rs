//! Stands in for `topic_keys.rs` in a build without brokers, which has no topics.

use super::key::Key;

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

pub(super) const KEYS: &[Key<Draft>] = &[];
pub(super) const LIST: &str = "topics";

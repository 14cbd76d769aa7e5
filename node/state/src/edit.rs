//! Changes to the state of this node, which take effect together or not at all. Pure.

use std::{collections::BTreeMap, ops::Bound};

use rumormill_transport_api::excerpt;

use crate::{
    error::StateError,
    member_state::{
        Entry, MAX_KEY, MAX_SMALL, MemberState, READINESS_KEY, RESERVED_PREFIX, Readiness,
        TAG_PREFIX, as_tag, is_in_summary, is_tag_name, is_tag_value,
    },
    wire::DIGEST_LEN,
};

/// Changes to the state of this node. [`ClusterState::update`](crate::ClusterState::update) checks them,
/// and applies all or none.
#[derive(Clone, Debug, Default)]
pub struct Edit {
    changes: BTreeMap<String, Option<Vec<u8>>>,
    /// They are removed before `changes` apply.
    prefixes: Vec<Box<str>>,
    error: Option<StateError>,
}

impl Edit {
    /// Sets a key. It has 1 to 255 bytes, and does not begin with `rumormill/`.
    pub fn set(&mut self, key: &str, value: impl AsRef<[u8]>) -> &mut Self {
        self.put(key, Some(value.as_ref()))
    }

    /// Removes a key, if it is there.
    pub fn remove(&mut self, key: &str) -> &mut Self {
        self.put(key, None)
    }

    /// Removes all keys that begin with `prefix`. Tags are among them only if it begins with `tag/`.
    ///
    /// Keys that the edit sets afterwards stay, and cost nothing if they have the same value as before.
    pub fn remove_prefix(&mut self, prefix: &str) -> &mut Self {
        if prefix.starts_with(RESERVED_PREFIX) {
            self.error
                .get_or_insert_with(|| StateError::InvalidKey { key: excerpt(prefix).into() });
        }
        let later = self.changes.range_mut::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        for (key, value) in later.take_while(|(key, _)| key.starts_with(prefix)) {
            value.take_if(|_| is_removed_with(prefix, key));
        }
        self.prefixes.push(prefix.into());
        self
    }

    /// Sets a tag, which is the key `tag/NAME`.
    pub fn set_tag(&mut self, name: &str, value: &str) -> &mut Self {
        self.set(&format!("{TAG_PREFIX}{name}"), value)
    }

    /// Removes a tag, if it is there.
    pub fn remove_tag(&mut self, name: &str) -> &mut Self {
        self.remove(&format!("{TAG_PREFIX}{name}"))
    }

    /// Sets whether this node wants work.
    pub fn set_readiness(&mut self, readiness: Readiness) -> &mut Self {
        self.put_reserved(READINESS_KEY, readiness.value().map(<[u8]>::to_vec))
    }

    pub(crate) fn put_reserved(&mut self, key: &str, value: Option<Vec<u8>>) -> &mut Self {
        self.changes.insert(key.into(), value);
        self
    }

    /// Applies the edit within the default limit.
    #[cfg(test)]
    pub(crate) fn apply(&self, state: &MemberState) -> Result<MemberState, StateError> {
        self.apply_within(state, crate::MAX_STATE)
    }

    /// Applies the edit, if the keys beside the summary take at most `max_len` bytes.
    pub(crate) fn apply_within(
        &self,
        state: &MemberState,
        max_len: usize,
    ) -> Result<MemberState, StateError> {
        let new = state.edited(&self.changes_of(state)?);
        let size = new.pages().size();
        let signed_len = size.summary_len - new.readiness_len() + DIGEST_LEN;
        if size.len - size.summary_len > max_len || (new.is_large() && signed_len > MAX_SMALL) {
            return Err(StateError::TooLarge { len: size.len });
        }
        Ok(new)
    }

    /// Returns the changes that make a difference to a state, in the order of their keys.
    pub(crate) fn changes_of<'a>(
        &'a self,
        state: &'a MemberState,
    ) -> Result<Vec<Entry<'a>>, StateError> {
        self.error.clone().map_or(Ok(()), Err)?;
        let changes = self.changes.iter().map(|(key, value)| (key.as_str(), value.as_deref()));
        let mut changes: Vec<_> = changes.filter(|(key, value)| state.get(key) != *value).collect();
        for prefix in &self.prefixes {
            let is_removed = |key| is_removed_with(prefix, key) && !self.changes.contains_key(key);
            let removed = state.with_prefix(prefix).filter(|(key, _)| is_removed(*key));
            changes.extend(removed.map(|(key, _)| (key, None)));
        }
        changes.sort_by_key(|(key, _)| *key);
        changes.dedup_by_key(|(key, _)| *key);
        Ok(changes)
    }

    fn put(&mut self, key: &str, value: Option<&[u8]>) -> &mut Self {
        self.error = self.error.take().or_else(|| check(key, value.unwrap_or_default()).err());
        self.put_reserved(key, value.map(<[u8]>::to_vec))
    }
}

/// Splits a tag as operators write it, `role=search`, into its name and its value.
///
/// # Errors
/// [`StateError::InvalidTag`].
pub fn parse_tag(text: &str) -> Result<(&str, &str), StateError> {
    let tag = text.split_once('=').filter(|(name, value)| is_tag_name(name) && is_tag_value(value));
    tag.ok_or_else(|| StateError::InvalidTag { tag: excerpt(text).into() })
}

/// Whether the removal of a prefix applies to a key that begins with it.
fn is_removed_with(prefix: &str, key: &str) -> bool {
    !is_in_summary(key) || prefix.starts_with(TAG_PREFIX)
}

fn check(key: &str, value: &[u8]) -> Result<(), StateError> {
    if let Some(name) = key.strip_prefix(TAG_PREFIX).filter(|_| as_tag(key, value).is_none()) {
        let tag = format!("{name}={}", String::from_utf8_lossy(value));
        Err(StateError::InvalidTag { tag: excerpt(&tag).into() })
    } else if key.is_empty() || key.len() > MAX_KEY || key.starts_with(RESERVED_PREFIX) {
        Err(StateError::InvalidKey { key: excerpt(key).into() })
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MAX_STATE;

    #[test]
    fn one_invalid_change_refuses_all() {
        let apply = |key: &str, value: &[u8]| {
            Edit::default()
                .set("a", "1")
                .set(key, value)
                .set("z", "2")
                .apply(&MemberState::default())
        };
        for key in ["", &"k".repeat(256), "rumormill/readiness"] {
            assert!(matches!(apply(key, b""), Err(StateError::InvalidKey { .. })), "{key}");
        }
        for (key, value) in [("tag/", "x"), ("tag/a=b", "x"), ("tag/a", "x\n")] {
            assert!(matches!(apply(key, value.as_bytes()), Err(StateError::InvalidTag { .. })));
        }
        assert_eq!(apply("b", &vec![0; MAX_STATE - 14]).unwrap().encoded_len(), MAX_STATE);
        assert_eq!(
            apply("b", &vec![0; MAX_STATE]),
            Err(StateError::TooLarge { len: MAX_STATE + 14 })
        );
    }

    #[test]
    fn tags_have_their_own_room() {
        let full = Edit::default().set("a", [0; 96]).apply_within(&MemberState::default(), 100);
        let with_tags = |count| {
            let mut edit = Edit::default();
            (0..count).for_each(|tag| _ = edit.set_tag(&format!("{tag:03}"), &"x".repeat(246)));
            edit.set_readiness(Readiness::Draining).apply_within(full.as_ref().unwrap(), 100)
        };
        assert_eq!(with_tags(223).unwrap().tags().count(), 223);
        assert!(matches!(with_tags(224), Err(StateError::TooLarge { .. })));
    }

    #[test]
    fn a_prefix_removes_earlier_keys_and_no_tags() {
        let mut edit = Edit::default();
        edit.set("task/1", "1").set("task/2", "2").set("tasks", "").set_tag("role", "db");
        let state = edit.set_readiness(Readiness::Starting).apply(&MemberState::default()).unwrap();
        let keys = |edit: &mut Edit| {
            let state = edit.apply(&state).unwrap();
            state.iter().map(|(key, _)| key).collect::<Vec<_>>().join(" ")
        };
        let mut edit = Edit::default();
        edit.set("task/3", "3").remove_prefix("task/").set("task/2", "2").remove_prefix("task/1");
        assert_eq!(edit.changes_of(&state), Ok(vec![("task/1", None)]));
        assert_eq!(keys(&mut edit), "rumormill/readiness tag/role task/2 tasks");
        assert_eq!(keys(Edit::default().remove_prefix("")), "rumormill/readiness tag/role");
        assert_eq!(keys(edit.remove_prefix("tag/")), "rumormill/readiness task/2 tasks");
        assert!(edit.remove_prefix("rumormill/").apply(&state).is_err());
    }
}

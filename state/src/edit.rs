//! Changes to the state of this node, which take effect together or not at all. Pure.

use std::collections::BTreeMap;

use rumormill_transport_api::excerpt;

use crate::{
    error::StateError,
    member_state::{
        MAX_KEY, MAX_STATE, MemberState, READINESS_KEY, Readiness, TAG_PREFIX, as_tag, is_tag_name,
        is_tag_value,
    },
};

/// Changes to the state of this node. [`ClusterState::update`](crate::ClusterState::update) checks them,
/// and applies all or none.
#[derive(Clone, Debug, Default)]
pub struct Edit {
    changes: BTreeMap<String, Option<Vec<u8>>>,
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

    pub(crate) fn apply(&self, state: &MemberState) -> Result<MemberState, StateError> {
        self.error.clone().map_or(Ok(()), Err)?;
        let changes: Vec<_> =
            self.changes.iter().map(|(key, value)| (key.as_str(), value.as_deref())).collect();
        let new = state.changed(&changes).map_err(|len| StateError::TooLarge { len })?;
        let len = new.encoded().len();
        // Only a readiness takes a state beyond the limit.
        if len > MAX_STATE && new.len_without_readiness() > state.len_without_readiness() {
            return Err(StateError::TooLarge { len });
        }
        Ok(new)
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

fn check(key: &str, value: &[u8]) -> Result<(), StateError> {
    if let Some(name) = key.strip_prefix(TAG_PREFIX).filter(|_| as_tag(key, value).is_none()) {
        let tag = format!("{name}={}", String::from_utf8_lossy(value));
        Err(StateError::InvalidTag { tag: excerpt(&tag).into() })
    } else if key.is_empty() || key.len() > MAX_KEY || key.starts_with("rumormill/") {
        Err(StateError::InvalidKey { key: excerpt(key).into() })
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
        assert_eq!(apply("b", &vec![0; MAX_STATE - 14]).unwrap().encoded().len(), MAX_STATE);
        assert_eq!(
            apply("b", &vec![0; 1 << 20]),
            Err(StateError::TooLarge { len: (1 << 20) + 14 })
        );
    }
}

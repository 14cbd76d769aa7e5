//! References to keys: to one of the whole configuration, or of one of its topics.

use super::{
    key::Key, key_search, kind::ConfigKind, raw_value::RawValue, rule::InvalidValue, topic_keys,
    value::Value,
};

/// A reference to a key that takes a value.
pub(super) enum KeyRef<K: 'static> {
    Key(&'static Key<K>),
    /// A key of the topic with this index.
    TopicKey(usize, &'static Key<topic_keys::Draft>),
}

impl<K: ConfigKind> KeyRef<K> {
    pub(super) fn find(path: &str) -> Option<Self> {
        let of_topic = || {
            let (index, name) = topic_keys::split(path)?;
            let key = topic_keys::KEYS.iter().find(|key| Some(key.path) == name)?;
            Some(Self::TopicKey(index, key))
        };
        key_search::find(path).map(Self::Key).or_else(of_topic)
    }

    /// Returns all keys of a configuration, in the order of the table, and then those of its
    /// topics.
    pub(super) fn all(draft: &mut K) -> Vec<Self> {
        let topics = 0..draft.topics().len();
        let of_topics =
            topics.flat_map(|index| topic_keys::KEYS.iter().map(move |key| (index, key)));
        let of_topics = of_topics.map(|(index, key)| Self::TopicKey(index, key));
        key_search::all().map(Self::Key).chain(of_topics).collect()
    }

    pub(super) fn path(&self) -> String {
        match self {
            Self::Key(key) => key.path.into(),
            Self::TopicKey(index, key) => topic_keys::path(*index, key.path),
        }
    }

    pub(super) fn read(&self, from: &RawValue, into: &mut K) -> Vec<InvalidValue> {
        match self {
            Self::Key(key) => key.field.read(from, into),
            Self::TopicKey(index, key) => {
                let topic = into.topics().get_mut(*index);
                topic.map_or_else(Vec::new, |topic| key.field.read(from, topic))
            }
        }
    }

    pub(super) fn show(&self, draft: &mut K) -> Option<Value> {
        match self {
            Self::Key(key) => key.field.show(draft),
            Self::TopicKey(index, key) => key.field.show(draft.topics().get_mut(*index)?),
        }
    }
}

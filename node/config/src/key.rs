//! The keys of a configuration, and how they are found by their paths.

use rumormill_primitives::nearest;
use rumormill_transport_api::excerpt;

use super::{
    kind::ConfigKind,
    rule::{ErasedField, InvalidValue},
    topic,
    value::{RawValue, Value},
};

/// A key of a configuration, or of a part of it such as a topic.
pub(super) struct Key<K: 'static> {
    pub(super) path: &'static str,
    /// The meaning, in a sentence or two.
    pub(super) doc: &'static str,
    pub(super) reload: ReloadEffect,
    pub(super) field: &'static dyn ErasedField<K>,
}

/// What a reload does with a change of the key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReloadEffect {
    /// The change takes effect while the program runs.
    Live,
    /// The change needs a restart.
    Restart,
}

/// The keys of one section, as rows: path, reload effect, rule, field, doc. If the default of a key depends on others,
/// its field is an `Option`, and is followed by `=>` and the default that is shown.
macro_rules! keys {
    (@field $kind:ty, $rule:expr, |$draft:ident| $field:expr) => {
        &$crate::rule::Field::<_, $kind> { rule: $rule, of: |$draft| &mut $field }
    };
    (@field $kind:ty, $rule:expr, |$draft:ident| $field:expr => $default:expr) => {
        &$crate::adaptive::AdaptiveField::<_, $kind> { rule: $rule, of: |$draft| &mut $field, default: $default }
    };
    ($kind:ty: $($path:expr, $reload:ident $rule:expr, |$draft:ident| $field:expr $(=> $default:expr)?, $doc:literal;)*) => {
        &[$($crate::key::Key {
            path: $path,
            doc: $doc,
            reload: $crate::key::ReloadEffect::$reload,
            field: keys!(@field $kind, $rule, |$draft| $field $(=> $default)?),
        }),*]
    };
}
pub(super) use keys;

impl<K> Key<K> {
    /// The path before its last dot; empty for keys before all sections.
    pub(super) fn section(&self) -> &'static str {
        self.path.rsplit_once('.').map_or("", |(section, _)| section)
    }

    /// The path after its last dot.
    pub(super) fn name(&self) -> &'static str {
        self.path.rsplit_once('.').map_or(self.path, |(_, name)| name)
    }
}

/// Splits the path of a transport's option into scheme and option, which may be missing. Returns
/// `None` for all other paths.
pub(super) fn split_option_path(path: &str) -> Option<(Option<&str>, Option<&str>)> {
    let rest = match path.strip_prefix(TRANSPORTS)? {
        "" => return Some((None, None)),
        rest => rest.strip_prefix('.')?,
    };
    Some(match rest.rsplit_once('.') {
        // A scheme may have dots, an option has none.
        Some((scheme, option)) => (Some(scheme), Some(option)),
        None => (Some(rest), None),
    })
}

/// Returns the path of a transport's option.
pub(super) fn option_path(scheme: &str, option: &str) -> String {
    format!("{TRANSPORTS}.{scheme}.{option}")
}

/// Returns a key as errors show it: shortened and escaped, except for the quotes of its parts.
pub(super) fn key_excerpt(path: &str) -> String {
    match path {
        "" => "\"\"".into(),
        path => excerpt(path).replace("\\\"", "\""),
    }
}

/// A reference to a key that takes a value.
pub(super) enum KeyRef<K: 'static> {
    Key(&'static Key<K>),
    /// A key of the topic with this index.
    TopicKey(usize, &'static Key<topic::Draft>),
}

impl<K: ConfigKind> KeyRef<K> {
    pub(super) fn find(path: &str) -> Option<Self> {
        let of_topic = || {
            let (index, name) = topic::split(path)?;
            let key = topic::KEYS.iter().find(|key| Some(key.path) == name)?;
            Some(Self::TopicKey(index, key))
        };
        find(path).map(Self::Key).or_else(of_topic)
    }

    /// Returns all keys of a configuration, in the order of the table, and then those of its
    /// topics.
    pub(super) fn all(draft: &mut K) -> Vec<Self> {
        let topics = 0..draft.topics().len();
        let of_topics = topics.flat_map(|index| topic::KEYS.iter().map(move |key| (index, key)));
        let of_topics = of_topics.map(|(index, key)| Self::TopicKey(index, key));
        all().map(Self::Key).chain(of_topics).collect()
    }

    pub(super) fn path(&self) -> String {
        match self {
            Self::Key(key) => key.path.into(),
            Self::TopicKey(index, key) => topic::path(*index, key.path),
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

    /// Whether a key whose default depends on others is set; `None` for other keys.
    pub(super) fn is_set(&self, draft: &mut K) -> Option<bool> {
        match self {
            Self::Key(key) => key.field.is_set(draft),
            Self::TopicKey(..) => None,
        }
    }

    pub(super) fn show(&self, draft: &mut K) -> Option<Value> {
        match self {
            Self::Key(key) => key.field.show(draft),
            Self::TopicKey(index, key) => key.field.show(draft.topics().get_mut(*index)?),
        }
    }
}

/// Returns all keys, in the order of the table.
pub(super) fn all<K: ConfigKind>() -> impl Iterator<Item = &'static Key<K>> {
    K::SECTIONS.iter().copied().flatten()
}

pub(super) fn find<K: ConfigKind>(path: &str) -> Option<&'static Key<K>> {
    all().find(|key| key.path == path)
}

/// Whether there are keys below `path`, or can be, as for a transport.
pub(super) fn is_section<K: ConfigKind>(path: &str) -> bool {
    let is_below =
        |key: &Key<K>| key.path.strip_prefix(path).is_some_and(|rest| rest.starts_with('.'));
    all().any(is_below) || split_option_path(path).is_some_and(|(_, option)| option.is_none())
}

/// Returns the path of a key below a section, as an example.
pub(super) fn example_in<K: ConfigKind>(section: &str) -> String {
    let is_below = |key: &&Key<K>| key.path.starts_with(&format!("{section}."));
    match all().find(is_below) {
        Some(key) => key.path.into(),
        None => option_path("tcp", "nodelay"),
    }
}

/// Returns the key or section whose name is nearest to `path`. For a key of a topic, returns its
/// name without the topic.
pub(super) fn nearest_to<K: ConfigKind>(path: &str) -> Option<&'static str> {
    if let Some((_, name)) = topic::split(path) {
        let known: Vec<_> = topic::KEYS.iter().map(|key| key.path).collect();
        return nearest(name?, &known);
    }
    let mut known: Vec<_> = all::<K>().map(|key| key.path).collect();
    known.extend(all::<K>().map(Key::section).filter(|section| !section.is_empty()));
    known.extend((!topic::KEYS.is_empty()).then_some(topic::LIST));
    let all = || all::<K>().map(|key| key.path);
    let same_name = || all().find(|known| known.ends_with(&format!(".{path}")));
    // A long section must not make any short name in it look near.
    let is_near = |known: &&str| nearest(last_part(path), &[last_part(known)]).is_some();
    let joined = || find_joined::<K>(&path.replace('.', "_"));
    let nearest = nearest(path, &known).filter(is_near).or_else(same_name);
    nearest.or_else(|| top_level::<K>(path)).or_else(joined)
}

/// Returns the key whose path is this name, but for underscores in place of dots.
pub(super) fn find_joined<K: ConfigKind>(name: &str) -> Option<&'static str> {
    all::<K>().map(|key| key.path).find(|path| path.replace('.', "_") == name)
}

/// Returns the key before all sections that has the name of this one in a section.
pub(super) fn top_level<K: ConfigKind>(path: &str) -> Option<&'static str> {
    let (_, name) = path.rsplit_once('.')?;
    find::<K>(name).map(|key| key.path)
}

fn last_part(path: &str) -> &str {
    path.rsplit_once('.').map_or(path, |(_, name)| name)
}

pub(super) const TRANSPORTS: &str = "transports";

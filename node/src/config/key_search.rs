//! Finds keys of a configuration by their paths.

use rumormill_transport_api::nearest;

use super::{
    key::{Key, option_path, split_option_path},
    kind::ConfigKind,
    topic_keys,
};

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
    if let Some((_, name)) = topic_keys::split(path) {
        let known: Vec<_> = topic_keys::KEYS.iter().map(|key| key.path).collect();
        return nearest(name?, &known);
    }
    let mut known: Vec<_> = all::<K>().map(|key| key.path).collect();
    known.extend(all::<K>().map(Key::section).filter(|section| !section.is_empty()));
    known.extend((!topic_keys::KEYS.is_empty()).then_some(topic_keys::LIST));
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

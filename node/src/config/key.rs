//! A key of a configuration, and the paths of transports' options.

use rumormill_transport_api::excerpt;

use super::rule::ErasedField;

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

/// The keys of one section, as rows: path, reload effect, rule, field, doc.
macro_rules! keys {
    ($kind:ty: $($path:expr, $reload:ident $rule:expr, |$draft:ident| $field:expr, $doc:literal;)*) => {
        &[$($crate::config::key::Key {
            path: $path,
            doc: $doc,
            reload: $crate::config::key::ReloadEffect::$reload,
            field: &$crate::config::rule::Field::<_, $kind> { rule: $rule, of: |$draft| &mut $field },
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

pub(super) const TRANSPORTS: &str = "transports";

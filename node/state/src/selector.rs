//! Chooses members by their tags. Pure.

use std::{fmt, str::FromStr};

use rumormill_transport_api::excerpt;

use crate::{
    error::SelectorError,
    member_state::{is_tag_name, is_tag_value},
};

/// A condition on the tags of a member, as in `role=search,zone!=b`. All terms have to hold, so the empty
/// selector, which is the default, matches all members.
///
/// | term | holds if |
/// |---|---|
/// | `role=search` | the tag has this value |
/// | `zone!=b` | the tag has another value, or is missing |
/// | `gpu` | the tag is there |
/// | `!gpu` | the tag is missing |
///
/// ```
/// # mod rumormill { pub use rumormill_state::Selector; }
/// use rumormill::Selector;
///
/// let selector: Selector = "role=search,zone!=b".parse()?;
/// assert!(selector.matches_tags(|name| (name == "role").then_some("search")));
/// # Ok::<(), rumormill_state::SelectorError>(())
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selector(Vec<Term>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Term {
    name: Box<str>,
    /// `None` stands for any value.
    value: Option<Box<str>>,
    is_negated: bool,
}

impl Selector {
    /// Whether the tags match whose values `tag` returns by name.
    pub fn matches_tags<'a>(&self, tag: impl Fn(&str) -> Option<&'a str>) -> bool {
        self.0.iter().all(|Term { name, value, is_negated }| {
            let is_equal = |found| value.as_deref().is_none_or(|value| value == found);
            tag(name).is_some_and(is_equal) != *is_negated
        })
    }

    /// Returns a selector that also requires a tag to have a value.
    #[doc(hidden)]
    pub fn with_tag(&self, name: &str, value: &str) -> Self {
        let term = Term { name: name.into(), value: Some(value.into()), is_negated: false };
        Self([&self.0[..], &[term]].concat())
    }
}

impl FromStr for Selector {
    type Err = SelectorError;

    fn from_str(text: &str) -> Result<Self, SelectorError> {
        let parse = |term: &str| {
            Term::parse(term.trim()).ok_or_else(|| SelectorError { term: excerpt(term).into() })
        };
        let terms = text.split(',').filter(|_| !text.trim().is_empty());
        terms.map(parse).collect::<Result<_, _>>().map(Self)
    }
}

impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let terms = self.0.iter().map(|Term { name, value, is_negated }| {
            let not = if *is_negated { "!" } else { "" };
            match value {
                Some(value) if value.starts_with('=') && !is_negated => format!("{name}=={value}"),
                Some(value) => format!("{name}{not}={value}"),
                None => format!("{not}{name}"),
            }
        });
        f.write_str(&terms.collect::<Vec<_>>().join(","))
    }
}

impl Term {
    fn parse(text: &str) -> Option<Self> {
        let (name, value, is_negated) = match text.split_once('=') {
            Some((name, value)) => match name.strip_suffix('!') {
                Some(name) => (name, Some(value), true),
                // Kubernetes also writes `==`.
                None => (name, value.strip_prefix('=').or(Some(value)), false),
            },
            None => (text.strip_prefix('!').unwrap_or(text), None, text.starts_with('!')),
        };
        let name = name.trim();
        let value = value.map(str::trim);
        let is_valid = is_tag_name(name) && value.is_none_or(is_tag_value);
        is_valid.then(|| Self { name: name.into(), value: value.map(Into::into), is_negated })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_terms_have_to_hold() {
        let matches = |text: &str| {
            let selector: Selector = text.parse().unwrap();
            assert_eq!(selector.to_string().parse(), Ok(selector.clone()));
            selector.matches_tags(|name| (name == "role").then_some("db"))
        };
        for text in ["", " ", "role", "role=db", "role == db , !gpu", "zone!=b", "role!=web"] {
            assert!(matches(text), "{text}");
        }
        for text in ["!role", "role=", "role=db,gpu", "role!=db", "zone=b", "role===db"] {
            assert!(!matches(text), "{text}");
        }
    }

    #[test]
    fn the_error_names_the_term() {
        for (text, term) in [("a,,b", ""), ("a,=b", "=b"), ("role~db", "role~db"), ("!a=b", "!a=b")]
        {
            assert_eq!(&*text.parse::<Selector>().unwrap_err().term, term);
        }
    }
}

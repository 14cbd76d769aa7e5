//! The names of topics, and patterns that cover many of them.

use std::{borrow::Borrow, fmt, str::FromStr, sync::Arc};

use rumormill_transport_api::excerpt;

/// The name of a topic, or a pattern that covers many. Cheap to clone.
///
/// It has 1 to [`MAX_LEN`](Self::MAX_LEN) bytes of UTF-8 without white space and control
/// characters. Dots separate its levels, as in `orders.eu.new`, and no level is empty. Names with
/// empty levels are valid too if they begin with a letter or a digit, and hold only those and
/// `. _ - /`.
///
/// In a pattern, the level `*` covers any single level, and the last level `>` covers one or more:
/// `orders.*.new`, `orders.>`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicName(Arc<str>);

/// Why a text is not a valid topic name.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[error("'{text}' is no name of a topic: {problem}")]
pub struct NameError {
    text: Box<str>,
    problem: &'static str,
}

rumormill_primitives::readable_debug!(NameError);

/// What a level of a pattern covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Level<'a> {
    Exact(&'a str),
    /// Any single level.
    Any,
    /// One or more levels.
    Rest,
}

impl Level<'_> {
    /// Returns a rank that is lower for more specific levels.
    pub(crate) fn rank(self) -> u8 {
        match self {
            Self::Exact(_) => 0,
            Self::Any => 1,
            Self::Rest => 2,
        }
    }
}

impl TopicName {
    /// The length of the longest name, in bytes.
    pub const MAX_LEN: usize = 255;

    /// Parses a name as clients of another protocol may have it: of any length, and with white space
    /// other than that of ASCII.
    pub(crate) fn parse_long(text: &str) -> Option<Self> {
        Self::foreign_problem(text).is_none().then(|| Self(text.into()))
    }

    /// Returns whether a text is such a name, and no pattern.
    pub(crate) fn is_subject(text: &str) -> bool {
        Self::foreign_problem(text).is_none() && !levels(text).any(|it| matches!(it, "*" | ">"))
    }

    /// Returns whether a text of any length is a name that our own clients can have, and no pattern.
    pub(crate) fn is_topic(text: &str) -> bool {
        Self::is_subject(text) && !has_wide_space(text)
    }

    /// Returns whether bytes are a name of the most common kind: ASCII without wildcards and empty
    /// levels. This is much faster than a complete check.
    pub(crate) fn is_common(name: &[u8]) -> bool {
        // Without early exits, the processor compares many bytes at once.
        let is_letter = |byte: &u8| byte.is_ascii_graphic() & (*byte != b'*') & (*byte != b'>');
        let pairs = name.iter().zip(name.get(1..).unwrap_or_default());
        !matches!(name, [] | [b'.', ..] | [.., b'.'])
            && name.iter().fold(true, |all, byte| all & is_letter(byte))
            && !pairs.fold(false, |any, (one, next)| any | ((*one == b'.') & (*next == b'.')))
    }

    /// Returns whether our own clients cannot have this name.
    pub(crate) fn is_foreign(&self) -> bool {
        Self::MAX_LEN < self.0.len() || has_wide_space(&self.0)
    }

    pub(crate) fn shared_text(&self) -> Arc<str> {
        self.0.clone()
    }

    /// Returns the name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns whether this is a pattern.
    ///
    /// ```
    /// # use rumormill_broker::{NameError, TopicName};
    /// assert!("orders.*.new".parse::<TopicName>()?.is_pattern());
    /// assert!(!"orders.a*".parse::<TopicName>()?.is_pattern());
    /// # Ok::<(), NameError>(())
    /// ```
    pub fn is_pattern(&self) -> bool {
        self.levels().any(|level| level.rank() != 0)
    }

    /// Returns whether this is the name, or a pattern that covers it.
    ///
    /// ```
    /// # use rumormill_broker::{NameError, TopicName};
    /// let pattern: TopicName = "orders.>".parse()?;
    /// assert!(pattern.covers(&"orders.eu.new".parse()?));
    /// assert!(!pattern.covers(&"orders".parse()?));
    /// # Ok::<(), NameError>(())
    /// ```
    pub fn covers(&self, name: &Self) -> bool {
        self.covers_text(name.as_str())
    }

    pub(crate) fn covers_text(&self, name: &str) -> bool {
        let mut names = levels(name);
        for level in self.levels() {
            match (level, names.next()) {
                (_, None) => return false,
                (Level::Rest, Some(_)) => return true,
                (Level::Exact(wanted), Some(level)) if wanted != level => return false,
                _ => (),
            }
        }
        names.next().is_none()
    }

    /// Returns whether this covers all names that `other` covers.
    pub(crate) fn contains(&self, other: &Self) -> bool {
        let ends_with_rest = |name: &Self| name.levels().last() == Some(Level::Rest);
        self.covers(other) && (!ends_with_rest(other) || ends_with_rest(self))
    }

    /// Returns whether there is a name that both this and `other` cover.
    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        let mut ours = self.levels();
        let mut theirs = other.levels();
        loop {
            match (ours.next(), theirs.next()) {
                (None, None) | (Some(Level::Rest), Some(_)) | (Some(_), Some(Level::Rest)) => {
                    return true;
                }
                (None, _) | (_, None) => return false,
                (Some(Level::Exact(ours)), Some(Level::Exact(theirs))) if ours != theirs => {
                    return false;
                }
                _ => (),
            }
        }
    }

    pub(crate) fn levels(&self) -> impl Iterator<Item = Level<'_>> {
        levels(self.as_str()).map(|level| match level {
            "*" => Level::Any,
            ">" => Level::Rest,
            exact => Level::Exact(exact),
        })
    }

    /// Returns what all names that this covers begin with.
    pub(crate) fn literal_prefix(&self) -> &str {
        let lengths = self.levels().map_while(|level| match level {
            Level::Exact(level) => Some(level.len() + 1),
            _ => None,
        });
        self.as_str().get(..lengths.sum()).unwrap_or(self.as_str())
    }

    fn problem(text: &str) -> Option<&'static str> {
        has_wide_space(text).then_some(HIDDEN).or_else(|| Self::foreign_problem(text))
    }

    fn foreign_problem(text: &str) -> Option<&'static str> {
        let is_hidden =
            |letter: char| letter == ' ' || letter.is_control() && !is_wide_space(letter);
        if text.is_empty() {
            Some("it is empty")
        } else if text.contains(is_hidden) {
            Some(HIDDEN)
        } else if text.split('.').any(str::is_empty) && !is_plain(text) {
            Some("between two dots, and at its ends, there must be something")
        } else if text.split('.').rev().skip(1).any(|level| level == ">") {
            Some("'>' must be the last level")
        } else {
            None
        }
    }
}

/// Returns whether a text has white space other than that of ASCII.
fn has_wide_space(text: &str) -> bool {
    !text.is_ascii() && text.contains(is_wide_space)
}

fn is_wide_space(letter: char) -> bool {
    letter.is_whitespace() && !letter.is_ascii()
}

/// Returns the first level of a name, and the others if there are any.
pub(crate) fn split_level(name: &str) -> (&str, Option<&str>) {
    // Levels are too short for `split_once`.
    let dot = name.bytes().position(|byte| byte == b'.');
    dot.map_or((name, None), |dot| (&name[..dot], Some(&name[dot + 1..])))
}

fn levels(name: &str) -> impl Iterator<Item = &str> {
    let mut rest = Some(name);
    std::iter::from_fn(move || {
        let level;
        (level, rest) = split_level(rest?);
        Some(level)
    })
}

/// Returns whether a name is one of those that may have empty levels.
fn is_plain(text: &str) -> bool {
    let may_stand = |byte: u8| byte.is_ascii_alphanumeric() || b"._-/".contains(&byte);
    text.bytes().all(may_stand) && text.starts_with(|first: char| first.is_ascii_alphanumeric())
}

impl FromStr for TopicName {
    type Err = NameError;

    fn from_str(text: &str) -> Result<Self, NameError> {
        let too_long = (Self::MAX_LEN < text.len()).then_some("it is longer than 255 bytes");
        match too_long.or_else(|| Self::problem(text)) {
            None => Ok(Self(text.into())),
            Some(problem) => Err(NameError { text: excerpt(text).into(), problem }),
        }
    }
}

impl fmt::Display for TopicName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

impl AsRef<str> for TopicName {
    fn as_ref(&self) -> &str {
        &self.0
    }
}

impl Borrow<str> for TopicName {
    fn borrow(&self) -> &str {
        &self.0
    }
}

const HIDDEN: &str = "it may hold no white space and no control characters";

#[cfg(test)]
mod tests {
    use super::*;

    fn name(text: &str) -> TopicName {
        text.parse().expect("a name")
    }

    #[test]
    fn the_fast_check_accepts_only_names_without_wildcards_and_empty_levels() {
        let letters = ["", "a", ".", "*", ">", " ", "\x7f", "\0", "ä", "~"];
        for number in 0..10_000 {
            let text: String = [1, 10, 100, 1_000].map(|it| letters[number / it % 10]).concat();
            let is_name =
                TopicName::problem(&text).is_none() && !text.split('.').any(str::is_empty);
            let is_common = is_name && !text.contains(['*', '>', 'ä']);
            assert_eq!(TopicName::is_common(text.as_bytes()), is_common, "{text:?}");
        }
    }

    #[test]
    fn topic_names_are_validated() {
        let longest = "x".repeat(TopicName::MAX_LEN);
        let plain = ["a", "orders", "eu-1/orders.v2_new", "0", "a..b", "a.", &longest];
        let others = ["_INBOX.abc", "$JS.API", "/a", "-a", "ä", "a*.b>", "*", ">", "a.*.>"];
        for good in plain.into_iter().chain(others) {
            assert_eq!(good.parse::<TopicName>().map(|name| name.to_string()), Ok(good.into()));
        }
        let long = "x".repeat(TopicName::MAX_LEN + 1);
        for bad in ["", ".", ".a", "_a..b", "*.", "a b", "a\n", "a\u{a0}b", ">.a", "a.>.b", &long] {
            assert!(bad.parse::<TopicName>().is_err(), "{bad:?}");
        }
    }

    #[test]
    fn patterns_cover_whole_levels() {
        let covered = [
            ("a.b", "a.b"),
            ("a.*", "a.b"),
            ("*.*", "a.b"),
            ("a.>", "a.b"),
            (">", "a"),
            ("a.>", "a.b.c"),
            ("a.*.c", "a..c"),
        ];
        for (pattern, topic) in covered {
            assert!(name(pattern).covers(&name(topic)), "{pattern} {topic}");
        }
        let others = [("a.*", "a"), ("a.*", "a.b.c"), ("a.>", "a"), ("a.b", "a.b.c"), ("a*", "ab")];
        for (pattern, topic) in others {
            assert!(!name(pattern).covers(&name(topic)), "{pattern} {topic}");
        }
    }

    #[test]
    fn patterns_overlap_if_both_cover_a_name() {
        for (one, other) in [("a.*", "*.b"), ("a.>", "a.*.c"), (">", "a"), ("a.b", "a.b")] {
            assert!(name(one).overlaps(&name(other)) && name(other).overlaps(&name(one)));
        }
        for (one, other) in [("a.*", "b.*"), ("a.>", "a"), ("a.*", "a.*.c"), ("a.b", "a.c")] {
            assert!(!name(one).overlaps(&name(other)) && !name(other).overlaps(&name(one)));
        }
    }

    #[test]
    fn patterns_contain_those_that_cover_no_other_names() {
        let contained =
            [("a.*", "a.b"), ("a.*", "a.*"), ("a.>", "a.b.>"), (">", "*"), ("*.>", "a.*")];
        for (one, other) in contained {
            assert!(name(one).contains(&name(other)), "{one} {other}");
        }
        for (one, other) in
            [("a.*", "a.>"), ("*", ">"), ("*.>", ">"), ("a.b", "a.*"), ("a.>", "*.b")]
        {
            assert!(!name(one).contains(&name(other)), "{one} {other}");
        }
    }

    #[test]
    fn covered_names_begin_with_the_literal_prefix() {
        let prefixes = [("a.b.*.c", "a.b."), (">", ""), ("a.b", "a.b"), ("a*.>", "a*.")];
        for (pattern, prefix) in prefixes {
            assert_eq!(name(pattern).literal_prefix(), prefix);
        }
    }

    #[test]
    fn an_error_shows_no_control_characters() {
        let error = "a\u{1b}[31m".parse::<TopicName>().expect_err("control character");
        assert!(!error.to_string().contains('\u{1b}'), "{error}");
    }
}

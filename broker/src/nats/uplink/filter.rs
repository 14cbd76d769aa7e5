//! Which subjects cross in one direction.

use std::fmt;

use crate::{TopicName, topic_name::Level};

/// Subjects that a pattern of `allow` covers, and none of `deny`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Filter {
    /// `None` allows all.
    pub(super) allow: Option<Vec<TopicName>>,
    pub(super) deny: Vec<TopicName>,
}

impl Filter {
    pub(super) fn is_open(&self) -> bool {
        self.allow.is_none() && self.deny.is_empty()
    }

    #[inline]
    pub(super) fn admits(&self, subject: &str) -> bool {
        let covers = |allow: &[TopicName]| allow.iter().any(|it| it.covers_text(subject));
        self.allow.as_deref().is_none_or(covers) && !self.denies(subject)
    }

    #[inline]
    pub(super) fn denies(&self, subject: &str) -> bool {
        self.deny.iter().any(|pattern| pattern.covers_text(subject))
    }

    /// Returns the parts of a pattern that are allowed. They may still cover subjects that are denied.
    pub(super) fn narrow(&self, pattern: &TopicName) -> Vec<TopicName> {
        let mut parts = match &self.allow {
            None => vec![pattern.clone()],
            Some(allow) => allow.iter().filter_map(|it| intersection(it, pattern)).collect(),
        };
        parts.retain(|part| !self.deny.iter().any(|denied| denied.contains(part)));
        parts
    }
}

impl fmt::Display for Filter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |patterns: &[TopicName]| {
            let shown: Vec<_> = patterns.iter().take(MAX_SHOWN).map(TopicName::as_str).collect();
            shown.join(", ") + if patterns.len() > MAX_SHOWN { ", …" } else { "" }
        };
        match self.allow.as_deref() {
            None => f.write_str("all subjects")?,
            Some([]) => f.write_str("no subjects")?,
            Some(allow) => write!(f, "only {}", list(allow))?,
        }
        if self.deny.is_empty() { Ok(()) } else { write!(f, " except {}", list(&self.deny)) }
    }
}

/// Returns the pattern that covers the subjects that both cover.
fn intersection(one: &TopicName, other: &TopicName) -> Option<TopicName> {
    if !one.overlaps(other) {
        return None;
    }
    let mut ours = one.levels();
    let mut theirs = other.levels();
    let mut levels = Vec::new();
    while let (Some(our), Some(their)) = (ours.next(), theirs.next()) {
        levels.push(if our.rank() <= their.rank() { our } else { their });
        if our == Level::Rest || their == Level::Rest {
            // One of the two has ended.
            levels.extend(ours.by_ref().chain(theirs.by_ref()));
        }
    }
    let texts = levels.into_iter().map(|level| match level {
        Level::Exact(text) => text,
        Level::Any => "*",
        Level::Rest => ">",
    });
    TopicName::parse_long(&texts.collect::<Vec<_>>().join("."))
}

/// The patterns of a list that a line of the log shows.
const MAX_SHOWN: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    fn names(texts: &[&str]) -> Vec<TopicName> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    #[test]
    fn an_intersection_covers_what_both_patterns_cover() {
        let patterns = names(&[">", "*", "a", "a.>", "*.b", "a.*", "*.*.c", "a.b.>", "*.>", "b.b"]);
        let subjects = names(&["a", "b", "a.a", "a.b", "b.b", "a.b.c", "b.a.c", "a.b.c.d"]);
        for (one, other) in patterns.iter().flat_map(|it| patterns.iter().map(move |o| (it, o))) {
            let both = intersection(one, other);
            for subject in &subjects {
                let is_covered = both.as_ref().is_some_and(|both| both.covers(subject));
                let wanted = one.covers(subject) && other.covers(subject);
                assert_eq!(is_covered, wanted, "{one} {other} {subject}");
            }
        }
    }

    #[test]
    fn denied_subjects_do_not_cross_even_if_they_are_allowed() {
        let filter = Filter { allow: Some(names(&["a.>", "b"])), deny: names(&["a.secret.>"]) };
        assert_eq!(
            ["a.x", "b", "c", "a.secret.x"].map(|it| filter.admits(it)),
            [true, true, false, false]
        );
        assert_eq!(filter.narrow(&">".parse().unwrap()), names(&["a.>", "b"]));
        assert_eq!(filter.narrow(&"*.secret.x".parse().unwrap()), []);
        assert_eq!(filter.to_string(), "only a.>, b except a.secret.>");
    }
}

//! Turns the subscriptions of a broker into the lines that announce them to a hub.

use std::{collections::HashMap, io::Write, sync::Arc};

use super::{demand::PEER_PREFIX, filter::Filter};
use crate::{TopicName, nats::reserved, wire::SubscriptionName};

/// Turns the subscriptions of a broker into the lines that announce them to the hub. It knows what
/// one conn has announced.
pub(super) struct Announcer {
    /// What the broker imports, and what the hub permits.
    filters: [Filter; 2],
    /// That of the hub's JetStream, or empty.
    domain: String,
    /// The weight of each local subscription, by its name.
    local: HashMap<Arc<str>, usize>,
    /// The sum of those weights by what the hub was sent. The filters can narrow several to the same.
    announced: HashMap<String, usize>,
    /// The number of local subscriptions in each group.
    groups: HashMap<Box<str>, usize>,
    /// The bytes that the names of all groups take in a line.
    groups_len: usize,
}

/// The names of all groups have reached [`MAX_GROUPS_LEN`].
#[derive(Debug, PartialEq, Eq)]
pub(super) struct TooManyGroups;

impl Announcer {
    pub(super) fn new(filters: [Filter; 2], domain: &str) -> Self {
        Self {
            filters,
            domain: domain.into(),
            local: HashMap::new(),
            announced: HashMap::new(),
            groups: HashMap::new(),
            groups_len: 0,
        }
    }

    /// Returns the names of the local subscriptions.
    pub(super) fn names(&self) -> impl Iterator<Item = Arc<str>> {
        self.local.keys().cloned()
    }

    /// Sets the weight of a subscription, which is 0 if it has ended, and appends the lines that follow.
    pub(super) fn set(
        &mut self,
        name: &SubscriptionName<'_>,
        weight: usize,
        into: &mut Vec<u8>,
    ) -> Result<(), TooManyGroups> {
        let before = self.local.get(name.text).copied().unwrap_or(0);
        if before == weight {
            return Ok(());
        }
        match name.group {
            Some(group) if before == 0 => self.join(group)?,
            Some(group) if weight == 0 => self.leave(group),
            _ => (),
        }
        if weight == 0 {
            self.local.remove(name.text);
        } else {
            self.local.insert(name.shared_text(), weight);
        }
        for part in self.parts(&name.pattern) {
            let key = name.group.map_or_else(|| part.to_string(), |it| format!("{part} {it}"));
            let old_sum = self.announced.remove(&key).unwrap_or(0);
            let sum = old_sum + weight - before;
            // Writing to a vector cannot fail.
            let _ = match (old_sum, sum, name.group) {
                (_, 0, _) => write!(into, "LS- {key}\r\n"),
                (_, _, Some(_)) => write!(into, "LS+ {key} {sum}\r\n"),
                (0, _, None) => write!(into, "LS+ {key}\r\n"),
                _ => Ok(()),
            };
            if sum > 0 {
                self.announced.insert(key, sum);
            }
        }
        Ok(())
    }

    /// Returns the parts of a pattern that may be announced.
    fn parts(&self, pattern: &TopicName) -> Vec<TopicName> {
        let [ours, theirs] = &self.filters;
        let mut parts: Vec<_> =
            ours.narrow(pattern).iter().flat_map(|part| theirs.narrow(part)).collect();
        let is_closed = |subject: &str| {
            reserved::is_closed_to_leaves(subject, &self.domain) || subject.starts_with(PEER_PREFIX)
        };
        parts.retain(|part| part.is_pattern() || !is_closed(part.as_str()));
        parts.sort_unstable();
        parts.dedup();
        parts
    }

    fn join(&mut self, group: &str) -> Result<(), TooManyGroups> {
        if let Some(count) = self.groups.get_mut(group) {
            *count += 1;
        } else if self.groups_len + group.len() < MAX_GROUPS_LEN {
            self.groups_len += group.len() + 1;
            self.groups.insert(group.into(), 1);
        } else {
            return Err(TooManyGroups);
        }
        Ok(())
    }

    fn leave(&mut self, group: &str) {
        let Some(count) = self.groups.get_mut(group) else { return };
        *count -= 1;
        if *count == 0 {
            self.groups.remove(group);
            self.groups_len -= group.len() + 1;
        }
    }
}

/// The bytes of the names of all groups, which the hub may put into the line of one message. Further groups
/// are not announced.
pub(super) const MAX_GROUPS_LEN: usize = 2 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(announcer: &mut Announcer, text: &str, weight: usize) -> String {
        let mut lines = Vec::new();
        announcer.set(&SubscriptionName::parse(text).unwrap(), weight, &mut lines).unwrap();
        String::from_utf8(lines).unwrap()
    }

    #[test]
    fn a_narrowed_subject_is_announced_until_its_last_subscription_ends() {
        let ours = Filter { allow: Some(vec!["a.*".parse().unwrap()]), deny: Vec::new() };
        let theirs = Filter { allow: None, deny: vec!["a.secret".parse().unwrap()] };
        let mut announcer = Announcer::new([ours, theirs], "");
        for (text, weight, wanted) in [
            (">", 1, "LS+ a.*\r\n"),
            ("a.>", 1, ""),
            ("*.secret", 1, ""),
            ("b.*", 1, ""),
            (">", 0, ""),
            ("a.>", 0, "LS- a.*\r\n"),
            ("a.b g", 2, "LS+ a.b g 2\r\n"),
            ("a.b g", 2, ""),
            ("*.b g", 1, "LS+ a.b g 3\r\n"),
            ("a.b g", 0, "LS+ a.b g 1\r\n"),
            ("*.b g", 0, "LS- a.b g\r\n"),
        ] {
            assert_eq!(lines(&mut announcer, text, weight), wanted, "{text} {weight}");
        }
    }

    #[test]
    fn narrowing_yields_no_subject_that_is_closed_to_leaves() {
        let allow = ["$KV.a.b", "$KV.c.*", "$JS.hub.API.INFO", "$JS.other.API.INFO"];
        let ours =
            Filter { allow: Some(allow.map(|it| it.parse().unwrap()).into()), deny: Vec::new() };
        let mut announcer = Announcer::new([ours, Filter::default()], "hub");
        assert_eq!(lines(&mut announcer, ">", 1), "LS+ $JS.other.API.INFO\r\nLS+ $KV.c.*\r\n");
    }

    #[test]
    fn the_names_of_all_groups_fit_into_a_line() {
        let mut announcer = Announcer::new(Default::default(), "");
        let longest = "g".repeat(MAX_GROUPS_LEN - 1);
        assert_eq!([announcer.join(&longest), announcer.join(&longest)], [Ok(()), Ok(())]);
        announcer.leave(&longest);
        assert_eq!(announcer.join("h"), Err(TooManyGroups));
        announcer.leave(&longest);
        assert_eq!(lines(&mut announcer, "a h", 1), "LS+ a h 1\r\n");
    }
}

//! Turns the subscriptions of a broker into the lines that announce them to the hub.

use std::{collections::HashMap, io::Write, sync::Arc};

use super::filter::Filter;
use crate::wire::SubscriptionName;

/// What one conn has announced.
pub(super) struct Announcer {
    /// What the broker imports, and what the hub permits.
    filters: [Filter; 2],
    /// The weight of each local subscription, by its name.
    local: HashMap<Arc<str>, usize>,
    /// The sum of those weights by what the hub was sent. The filters can narrow several to the same.
    announced: HashMap<String, usize>,
}

impl Announcer {
    pub(super) fn new(filters: [Filter; 2]) -> Self {
        Self { filters, local: HashMap::new(), announced: HashMap::new() }
    }

    /// Returns the names of the local subscriptions.
    pub(super) fn names(&self) -> impl Iterator<Item = Arc<str>> {
        self.local.keys().cloned()
    }

    /// Sets the weight of a subscription, which is 0 if it has ended, and appends the lines that follow.
    pub(super) fn set(&mut self, name: &SubscriptionName<'_>, weight: usize, into: &mut Vec<u8>) {
        let before = match weight {
            0 => self.local.remove(name.text),
            _ => self.local.insert(name.shared_text(), weight),
        };
        let before = before.unwrap_or(0);
        if before == weight {
            return;
        }
        let [ours, theirs] = &self.filters;
        let mut parts: Vec<_> =
            ours.narrow(&name.pattern).iter().flat_map(|part| theirs.narrow(part)).collect();
        parts.sort_unstable();
        parts.dedup();
        for part in parts {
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
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_narrowed_subject_is_announced_until_its_last_subscription_ends() {
        let ours = Filter { allow: Some(vec!["a.*".parse().unwrap()]), deny: Vec::new() };
        let theirs = Filter { allow: None, deny: vec!["a.secret".parse().unwrap()] };
        let mut announcer = Announcer::new([ours, theirs]);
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
            let mut lines = Vec::new();
            announcer.set(&SubscriptionName::parse(text).unwrap(), weight, &mut lines);
            assert_eq!(String::from_utf8_lossy(&lines), wanted, "{text} {weight}");
        }
    }
}

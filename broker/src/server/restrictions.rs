//! Restrictions of access that hold beyond the entry of the configuration that has them.
//!
//! An entry may make an exception for a part of a wider pattern, as `orders.public` does within
//! `orders.>`. Nothing else lifts a restriction: not a pattern that merely overlaps, and not the way
//! into a dead-letter topic.

use std::collections::BTreeMap;

use crate::{Access, Principal, Routing, TopicConfig, TopicName};

type Entries = BTreeMap<TopicName, TopicConfig>;

/// Returns the entries that can be [`crossing`] others. A name without wildcards never is: a pattern
/// that overlaps it also contains it.
pub(super) fn restricted_patterns(entries: &Entries) -> Vec<(&TopicName, &TopicConfig)> {
    // The default restricts only what another entry opens.
    let has_open =
        entries.values().any(|it| it.publish == Access::Anybody || it.subscribe == Access::Anybody);
    let restricts = |it: &Access| is_list(it) || has_open && *it == Access::Trusted;
    let is_restricted = |it: &TopicConfig| restricts(&it.publish) || restricts(&it.subscribe);
    entries.iter().filter(|(name, config)| name.is_pattern() && is_restricted(config)).collect()
}

/// Returns the restricted patterns that cover some topics of a pattern, while neither is a part of the
/// other.
pub(super) fn crossing<'a>(
    restricted_patterns: &[(&TopicName, &'a TopicConfig)],
    pattern: &TopicName,
) -> impl Iterator<Item = &'a TopicConfig> {
    let crosses = move |&(other, config): &(&TopicName, &'a TopicConfig)| {
        (other.overlaps(pattern) && !other.contains(pattern) && !pattern.contains(other))
            .then_some(config)
    };
    restricted_patterns.iter().filter_map(crosses)
}

/// Returns the configuration of a topic with the restrictions of all patterns that cover it, except for
/// those that another of them is an exception to.
pub(super) fn restricted(entries: &Entries, name: &str, config: &TopicConfig) -> TopicConfig {
    let mut config = config.clone();
    for (_, other) in restricting(entries, name) {
        config.publish = both(&config.publish, &other.publish);
        config.subscribe = both(&config.subscribe, &other.subscribe);
    }
    config
}

/// Returns those patterns.
pub(super) fn restricting<'a>(
    entries: &'a Entries,
    name: &str,
) -> impl Iterator<Item = (&'a TopicName, &'a TopicConfig)> {
    let covering = move || entries.iter().filter(move |(pattern, _)| pattern.covers_text(name));
    covering().filter(move |(pattern, _)| {
        !covering().any(|(part, _)| part != *pattern && pattern.contains(part))
    })
}

/// Returns the dead-letter topics that list no subscribers and get the messages of restricted queues.
/// They admit those that all these queues admit.
pub(super) fn of_dead_letters(entries: &Entries) -> Entries {
    let mut restricted = Entries::new();
    let patterns = restricted_patterns(entries);
    let next = |from: &TopicConfig| {
        let name = from.dead_letter.as_ref().filter(|_| from.routing == Routing::Queue)?;
        entries.get_key_value(name).filter(|(_, topic)| !names_clients(&topic.subscribe))
    };
    // A valid configuration has no cycles.
    let targets = |queue| std::iter::successors(next(queue), |(_, topic)| next(topic));
    let mut by_default = Vec::new();
    for (name, queue) in entries {
        let crossing = crossing(&patterns, name).map(|other| &other.subscribe);
        match crossing.fold(queue.subscribe.clone(), |all, other| both(&all, other)) {
            Access::Anybody => (),
            Access::Trusted => by_default.push((name, queue)),
            list => {
                for (name, topic) in targets(queue) {
                    let topic = restricted.entry(name.clone()).or_insert_with(|| topic.clone());
                    topic.subscribe = both(&topic.subscribe, &list);
                }
            }
        }
    }
    // The list of one queue must not lead a stranger to the messages of another that has the default.
    by_default.retain(|(name, _)| !restricted.contains_key(*name));
    for (name, _) in by_default.into_iter().flat_map(|(_, queue)| targets(queue)) {
        if let Some(topic) = restricted.get_mut(name) {
            topic.subscribe = intersection(&topic.subscribe, &Access::Trusted);
        }
    }
    restricted
}

/// Returns the access of the identities that both admit. A list names its clients, so the default does
/// not narrow it.
pub(super) fn both(one: &Access, other: &Access) -> Access {
    if is_list(one) && is_list(other) {
        intersection(one, other)
    } else if *one == Access::Anybody || is_list(other) {
        other.clone()
    } else {
        one.clone()
    }
}

fn intersection(one: &Access, other: &Access) -> Access {
    let mut each = match one {
        Access::All(each) => each.clone(),
        one => vec![one.clone()],
    };
    if !each.contains(other) {
        each.push(other.clone());
    }
    Access::All(each)
}

/// Version 0.13 printed the default as a list of the trusted clients, so that alone lifts no restriction.
fn names_clients(access: &Access) -> bool {
    is_list(access) && *access != Access::Only(vec![Principal::Trusted])
}

fn is_list(access: &Access) -> bool {
    matches!(access, Access::All(_) | Access::Only(_))
}

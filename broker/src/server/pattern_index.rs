//! An index that finds the patterns that cover a name.

use std::{
    collections::{BTreeMap, HashMap},
    mem,
};

use crate::{
    ConnId, TopicName,
    topic_name::{Level, split_level},
};

/// Values by pattern. A lookup visits the levels of a name, not all patterns.
#[derive(Debug)]
pub(crate) struct PatternIndex<T> {
    /// Values for names without wildcards, which need no levels. Most subscriptions are such.
    names: HashMap<TopicName, Values<T>>,
    patterns: Node<T>,
}

/// A level of patterns.
#[derive(Debug)]
struct Node<T> {
    /// Values whose pattern ends here.
    here: Values<T>,
    /// Values whose pattern goes on with `>`.
    rest: Values<T>,
    any: Option<Box<Self>>,
    exact: HashMap<Box<str>, Box<Self>>,
}

/// The values of one name or pattern, by id. Most have one, for which a tree would have room for eleven.
#[derive(Debug)]
enum Values<T> {
    One(ConnId, T),
    #[expect(clippy::box_collection, reason = "it keeps the enum as small as one value")]
    Many(Option<Box<BTreeMap<ConnId, T>>>),
}

impl<T> PatternIndex<T> {
    pub(crate) fn insert(&mut self, pattern: &TopicName, id: ConnId, value: T) {
        if pattern.is_pattern() {
            self.patterns.insert(pattern, id, value);
        } else {
            self.names.entry(pattern.clone()).or_insert(Values::EMPTY).insert(id, value);
        }
    }

    pub(crate) fn remove(&mut self, pattern: &TopicName, id: ConnId) -> Option<T> {
        if pattern.is_pattern() {
            return self.patterns.remove_below(&mut pattern.levels(), id);
        }
        let values = self.names.get_mut(pattern)?;
        let removed = values.remove(id);
        if values.is_empty() {
            self.names.remove(pattern);
        }
        removed
    }

    /// Returns the values of all patterns that cover a name.
    pub(crate) fn find(&self, name: &str) -> Vec<&T> {
        let mut found = Vec::new();
        self.find_into(name, &mut found);
        found
    }

    /// Appends these values.
    pub(crate) fn find_into<'a>(&'a self, name: &str, found: &mut Vec<&'a T>) {
        self.patterns.find_below(Some(name), found);
        self.names.get(name).into_iter().for_each(|values| values.append_to(found));
    }
}

impl<T> Node<T> {
    fn insert(&mut self, pattern: &TopicName, id: ConnId, value: T) {
        let mut node = self;
        for level in pattern.levels() {
            node = match level {
                Level::Exact(level) => node.exact.entry(level.into()).or_default(),
                Level::Any => node.any.get_or_insert_default(),
                Level::Rest => {
                    node.rest.insert(id, value);
                    return;
                }
            }
        }
        node.here.insert(id, value);
    }

    /// Removes a value, and the levels that nothing else needs.
    fn remove_below<'a>(
        &mut self,
        levels: &mut impl Iterator<Item = Level<'a>>,
        id: ConnId,
    ) -> Option<T> {
        match levels.next() {
            None => self.here.remove(id),
            Some(Level::Rest) => self.rest.remove(id),
            Some(Level::Any) => {
                let removed = self.any.as_mut()?.remove_below(levels, id);
                self.any.take_if(|any| any.is_empty());
                removed
            }
            Some(Level::Exact(level)) => {
                let next = self.exact.get_mut(level)?;
                let removed = next.remove_below(levels, id);
                if next.is_empty() {
                    self.exact.remove(level);
                }
                removed
            }
        }
    }

    fn find_below<'a>(&'a self, rest: Option<&str>, found: &mut Vec<&'a T>) {
        let values = if rest.is_some() { &self.rest } else { &self.here };
        values.append_to(found);
        let Some(rest) = rest.filter(|_| self.any.is_some() || !self.exact.is_empty()) else {
            return;
        };
        let (level, rest) = split_level(rest);
        let next = self.exact.get(level).into_iter().chain(&self.any);
        next.for_each(|next| next.find_below(rest, found));
    }

    fn is_empty(&self) -> bool {
        let Self { here, rest, any, exact } = self;
        here.is_empty() && rest.is_empty() && any.is_none() && exact.is_empty()
    }
}

impl<T> Values<T> {
    const EMPTY: Self = Self::Many(None);

    fn insert(&mut self, id: ConnId, value: T) {
        let mut all = match mem::replace(self, Self::EMPTY) {
            Self::Many(None) => return *self = Self::One(id, value),
            Self::Many(Some(all)) => all,
            Self::One(id, value) => Box::new([(id, value)].into()),
        };
        all.insert(id, value);
        *self = Self::Many(Some(all));
    }

    fn remove(&mut self, id: ConnId) -> Option<T> {
        let (removed, rest) = match mem::replace(self, Self::EMPTY) {
            Self::One(only, value) if only == id => (Some(value), Self::EMPTY),
            Self::Many(Some(mut all)) => {
                (all.remove(&id), Self::Many(Some(all).filter(|all| !all.is_empty())))
            }
            other => (None, other),
        };
        *self = rest;
        removed
    }

    fn append_to<'a>(&'a self, found: &mut Vec<&'a T>) {
        match self {
            Self::One(_, value) => found.push(value),
            Self::Many(Some(all)) => found.extend(all.values()),
            Self::Many(None) => (),
        }
    }

    fn is_empty(&self) -> bool {
        matches!(self, Self::Many(None))
    }
}

impl<T> Default for PatternIndex<T> {
    fn default() -> Self {
        Self { names: HashMap::new(), patterns: Node::default() }
    }
}

impl<T> Default for Node<T> {
    fn default() -> Self {
        Self { here: Values::EMPTY, rest: Values::EMPTY, any: None, exact: HashMap::new() }
    }
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};

    use super::*;

    /// Returns a name or a pattern of few levels, so that many of them match.
    fn random_name(rng: &mut StdRng, levels: &[&str]) -> TopicName {
        loop {
            let count = rng.random_range(1..5);
            let name: Vec<_> = (0..count).filter_map(|_| levels.choose(rng).copied()).collect();
            if let Ok(name) = name.join(".").parse() {
                return name;
            }
        }
    }

    #[test]
    fn the_index_finds_what_a_search_of_all_patterns_finds() {
        let (mut rng, mut index, mut all) =
            (StdRng::seed_from_u64(7), PatternIndex::default(), BTreeMap::new());
        for id in 0..2_000 {
            let pattern = random_name(&mut rng, &["a", "b", "*", ">"]);
            index.insert(&pattern, ConnId(id), id);
            all.insert(id, pattern);
            if rng.random_ratio(2, 3) {
                let old = rng.random_range(0..=id);
                let removed = all.remove(&old);
                let removed = removed.and_then(|pattern| index.remove(&pattern, ConnId(old)));
                assert!(removed.is_none_or(|removed| removed == old));
            }
            let name = random_name(&mut rng, &["a", "b", "c"]);
            let mut found: Vec<_> = index.find(name.as_str()).into_iter().copied().collect();
            found.sort_unstable();
            let wanted = all.iter().filter(|(_, pattern)| pattern.covers(&name));
            assert_eq!(found, wanted.map(|(id, _)| *id).collect::<Vec<_>>(), "{name}");
        }
        for (id, pattern) in all {
            assert_eq!(index.remove(&pattern, ConnId(id)), Some(id));
        }
        assert!(index.names.is_empty() && index.patterns.is_empty());
    }
}

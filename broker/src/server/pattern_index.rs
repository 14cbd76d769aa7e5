//! An index that finds the patterns that cover a name.

use std::collections::{BTreeMap, HashMap};

use crate::{
    ConnId, TopicName,
    topic_name::{Level, split_level},
};

/// Values by pattern. A lookup visits the levels of a name, not all patterns.
#[derive(Debug)]
pub(crate) struct PatternIndex<T> {
    /// Values whose pattern ends here.
    here: BTreeMap<ConnId, T>,
    /// Values whose pattern goes on with `>`.
    rest: BTreeMap<ConnId, T>,
    any: Option<Box<Self>>,
    exact: HashMap<Box<str>, Box<Self>>,
}

impl<T> PatternIndex<T> {
    pub(crate) fn insert(&mut self, pattern: &TopicName, id: ConnId, value: T) {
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

    pub(crate) fn remove(&mut self, pattern: &TopicName, id: ConnId) -> Option<T> {
        self.remove_below(&mut pattern.levels(), id)
    }

    /// Removes a value, and the levels that nothing else needs.
    fn remove_below<'a>(
        &mut self,
        levels: &mut impl Iterator<Item = Level<'a>>,
        id: ConnId,
    ) -> Option<T> {
        match levels.next() {
            None => self.here.remove(&id),
            Some(Level::Rest) => self.rest.remove(&id),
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

    /// Returns the values of all patterns that cover a name.
    pub(crate) fn find(&self, name: &str) -> Vec<&T> {
        let mut found = Vec::new();
        self.find_below(Some(name), &mut found);
        found
    }

    fn find_below<'a>(&'a self, rest: Option<&str>, found: &mut Vec<&'a T>) {
        let values = if rest.is_some() { &self.rest } else { &self.here };
        if !values.is_empty() {
            found.extend(values.values());
        }
        let Some(rest) = rest.filter(|_| self.any.is_some() || !self.exact.is_empty()) else {
            return;
        };
        let (level, rest) = split_level(rest);
        let next = self.exact.get(level).into_iter().chain(&self.any);
        next.for_each(|next| next.find_below(rest, found));
    }

    pub(crate) fn is_empty(&self) -> bool {
        let Self { here, rest, any, exact } = self;
        here.is_empty() && rest.is_empty() && any.is_none() && exact.is_empty()
    }
}

impl<T> Default for PatternIndex<T> {
    fn default() -> Self {
        Self { here: BTreeMap::new(), rest: BTreeMap::new(), any: None, exact: HashMap::new() }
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
        assert!(index.is_empty());
    }
}

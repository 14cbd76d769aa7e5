//! A table of values that have their names in them.

use std::{
    borrow::Borrow,
    collections::HashSet,
    hash::{Hash, Hasher},
    sync::Arc,
};

/// A value with a name that never changes.
pub(crate) trait Named {
    fn name(&self) -> &str;
}

/// Values by their names. An entry is one pointer, a third of that of a map, which counts for a
/// million subscriptions.
pub(crate) struct ByName<T>(HashSet<Entry<T>>);

struct Entry<T>(Arc<T>);

impl<T: Named> ByName<T> {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Arc<T>> {
        self.0.get(name).map(|entry| &entry.0)
    }

    /// Adds a value in place of any other one of its name.
    pub(crate) fn insert(&mut self, value: Arc<T>) {
        self.0.replace(Entry(value));
    }

    pub(crate) fn remove(&mut self, name: &str) -> Option<Arc<T>> {
        let removed = self.0.take(name)?;
        if is_sparse(self.0.len(), self.0.capacity()) {
            self.0.shrink_to_fit();
        }
        Some(removed.0)
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &Arc<T>> {
        self.0.iter().map(|entry| &entry.0)
    }
}

/// Returns whether a table of subscriptions has to shrink. Only its entries count for the limit of the
/// memory, so each conn could otherwise keep the room for a million.
pub(crate) fn is_sparse(len: usize, capacity: usize) -> bool {
    4 * len + 16 < capacity
}

impl<T> Default for ByName<T> {
    fn default() -> Self {
        Self(HashSet::new())
    }
}

impl<T: Named> Borrow<str> for Entry<T> {
    fn borrow(&self) -> &str {
        self.0.name()
    }
}

impl<T: Named> Hash for Entry<T> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.name().hash(state);
    }
}

impl<T: Named> PartialEq for Entry<T> {
    fn eq(&self, other: &Self) -> bool {
        self.0.name() == other.0.name()
    }
}

impl<T: Named> Eq for Entry<T> {}

#[cfg(test)]
mod tests {
    use super::*;

    impl Named for String {
        fn name(&self) -> &str {
            self
        }
    }

    #[test]
    fn a_table_shrinks_when_its_values_are_removed() {
        let mut table = ByName::default();
        (0..1_000).for_each(|number| table.insert(Arc::new(number.to_string())));
        (1..1_000).for_each(|number| assert!(table.remove(&number.to_string()).is_some()));
        assert!(table.get("0").is_some() && table.0.capacity() <= 20, "{}", table.0.capacity());
    }
}

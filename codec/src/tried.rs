//! Remembers which branches of which types have arrived when a value was decoded on trial.
//!
//! Whether a value arrives depends on the branches of the type that it takes, and not on its numbers and texts. So a
//! value is decoded on trial only if it is the first of its thread to take one of them.

use std::{any::type_name, cell::RefCell, collections::BTreeSet};

/// The branches of one value that no value of its type has passed with.
#[derive(Default)]
pub(crate) struct Untried {
    root: u64,
    /// The elements of a long list take the same few branches.
    recent: [u64; 8],
    keys: BTreeSet<u64>,
}

impl Untried {
    #[inline]
    pub(crate) fn of<T>() -> Self {
        Self { root: address(type_name::<T>()), ..Self::default() }
    }

    /// Notes that the value takes the branch that these numbers stand for.
    #[inline]
    pub(crate) fn add(&mut self, branch: [u64; 2]) {
        let mix = |hash: u64, part: u64| {
            (hash.rotate_left(26) ^ part).wrapping_mul(0x9e37_79b9_7f4a_7c15)
        };
        let key = branch.into_iter().fold(mix(0, self.root), mix);
        if std::mem::replace(&mut self.recent[(key >> 61) as usize], key) != key && !has_passed(key)
        {
            self.keys.insert(key);
        }
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Notes that the value has arrived.
    pub(crate) fn pass(self) {
        let note = |passed: &RefCell<BTreeSet<u64>>| {
            let mut passed = passed.borrow_mut();
            if passed.len() >= MAX_PASSED {
                passed.clear();
            }
            passed.extend(self.keys);
        };
        PASSED.try_with(note).unwrap_or_default();
    }
}

/// Names are constants of the program, so their addresses stand for them. The compiler may give each use of a
/// name its own copy, so branches are only comparable if the same code has made them.
#[inline]
pub(crate) fn address(name: &'static str) -> u64 {
    name.as_ptr().addr() as u64
}

#[inline]
fn has_passed(key: u64) -> bool {
    PASSED.try_with(|passed| passed.borrow().contains(&key)).unwrap_or(false)
}

thread_local! {
    /// The types and their branches that have arrived in a trial.
    static PASSED: RefCell<BTreeSet<u64>> = const { RefCell::new(BTreeSet::new()) };
}

/// A thread that has noted so many branches forgets them, and tries them again.
const MAX_PASSED: usize = 1 << 16;

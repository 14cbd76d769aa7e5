//! Pages against a plain map, under random changes.

use std::collections::BTreeMap;

use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::{Action, Change, Contents, Page, Pages};
use crate::member_state::join;

type Model = BTreeMap<String, Vec<u8>>;

fn edited(pages: &Pages, edit: &BTreeMap<String, Option<Vec<u8>>>) -> Pages {
    let changes = edit.iter().map(|(key, value)| Change {
        key,
        action: value.as_deref().map_or(Action::Remove, Action::Set),
        clears: false,
    });
    pages.changed(changes, pages.revision() + 1)
}

fn built(model: &Model) -> Pages {
    let edit = model.iter().map(|(key, value)| (key.clone(), Some(value.clone())));
    edited(&Pages::default(), &edit.collect())
}

fn entries(model: &Model) -> impl Iterator<Item = (&str, &[u8])> {
    model.iter().map(|(key, value)| (key.as_str(), value.as_slice()))
}

/// Returns runs of keys that are set or removed. Values repeat, so a key often returns to an earlier one.
fn random_edit(rng: &mut StdRng) -> BTreeMap<String, Option<Vec<u8>>> {
    let mut edit = BTreeMap::new();
    for _ in 0..rng.random_range(0..4) {
        let first = rng.random_range(-100..700);
        let len = [1, 3, 300][rng.random_range(0..3)];
        let value = [None, None, Some(0), Some(9), Some(600)][rng.random_range(0..5)];
        let keys = (first..first + len).filter(|key| (0..600).contains(key));
        edit.extend(keys.map(|key| (format!("{key:03}"), value.map(|len| vec![7; len]))));
    }
    edit
}

#[test]
fn copies_of_any_age_catch_up_from_each_other() {
    for seed in 0..4 {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut model = Model::new();
        let mut origin = Pages::default();
        let mut copies = vec![Pages::default(); 4];
        let mut hashes = vec![origin.hash()];
        for _ in 0..80 {
            let edit = random_edit(&mut rng);
            let new = edited(&origin, &edit);
            let old_model = model.clone();
            for (key, value) in edit {
                match value {
                    Some(value) => model.insert(key, value),
                    None => model.remove(&key),
                };
            }
            let from = format!("{:03}", rng.random_range(0..600));
            let expected = join(entries(&old_model), entries(&model))
                .filter(|(key, old, new)| old != new && **key >= *from)
                .map(|(key, _, new)| (key, new));
            assert!(origin.differences(&new, &from).eq(expected), "seed {seed}");
            origin = new;
            assert!(origin.entries_from("").eq(entries(&model)), "seed {seed}");
            assert_eq!(origin.hash(), built(&model).hash(), "seed {seed}");
            hashes.push(origin.hash());

            let source = copies.get(rng.random_range(0..8)).unwrap_or(&origin).clone();
            let copy = &mut copies[rng.random_range(0..4)];
            if source.revision() > copy.revision() {
                let since = copy.revision().saturating_sub(rng.random_range(0..2));
                let base = if since == 0 { &Pages::default() } else { &*copy };
                *copy = base.changed(source.changes_since(since), source.revision());
                assert_eq!(copy.hash(), hashes[copy.revision() as usize], "seed {seed}");
            }
        }
    }
}

#[test]
fn a_change_copies_and_hashes_only_the_pages_above_it() {
    /// The entries and references in the pages that have no hash yet.
    fn unhashed(page: &Page) -> usize {
        match &page.contents {
            _ if page.hash.get().is_some() => 0,
            Contents::Inner(pages) => pages.iter().map(|page| 1 + unhashed(page)).sum(),
            Contents::Leaf(leaf) => leaf.slots.len(),
        }
    }
    let key = |number| format!("task/{number:05}");
    let old = built(&(0..40_000).map(|number| (key(number), vec![7; 90])).collect());
    old.hash();
    for number in (0..40_000).step_by(997) {
        let new = edited(&old, &[(key(number), (number % 2 == 0).then(Vec::new))].into());
        assert!((1..400).contains(&unhashed(new.top.as_ref().unwrap())), "{number}");
        assert!(new.changes_since(old.revision()).count() <= 2);
    }
    let without_half = edited(&old, &(100..20_000).map(|number| (key(number), None)).collect());
    assert_eq!(without_half.changes_since(old.revision()).count(), 2);
}

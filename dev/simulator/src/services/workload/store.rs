//! Writes to the example store. Each write has a key of its own, so that no later one can repair it.

use std::collections::BTreeSet;

use rumormill_kv::Store;

use crate::services::{history::Put, random::pattern, workload::Workload};

pub(super) fn put(workload: &Workload) {
    let run = workload.recorder.run.clone();
    let store = workload.store.clone();
    let has_quorum = store.ownership().members().len() > 0;
    let must_succeed = has_quorum && run.history().calm_at.is_some();
    let number = run.history().puts.len();
    let owners = store.ownership().owners(key(number)).to_vec();
    let names: BTreeSet<_> =
        owners.iter().map(|id| &run.names[usize::from(run.index(*id))]).collect();
    let has_twins = names.len() < owners.len();
    run.history().puts.push(Put { begun_at: run.now(), must_succeed, has_twins, is_acked: None });
    tokio::spawn(async move {
        let written = store.put(&key(number), Some(value(number).into())).await;
        run.history().puts[number].is_acked = Some(written.is_ok());
    });
}

/// Returns which of the first `puts` writes a store has.
pub(crate) fn stored(store: &Store, puts: usize) -> BTreeSet<usize> {
    let has = |number: &usize| store.local(&key(*number)).as_deref() == Some(value(*number));
    (0..puts).filter(has).collect()
}

/// Returns which of the first `puts` writes a store should have.
pub(crate) fn owned(store: &Store, puts: usize) -> BTreeSet<usize> {
    let ownership = store.ownership();
    (0..puts).filter(|number| ownership.is_mine(key(*number))).collect()
}

fn key(number: usize) -> String {
    format!("key/{number}")
}

fn value(number: usize) -> &'static [u8] {
    pattern(number as u64, 8)
}

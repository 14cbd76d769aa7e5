//! Saves and `evict_after`, and `remaining` for programs without a store.

use super::*;
use crate::shards::store::{Fault, Row, Store};

/// Starts one holder that has all partitions.
async fn holder() -> (Cluster, Store, Shards<Row>) {
    let mut cluster = Cluster::new(seed(1));
    let store = Store::default();
    let rows = store.hold(&cluster.start("a").await.unwrap(), placement());
    cluster.converged().await;
    (cluster, store, rows)
}

#[tokio::test(start_paused = true)]
async fn a_change_is_saved_before_its_reply_and_a_read_is_not_saved() {
    let (_cluster, store, rows) = holder().await;
    store.0.lock().delay = SECOND;
    rows.call("k", Push(7)).await.unwrap();
    assert_eq!(store.numbers("k"), [7]);
    assert_eq!(rows.call("k", Ask::Read).await.unwrap(), [7]);
    drop(rows.visit().next().await);
    wait(5 * SECOND).await;
    assert_eq!(store.0.lock().saves, 1);
    rows.visit().next().await.unwrap().numbers.push(8);
    wait(5 * SECOND).await;
    assert_eq!((store.numbers("k"), rows.stats().saves), (vec![7, 8], 2));
}

#[tokio::test(start_paused = true)]
async fn a_visit_that_changes_many_keys_waits_for_their_saves() {
    let (_cluster, store, rows) = holder().await;
    for key in keys() {
        rows.call(key, Ask::Read).await.unwrap();
    }
    store.0.lock().delay = SECOND;
    let began = Instant::now();
    let mut visit = rows.visit();
    while let Some(mut row) = visit.next().await {
        row.numbers.push(1);
    }
    assert_eq!(began.elapsed().as_secs(), 1);
    wait(5 * SECOND).await;
    assert!(keys().all(|key| store.numbers(&key) == [1]));
}

#[tokio::test(start_paused = true)]
async fn a_call_behind_a_removal_does_not_load_the_old_row() {
    let (_cluster, store, rows) = holder().await;
    store.0.lock().delay = SECOND;
    let calls = [Ask::Wait(0), Ask::Remove, Ask::Read].map(|ask| rows.call("k", ask));
    rows.call("k", Push(7)).await.unwrap();
    let [_, removed, read] = calls.map(|call| tokio::spawn(call.into_future()));
    assert_eq!((removed.await.unwrap(), read.await.unwrap()), (Ok(vec![7, 0]), Ok(vec![])));
    assert_eq!(store.numbers("k"), [0; 0]);
}

#[tokio::test(start_paused = true)]
async fn calls_that_arrive_during_a_save_share_the_next_one() {
    let (_cluster, store, rows) = holder().await;
    rows.call("k", Ask::Read).await.unwrap();
    store.0.lock().delay = SECOND;
    let mut calls = JoinSet::new();
    for number in 0..50 {
        calls.spawn(rows.call("k", Push(number)).into_future());
        wait(SECOND / 100).await;
    }
    assert!(calls.join_all().await.iter().all(Result::is_ok));
    assert_eq!((store.numbers("k").len(), rows.stats().saves), (50, 2));
}

#[tokio::test(start_paused = true)]
async fn a_long_queue_does_not_make_the_replies_of_a_round_late() {
    let (_cluster, _, rows) = holder().await;
    let mut calls = JoinSet::new();
    for _ in 0..200 {
        calls.spawn(rows.call("k", Ask::Wait(1)).into_future());
        wait(SECOND / 2).await;
    }
    let errors = Vec::from_iter(calls.join_all().await.into_iter().filter_map(Result::err));
    assert!(errors.len() <= 100, "{} calls have failed", errors.len());
    assert!(errors.iter().all(|error| error.kind() == Some(ErrorKind::Busy)), "{errors:?}");
}

#[tokio::test(start_paused = true)]
async fn a_failed_save_fails_its_whole_round_and_the_key_is_loaded_again() {
    for fault in [Fault::Fails, Fault::Hangs, Fault::Panics] {
        let (_cluster, store, rows) = holder().await;
        rows.call("k", Push(1)).await.unwrap();
        let warnings = Warnings::capture();
        store.0.lock().fault = Some(fault);
        // The read has seen the change, which is rolled back.
        let calls = [Ask::Wait(1), Ask::Read].map(|ask| rows.call("k", ask).timeout(99 * SECOND));
        for reply in calls.map(IntoFuture::into_future).map(tokio::spawn) {
            let error = reply.await.unwrap().unwrap_err();
            assert_eq!((error.kind(), error.may_have_run()), (Some(ErrorKind::NotSaved), true));
            assert!(error.to_string().contains("the key 'k' cannot be saved"), "{error}");
        }
        store.0.lock().fault = None;
        assert_eq!(rows.call("k", Ask::Read).await.unwrap(), [1], "{fault:?}");
        assert_eq!((rows.stats().failed_saves, warnings.find(&["cannot be saved"]).len()), (1, 1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_key_moves_only_after_its_save_and_is_not_saved_again() {
    let (mut cluster, store, rows) = holder().await;
    rows.call("k", Ask::Read).await.unwrap();
    store.0.lock().delay = 5 * SECOND;
    let push = tokio::spawn(rows.call("k", Push(1)).into_future());
    let heir = store.hold(&cluster.start("b").await.unwrap(), placement());
    cluster.leave("a").await;
    assert_eq!((push.await.unwrap(), heir.call("k", Ask::Read).await), (Ok(1), Ok(vec![1])));
    let database = store.0.lock();
    assert_eq!((database.loads, database.saves), (2, 1));
}

#[tokio::test(start_paused = true)]
async fn a_successor_reads_the_row_and_not_the_value_that_it_was_handed() {
    /// A later version of `Row`, for a column that the rows have had all along.
    #[derive(Default, Serialize, Deserialize)]
    struct Account {
        numbers: Vec<u64>,
        #[serde(default)]
        credit: u64,
    }
    let (mut cluster, store, old) = holder().await;
    let rows = store.0.lock().rows.clone();
    let value = &mut Account { numbers: Vec::new(), credit: 100 };
    rows.save("k", Change::Insert { value, version: 1, due_ms: None }).await.unwrap();
    old.call("k", Ask::Read).await.unwrap();
    let node = cluster.start("b").await.unwrap();
    let new = node.stored_shards::<Account>(placement(), rows.clone()).unwrap();
    new.serve(async |account: &mut Account, Push(_)| Ok(account.credit as usize)).unwrap();
    cluster.leave("a").await;
    assert_eq!(new.call("k", Push(1)).await, Ok(100));
    assert_eq!(rows.get::<Account>("k").unwrap().credit, 100);
}

#[tokio::test(start_paused = true)]
async fn an_outdated_copy_neither_replaces_nor_removes_a_newer_row() {
    let (_cluster, store, rows) = holder().await;
    let node = Cluster::new(seed(2)).start("other").await.unwrap();
    let other = store.hold(&node, placement());
    for (ask, key) in [(Ask::Wait(0), "change"), (Ask::Remove, "removal")] {
        rows.call(key, Push(1)).await.unwrap();
        other.call(key, Push(2)).await.unwrap();
        assert_eq!(rows.call(key, ask).await.unwrap_err().kind(), Some(ErrorKind::NotSaved));
        assert_eq!(rows.call(key, Ask::Read).await, Ok(vec![1, 2]));
    }
    for (ask, key) in [(Ask::Wait(0), "first change"), (Ask::Remove, "removal without a row")] {
        rows.call(key, Ask::Read).await.unwrap();
        other.call(key, Push(2)).await.unwrap();
        assert_eq!(rows.call(key, ask).await.unwrap_err().kind(), Some(ErrorKind::NotSaved));
        assert_eq!(store.numbers(key), [2]);
    }
    rows.call("recreated", Push(1)).await.unwrap();
    other.call("recreated", Ask::Remove).await.unwrap();
    other.call("recreated", Push(2)).await.unwrap();
    rows.call("recreated", Push(3)).await.unwrap_err();
    assert_eq!(store.numbers("recreated"), [2]);
}

#[tokio::test(start_paused = true)]
async fn on_saved_runs_before_the_replies_and_only_for_values_that_are_stored() {
    let (_cluster, store, rows) = holder().await;
    let seen = Arc::new(Mutex::new(Vec::new()));
    let sink = seen.clone();
    rows.on_saved(move |key, row| {
        sink.lock().push(format!("{key} {:?}", row.numbers));
        assert!(row.numbers.len() < 2, "a panic does not undo the save");
    });
    rows.call("k", Push(1)).await.unwrap();
    assert_eq!(*seen.lock(), ["k [1]"]);
    store.0.lock().fault = Some(Fault::Fails);
    rows.call("k", Push(2)).await.unwrap_err();
    store.0.lock().fault = None;
    rows.call("k", Push(3)).await.unwrap();
    rows.call("k", Ask::Read).await.unwrap();
    assert_eq!(rows.call("k", Ask::Remove).await, Ok(vec![1, 3]));
    assert_eq!(*seen.lock(), ["k [1]", "k [1, 3]"]);
}

#[tokio::test(start_paused = true)]
async fn a_value_of_a_holder_without_a_store_is_saved_over_its_row() {
    let (mut cluster, store, rows) = holder().await;
    rows.call("k", Push(1)).await.unwrap();
    let old = store.hold_without_save(&cluster.start("old").await.unwrap(), placement());
    cluster.leave("a").await;
    old.call("k", Push(2)).await.unwrap();
    store.hold(&cluster.start("new").await.unwrap(), placement());
    cluster.leave("old").await;
    assert_eq!(store.numbers("k"), [1, 2]);
}

#[tokio::test(start_paused = true)]
async fn the_last_holder_leaves_nothing_behind_that_is_saved() {
    let (mut cluster, store, rows) = holder().await;
    rows.call("k", Push(1)).await.unwrap();
    store.0.lock().delay = 3 * SECOND;
    rows.visit().next().await.unwrap().numbers.push(2);
    let node = cluster.node("a").clone();
    cluster.leave("a").await;
    assert!(node.operator().drain_report().unwrap().is_complete());
    assert_eq!((rows.remaining().await, store.numbers("k")), (vec![], vec![1, 2]));
}

#[tokio::test(start_paused = true)]
async fn values_of_a_holder_without_save_are_saved_even_if_the_store_is_down_at_first() {
    let mut cluster = Cluster::new(seed(1));
    let store = Store::default();
    let old = store.hold_without_save(&cluster.start("old").await.unwrap(), placement());
    for key in keys() {
        old.call(key, Push(1)).await.unwrap();
    }
    store.0.lock().fault = Some(Fault::Fails);
    let new = store.hold(&cluster.start("new").await.unwrap(), placement());
    cluster.leave("old").await;
    for key in keys().take(3) {
        assert!(new.call(key, Push(2)).timeout(SECOND).await.is_err());
    }
    store.0.lock().fault = None;
    wait(10 * SECOND).await;
    assert!(keys().all(|key| store.numbers(&key) == [1]));
}

#[tokio::test(start_paused = true)]
async fn a_visit_loses_no_value_of_a_holder_without_save_while_the_store_is_down() {
    let mut cluster = Cluster::new(seed(1));
    let store = Store::default();
    let old = store.hold_without_save(&cluster.start("old").await.unwrap(), placement());
    for key in keys() {
        old.call(key, Push(1)).await.unwrap();
    }
    store.0.lock().fault = Some(Fault::Fails);
    let new = store.hold(&cluster.start("new").await.unwrap(), placement());
    cluster.leave("old").await;
    let change_all = async {
        let mut visit = new.visit();
        while let Some(mut row) = visit.next().await {
            row.numbers.push(2);
        }
    };
    let recover = async {
        wait(SECOND).await;
        store.0.lock().fault = None;
    };
    tokio::join!(change_all, recover);
    wait(10 * SECOND).await;
    assert!(keys().all(|key| store.numbers(&key) == [1, 2]));
}

#[tokio::test(start_paused = true)]
async fn idle_keys_leave_memory_and_are_loaded_again() {
    let (_cluster, store, rows) = holder().await;
    rows.evict_after(60 * SECOND);
    for key in keys() {
        rows.call(key, Push(1)).await.unwrap();
    }
    wait(50 * SECOND).await;
    rows.call("key/1", Ask::Read).await.unwrap();
    assert_eq!(rows.stats().keys, 100);
    wait(20 * SECOND).await;
    assert_eq!((rows.stats().keys, rows.stats().evictions), (1, 99));
    assert_eq!(rows.call("key/2", Push(2)).await, Ok(2));
    assert_eq!(store.0.lock().loads, 101);
}

#[tokio::test(start_paused = true)]
async fn keys_that_have_arrived_without_their_values_are_evicted_too() {
    let (mut cluster, store, rows) = holder().await;
    rows.call("k", Push(1)).await.unwrap();
    let heir = store.hold(&cluster.start("b").await.unwrap(), placement());
    heir.evict_after(60 * SECOND);
    cluster.leave("a").await;
    assert_eq!(heir.stats().keys, 1);
    wait(70 * SECOND).await;
    assert_eq!(heir.stats().keys, 0);
}

#[tokio::test(start_paused = true)]
async fn a_hook_has_time_to_write_the_remaining_keys_before_a_successor_loads_them() {
    let (mut cluster, holders, _) = filled(&["a"]).await;
    let written = Arc::new(Mutex::new(BTreeMap::new()));
    let (lists, sink) = (holders[0].clone(), written.clone());
    let hook = async move |_, _| {
        for (key, list) in lists.remaining().await {
            wait(SECOND / 40).await;
            sink.lock().insert(key, list[0].to_string());
        }
        Ok(())
    };
    cluster.node("a").before_leave("write", hook).unwrap();
    // It cannot decode the values.
    let load = async move |key| Ok(written.lock().get(&key).cloned().unwrap_or_default());
    let texts = cluster.start("b").await.unwrap().shards::<String>(placement(), load).unwrap();
    let read = async |text: &mut String, _: Ask| Ok(Vec::from_iter(text.parse().ok()));
    texts.serve(read).unwrap();
    let reader = tokio::spawn(async move {
        let end = Instant::now() + 30 * SECOND;
        while Instant::now() < end {
            assert_eq!(texts.call("key/99", Ask::Read).await.unwrap(), [99]);
            wait(SECOND / 10).await;
        }
    });
    cluster.leave("a").await;
    reader.await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn remaining_waits_for_the_handlers_that_have_begun() {
    let mut cluster = Cluster::new(seed(1));
    let node = cluster.start("a").await.unwrap();
    let rows = Store::default().hold_without_save(&node, placement());
    cluster.converged().await;
    let calls = [8, 1].map(|seconds| rows.call("k", Ask::Wait(seconds)).timeout(20 * SECOND));
    let [running, queued] = calls.map(IntoFuture::into_future).map(tokio::spawn);
    let (remaining, ()) = tokio::join!(rows.remaining(), cluster.leave("a"));
    assert_eq!((running.await.unwrap(), &remaining[0].1.numbers), (Ok(vec![8]), &vec![8]));
    assert!(queued.await.unwrap().is_err());
}

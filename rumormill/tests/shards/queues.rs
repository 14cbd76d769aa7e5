//! A slow or hot key, and the other keys beside it.

use super::*;
use crate::shards::store::Store;

#[tokio::test(start_paused = true)]
async fn a_load_outlasts_its_first_caller() {
    let store = Store::default();
    store.0.lock().delay = 15 * SECOND;
    let node = Cluster::new(seed(1)).start("a").await.unwrap();
    let rows = store.hold(&node, placement());
    node.synced().await;
    assert!(rows.call("k", Ask::Read).await.is_err());
    assert_eq!((rows.call("k", Ask::Read).await, store.0.lock().loads), (Ok(vec![]), 1));
}

#[tokio::test(start_paused = true)]
async fn a_load_delays_no_move_and_its_calls_follow_the_key() {
    let mut cluster = Cluster::new(seed(1));
    let [slow, quick] = [Store::default(), Store::default()];
    slow.0.lock().delay = 50 * SECOND;
    slow.hold(&cluster.start("a").await.unwrap(), placement());
    let client = cluster.start("caller").await.unwrap().shard_client(placement()).unwrap();
    cluster.converged().await;
    let calls = [1, 2].map(|number| tokio::spawn(client.call("k", Push(number)).into_future()));
    wait(SECOND).await;
    quick.hold(&cluster.start("b").await.unwrap(), placement());
    cluster.node("a").state().set_readiness(Readiness::Draining).unwrap();
    for call in calls {
        call.await.unwrap().unwrap();
    }
    assert_eq!(quick.numbers("k").len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_hot_key_refuses_its_excess_at_once_and_delays_no_other_key() {
    let (_cluster, _, client) = filled(&["a"]).await;
    let mut hot = JoinSet::new();
    for _ in 0..5000 {
        hot.spawn(client.call("hot", Ask::Wait(1)).into_future());
    }
    wait(4 * SECOND).await;
    let began = Instant::now();
    assert_eq!(client.call("key/1", Ask::Read).await, Ok(vec![1]));
    let error = client.call("hot", Ask::Wait(1)).await.unwrap_err();
    assert!(began.elapsed() < SECOND / 10, "{:?}", began.elapsed());
    assert_eq!(error.kind(), Some(ErrorKind::Busy));
    assert!(error.to_string().contains("the key 'hot' is busy"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_short_slowdown_of_a_key_gets_no_call_refused() {
    let (_cluster, _, client) = filled(&["a"]).await;
    let mut calls = JoinSet::new();
    // The first three handlers take a second, and the next ones no time.
    for number in 0..250 {
        calls.spawn(client.call("k", Ask::Wait((number < 3).into())).into_future());
        wait(SECOND / 50).await;
    }
    assert_eq!(calls.join_all().await.into_iter().find(Result::is_err), None);
}

#[tokio::test(start_paused = true)]
async fn a_short_slowdown_of_a_key_that_is_never_idle_gets_no_call_refused() {
    let node = Cluster::new(seed(1)).start("a").await.unwrap();
    let lists = node.shards::<u64>(placement(), async |_key| Ok(0)).unwrap();
    node.synced().await;
    let began = Instant::now();
    let push = async move |_: &mut u64, Push(_)| {
        wait(if began.elapsed().as_secs() == 5 { SECOND * 3 / 10 } else { SECOND / 100 }).await;
        Ok(0)
    };
    lists.serve(push).unwrap();
    let caller = |lists: Shards<u64>| async move {
        while began.elapsed() < 8 * SECOND {
            lists.call("k", Push(0)).await.unwrap();
        }
    };
    (0..64).map(|_| caller(lists.clone())).collect::<JoinSet<_>>().join_all().await;
}

#[tokio::test(start_paused = true)]
async fn a_key_whose_handlers_take_a_third_of_the_timeout_goes_on_serving() {
    let (_cluster, _, client) = filled(&["a"]).await;
    let mut calls = JoinSet::new();
    for _ in 0..120 {
        calls.spawn(client.call("slow", Ask::Wait(3)).into_future());
        wait(SECOND / 2).await;
    }
    let errors = Vec::from_iter(calls.join_all().await.into_iter().filter_map(Result::err));
    assert!(errors.len() <= 100, "{} calls have failed", errors.len());
    assert!(errors.iter().all(|error| error.kind() == Some(ErrorKind::Busy)), "{errors:?}");
}

#[tokio::test(start_paused = true)]
async fn many_busy_partitions_delay_no_other_one() {
    let (mut cluster, holders, client) = filled(&["a"]).await;
    let table = cluster.node("a").owners(placement()).current();
    let busy = Vec::from_iter(keys().filter(|key| table.partition(key) < 40));
    let call = |key| client.call(key, Ask::Wait(60)).timeout(99 * SECOND).into_future();
    let _calls: JoinSet<_> = busy.iter().map(call).collect();
    start(&mut cluster, "b").await;
    cluster.node("a").state().set_readiness(Readiness::Draining).unwrap();
    wait(5 * SECOND).await;
    assert_eq!(holders[0].stats().keys, busy.len());
}

#[tokio::test(start_paused = true)]
async fn a_visit_returns_idle_keys_first_and_says_whether_it_is_complete() {
    let (mut cluster, holders, client) = filled(&["a"]).await;
    let busy = holders[0].visit().next().await.unwrap().key().to_owned();
    let _call = tokio::spawn(client.call(&busy, Ask::Wait(5)).into_future());
    wait(SECOND).await;
    let began = Instant::now();
    let mut visit = holders[0].visit();
    for _ in 0..99 {
        visit.next().await.unwrap();
    }
    assert_eq!((began.elapsed(), visit.is_complete()), (Duration::ZERO, false));
    assert_eq!(visit.next().await.unwrap().key(), busy);
    assert!(visit.next().await.is_none() && visit.is_complete());

    let mut visit = holders[0].visit();
    cluster.leave("a").await;
    assert!(visit.next().await.is_none() && !visit.is_complete());
}

#[tokio::test(start_paused = true)]
async fn a_caller_that_has_missed_a_restart_follows_no_hint_to_the_old_process() {
    for seed in (1..=10).map(seed) {
        let mut cluster = Cluster::new(seed).with_transports(rumormill::testing::Transports::Both);
        let lan = |node: rumormill::NodeBuilder| node.preset(rumormill::Preset::Lan);
        for name in ["a", "b"] {
            hold(&cluster.start_with(name, lan).await.unwrap(), placement());
        }
        let caller = cluster.start_with("caller", lan).await.unwrap();
        let client = caller.shard_client(placement()).unwrap();
        wait(5 * SECOND + Duration::from_millis(seed % 10 * 137)).await;
        let node = cluster.node("b").clone();
        let leave = tokio::spawn(async move { node.leave().await });
        // The caller is cut off shortly before the end of the leave, and misses the restart.
        wait(Duration::from_millis(2700)).await;
        cluster.partition(&["caller"]);
        leave.await.unwrap();
        hold(&cluster.start_with("b", lan).await.unwrap(), placement());
        let mut calls = JoinSet::new();
        for key in keys().take(22) {
            calls.spawn(client.call(key, Push(0)).into_future());
            wait(SECOND / 10).await;
        }
        cluster.heal();
        assert_eq!(calls.join_all().await.into_iter().find(Result::is_err), None, "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn calls_go_to_a_leaving_holder_and_not_to_its_silent_heir() {
    let mut cluster = Cluster::new(seed(1));
    let mut holders = Vec::new();
    for name in ["leaver", "silent", "stayer"] {
        let node = cluster.start_with(name, |node| node.preset(rumormill::Preset::Lan));
        holders.push(hold(&node.await.unwrap(), placement()));
    }
    cluster.converged().await;
    let leaver = cluster.node("leaver").clone();
    let table = rumormill::state::Ownership::of(&leaver.state().view(), &placement(), leaver.id());
    let own = Vec::from_iter(keys().filter(|key| table.owner(key) == Some(leaver.id())));
    cluster.power_off("silent").await;
    let _leave = tokio::spawn(async move { leaver.leave().await });
    wait(2 * SECOND).await;
    assert!(!own.is_empty());
    for key in own {
        assert_eq!(holders[2].call(key, Push(0)).await, Ok(1));
    }
}

#[tokio::test(start_paused = true)]
async fn no_call_fails_when_a_drained_holder_is_switched_off() {
    let (mut cluster, holders, client) = filled(&["a", "b", "drained"]).await;
    cluster.node("drained").state().set_readiness(Readiness::Draining).unwrap();
    wait(10 * SECOND).await;
    assert_eq!(holders[2].stats().partitions, 0);
    cluster.power_off("drained").await;
    assert_eq!(kept(&client).await, 100);
}

#[tokio::test(start_paused = true)]
async fn busy_partitions_take_calls_while_they_wait_for_a_batch_on_a_slow_link() {
    let mut cluster = Cluster::new(seed(1));
    let hold = |node: &Node| {
        let load = async |_key| Ok("x".repeat(125_000));
        let texts = node.shards::<String>(placement().partitions(256), load).unwrap();
        let push = async |text: &mut String, Push(_)| {
            wait(SECOND * 3 / 5).await;
            Ok(text.len())
        };
        texts.serve(push).unwrap();
        texts
    };
    let sender = hold(&cluster.start("a").await.unwrap());
    cluster.converged().await;
    let mut calls = JoinSet::new();
    let mut receiver = None;
    // All keys are busy most of the time, and their 25 MB take 25 s.
    for second in 0..60 {
        if second == 3 {
            receiver = Some(hold(&cluster.start("b").await.unwrap()));
            cluster.set_bandwidth("a", 1_000_000.try_into().ok());
            cluster.node("a").state().set_readiness(Readiness::Draining).unwrap();
        }
        for key in 0..200 {
            calls.spawn(sender.call(key.to_string(), Push(0)).into_future());
        }
        wait(SECOND).await;
    }
    let errors = Vec::from_iter(calls.join_all().await.into_iter().filter_map(Result::err));
    assert!(errors.is_empty(), "{} calls have failed: {}", errors.len(), errors[0]);
    assert_eq!(receiver.unwrap().stats().keys, 200);
}

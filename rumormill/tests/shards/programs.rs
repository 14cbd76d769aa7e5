//! Programs that overload a key, panic, or give up.

use super::*;

#[tokio::test(start_paused = true)]
async fn a_key_with_twice_the_calls_that_it_can_serve_serves_half_and_refuses_the_others() {
    let (_cluster, _, client) = filled(&["a"]).await;
    let mut calls = JoinSet::new();
    for _ in 0..200 {
        calls.spawn(client.call("hot", Ask::Wait(1)).into_future());
        wait(SECOND / 2).await;
    }
    let errors = Vec::from_iter(calls.join_all().await.into_iter().filter_map(Result::err));
    assert!(errors.len() <= 100, "{} calls have failed", errors.len());
    assert!(errors.iter().all(|error| error.kind() == Some(ErrorKind::Busy)), "{errors:?}");
}

#[tokio::test(start_paused = true)]
async fn a_partition_takes_calls_again_when_its_move_is_called_off() {
    let mut cluster = Cluster::new(seed(1));
    let lists = hold(&cluster.start("a").await.unwrap(), placement().partitions(1));
    let slow = lists.call("slow", Ask::Wait(100)).timeout(200 * SECOND);
    let _slow = tokio::spawn(slow.into_future());
    wait(5 * SECOND).await;
    hold(&cluster.start("b").await.unwrap(), placement().partitions(1));
    cluster.node("a").state().set_readiness(Readiness::Draining).unwrap();
    wait(5 * SECOND).await;
    cluster.node("a").state().set_readiness(Readiness::Ready).unwrap();
    cluster.node("b").state().set_readiness(Readiness::Draining).unwrap();
    assert_eq!(lists.call("other", Push(0)).await, Ok(1));
}

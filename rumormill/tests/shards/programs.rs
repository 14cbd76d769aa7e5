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

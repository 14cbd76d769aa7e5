//! Workers that wait for two queues at once, or cancel their waits. Time is virtual.

use std::time::Duration;

use futures_util::FutureExt;
use rumormill_broker::SubscriptionEvent;
use tokio::time::{Instant, timeout};

use super::{
    scripted_broker::message,
    workers::{Backlog, Version, jobs, pass},
};

#[tokio::test(start_paused = true)]
async fn the_backlog_of_the_first_branch_goes_first() {
    for latency in [0, 1, 25].map(Duration::from_millis) {
        for time in [0, 1, 20, 100, 5_000].map(Duration::from_millis) {
            let backlog = Backlog::new(jobs(30, 0), Version::Current, latency).await;
            let client = backlog.connect().await;
            let mut other = client.subscribe_to("jobs").await.unwrap();
            for _ in 0..30 {
                client.publish_to("urgent", "job").await.unwrap();
            }
            let mut urgent = client.subscribe_to("urgent").await.unwrap();
            let mut order = String::new();
            for _ in 0..60 {
                order.push(tokio::select! {
                    biased;
                    _ = message(&mut urgent) => 'u',
                    _ = message(&mut other) => 'o',
                });
                if !time.is_zero() {
                    pass(time).await;
                }
            }
            assert_eq!(order, "u".repeat(30) + &"o".repeat(30), "{latency:?}, {time:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_empty_first_branch_does_not_slow_the_second() {
    let backlog = Backlog::new(jobs(100, 0), Version::Current, Duration::ZERO).await;
    let (client, mut other) = backlog.subscribe().await;
    let mut urgent = client.subscribe_to("urgent").await.unwrap();
    let start = Instant::now();
    for _ in 0..100 {
        tokio::select! {
            biased;
            event = urgent.next() => panic!("{event:?}"),
            _ = message(&mut other) => pass(Duration::from_millis(20)).await,
        }
    }
    assert!(start.elapsed() < Duration::from_millis(2_050), "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_wait_keeps_no_job_from_an_idle_worker() {
    let backlog = Backlog::new(Vec::new(), Version::Current, Duration::ZERO).await;
    let (client, mut busy) = backlog.subscribe().await;
    let (_client, mut idle) = backlog.subscribe().await;
    for _ in 0..3 {
        assert!(timeout(Duration::from_secs(1), busy.next()).await.is_err());
        client.publish_to("jobs", "job").await.unwrap();
        let job = timeout(Duration::from_millis(200), message(&mut idle)).await.unwrap();
        assert_eq!(job.redelivered, 0);
        pass(Duration::from_secs(1)).await;
        idle.ack(&job);
    }
}

#[tokio::test(start_paused = true)]
async fn waits_that_are_shorter_than_a_round_trip_still_get_jobs() {
    let backlog = Backlog::new(jobs(10, 0), Version::Current, Duration::from_millis(5)).await;
    let (_client, mut queue) = backlog.subscribe().await;
    for _tick in 0..22 {
        if let Some(Some(SubscriptionEvent::Message(job))) = queue.next().now_or_never() {
            queue.ack(&job);
        }
        pass(Duration::from_secs(1)).await;
    }
    assert_eq!(backlog.stats().confirmed, 10);
}

#[tokio::test(start_paused = true)]
async fn a_crash_with_the_last_attempts_of_two_queues_gives_up_neither() {
    let backlog = Backlog::new(jobs(1, 0), Version::Current, Duration::ZERO).await;
    backlog.connect().await.publish_to("urgent", "poison").await.unwrap();
    for _crash in 0..5 {
        pass(Duration::from_secs(100)).await;
        let (client, mut other) = backlog.subscribe().await;
        let mut urgent = client.subscribe_to("urgent").await.unwrap();
        tokio::join!(message(&mut urgent), message(&mut other));
        pass(Duration::from_secs(1)).await;
    }
    pass(Duration::from_secs(1)).await;
    assert_eq!((backlog.stats().queued.messages, backlog.stats().given_up), (1, 0));
}

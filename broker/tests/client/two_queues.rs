//! Workers that wait for two queues at once, or cancel their waits. Time is virtual.

use std::time::Duration;

use futures_util::{FutureExt, StreamExt, stream::FuturesUnordered};
use rumormill_broker::{AckPolicy, Subscription, SubscriptionEvent};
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
            let mut other = client.subscribe_to("jobs").ack_policy(AckPolicy::Auto).await.unwrap();
            for _ in 0..30 {
                client.publish_to("urgent", "job").await.unwrap();
            }
            let mut urgent =
                client.subscribe_to("urgent").ack_policy(AckPolicy::Auto).await.unwrap();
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
    let mut urgent = client.subscribe_to("urgent").ack_policy(AckPolicy::Auto).await.unwrap();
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
async fn a_last_attempt_reaches_a_wait_that_is_polled_only_when_woken() {
    let backlog = Backlog::new(jobs(1, 0), Version::Current, Duration::ZERO).await;
    fail_four_times(&backlog).await;
    let (client, mut first) = backlog.subscribe().await;
    let mut second = client.subscribe_to("urgent").ack_policy(AckPolicy::Auto).await.unwrap();
    client.publish_to("urgent", "job").await.unwrap();
    let mut waits = FuturesUnordered::from_iter([&mut first, &mut second].map(Subscription::next));
    for _ in 0..2 {
        timeout(Duration::from_secs(100), waits.next()).await.expect("a job of each queue");
    }
}

#[tokio::test(start_paused = true)]
async fn a_last_attempt_passes_the_quick_jobs_of_a_later_branch() {
    let backlog = Backlog::new(jobs(1, 0), Version::Current, Duration::ZERO).await;
    fail_four_times(&backlog).await;
    pass(Duration::from_secs(49)).await;
    let (client, mut first) = backlog.subscribe().await;
    let mut second = client.subscribe_to("urgent").ack_policy(AckPolicy::Auto).await.unwrap();
    let publisher = client.publisher("urgent".parse().unwrap());
    (0..8_000).for_each(|_| publisher.publish("job").unwrap());
    for _ in 0..7_000 {
        tokio::select! {
            biased;
            _ = first.next() => return,
            _ = second.next() => pass(Duration::from_millis(4)).await,
        }
    }
    panic!("the job is due, and still waits");
}

#[tokio::test(start_paused = true)]
async fn steady_jobs_of_the_first_branch_leave_their_pauses_to_the_second() {
    let backlog = Backlog::new(jobs(200, 0), Version::Current, Duration::ZERO).await;
    let (client, mut other) = backlog.subscribe().await;
    let mut urgent = client.subscribe_to("urgent").ack_policy(AckPolicy::Auto).await.unwrap();
    tokio::spawn(async move {
        loop {
            tokio::select! {
                biased;
                _ = message(&mut urgent) => pass(Duration::from_millis(12)).await,
                job = message(&mut other) => {
                    pass(Duration::from_millis(1)).await;
                    other.ack(&job);
                }
            }
        }
    });
    for _ in 0..50 {
        client.publish_to("urgent", "job").await.unwrap();
        pass(Duration::from_millis(20)).await;
    }
    assert_eq!(backlog.stats().confirmed, 200);
}

/// Leaves the first job of `jobs` waiting for its last attempt, for 50 to 75 s.
async fn fail_four_times(backlog: &Backlog) {
    for _ in 0..4 {
        let (_client, mut queue) = backlog.subscribe().await;
        message(&mut queue).await;
        queue.unsubscribe().await;
    }
}

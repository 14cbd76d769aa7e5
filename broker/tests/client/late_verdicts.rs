//! A nack or a report of progress acts only on its own delivery, and an ack on its job. Time is virtual.

use std::time::Duration;

use rumormill_broker::{Backoff, Delivery, Subscription, SubscriptionBatch, TopicConfig};
use tokio::time::{Instant, timeout};

use super::{
    scenario::SECOND,
    workers::{Backlog, Version, jobs, pass},
};

#[tokio::test(start_paused = true)]
async fn a_late_nack_starts_no_third_run_whenever_it_comes() {
    // Around the timeout, the nack and the redelivery cross on their ways.
    for millis in (29_800..30_400).step_by(10) {
        let backlog = backlog(Duration::from_millis(50)).await;
        let (_client, mut jobs) = backlog.subscribe().await;
        let first = next(&mut jobs).await;
        let nack_at = Instant::now() + Duration::from_millis(millis);
        let early = timeout(nack_at - Instant::now(), next(&mut jobs)).await;
        jobs.nack(&first);
        let second = if let Ok(second) = early { second } else { next(&mut jobs).await };
        assert_eq!(second.redelivered, 1, "{millis}");
        assert!(timeout(20 * SECOND, next(&mut jobs)).await.is_err(), "{millis}");

        jobs.nack(&second);
        timeout(SECOND, next(&mut jobs)).await.expect("its own nack counts");
    }
}

#[tokio::test(start_paused = true)]
async fn a_redelivery_can_be_nacked_at_once() {
    let backlog = backlog(Duration::ZERO).await;
    let (_client, mut jobs) = backlog.subscribe().await;
    next(&mut jobs).await;
    let second = next(&mut jobs).await;
    jobs.nack(&second);
    timeout(SECOND, next(&mut jobs)).await.expect("a third delivery");
}

#[tokio::test(start_paused = true)]
async fn deliveries_are_told_apart_when_their_count_has_stopped() {
    let backlog = backlog(Duration::ZERO).await;
    let (_client, mut jobs) = backlog.subscribe().await;
    for _ in 0..260 {
        let job = next(&mut jobs).await;
        jobs.nack(&job);
    }
    let late = next(&mut jobs).await;
    assert_eq!(next(&mut jobs).await.redelivered, late.redelivered);
    jobs.nack(&late);
    assert!(timeout(20 * SECOND, next(&mut jobs)).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn late_progress_does_not_keep_the_redelivery_from_timing_out() {
    let backlog = backlog(Duration::ZERO).await;
    let (_client, mut jobs) = backlog.subscribe().await;
    let first = next(&mut jobs).await;
    next(&mut jobs).await;
    pass(20 * SECOND).await;
    jobs.in_progress(&first);
    timeout(11 * SECOND, next(&mut jobs)).await.expect("a third delivery");
}

#[tokio::test(start_paused = true)]
async fn a_late_ack_completes_its_job() {
    let backlog = backlog(Duration::ZERO).await;
    let (_client, mut jobs) = backlog.subscribe().await;
    let first = next(&mut jobs).await;
    let second = next(&mut jobs).await;
    jobs.ack(&first);
    jobs.nack(&second);
    assert!(timeout(100 * SECOND, next(&mut jobs)).await.is_err());
    assert_eq!(backlog.stats().confirmed, 1);
}

/// Returns a queue with one job, which comes again at once after each failure.
async fn backlog(latency: Duration) -> Backlog {
    let queue = TopicConfig { backoff: Backoff::off(), ..TopicConfig::queue() };
    Backlog::with(queue, jobs(1, 0), Version::Current, latency).await
}

async fn next(jobs: &mut Subscription) -> Delivery {
    let Some(SubscriptionBatch::Messages(batch)) = jobs.next_batch().await else {
        panic!("no job")
    };
    batch.iter().next().expect("a batch is not empty").to_delivery()
}

//! With `AckPolicy::Auto`, a job comes again unless the program has finished it.

use std::{future::poll_fn, pin::pin, task::Poll, time::Duration};

use rumormill_broker::{AckPolicy, Client, Subscription, SubscriptionEvent};
use rumormill_testkit::{Warnings, soon};
use tokio::time::timeout;

use super::{scripted_broker::message, test_broker::TestBroker};

/// Returns a broker whose queue has these jobs, and a client of it.
async fn backlog(jobs: u8) -> (TestBroker, Client) {
    let server = TestBroker::new("mem").await;
    let client = server.client().await;
    for _ in 0..jobs {
        client.publish_to("queue", "job").await.expect("a receipt");
    }
    (server, client)
}

/// Returns the numbers of all jobs that come, in ascending order.
async fn drain(jobs: &mut Subscription) -> Vec<u64> {
    let mut numbers = Vec::new();
    while let Ok(Some(SubscriptionEvent::Message(job))) = timeout(QUIET, jobs.next()).await {
        numbers.push(job.seq);
    }
    numbers.sort_unstable();
    numbers
}

#[tokio::test(start_paused = true)]
async fn a_nacked_job_comes_again() {
    let (server, client) = backlog(3).await;
    let mut jobs = client.subscribe_to("queue").ack_policy(AckPolicy::Auto).await.unwrap();
    let warnings = Warnings::capture();
    let first = message(&mut jobs).await;
    jobs.nack(&first);
    // The first verdict counts.
    jobs.ack(&first);
    jobs.nack(&first);
    assert_eq!(drain(&mut jobs).await, [1, 2, 3]);
    assert_eq!(server.broker.stats().topics["queue"].confirmed, 3);
    assert_eq!(warnings.all().len(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_worker_that_polls_gets_its_nacked_jobs_again() {
    let (_server, client) = backlog(20).await;
    let mut jobs = client.subscribe_to("queue").ack_policy(AckPolicy::Auto).await.unwrap();
    let mut ticks = tokio::time::interval(Duration::from_millis(10));
    let mut done = Vec::new();
    for _ in 0..500 {
        ticks.tick().await;
        while let Some(SubscriptionEvent::Message(job)) = jobs.try_next() {
            if job.seq % 5 == 0 && job.redelivered == 0 {
                jobs.nack(&job);
            } else {
                done.push(job.seq);
            }
        }
    }
    done.sort_unstable();
    assert_eq!(done, Vec::from_iter(1..=20));
}

#[cfg(feature = "stream")]
#[tokio::test(start_paused = true)]
async fn a_stream_does_not_ack_a_nacked_job() {
    use futures_core::Stream;

    let (_server, client) = backlog(1).await;
    let mut jobs = client.subscribe_to("queue").ack_policy(AckPolicy::Auto).await.unwrap();
    for redelivered in 0..2 {
        let next = soon(poll_fn(|context| pin!(&mut jobs).poll_next(context))).await;
        let Some(SubscriptionEvent::Message(job)) = next else { panic!("{next:?}") };
        assert_eq!((job.seq, job.redelivered), (1, redelivered));
        jobs.nack(&job);
    }
}

#[tokio::test(start_paused = true)]
async fn unsubscribing_does_not_ack_a_nacked_job() {
    let (server, client) = backlog(2).await;
    let mut jobs = client.subscribe_to("queue").ack_policy(AckPolicy::Auto).await.unwrap();
    message(&mut jobs).await;
    let second = message(&mut jobs).await;
    jobs.nack(&second);
    jobs.unsubscribe().await;
    assert_eq!(drain(&mut server.subscribe("queue").await).await, [2]);
}

#[tokio::test(start_paused = true)]
async fn a_job_that_the_program_acks_is_done_without_another_read() {
    let (server, client) = backlog(2).await;
    let mut jobs = client.subscribe_to("queue").ack_policy(AckPolicy::Auto).await.unwrap();
    let first = message(&mut jobs).await;
    jobs.ack(&first);
    drop(jobs);
    assert_eq!(drain(&mut server.subscribe("queue").await).await, [2]);
}

#[tokio::test(start_paused = true)]
async fn a_worker_that_panics_does_not_ack_its_job() {
    let (server, client) = backlog(2).await;
    let mut jobs = client.subscribe_to("queue").ack_policy(AckPolicy::Auto).await.unwrap();
    let worker = tokio::spawn(async move { panic!("{:?}", message(&mut jobs).await) });
    assert!(worker.await.is_err());
    assert_eq!(drain(&mut server.subscribe("queue").await).await, [1, 2]);
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_read_takes_no_job() {
    let (server, client) = backlog(0).await;
    let mut jobs = client.subscribe_to("queue").ack_policy(AckPolicy::Auto).await.unwrap();
    let polled = poll_fn(|context| Poll::Ready(pin!(jobs.next()).poll(context))).await;
    assert!(polled.is_pending());
    client.publish_to("queue", "job").await.unwrap();
    jobs.unsubscribe().await;
    assert_eq!(drain(&mut server.subscribe("queue").await).await, [1]);
}

#[tokio::test(start_paused = true)]
async fn a_nack_after_the_automatic_ack_is_logged_once() {
    let (_server, client) = backlog(2).await;
    let mut jobs = client.subscribe_to("queue").ack_policy(AckPolicy::Auto).await.unwrap();
    let first = message(&mut jobs).await;
    message(&mut jobs).await;
    let warnings = Warnings::capture();
    jobs.nack(&first);
    jobs.nack(&first);
    assert_eq!(warnings.all().len(), 1);
    assert!(drain(&mut jobs).await.is_empty());
}

/// No job comes after so long.
const QUIET: Duration = Duration::from_secs(300);

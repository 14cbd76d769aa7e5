//! Workers that read a queue with `try_next` or `next_batch` get enough jobs, and share a backlog.

use std::time::Duration;

use rumormill_broker::{AckPolicy, Subscription, SubscriptionBatch, SubscriptionEvent};
use tokio::time::{Instant, timeout};

use super::{
    scripted_broker::message,
    workers::{Backlog, Version, WORKER, jobs, pass},
};

async fn backlog(count: usize) -> Backlog {
    Backlog::new(jobs(count, 0), Version::Current, Duration::from_millis(1)).await
}

/// Returns a backlog whose jobs were published together, except for the first few.
async fn backlog_in_blocks(count: usize) -> Backlog {
    let backlog = backlog(0).await;
    let producer = backlog.connect().await;
    let publisher = producer.publisher("jobs".parse().expect("a name"));
    // Until its first receipt, a publisher sends each message alone.
    for part in [5, count - 5] {
        (0..part).for_each(|_| publisher.publish("job").expect("room"));
        pass(Duration::from_secs(1)).await;
    }
    backlog
}

/// Does up to `max` jobs of `ms` each, until `try_next` finds none. Returns their numbers.
async fn drain(queue: &mut Subscription, max: usize, ms: u64) -> Vec<u64> {
    let mut done = Vec::new();
    while done.len() < max
        && let Some(SubscriptionEvent::Message(job)) = queue.try_next()
    {
        if ms > 0 {
            pass(Duration::from_millis(ms)).await;
        }
        queue.ack(&job);
        done.push(job.seq);
    }
    done
}

/// Works on batches until the queue is idle. Returns when the last one was done.
async fn work_in_batches(backlog: &Backlog, ms_of: fn(u64) -> u64) -> Instant {
    let client = backlog.connect().await;
    let mut queue = client.subscribe_to("jobs").ack_policy(AckPolicy::Auto).await.expect("a queue");
    let mut end = Instant::now();
    while let Ok(Some(SubscriptionBatch::Messages(batch))) =
        timeout(Duration::from_secs(60), queue.next_batch()).await
    {
        pass(Duration::from_millis(ms_of(batch.len() as u64))).await;
        end = Instant::now();
    }
    end
}

#[track_caller]
fn assert_done_once(backlog: &Backlog) {
    let stats = backlog.stats();
    assert_eq!((stats.queued.messages, stats.redelivered, stats.given_up), (0, 0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_program_that_waits_and_drains_once_gets_the_backlog_in_order() {
    for (wait_ms, ms) in [(50, 0), (100, 10), (60_000, 0), (1_000, 1_000)] {
        let backlog = backlog(100).await;
        let (_client, mut queue) = backlog.subscribe().await;
        pass(Duration::from_millis(wait_ms)).await;
        assert_eq!(drain(&mut queue, usize::MAX, ms).await, Vec::from_iter(1..=100));
        pass(Duration::from_secs(1)).await;
        assert_done_once(&backlog);
    }
}

#[tokio::test(start_paused = true)]
async fn a_consumer_that_does_not_read_keeps_no_job_from_a_worker() {
    let backlog = backlog(100).await;
    let _idle = backlog.subscribe().await;
    pass(Duration::from_secs(1)).await;
    let outcome = backlog.run(&[WORKER]).await;
    assert_eq!(outcome.runs, [1; 100]);
    assert!(outcome.elapsed < Duration::from_millis(100), "{:?}", outcome.elapsed);
}

#[tokio::test(start_paused = true)]
async fn a_consumer_that_crashes_before_it_reads_costs_no_job() {
    let backlog = backlog(10).await;
    for _start in 0..20 {
        let _crashing = backlog.subscribe().await;
        pass(Duration::from_secs(1)).await;
    }
    assert_eq!(backlog.run(&[WORKER]).await.runs, [1; 10]);
}

#[tokio::test(start_paused = true)]
async fn a_poller_gets_the_whole_backlog_once_the_other_worker_has_left() {
    let backlog = backlog(100).await;
    let (_client, mut other) = backlog.subscribe().await;
    let job = message(&mut other).await;
    other.ack(&job);
    let (_client, mut queue) = backlog.subscribe().await;
    pass(Duration::from_secs(1)).await;
    other.unsubscribe().await;
    pass(Duration::from_secs(1)).await;
    assert_eq!(drain(&mut queue, usize::MAX, 0).await.len(), 99);
}

#[tokio::test(start_paused = true)]
async fn two_pollers_find_jobs_at_each_tick() {
    for tick_ms in [100, 1_000, 40_000] {
        for (count, max, ticks) in [(20, 1, 11), (1_000, 100, 10), (1_000, usize::MAX, 7)] {
            let backlog = backlog(count).await;
            let mut pollers = [backlog.subscribe().await, backlog.subscribe().await];
            for _ in 0..ticks {
                for (_, queue) in &mut pollers {
                    drain(queue, max, 0).await;
                }
                pass(Duration::from_millis(tick_ms)).await;
            }
            assert_eq!(backlog.stats().confirmed, count as u64, "{max} each {tick_ms} ms");
            assert_done_once(&backlog);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn pollers_share_slow_jobs() {
    let backlog = backlog(200).await;
    let poll = async || {
        let (_client, mut queue) = backlog.subscribe().await;
        while backlog.stats().queued.messages > 0 {
            pass(Duration::from_millis(250)).await;
            drain(&mut queue, usize::MAX, 100).await;
        }
    };
    let start = Instant::now();
    tokio::join!(poll(), poll(), poll(), poll());
    assert!(start.elapsed() < Duration::from_secs(6), "{:?}", start.elapsed());
    assert_done_once(&backlog);
}

#[tokio::test(start_paused = true)]
async fn a_poller_that_stops_leaves_its_jobs_to_others() {
    let backlog = Backlog::new(jobs(300, 100), Version::Current, Duration::ZERO).await;
    let (_client, mut queue) = backlog.subscribe().await;
    for _ in 0..2 {
        pass(Duration::from_secs(1)).await;
        drain(&mut queue, 100, 0).await;
    }
    let outcome = backlog.run(&[WORKER]).await;
    assert!(outcome.elapsed < Duration::from_secs(35), "{:?}", outcome.elapsed);
}

#[tokio::test(start_paused = true)]
async fn batches_grow_if_their_size_costs_no_time() {
    let backlog = backlog_in_blocks(2_000).await;
    let start = Instant::now();
    let elapsed = work_in_batches(&backlog, |_| 100).await - start;
    assert!(elapsed < Duration::from_millis(30 * 100), "{elapsed:?}");
    assert_done_once(&backlog);
}

#[tokio::test(start_paused = true)]
async fn workers_share_slow_jobs_in_batches() {
    let backlog = backlog_in_blocks(200).await;
    let start = Instant::now();
    let work = || work_in_batches(&backlog, |count| count * 1_000);
    let ends = <[Instant; 4]>::from(tokio::join!(work(), work(), work(), work()));
    let elapsed = ends.map(|end| (end - start).as_secs());
    assert!(elapsed.iter().all(|seconds| *seconds < 60), "{elapsed:?}");
    assert_done_once(&backlog);
}

#[tokio::test(start_paused = true)]
async fn batches_join_jobs_that_were_published_singly() {
    // A program that pauses first gets spare messages.
    for pause_ms in [0, 1_000] {
        let backlog = backlog(0).await;
        let client = backlog.connect().await;
        for number in (1..=300).map(|seq| seq.to_string()) {
            client.publish_to("jobs", number.clone()).header("Number", &number).await.unwrap();
        }
        let mut queue =
            client.subscribe_to("jobs").ack_policy(AckPolicy::Auto).join_batches().await.unwrap();
        pass(Duration::from_millis(pause_ms)).await;
        let mut lens = Vec::new();
        while lens.iter().sum::<usize>() < 300 {
            let Some(SubscriptionBatch::Messages(batch)) = queue.next_batch().await else {
                panic!("no jobs")
            };
            for job in batch.iter().map(|job| job.to_delivery()) {
                assert_eq!(job.payload, job.seq.to_string());
                assert_eq!(job.headers().get("Number"), Some(&*job.seq.to_string()));
            }
            lens.push(batch.iter().count());
            pass(Duration::from_millis(50)).await;
        }
        assert!(lens[0] == 1 && lens.len() < 20, "{lens:?}");
        queue.unsubscribe().await;
        assert_done_once(&backlog);
    }
}

#[tokio::test(start_paused = true)]
async fn batches_grow_while_workers_share_a_flow_of_single_jobs() {
    let backlog = backlog(0).await;
    let mut workers = Vec::new();
    for _ in 0..4 {
        let client = backlog.connect().await;
        let mut queue =
            client.subscribe_to("jobs").ack_policy(AckPolicy::Auto).join_batches().await.unwrap();
        workers.push(tokio::spawn(async move {
            while let Some(SubscriptionBatch::Messages(batch)) = queue.next_batch().await {
                for job in &batch {
                    assert_eq!(job.payload(), job.seq().to_string().as_bytes());
                }
                pass(Duration::from_millis(50)).await;
            }
        }));
    }
    let producer = backlog.connect().await;
    for seq in 1..=2_000 {
        producer.publish_to("jobs", seq.to_string()).await.unwrap();
        pass(Duration::from_millis(1)).await;
    }
    pass(Duration::from_millis(500)).await;
    assert!(workers.iter().all(|worker| !worker.is_finished()));
    assert_eq!(backlog.stats().confirmed, 2_000);
    assert_done_once(&backlog);
}

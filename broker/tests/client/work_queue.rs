//! With default settings, workers share the backlog of a queue, and no job is lost or repeated.
//!
//! `SEED=7` repeats one seed, and `SEED_FACTOR=5` runs five times as many.

use std::time::Duration;

use rand::{RngExt, SeedableRng, rngs::StdRng};
use rumormill_broker::{AckPolicy, SubscriptionEvent};
use rumormill_testkit::quick_or_full;

use super::{
    scripted_broker::message,
    workers::{Backlog, Job, Outcome, Version, WORKER, Worker, jobs, pass, seeds},
};

async fn run(jobs: Vec<Job>, version: Version, workers: &[Worker]) -> Outcome {
    Backlog::new(jobs, version, Duration::ZERO).await.run(workers).await
}

#[track_caller]
fn assert_each_once(outcome: &Outcome) {
    assert!(outcome.runs.iter().all(|runs| *runs == 1), "{:?}", outcome.runs);
    assert_eq!(outcome.given_up, 0);
}

#[tokio::test(start_paused = true)]
async fn a_worker_that_restarts_does_each_job_once() {
    for version in VERSIONS {
        for (ms, batch) in [(0, 1), (10, 1), (10, 20)] {
            let worker = Worker { closes_after: 20, batch, ..WORKER };
            assert_each_once(&run(jobs(200, ms), version, &[worker]).await);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_job_that_crashes_workers_is_given_up() {
    for version in VERSIONS {
        for (ms, concurrency) in [(0, 1), (10, 1), (1_000, 8)] {
            let mut jobs = jobs(200, ms);
            jobs[100].is_poisoned = true;
            let Outcome { runs, given_up, .. } =
                run(jobs, version, &[Worker { concurrency, ..WORKER }]).await;
            let is_exact = version == Version::Current && ms > 0;
            let expected = if is_exact { 5..=5 } else { 5..=8 };
            assert!(expected.contains(&runs[100]), "{version:?}, {ms} ms: {runs:?}");
            assert!(given_up == 1 && !runs.contains(&0), "{version:?}, {ms} ms: {runs:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn jobs_do_not_time_out_while_they_wait_for_a_healthy_worker() {
    for version in VERSIONS {
        assert_each_once(&run(jobs(200, 1_000), version, &[WORKER; 4]).await);
    }
}

#[tokio::test(start_paused = true)]
async fn workers_share_a_backlog() {
    for (quick, ms, latency_ms) in [(0, 10, 0), (0, 100, 0), (0, 100, 25), (500, 1_000, 0)] {
        let jobs = [jobs(quick, 0), jobs(200, ms)].concat();
        let backlog = Backlog::new(jobs, Version::Current, Duration::from_millis(latency_ms)).await;
        let outcome = backlog.run(&[WORKER; 4]).await;
        assert_each_once(&outcome);
        let shortest = Duration::from_millis(200 * ms / 4);
        assert!(outcome.elapsed < shortest.mul_f64(1.2), "{ms} ms: {:?}", outcome.elapsed);
    }
}

#[tokio::test(start_paused = true)]
async fn quick_jobs_in_batches_take_few_round_trips() {
    let latency = Duration::from_millis(50);
    let backlog = Backlog::new(jobs(5_000, 0), Version::Current, latency).await;
    let outcome = backlog.run(&[Worker { batch: 100, ..WORKER }]).await;
    assert_each_once(&outcome);
    assert!(outcome.elapsed < 12 * 2 * latency, "{:?}", outcome.elapsed);
}

#[tokio::test(start_paused = true)]
async fn a_job_that_hangs_goes_to_another_worker() {
    for version in VERSIONS {
        let backlog = Backlog::new(jobs(10, 0), version, Duration::ZERO).await;
        let (_client, mut hanging) = backlog.subscribe().await;
        message(&mut hanging).await;
        let outcome = backlog.run(&[WORKER]).await;
        assert_each_once(&outcome);
        assert_eq!(outcome.elapsed.as_secs(), 30);
    }
}

#[tokio::test(start_paused = true)]
async fn a_worker_that_hangs_costs_no_job_that_it_has_not_taken() {
    for version in VERSIONS {
        let backlog = Backlog::new(jobs(10, 0), version, Duration::ZERO).await;
        let (_client, mut hanging) = backlog.subscribe().await;
        message(&mut hanging).await;
        pass(Duration::from_secs(1_000)).await;
        assert_eq!(backlog.run(&[WORKER]).await.runs[1..], [1; 9]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_late_ack_counts_if_no_other_worker_has_the_job() {
    assert_each_once(&run(jobs(3, 40_000), Version::Current, &[WORKER]).await);
}

#[tokio::test(start_paused = true)]
async fn the_first_ack_ends_a_job_that_other_workers_have_by_then() {
    for version in VERSIONS {
        for (seconds, runs) in [(31, 2), (61, 2), (100, 3)] {
            let outcome = run(jobs(1, seconds * 1_000), version, &[WORKER; 4]).await;
            assert_eq!((outcome.runs[0], outcome.given_up), (runs, 0), "{version:?}, {seconds} s");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_job_stays_with_a_worker_that_reports_progress() {
    let workers = [Worker { reports_progress: true, ..WORKER }; 2];
    assert_each_once(&run(jobs(1, 600_000), Version::Current, &workers).await);
}

#[tokio::test(start_paused = true)]
async fn a_rolling_restart_keeps_no_job_waiting() {
    let job = Job { urgent_after: Some(Duration::from_millis(100)), ..jobs(1, 5_000)[0] };
    let workers = [6, 8, 10, 12].map(|seconds| Worker {
        concurrency: 25,
        restarts_after: Some(Duration::from_secs(seconds)),
        ..WORKER
    });
    for version in VERSIONS {
        let outcome = run(vec![job; 200], version, &workers).await;
        let wait = outcome.timeline.longest_needless_wait();
        assert!(outcome.given_up == 0 && wait < Duration::from_secs(1), "{version:?}: {wait:?}");
        assert!(outcome.elapsed < Duration::from_secs(27), "{version:?}: {:?}", outcome.elapsed);
    }
}

#[tokio::test(start_paused = true)]
async fn jobs_that_no_program_has_taken_are_neither_counted_nor_isolated() {
    let backlog = Backlog::new(jobs(50, 1_000), Version::Current, Duration::ZERO).await;
    for _crash in 0..10 {
        let _worker = backlog.subscribe().await;
        pass(Duration::from_secs(1)).await;
    }
    assert_eq!((backlog.stats().delivered.messages, backlog.stats().redelivered), (0, 0));
    let outcome = backlog.run(&[Worker { concurrency: 50, ..WORKER }]).await;
    assert_each_once(&outcome);
    assert_eq!(outcome.elapsed.as_secs(), 1);
}

#[tokio::test(start_paused = true)]
async fn delivered_counts_the_jobs_that_programs_took() {
    for version in VERSIONS {
        let backlog = Backlog::new(jobs(20, 0), version, Duration::ZERO).await;
        for taken in 1..=20 {
            let (_client, mut queue) = backlog.subscribe().await;
            pass(Duration::from_secs(1)).await;
            let job = message(&mut queue).await;
            queue.ack(&job);
            queue.unsubscribe().await;
            assert_eq!(backlog.stats().delivered.messages, taken, "{version:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_late_ack_repeats_no_other_job() {
    for version in VERSIONS {
        let jobs = [jobs(1, 40_000), jobs(300, 1_000)].concat();
        let outcome = run(jobs, version, &[Worker { concurrency: 2, ..WORKER }]).await;
        assert_eq!(outcome.runs[1..], [1; 300], "{version:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn workers_that_leave_one_after_the_other_lose_no_job() {
    for version in VERSIONS {
        let backlog = Backlog::new(jobs(10, 0), version, Duration::ZERO).await;
        let mut workers = Vec::new();
        for _ in 0..9 {
            let client = backlog.connect().await;
            let queue = client.subscribe_to("jobs").ack_policy(AckPolicy::Manual).window(1);
            let mut queue = queue.await.unwrap();
            let job = message(&mut queue).await;
            workers.push((client, queue, job));
        }
        // Without pulls, each of them is sent the last job after its ack.
        for (client, mut queue, job) in workers {
            queue.ack(&job);
            let _ = client.close(Duration::from_secs(5)).await;
            pass(Duration::from_millis(100)).await;
        }
        assert_eq!(backlog.run(&[WORKER]).await.runs[9], 1, "{version:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_single_worker_gets_jobs_in_order_even_if_it_returns_some() {
    let backlog = Backlog::new(jobs(1_000, 0), Version::Current, Duration::from_millis(1)).await;
    let (_client, mut queue) = backlog.subscribe().await;
    for seq in 1..=1_000 {
        let job = message(&mut queue).await;
        assert_eq!((job.seq, job.redelivered), (seq, 0));
        queue.ack(&job);
        if seq % 100 == 0 {
            pass(Duration::from_secs(1)).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_worker_that_polls_gets_all_jobs() {
    let backlog = Backlog::new(jobs(100, 0), Version::Current, Duration::ZERO).await;
    let (_client, mut queue) = backlog.subscribe().await;
    for _ in 0..7 {
        while let Some(SubscriptionEvent::Message(job)) = queue.try_next() {
            queue.ack(&job);
        }
        pass(Duration::from_secs(5)).await;
    }
    assert_eq!((backlog.stats().confirmed, backlog.stats().redelivered), (100, 0));
}

#[tokio::test(start_paused = true)]
async fn random_workers_lose_no_job() {
    for seed in seeds(quick_or_full(5, SEEDS)) {
        eprintln!("SEED={seed}");
        run_seed(&mut StdRng::seed_from_u64(seed)).await;
    }
}

async fn run_seed(rng: &mut StdRng) {
    let version = if rng.random_bool(0.7) { Version::Current } else { Version::WithoutPulls };
    let has_crashes = rng.random_bool(0.4);
    let has_restarts = !has_crashes && rng.random();
    let mut jobs = random_jobs(rng, version);
    let expected = Vec::from_iter(jobs.iter().map(|job| job.nacks + 1));
    let poisoned = rng.random_bool(0.4).then(|| rng.random_range(0..jobs.len()));
    if let Some(index) = poisoned {
        jobs[index].is_poisoned = true;
    }
    let count = rng.random_range(1..5);
    let step = Duration::from_millis(rng.random_range(500..8_000));
    let worker = |number| Worker {
        concurrency: [1, 1, 3, 16, 100][rng.random_range(0..5)],
        restarts_after: has_restarts.then(|| step * number),
        reports_progress: true,
        closes_after: if rng.random() { rng.random_range(1..30) } else { usize::MAX },
        crashes_after: has_crashes.then(|| Duration::from_millis(rng.random_range(0..30_000))),
        ..WORKER
    };
    let workers: Vec<_> = (1..=count).map(worker).collect();
    let latency = Duration::from_millis([0, 1, 75][rng.random_range(0..3)]);
    let outcome = Backlog::new(jobs, version, latency).await.run(&workers).await;
    let Outcome { runs, given_up, .. } = &outcome;
    // No worker acks the poisoned job, so all others were acked.
    assert_eq!(*given_up, u64::from(poisoned.is_some()), "{version:?}: {runs:?}");
    assert!(!runs.contains(&0), "{version:?}: {runs:?}");
    match poisoned {
        // Without pulls, the broker can only guess how often a job was taken.
        Some(index) if version == Version::Current => {
            assert!((5..=8).contains(&runs[index]), "{runs:?}")
        }
        None if !has_crashes && !has_restarts => assert_eq!(*runs, expected, "{version:?}"),
        _ => (),
    }
    // A worker that has a job for its last attempt gets no others.
    if version == Version::Current && runs.iter().all(|runs| *runs < 5) {
        let wait = outcome.timeline.longest_needless_wait();
        // A worker that slows down returns its jobs after 27 round trips.
        assert!(wait < Duration::from_millis(300) + latency * 64, "{wait:?}, {latency:?}");
    }
}

fn random_jobs(rng: &mut StdRng, version: Version) -> Vec<Job> {
    let max_nacks = rng.random_range(0..3);
    // Without pulls, a worker cannot say that it still works, or that another queue keeps it busy.
    let is_current = version == Version::Current;
    let has_two_queues = is_current && rng.random();
    let long_ms = if is_current { 90_000 } else { 20_000 };
    let mut jobs = Vec::new();
    for _phase in 0..4 {
        let max_ms = [0, 5, 500, 20_000, long_ms][rng.random_range(0..5)];
        let is_urgent = has_two_queues && rng.random();
        for _ in 0..rng.random_range(1..40) {
            jobs.push(Job {
                time: Duration::from_millis(rng.random_range(0..=max_ms)),
                nacks: if rng.random_bool(0.3) { max_nacks } else { 0 },
                urgent_after: is_urgent.then(|| Duration::from_millis(rng.random_range(0..8_000))),
                is_poisoned: false,
            });
        }
    }
    jobs
}

const VERSIONS: [Version; 2] = [Version::Current, Version::WithoutPulls];
const SEEDS: u64 = 30;

//! A queue loses no good job, whether a failure is the fault of a job, of a worker or of all. Even with
//! `max_deliveries`, it gives up only bad jobs as long as there is one fault at a time.
//!
//! `SEED=7` repeats one seed, and `SEED_FACTOR=5` runs five times as many.

use std::time::Duration;

use rand::{RngExt, SeedableRng, rngs::StdRng};
use rumormill_broker::{Backoff, TopicConfig};
use rumormill_testkit::{quick_or_full, rows};

use super::{
    scenario::{
        Fault, HANG_TIME, HEALTHY, History, RUN_TIMEOUT, Reads, SECOND, Scenario, Symptom, Worker,
    },
    workers::{Version, seeds},
};

#[tokio::test(start_paused = true)]
async fn random_failures_lose_no_job() {
    for seed in seeds(quick_or_full(10, 100)) {
        let scenario = random_scenario(&mut StdRng::seed_from_u64(seed));
        eprintln!("SEED={seed}");
        check(&Scenario { queue: TopicConfig::queue(), ..scenario }).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_bad_row_does_not_end_the_rest_of_its_batch() {
    for reads in [Reads::Batches, Reads::JoinedBatches] {
        for has_blocks in [false, true] {
            let workers = vec![Worker { reads, starts_at: SECOND, ..HEALTHY }];
            let mut scenario = Scenario::new(quick_or_full(2_000, 10_000), Duration::ZERO, workers);
            scenario.has_blocks = has_blocks;
            for job in scenario.jobs.iter_mut().skip(500).step_by(1_000) {
                job.symptom = Some(Symptom::Nack);
            }
            scenario.commit_time = SECOND / 20;
            scenario.fails_after = SECOND / 20;
            let end = end(&check(&scenario).await);
            let one_by_one = scenario.commit_time * scenario.jobs.len() as u32;
            assert!(!has_blocks || end < one_by_one / 3, "{reads:?}: {end:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn slow_jobs_after_quick_ones_run_once_in_batches() {
    let worker = Worker { reads: Reads::Batches, starts_at: SECOND, ..HEALTHY };
    let mut scenario = Scenario::new(2_000, Duration::ZERO, vec![worker; 2]);
    scenario.jobs[1_700..].iter_mut().for_each(|job| job.time = SECOND);
    check(&scenario).await;
}

#[tokio::test(start_paused = true)]
async fn new_jobs_do_not_wait_after_a_worker_has_crashed_through_an_outage() {
    for symptom in rows([Symptom::Crash], [Symptom::Close]) {
        let scenario = Scenario {
            interval: SECOND / 20,
            outage: Some(Fault { time: 5 * SECOND..65 * SECOND, symptom }),
            fails_after: SECOND,
            ..Scenario::new(4_200, SECOND, vec![Worker { slots: 50, ..HEALTHY }])
        };
        let history = check(&scenario).await;
        for job in history.jobs.iter().filter(|job| job.accepted_at > 185 * SECOND) {
            assert_eq!(job.runs[0].0, job.accepted_at, "{symptom:?}");
        }
        assert!(end(&history) < 212 * SECOND, "{symptom:?}: {:?}", end(&history));
    }
}

#[tokio::test(start_paused = true)]
async fn jobs_in_their_backoff_keep_no_publisher_waiting() {
    let mut scenario = Scenario::new(quick_or_full(400, 2_400), SECOND / 200, vec![HEALTHY]);
    scenario.job_len = 100_000;
    scenario.interval = SECOND / 20;
    scenario.jobs[..200].iter_mut().for_each(|job| job.symptom = Some(Symptom::Nack));
    for (index, job) in (0..).zip(check(&scenario).await.jobs) {
        assert!(job.accepted_at < scenario.interval * index + SECOND, "{index}: {job:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn concurrent_publishers_wait_at_a_full_queue() {
    let workers = vec![Worker { starts_at: 20 * SECOND, ..HEALTHY }];
    check(&Scenario { job_len: 100_000, ..Scenario::new(500, SECOND / 100, workers) }).await;
}

#[tokio::test(start_paused = true)]
async fn a_broken_worker_costs_neither_jobs_nor_time() {
    let count = quick_or_full(600, 2_000);
    for symptom in SYMPTOMS.into_iter().take(quick_or_full(2, SYMPTOMS.len())) {
        let workers = vec![HEALTHY, HEALTHY, HEALTHY, broken(symptom, RUN_TIMEOUT)];
        let end = end(&check(&Scenario::new(count, SECOND, workers)).await);
        assert!(end < SECOND * count as u32 / 3 + HANG_TIME, "{symptom:?}: {end:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_broken_worker_beside_one_with_slow_jobs_gives_up_none() {
    for symptom in [Symptom::Nack, Symptom::Crash] {
        check(&Scenario::new(60, 25 * SECOND, vec![HEALTHY, broken(symptom, RUN_TIMEOUT)])).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_job_is_not_given_up_for_the_crash_of_another_one() {
    let mut scenario = Scenario::new(2, 10 * SECOND, vec![Worker { slots: 2, ..HEALTHY }]);
    // The first job fails four times in the outage, and is running when the second one comes.
    scenario.queue.backoff = Backoff::new([0, 0, 0, 20].map(Duration::from_secs));
    scenario.outage = Some(Fault { time: Duration::ZERO..SECOND, symptom: Symptom::Nack });
    scenario.interval = 30 * SECOND - SECOND / 100;
    scenario.jobs[0].time = 15 * SECOND;
    scenario.jobs[1].symptom = Some(Symptom::Crash);
    assert!(check(&scenario).await.jobs[0].runs.len() > 5);
}

#[tokio::test(start_paused = true)]
async fn a_worker_that_recovers_gets_its_share_of_the_jobs_that_it_has_failed() {
    let workers = vec![HEALTHY, broken(Symptom::Nack, 30 * SECOND)];
    let end = end(&check(&Scenario::new(400, SECOND, workers)).await);
    assert!(end < 225 * SECOND, "{end:?}");
}

#[tokio::test(start_paused = true)]
async fn all_workers_share_the_last_deliveries_after_an_outage() {
    let outage = Some(Fault { time: Duration::ZERO..60 * SECOND, symptom: Symptom::Nack });
    let scenario = Scenario { outage, ..Scenario::new(40, 20 * SECOND, vec![HEALTHY; 4]) };
    let end = end(&check(&scenario).await);
    assert!(end < 290 * SECOND, "{end:?}");
}

#[tokio::test(start_paused = true)]
async fn a_bad_job_idles_no_worker_after_an_outage() {
    let outage = Some(Fault { time: Duration::ZERO..40 * SECOND, symptom: Symptom::Nack });
    let mut scenario = Scenario { outage, ..Scenario::new(1_600, SECOND / 2, vec![HEALTHY; 8]) };
    scenario.fails_after = SECOND / 1_000;
    scenario.jobs.iter_mut().step_by(20).for_each(|job| job.symptom = Some(Symptom::Nack));
    // The last deliveries begin after about 75 s, and are 95 s of work for each worker.
    let end = end(&check(&scenario).await);
    assert!(end < 180 * SECOND, "{end:?}");
}

#[tokio::test(start_paused = true)]
async fn a_failed_commit_delays_rows_only_briefly() {
    let worker = Worker { reads: Reads::JoinedBatches, ..HEALTHY };
    let scenario = Scenario {
        interval: SECOND / 1_000,
        commit_time: SECOND / 10,
        fails_after: SECOND / 10,
        outage: Some(Fault { time: 2 * SECOND..SECOND * 21 / 10, symptom: Symptom::Nack }),
        ..Scenario::new(3_000, Duration::ZERO, vec![worker])
    };
    let rows = check(&scenario).await.jobs;
    assert!(rows.iter().any(|row| row.failures > 0));
    for row in rows {
        assert!(row.done_at.unwrap() < row.accepted_at + SECOND * 6 / 5, "{row:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn healthy_workers_run_a_bad_job_five_times() {
    for (count, step) in [(1, 1), (50, 1), (1_000, 10)] {
        let mut scenario = Scenario::new(count, SECOND, vec![HEALTHY; 4]);
        scenario.jobs.iter_mut().step_by(step).for_each(|job| job.symptom = Some(Symptom::Nack));
        let history = check(&scenario).await;
        let runs = Vec::from_iter(history.jobs.iter().step_by(step).map(|job| job.runs.len()));
        // After eight bad jobs in a row, a worker looks broken.
        assert!(runs.iter().all(|runs| *runs == 5 || (*runs > 5 && count > 1)), "{runs:?}");
        assert!(runs.iter().sum::<usize>() <= runs.len() * 11 / 2, "{runs:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_backlog_outlasts_a_broken_worker_with_bad_jobs_and_an_outage() {
    for symptom in SYMPTOMS.into_iter().take(quick_or_full(2, SYMPTOMS.len())) {
        let workers = vec![HEALTHY, broken(Symptom::Nack, RUN_TIMEOUT)];
        let outage = Some(Fault { time: 100 * SECOND..160 * SECOND, symptom });
        let mut scenario = Scenario { outage, ..Scenario::new(300, SECOND, workers) };
        scenario.jobs[50].symptom = Some(symptom);
        scenario.queue = TopicConfig::queue();
        check(&scenario).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_only_worker_that_has_acked_does_not_end_the_backlog_when_it_breaks() {
    let until = |end| Some(Fault { time: SECOND..end, symptom: Symptom::Nack });
    let workers = vec![
        Worker { fault: until(RUN_TIMEOUT), ..HEALTHY },
        Worker { starts_at: 5 * SECOND, ..HEALTHY },
    ];
    let scenario = Scenario { outage: until(60 * SECOND), ..Scenario::new(200, SECOND, workers) };
    check(&Scenario { queue: TopicConfig::queue(), ..scenario }).await;
}

#[tokio::test(start_paused = true)]
async fn rows_that_were_published_together_form_batches_after_a_short_outage() {
    let scenario = Scenario {
        has_blocks: true,
        commit_time: SECOND / 20,
        outage: Some(Fault { time: Duration::ZERO..2 * SECOND, symptom: Symptom::Nack }),
        ..Scenario::new(2_000, Duration::ZERO, vec![Worker { reads: Reads::Batches, ..HEALTHY }])
    };
    let end = end(&check(&scenario).await);
    assert!(end < scenario.commit_time * 2_000 / 4, "{end:?}");
}

#[tokio::test(start_paused = true)]
async fn rows_that_have_failed_with_a_bad_one_outlast_an_outage() {
    let mut scenario = Scenario {
        queue: TopicConfig::queue(),
        has_blocks: true,
        outage: Some(Fault { time: 16 * SECOND..76 * SECOND, symptom: Symptom::Nack }),
        ..Scenario::new(1_000, Duration::ZERO, vec![Worker { reads: Reads::Batches, ..HEALTHY }])
    };
    scenario.jobs.iter_mut().step_by(100).for_each(|job| job.symptom = Some(Symptom::Nack));
    check(&scenario).await;
}

/// Runs a scenario in which no good job may be given up.
async fn check(scenario: &Scenario) -> History {
    let history = scenario.run().await;
    check_history(scenario, &history);
    history
}

fn check_history(scenario: &Scenario, history: &History) {
    let keeps_all = scenario.queue.max_deliveries == 0;
    // Without pulls, the broker can only guess which jobs a worker has taken or waits for.
    let has_pulls = scenario.version == Version::Current;
    for (job, record) in scenario.jobs.iter().zip(&history.jobs) {
        let runs = record.runs.len();
        assert!(
            job.symptom.is_some() || record.done_at.is_some(),
            "a good job is lost: {record:?}"
        );
        assert!(!has_pulls || runs <= record.failures + 1, "repeated: {record:?}");
        assert!(keeps_all || runs <= MAX_RUNS, "too many runs: {record:?}");
    }
    let bad = scenario.jobs.iter().filter(|job| job.symptom.is_some()).count();
    assert_eq!(history.given_up, if keeps_all { 0 } else { bad as u64 });
    if has_pulls {
        check_idle_time(scenario, history);
    }
}

/// Checks that healthy workers are seldom kept idle while new jobs wait.
fn check_idle_time(scenario: &Scenario, history: &History) {
    let waits = Vec::from_iter(history.jobs.iter().map(|job| job.accepted_at..job.runs[0].0));
    let is_needless =
        |since, until| waits.iter().any(|wait| wait.start <= since && wait.end >= until);
    // A shorter pause is the round trip in which the worker asks for a job.
    let pauses = history.idle.iter().filter(|idle| idle.end - idle.start > scenario.latency * 4);
    let needless = pauses.filter(|idle| is_needless(idle.start, idle.end));
    let healthy = scenario.workers.iter().filter(|worker| worker.fault.is_none()).count();
    let idle = needless.map(|idle| idle.end - idle.start).sum::<Duration>() / healthy as u32;
    let span = waits.iter().map(|wait| wait.end).max().unwrap_or_default();
    assert!(idle < span / 4 + HANG_TIME, "idle for {idle:?} of {span:?}");
}

/// Returns when the last good job was done.
fn end(history: &History) -> Duration {
    history.jobs.iter().filter_map(|job| job.done_at).max().unwrap_or_default()
}

fn broken(symptom: Symptom, until: Duration) -> Worker {
    Worker { fault: Some(Fault { time: Duration::ZERO..until, symptom }), ..HEALTHY }
}

fn random_scenario(rng: &mut StdRng) -> Scenario {
    let mut scenario = random_load(rng);
    let worker = scenario.workers[0].clone();
    if rng.random() {
        let symptom = Some(pick(rng, SYMPTOMS));
        let count = pick(rng, [1, 3, 20]);
        // Without pulls, a worker that only lets jobs time out looks as if it hung at the first.
        let seems_to_hang =
            scenario.version == Version::WithoutPulls && symptom == Some(Symptom::Timeout);
        for _ in 0..if seems_to_hang { 1 } else { count } {
            let index = rng.random_range(0..scenario.jobs.len());
            scenario.jobs[index].symptom = symptom;
        }
    }
    if rng.random() {
        let starts_at = pick(rng, [0, 1]) * rng.random_range(0..60) * SECOND;
        scenario.workers.iter_mut().for_each(|worker| worker.starts_at = starts_at);
        for _ in 0..rng.random_range(1..3) {
            let time = pick(rng, [0, 0, 10]) * SECOND..RUN_TIMEOUT;
            let fault = Some(Fault { time, symptom: pick(rng, SYMPTOMS) });
            scenario.workers.push(Worker { fault, ..worker.clone() });
        }
    }
    if rng.random() {
        let start = rng.random_range(0..20) * SECOND;
        let time = start..start + pick(rng, [3, 20, 60, 600]) * SECOND;
        scenario.outage = Some(Fault { time, symptom: pick(rng, SYMPTOMS) });
    }
    scenario
}

/// Returns good jobs and healthy workers.
fn random_load(rng: &mut StdRng) -> Scenario {
    let reads = pick(rng, [Reads::Singly, Reads::Singly, Reads::Batches, Reads::JoinedBatches]);
    let slots = if reads == Reads::Singly { pick(rng, [1, 4, 50]) } else { 1 };
    let workers = vec![Worker { slots, reads, ..HEALTHY }; rng.random_range(1..4)];
    let mut scenario = Scenario {
        // 168 of the long ones fill the queue.
        job_len: pick(rng, [8, 8, 1_000, 100_000]),
        interval: Duration::from_millis(pick(rng, [0, 0, 50, 500])),
        has_blocks: rng.random_bool(0.3),
        receipt_timeout: RUN_TIMEOUT,
        fails_after: pick(rng, [SECOND / 100, RUN_TIMEOUT]),
        version: if rng.random_bool(0.85) { Version::Current } else { Version::WithoutPulls },
        latency: Duration::from_millis(pick(rng, [0, 1, 25])),
        ..Scenario::new(pick(rng, [5, 60, 400]), Duration::ZERO, workers)
    };
    // A batch has to end within the ack timeout.
    let has_long_batches =
        reads == Reads::JoinedBatches || (reads == Reads::Batches && scenario.has_blocks);
    for phase in scenario.jobs.chunks_mut(200) {
        let max_ms =
            pick(rng, if has_long_batches { [0, 5, 50, 50] } else { [0, 50, 2_000, 20_000] });
        for job in phase {
            job.time = Duration::from_millis(rng.random_range(0..=max_ms));
        }
    }
    scenario
}

fn pick<T: Copy, const N: usize>(rng: &mut StdRng, from: [T; N]) -> T {
    from[rng.random_range(0..N)]
}

const SYMPTOMS: [Symptom; 4] = [Symptom::Nack, Symptom::Crash, Symptom::Close, Symptom::Timeout];
/// The bound of the guide: `max_deliveries` and three more.
const MAX_RUNS: usize = 8;

//! Runs a queue with bad jobs, broken workers and an outage, and records what happens to each job.

use std::{ops::Range, sync::Arc, time::Duration};

use rumormill_broker::{
    AckPolicy, ClientConfig, Delivery, Subscription, SubscriptionBatch, SubscriptionEvent,
    TopicConfig,
};
use rumormill_primitives::sync::Mutex;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep_until},
};

use super::workers::{Backlog, Version, limited_queue, pass};

/// The jobs, workers and faults of a run. Times count from its start.
#[derive(Clone, Debug)]
pub(crate) struct Scenario {
    pub(crate) queue: TopicConfig,
    pub(crate) jobs: Vec<Job>,
    pub(crate) job_len: usize,
    /// The time between two jobs. The producer does not wait for receipts in between.
    pub(crate) interval: Duration,
    /// Whether the jobs come from a `Publisher`, which sends them in blocks.
    pub(crate) has_blocks: bool,
    pub(crate) receipt_timeout: Duration,
    pub(crate) workers: Vec<Worker>,
    /// What a batch takes beside the times of its jobs.
    pub(crate) commit_time: Duration,
    pub(crate) outage: Option<Fault>,
    /// A job that is going to fail does so after this time at the latest.
    pub(crate) fails_after: Duration,
    pub(crate) version: Version,
    pub(crate) latency: Duration,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Job {
    pub(crate) time: Duration,
    /// How a bad job fails, together with the rest of its batch.
    pub(crate) symptom: Option<Symptom>,
}

/// A worker. It starts again a second after it has ended.
#[derive(Clone, Debug)]
pub(crate) struct Worker {
    pub(crate) slots: usize,
    pub(crate) reads: Reads,
    pub(crate) starts_at: Duration,
    pub(crate) fault: Option<Fault>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reads {
    Singly,
    Batches,
    JoinedBatches,
}

/// All jobs fail that begin in this time.
#[derive(Clone, Debug)]
pub(crate) struct Fault {
    pub(crate) time: Range<Duration>,
    pub(crate) symptom: Symptom,
}

/// How a failure shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Symptom {
    Close,
    Crash,
    Nack,
    Timeout,
}

/// What has happened to a job.
#[derive(Clone, Debug, Default)]
pub(crate) struct Record {
    pub(crate) accepted_at: Duration,
    /// When a worker has taken it, and which.
    pub(crate) runs: Vec<(Duration, usize)>,
    /// The runs that have failed, or whose ack may have been lost in a crash.
    pub(crate) failures: usize,
    pub(crate) done_at: Option<Duration>,
}

/// What has happened at the end of a run.
#[derive(Debug, Default)]
pub(crate) struct History {
    pub(crate) jobs: Vec<Record>,
    /// When healthy workers have waited for a job.
    pub(crate) idle: Vec<Range<Duration>>,
    pub(crate) given_up: u64,
}

struct Run {
    scenario: Scenario,
    backlog: Backlog,
    start: Instant,
    history: Mutex<History>,
}

/// A batch in a slot of a worker.
struct Task {
    jobs: Vec<Delivery>,
    end: Instant,
    symptom: Option<Symptom>,
}

impl Scenario {
    /// Returns a backlog of good jobs.
    pub(crate) fn new(count: usize, time: Duration, workers: Vec<Worker>) -> Self {
        Self {
            queue: limited_queue(),
            jobs: vec![Job { time, symptom: None }; count],
            job_len: 8,
            interval: Duration::ZERO,
            has_blocks: false,
            receipt_timeout: ClientConfig::default().acknowledge,
            workers,
            commit_time: Duration::ZERO,
            outage: None,
            fails_after: Duration::from_millis(10),
            version: Version::Current,
            latency: Duration::ZERO,
        }
    }

    /// Runs until the queue has only bad jobs that are parked. Panics if that never happens, or if a publish fails.
    pub(crate) async fn run(&self) -> History {
        let jobs = vec![Record::default(); self.jobs.len()];
        let run = Arc::new(Run {
            scenario: self.clone(),
            backlog: Backlog::with(self.queue.clone(), Vec::new(), self.version, self.latency)
                .await,
            start: Instant::now(),
            history: Mutex::new(History { jobs, ..History::default() }),
        });
        let mut workers = JoinSet::new();
        for number in 0..self.workers.len() {
            let run = run.clone();
            workers.spawn(async move {
                pass(run.scenario.workers[number].starts_at).await;
                loop {
                    run.work(number).await;
                    pass(SECOND).await;
                }
            });
        }
        run.publish().await;
        let bad = self.jobs.iter().filter(|job| job.symptom.is_some()).count() as u64;
        let keeps_all = self.queue.max_deliveries == 0;
        let left = if keeps_all { bad } else { 0 };
        while let stats = run.backlog.stats()
            && (stats.queued.messages > left || stats.parked_jobs.messages < left)
        {
            assert!(run.start.elapsed() < RUN_TIMEOUT, "stuck: {stats:?}");
            assert!(workers.try_join_next().is_none(), "a worker has panicked");
            pass(SECOND).await;
        }
        workers.shutdown().await;
        let history = std::mem::take(&mut *run.history.lock());
        History { given_up: run.backlog.stats().given_up, ..history }
    }
}

impl Run {
    async fn publish(self: &Arc<Self>) {
        let Scenario { job_len, interval, has_blocks, receipt_timeout, .. } = self.scenario;
        let config = ClientConfig { acknowledge: receipt_timeout, ..ClientConfig::default() };
        let client = self.backlog.connect_with(config).await;
        let publisher = client.publisher("jobs".parse().expect("a name"));
        let mut receipts = JoinSet::new();
        for index in 0..self.scenario.jobs.len() {
            let mut payload = vec![0; job_len];
            payload[..size_of::<usize>()].copy_from_slice(&index.to_be_bytes());
            let run = self.clone();
            let client = client.clone();
            let publisher = publisher.clone();
            receipts.spawn(async move {
                if has_blocks {
                    let receipt = publisher.submit_when_room(&payload).await.expect("room");
                    receipt.await.expect("a receipt");
                } else {
                    client.publish_to("jobs", payload).await.expect("a receipt");
                }
                run.history.lock().jobs[index].accepted_at = run.start.elapsed();
            });
            // Until its first receipt, a publisher sends each message alone.
            if index == 0 {
                receipts.join_next().await.expect("a task").expect("no panic");
            }
            if !interval.is_zero() {
                pass(interval).await;
            }
        }
        receipts.join_all().await;
    }

    /// Runs a worker until it closes or crashes.
    async fn work(&self, number: usize) {
        let worker = &self.scenario.workers[number];
        let client = self.backlog.connect().await;
        let window = (2 * worker.slots * self.scenario.job_len).max(1 << 20) as u32;
        let mut options = client.subscribe_to("jobs").ack_policy(AckPolicy::Manual).window(window);
        if worker.reads == Reads::JoinedBatches {
            options = options.join_batches();
        }
        let mut queue = options.await.expect("a queue");
        let mut running: Vec<Task> = Vec::new();
        let mut acked = Vec::new();
        loop {
            let next = (0..running.len()).min_by_key(|slot| running[*slot].end);
            let end = next.map_or(self.start + 2 * RUN_TIMEOUT, |slot| running[slot].end);
            let has_room = running.len() < worker.slots;
            let since = self.start.elapsed();
            let jobs = tokio::select! {
                biased;
                () = sleep_until(end) => None,
                jobs = read(&mut queue, worker.reads), if has_room => Some(jobs),
            };
            if has_room && worker.fault.is_none() {
                self.history.lock().idle.push(since..self.start.elapsed());
            }
            if let Some(jobs) = jobs {
                running.push(self.begin(jobs, number));
                continue;
            }
            let task = running.remove(next.expect("a task has ended"));
            match task.symptom {
                None => {
                    task.jobs.iter().for_each(|job| queue.ack(job));
                    self.record(&task, |job| job.done_at = Some(self.start.elapsed()));
                    acked.push(task);
                }
                Some(Symptom::Close) => {
                    let _ = client.close(5 * SECOND).await;
                    break;
                }
                Some(Symptom::Crash) => {
                    running.extend(acked.into_iter().filter(|task| task.end.elapsed() < SECOND));
                    break;
                }
                Some(Symptom::Nack) => task.jobs.iter().for_each(|job| queue.nack(job)),
                Some(Symptom::Timeout) => (),
            }
        }
        for task in running.iter().filter(|task| task.symptom.is_none()) {
            self.record(task, |job| job.failures += 1);
        }
    }

    fn begin(&self, jobs: Vec<Delivery>, worker: usize) -> Task {
        let now = self.start.elapsed();
        let specs = jobs.iter().map(|job| self.scenario.jobs[index_of(job)]);
        let mut faults = self.scenario.workers[worker].fault.iter().chain(&self.scenario.outage);
        let symptom = faults.find(|fault| fault.time.contains(&now)).map(|fault| fault.symptom);
        let symptom = symptom.or_else(|| specs.clone().find_map(|job| job.symptom));
        let time = self.scenario.commit_time + specs.map(|job| job.time).sum::<Duration>();
        let time = match symptom {
            None => time,
            Some(Symptom::Timeout) => HANG_TIME,
            Some(_) => time.min(self.scenario.fails_after),
        };
        let task = Task { jobs, end: Instant::now() + time, symptom };
        self.record(&task, |job| {
            job.runs.push((now, worker));
            job.failures += usize::from(symptom.is_some());
        });
        task
    }

    fn record(&self, task: &Task, update: impl Fn(&mut Record)) {
        let mut history = self.history.lock();
        task.jobs.iter().for_each(|job| update(&mut history.jobs[index_of(job)]));
    }
}

async fn read(queue: &mut Subscription, reads: Reads) -> Vec<Delivery> {
    if reads == Reads::Singly {
        let Some(SubscriptionEvent::Message(job)) = queue.next().await else { panic!("no job") };
        return vec![job];
    }
    let Some(SubscriptionBatch::Messages(jobs)) = queue.next_batch().await else {
        panic!("no job")
    };
    jobs.iter().map(|job| job.to_delivery()).collect()
}

fn index_of(job: &Delivery) -> usize {
    usize::from_be_bytes(*job.payload.first_chunk().expect("an index"))
}

pub(crate) const HEALTHY: Worker =
    Worker { slots: 1, reads: Reads::Singly, starts_at: Duration::ZERO, fault: None };
pub(crate) const SECOND: Duration = Duration::from_secs(1);
pub(crate) const RUN_TIMEOUT: Duration = Duration::from_secs(6 * 3600);
/// A job that times out keeps its slot for so long.
pub(crate) const HANG_TIME: Duration = Duration::from_secs(35);

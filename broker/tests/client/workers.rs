//! A queue with a backlog, and workers that record what they take. Time is virtual.

use std::{env, future::pending, ops::Range, pin::pin, sync::Arc, time::Duration};

use rumormill_broker::{
    AckPolicy, Backoff, Broker, Client, ClientConfig, Config, Delivery, Subscription,
    SubscriptionEvent, TopicConfig, TopicStats,
    wire::{ClientFrame, Hello, NONCE},
};
use rumormill_primitives::sync::Mutex;
use rumormill_registry::Registry;
use rumormill_transport_api::{
    Addr, AnyListener, AnyReader, AnyWriter, Context, Listener, Reader, Target, Writer,
};
use rumormill_transport_mem::{FACTORY, Network};
use tokio::{
    task::JoinSet,
    time::{Instant, interval, sleep_until},
};

use super::timeline::Timeline;

/// Which protocol the workers speak.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Version {
    Current,
    /// That of clients before 0.6.
    WithoutPulls,
}

/// What a job does.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Job {
    pub(crate) time: Duration,
    /// Whether it crashes its worker after that time.
    pub(crate) is_poisoned: bool,
    /// So many of its first runs end with a nack.
    pub(crate) nacks: u32,
    /// With this, it goes to the queue `urgent`, so long after the last job of that queue.
    pub(crate) urgent_after: Option<Duration>,
}

/// How a worker behaves. It starts again whenever it has ended.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Worker {
    pub(crate) concurrency: usize,
    /// It acks when it has finished so many jobs.
    pub(crate) batch: usize,
    /// It closes cleanly after so many jobs.
    pub(crate) closes_after: usize,
    /// It crashes once, after this time.
    pub(crate) crashes_after: Option<Duration>,
    /// It closes once after this time, without finishing its jobs.
    pub(crate) restarts_after: Option<Duration>,
    pub(crate) reports_progress: bool,
}

/// A broker with the queues `jobs` and `urgent`. The payload of a job is its index.
pub(crate) struct Backlog {
    pub(crate) network: Network,
    broker: Broker,
    registry: Arc<Registry>,
    addr: Addr,
    jobs: Vec<Job>,
    /// How often a program has taken each job, without the tries of a poisoned one that is parked.
    runs: Mutex<Vec<u32>>,
    timeline: Mutex<Timeline>,
    _proxy: JoinSet<()>,
}

/// What has happened when the queue is empty.
pub(crate) struct Outcome {
    pub(crate) runs: Vec<u32>,
    pub(crate) given_up: u64,
    pub(crate) elapsed: Duration,
    pub(crate) timeline: Timeline,
}

pub(crate) const WORKER: Worker = Worker {
    concurrency: 1,
    batch: 1,
    closes_after: usize::MAX,
    crashes_after: None,
    restarts_after: None,
    reports_progress: false,
};

impl Backlog {
    /// Its queues give jobs up, so that a test sees each wrong guess as a loss.
    pub(crate) async fn new(jobs: Vec<Job>, version: Version, latency: Duration) -> Self {
        Self::with(limited_queue(), jobs, version, latency).await
    }

    pub(crate) async fn with(
        queue: TopicConfig,
        jobs: Vec<Job>,
        version: Version,
        latency: Duration,
    ) -> Self {
        let network = Network::new(1);
        let mut link = network.link("worker", "broker");
        link.latency = latency;
        network.set_default_link(link);
        let mut context = Context::default();
        context.extensions.insert(network.clone());
        let registry = Arc::new(Registry::of([FACTORY]).expect("one transport"));
        registry.configure("mem", context).expect("not built yet");
        let topics =
            ["jobs", "urgent"].map(|name| (name.parse().expect("a name"), queue.clone())).into();
        let config = Config { topics, ..Config::default() };
        let broker = Broker::start(registry.clone(), None, config).expect("valid");
        let mut addr: Addr = "mem://broker".parse().expect("an address");
        broker.listen(&addr).await.expect("free");
        let mut proxy = JoinSet::new();
        if version == Version::WithoutPulls {
            let to = std::mem::replace(&mut addr, "mem://proxy".parse().expect("an address"));
            let listener = registry.listen(&addr).await.expect("free");
            proxy.spawn(hide_features(listener, registry.clone(), Target::new(to)));
        }
        let runs = Mutex::new(vec![0; jobs.len()]);
        let backlog = Self {
            network,
            broker,
            registry,
            addr,
            jobs,
            runs,
            timeline: Mutex::default(),
            _proxy: proxy,
        };
        let producer = backlog.connect().await;
        let publisher = producer.publisher("jobs".parse().expect("a name"));
        for index in
            (0..backlog.jobs.len()).filter(|index| backlog.jobs[*index].urgent_after.is_none())
        {
            publisher.publish(index.to_be_bytes()).expect("room");
            backlog.timeline.lock().on_queued(index, Duration::ZERO);
        }
        assert_eq!(producer.close(CLOSE_TIMEOUT).await.unsent, 0);
        backlog
    }

    pub(crate) async fn connect(&self) -> Client {
        self.connect_with(ClientConfig::default()).await
    }

    pub(crate) async fn connect_with(&self, config: ClientConfig) -> Client {
        Client::connect(self.registry.clone(), [self.addr.clone()], config).await.expect("a broker")
    }

    pub(crate) async fn subscribe(&self) -> (Client, Subscription) {
        let client = self.connect().await;
        let queue = client.subscribe_to("jobs").ack_policy(AckPolicy::Manual).await;
        (client, queue.expect("a queue"))
    }

    pub(crate) fn stats(&self) -> TopicStats {
        self.broker.stats().topics["jobs"].clone()
    }

    fn has_parked_jobs(&self) -> bool {
        self.broker.stats().topics.values().any(|stats| stats.parked_jobs.messages > 0)
    }

    /// Runs workers until the queues are empty.
    pub(crate) async fn run(self, workers: &[Worker]) -> Outcome {
        let backlog = Arc::new(self);
        let start = Instant::now();
        let mut tasks = JoinSet::new();
        for mut worker in workers.iter().copied() {
            let backlog = backlog.clone();
            tasks.spawn(async move {
                loop {
                    backlog.work(worker).await;
                    worker.crashes_after = None;
                    worker.restarts_after = None;
                    pass(RESTART_TIME).await;
                }
            });
        }
        backlog.publish_urgent().await;
        let sum = |count: fn(&TopicStats) -> u64| {
            backlog.broker.stats().topics.values().map(count).sum::<u64>()
        };
        while sum(|stats| stats.queued.messages) > 0 {
            assert!(start.elapsed() < RUN_TIMEOUT, "stuck: {:?}", backlog.stats());
            assert!(tasks.try_join_next().is_none(), "a worker has panicked");
            pass(Duration::from_millis(10) + start.elapsed() / 50).await;
        }
        let runs = backlog.runs.lock().clone();
        let timeline = std::mem::take(&mut *backlog.timeline.lock());
        Outcome { runs, given_up: sum(|stats| stats.given_up), elapsed: start.elapsed(), timeline }
    }

    async fn publish_urgent(&self) {
        let producer = self.connect().await;
        for (index, job) in self.jobs.iter().enumerate() {
            let Some(pause) = job.urgent_after else { continue };
            pass(pause).await;
            self.timeline.lock().on_queued(index, Duration::ZERO);
            producer.publish_to("urgent", index.to_be_bytes().to_vec()).await.expect("room");
        }
    }

    /// Runs a worker until it closes or crashes. A client that is dropped sends nothing more.
    async fn work(&self, worker: Worker) {
        let (client, jobs) = self.subscribe().await;
        let mut queues = Queues { jobs, urgent: None };
        if self.jobs.iter().any(|job| job.urgent_after.is_some()) {
            let urgent = client.subscribe_to("urgent").ack_policy(AckPolicy::Manual).await;
            queues.urgent = Some(urgent.expect("a queue"));
        }
        let mut crash = pin!(pass(worker.crashes_after.unwrap_or(RUN_TIMEOUT)));
        let mut restart = pin!(pass(worker.restarts_after.unwrap_or(RUN_TIMEOUT)));
        let mut progress = interval(PROGRESS_INTERVAL);
        let mut running: Vec<(Instant, usize, Delivery)> = Vec::new();
        let mut finished = Vec::new();
        let mut left = worker.closes_after;
        while left > 0 || !running.is_empty() {
            let next_end = running.iter().map(|(end, ..)| *end).min();
            let has_room = left > 0 && running.len() < worker.concurrency;
            let since = Instant::now();
            tokio::select! {
                biased;
                () = &mut crash => return,
                () = &mut restart => break,
                () = sleep_until(next_end.unwrap_or_else(Instant::now)), if next_end.is_some() => (),
                _ = progress.tick(), if worker.reports_progress => {
                    for (_, index, delivery) in &running {
                        queues.of(self.jobs[*index]).in_progress(delivery);
                    }
                }
                delivery = queues.next(), if has_room => {
                    let index = usize::from_be_bytes(*delivery.payload.first_chunk().expect("an index"));
                    let is_try = self.jobs[index].is_poisoned && self.has_parked_jobs();
                    self.runs.lock()[index] += u32::from(!is_try);
                    self.timeline.lock().on_taken(index);
                    running.push((Instant::now() + self.jobs[index].time, index, delivery));
                    left -= 1;
                }
            }
            if has_room && Instant::now() > since {
                self.timeline.lock().on_idle(since);
            }
            for (_, index, delivery) in running.extract_if(.., |(end, ..)| *end <= Instant::now()) {
                let job = self.jobs[index];
                if job.is_poisoned {
                    return;
                }
                if self.runs.lock()[index] > job.nacks {
                    finished.push((job, delivery));
                    continue;
                }
                queues.of(job).nack(&delivery);
                let delay = Backoff::default().delays()[usize::from(delivery.redelivered.min(3))];
                self.timeline.lock().on_queued(index, delay.mul_f64(1.5));
            }
            if finished.len() >= worker.batch {
                finished.drain(..).rev().for_each(|(job, delivery)| queues.of(job).ack(&delivery));
            }
        }
        // Only a last attempt waits after a restart.
        for (_, index, _) in running.iter().filter(|(.., delivery)| delivery.redelivered < 3) {
            self.timeline.lock().on_queued(*index, Duration::ZERO);
        }
        let _ = client.close(CLOSE_TIMEOUT).await;
    }
}

/// The subscriptions of a worker.
struct Queues {
    jobs: Subscription,
    urgent: Option<Subscription>,
}

impl Queues {
    async fn next(&mut self) -> Delivery {
        let urgent = async {
            let Some(urgent) = &mut self.urgent else { return pending().await };
            urgent.next().await
        };
        let event = tokio::select! {
            biased;
            event = urgent => event,
            event = self.jobs.next() => event,
        };
        let Some(SubscriptionEvent::Message(delivery)) = event else { panic!("{event:?}") };
        delivery
    }

    fn of(&mut self, job: Job) -> &mut Subscription {
        job.urgent_after.and(self.urgent.as_mut()).unwrap_or(&mut self.jobs)
    }
}

pub(crate) fn limited_queue() -> TopicConfig {
    TopicConfig { max_deliveries: 5, ..TopicConfig::queue() }
}

pub(crate) fn jobs(count: usize, ms: u64) -> Vec<Job> {
    vec![Job { time: Duration::from_millis(ms), ..Job::default() }; count]
}

/// Returns `count` seeds, unless `SEED` or `SEED_FACTOR` asks for others.
pub(crate) fn seeds(count: u64) -> Range<u64> {
    let number = |name| env::var(name).ok().map(|text| text.parse::<u64>().expect("a number"));
    let all = 0..count * number("SEED_FACTOR").unwrap_or(1);
    number("SEED").map_or(all, |seed| seed..seed + 1)
}

/// Lets virtual time pass.
pub(crate) async fn pass(time: Duration) {
    sleep_until(Instant::now() + time).await;
}

/// Passes conns on to the broker, with a Hello that asks for nothing.
async fn hide_features(mut listener: AnyListener, registry: Arc<Registry>, to: Target) {
    let mut tasks = JoinSet::new();
    while let Ok(client) = listener.accept().await {
        let broker = registry.dial(&to).await.expect("a broker");
        tasks.spawn(forward(client.reader, broker.writer));
        tasks.spawn(forward(broker.reader, client.writer));
    }
}

async fn forward(mut from: AnyReader, mut to: AnyWriter) {
    let mut frames = Vec::new();
    while from.recv(&mut frames).await.is_ok() {
        if matches!(ClientFrame::decode(&frames[0]), Ok(ClientFrame::Hello(_))) {
            frames[0] = ClientFrame::Hello(Hello { nonce: [0; NONCE], node: None }).encode();
        }
        if to.send(&mut frames.drain(..).collect()).await.is_err() {
            return;
        }
    }
    to.close().await.ok();
}

const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(20);
const RESTART_TIME: Duration = Duration::from_millis(100);
const RUN_TIMEOUT: Duration = Duration::from_secs(3 * 3600);

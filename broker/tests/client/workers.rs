//! A queue with a backlog, and workers that record what they take. Time is virtual.

use std::{pin::pin, sync::Arc, time::Duration};

use rumormill_broker::{
    AckPolicy, Broker, Client, ClientConfig, Config, Delivery, Subscription, SubscriptionEvent,
    TopicConfig, TopicStats,
    wire::{ClientFrame, Hello, NONCE},
};
use rumormill_registry::Registry;
use rumormill_transport_api::{
    Addr, AnyListener, AnyReader, AnyWriter, Context, Listener, Reader, Target, Writer, sync::Mutex,
};
use rumormill_transport_mem::{FACTORY, Network};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep_until},
};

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
}

/// A broker with the queue `jobs`.
pub(crate) struct Backlog {
    broker: Broker,
    registry: Arc<Registry>,
    addr: Addr,
    jobs: Vec<Job>,
    /// How often a program has taken each job.
    runs: Mutex<Vec<u32>>,
    _proxy: JoinSet<()>,
}

/// What has happened when the queue is empty.
pub(crate) struct Outcome {
    pub(crate) runs: Vec<u32>,
    pub(crate) given_up: u64,
    pub(crate) elapsed: Duration,
}

pub(crate) const WORKER: Worker =
    Worker { concurrency: 1, batch: 1, closes_after: usize::MAX, crashes_after: None };

impl Backlog {
    pub(crate) async fn new(jobs: Vec<Job>, version: Version, latency: Duration) -> Self {
        let network = Network::new(1);
        let mut link = network.link("worker", "broker");
        link.latency = latency;
        network.set_default_link(link);
        let mut context = Context::default();
        context.extensions.insert(network);
        let registry = Arc::new(Registry::of([FACTORY]).expect("one transport"));
        registry.configure("mem", context).expect("not built yet");
        let topics = [("jobs".parse().expect("a name"), TopicConfig::queue())].into();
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
        let backlog = Self { broker, registry, addr, jobs, runs, _proxy: proxy };
        let producer = backlog.connect().await;
        let publisher = producer.publisher("jobs".parse().expect("a name"));
        backlog.jobs.iter().for_each(|_| publisher.publish("job").expect("room"));
        assert_eq!(producer.close(CLOSE_TIMEOUT).await.unsent, 0);
        backlog
    }

    pub(crate) async fn connect(&self) -> Client {
        let addrs = [self.addr.clone()];
        Client::connect(self.registry.clone(), addrs, ClientConfig::default())
            .await
            .expect("a broker")
    }

    pub(crate) async fn subscribe(&self) -> (Client, Subscription) {
        let client = self.connect().await;
        let queue = client.subscribe_to("jobs").ack_policy(AckPolicy::Manual).await;
        (client, queue.expect("a queue"))
    }

    pub(crate) fn stats(&self) -> TopicStats {
        self.broker.stats().topics["jobs"].clone()
    }

    /// Runs workers until the queue is empty.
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
                    pass(RESTART_TIME).await;
                }
            });
        }
        while backlog.stats().queued.messages > 0 {
            assert!(start.elapsed() < RUN_TIMEOUT, "stuck: {:?}", backlog.stats());
            assert!(tasks.try_join_next().is_none(), "a worker has panicked");
            pass(Duration::from_millis(10) + start.elapsed() / 50).await;
        }
        let runs = backlog.runs.lock().clone();
        Outcome { runs, given_up: backlog.stats().given_up, elapsed: start.elapsed() }
    }

    /// Runs a worker until it closes or crashes. A client that is dropped sends nothing more.
    async fn work(&self, worker: Worker) {
        let (client, mut queue) = self.subscribe().await;
        let mut crash = pin!(pass(worker.crashes_after.unwrap_or(RUN_TIMEOUT)));
        let mut running: Vec<(Instant, Job, Delivery)> = Vec::new();
        let mut finished = Vec::new();
        let mut left = worker.closes_after;
        while left > 0 || !running.is_empty() {
            let next_end = running.iter().map(|(end, ..)| *end).min();
            tokio::select! {
                biased;
                () = &mut crash => return,
                () = sleep_until(next_end.unwrap_or_else(Instant::now)), if next_end.is_some() => (),
                event = queue.next(), if left > 0 && running.len() < worker.concurrency => {
                    let Some(SubscriptionEvent::Message(delivery)) = event else { panic!("{event:?}") };
                    let index = delivery.seq as usize - 1;
                    let job = self.jobs[index];
                    self.runs.lock()[index] += 1;
                    running.push((Instant::now() + job.time, job, delivery));
                    left -= 1;
                }
            }
            for (_, job, delivery) in running.extract_if(.., |(end, ..)| *end <= Instant::now()) {
                if job.is_poisoned {
                    return;
                }
                finished.push(delivery);
            }
            if finished.len() >= worker.batch {
                finished.drain(..).rev().for_each(|delivery| queue.ack(&delivery));
            }
        }
        let _ = client.close(CLOSE_TIMEOUT).await;
    }
}

pub(crate) fn jobs(count: usize, ms: u64) -> Vec<Job> {
    vec![Job { time: Duration::from_millis(ms), is_poisoned: false }; count]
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
const RESTART_TIME: Duration = Duration::from_millis(100);
const RUN_TIMEOUT: Duration = Duration::from_secs(3 * 3600);

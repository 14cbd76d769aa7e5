//! The load: a publisher and its subscribers, on a thread each. The server is another process.

use std::{
    sync::{Arc, mpsc},
    thread,
    time::Duration,
};

use rumormill_benches::{Outcome, usage::Usage};
use tokio::{runtime::Builder, task::JoinSet};

use crate::{
    bare, nats, ours,
    progress::{Consumer, Progress},
    rate_timer::RateTimer,
    servers::ServerAddr,
    workload::Workload,
};

/// The result of a run in which the publisher waits for the subscribers.
#[derive(Clone, Copy)]
pub(crate) struct Throughput {
    /// Deliveries per second.
    pub(crate) rate: f64,
    /// Nanoseconds of CPU time that the server used for each delivery.
    pub(crate) cpu: f64,
}

/// Latencies at a fixed rate, in nanoseconds, in ascending order.
pub(crate) struct Latencies(pub(crate) Vec<u64>);

/// Publishes as many messages as the server can deliver, for `span`.
pub(crate) fn throughput(
    workload: Workload,
    server: &ServerAddr,
    span: Duration,
) -> Outcome<Throughput> {
    throughput_between(workload, server, server, span)
}

/// Does the same with the subscribers at another server, `to`. The CPU time is that of the first.
pub(crate) fn throughput_between(
    workload: Workload,
    server: &ServerAddr,
    to: &ServerAddr,
    span: Duration,
) -> Outcome<Throughput> {
    let load = Load::start(workload, [server, to], None)?;
    thread::sleep(span.min(WARM_UP));
    let (began, count, used) = load.now(server)?;
    thread::sleep(span);
    let (ended, until, use_until) = load.now(server)?;
    load.finish()?;
    let deliveries = (until - count) as f64;
    Ok(Throughput {
        rate: deliveries / (ended - began).as_secs_f64(),
        cpu: use_until.cpu.saturating_sub(used.cpu).as_nanos() as f64 / deliveries,
    })
}

/// Publishes `rate` messages a second, and returns their latencies after the first `skip`.
pub(crate) fn latencies(
    workload: Workload,
    server: &ServerAddr,
    span: Duration,
    rate: u32,
    skip: Duration,
) -> Outcome<Latencies> {
    let load = Load::start(workload, [server; 2], Some(rate))?;
    thread::sleep(skip + span);
    let skip = (f64::from(rate) * skip.as_secs_f64()) as usize;
    let all = load.finish()?;
    let mut latencies: Vec<u64> =
        all.iter().flat_map(|it| it.get(skip..).unwrap_or_default()).copied().collect();
    latencies.sort_unstable();
    Ok(Latencies(latencies))
}

impl Latencies {
    /// Returns a quantile in thousandths, in microseconds.
    pub(crate) fn permille(&self, permille: usize) -> f64 {
        let at = (self.0.len() * permille / 1000).min(self.0.len().saturating_sub(1));
        self.0.get(at).map_or(f64::NAN, |&nanos| nanos as f64 / 1e3)
    }
}

/// A load that runs.
struct Load {
    progress: Arc<Progress>,
    /// Returns the number of published messages.
    publisher: thread::JoinHandle<Outcome<u64>>,
    subscribers: thread::JoinHandle<Outcome<Vec<Vec<u64>>>>,
}

impl Load {
    /// Starts a load of `rate` messages a second, or of as many as the subscribers can receive.
    fn start(
        workload: Workload,
        [server, to]: [&ServerAddr; 2],
        rate: Option<u32>,
    ) -> Outcome<Self> {
        let progress = Arc::new(Progress::new(workload));
        let (ready, is_ready) = mpsc::sync_channel(1);
        let subscribers = thread::spawn({
            let (progress, server) = (progress.clone(), to.clone());
            move || block_on(subscribe(progress, server, rate.is_some(), ready))
        });
        if is_ready.recv().is_err() {
            let ended = subscribers.join().map_err(|_| "the subscribers have panicked")?;
            return Err(ended.err().unwrap_or_else(|| "the subscribers have ended".into()));
        }
        if !std::ptr::eq(server, to) {
            thread::sleep(PROPAGATION_TIME);
        }
        let publisher = thread::spawn({
            let (progress, server) = (progress.clone(), server.clone());
            move || block_on(publish(progress, server, rate))
        });
        Ok(Self { progress, publisher, subscribers })
    }

    /// Returns the time, the number of deliveries so far, and the resources that the server has
    /// used.
    fn now(&self, server: &ServerAddr) -> Outcome<(Duration, u64, Usage)> {
        Ok((self.progress.now(), self.progress.deliveries(), server.usage()?))
    }

    /// Ends the load when all published messages have arrived, and checks them. Returns the
    /// latencies of each subscriber, if they are measured.
    fn finish(self) -> Outcome<Vec<Vec<u64>>> {
        self.progress.end();
        let until = self.progress.now() + DELIVERY_TIMEOUT;
        let is_running = || !self.publisher.is_finished() && !self.subscribers.is_finished();
        while is_running() && self.progress.now() < until {
            thread::sleep(POLL_INTERVAL);
        }
        if self.subscribers.is_finished() {
            let ended = self.subscribers.join().map_err(|_| "the subscribers have panicked")?;
            return Err(ended.err().unwrap_or_else(|| "the subscribers have ended".into()));
        }
        if !self.publisher.is_finished() {
            let reached = self.progress.reached();
            return Err(
                format!("{}: stuck after {reached} messages", self.progress.workload).into()
            );
        }
        let sent = self.publisher.join().map_err(|_| "the publisher has panicked")??;
        while self.progress.reached() < sent && self.progress.now() < until {
            thread::sleep(POLL_INTERVAL);
        }
        self.progress.close();
        let latencies = self.subscribers.join().map_err(|_| "the subscribers have panicked")??;
        self.progress.check(sent)?;
        Ok(latencies)
    }
}

/// Uses one thread. With the two of the server, that is enough for two cores.
fn block_on<T>(work: impl Future<Output = Outcome<T>>) -> Outcome<T> {
    Builder::new_current_thread().enable_all().build()?.block_on(work)
}

async fn publish(progress: Arc<Progress>, server: ServerAddr, rate: Option<u32>) -> Outcome<u64> {
    let workload = progress.workload;
    let mut publisher = match &server {
        ServerAddr::Nats { addr, .. } => {
            Publisher::Nats(nats::Publisher::connect(*addr, workload).await?)
        }
        ServerAddr::Ours { addr, topic, calls, .. } => {
            Publisher::Ours(ours::Publisher::connect(addr, topic.clone(), workload, *calls).await?)
        }
        ServerAddr::Bare { addr, .. } => {
            Publisher::Bare(bare::Publisher::connect(addr, workload).await?)
        }
    };
    let mut sent = 0;
    if let Some(rate) = rate {
        let mut timer = RateTimer::of(rate)?;
        let began = progress.now();
        while !progress.has_ended() {
            // A message is due at its time in the schedule, even if earlier ones were late.
            for _ in 0..timer.due().await? {
                let due = began + Duration::from_secs(1).mul_f64(sent as f64 / f64::from(rate));
                publisher.publish(sent, 1, due.as_nanos() as u64).await?;
                sent += 1;
            }
        }
    } else {
        while progress.wait_for_room(sent).await {
            publisher.publish(sent, workload.chunk(), 0).await?;
            sent += workload.chunk();
        }
    }
    publisher.finish().await?;
    Ok(sent)
}

enum Publisher {
    Nats(nats::Publisher),
    Ours(ours::Publisher),
    Bare(bare::Publisher),
}

impl Publisher {
    async fn publish(&mut self, first: u64, count: u64, due: u64) -> Outcome {
        match self {
            Self::Nats(publisher) => publisher.publish(first, count, due).await,
            Self::Ours(publisher) => publisher.publish(first, count, due).await,
            Self::Bare(publisher) => publisher.publish(first, count, due).await,
        }
    }

    async fn finish(self) -> Outcome {
        match self {
            Self::Nats(publisher) => publisher.finish().await,
            Self::Ours(publisher) => publisher.finish().await,
            Self::Bare(publisher) => publisher.finish().await,
        }
    }
}

/// Starts the workload's subscribers, signals when all have subscribed, and counts until the run is
/// closed.
async fn subscribe(
    progress: Arc<Progress>,
    server: ServerAddr,
    is_timed: bool,
    ready: mpsc::SyncSender<()>,
) -> Outcome<Vec<Vec<u64>>> {
    let subscribers = progress.workload.subscribers;
    let mut tasks = JoinSet::new();
    for number in 0..subscribers.count() {
        let progress = progress.clone();
        match &server {
            ServerAddr::Nats { addr, .. } => {
                let subscriber = nats::Subscriber::connect(*addr, progress.workload).await?;
                tasks.spawn(async move {
                    let mut consumer = Consumer::new(&progress, number, is_timed);
                    tokio::select! {
                        ended = subscriber.run(&mut consumer) => ended?,
                        () = progress.closed() => (),
                    }
                    Outcome::Ok(consumer.latencies)
                });
            }
            ServerAddr::Bare { addr, .. } => {
                let subscriber = bare::Subscriber::connect(addr).await?;
                tasks.spawn(async move {
                    let mut consumer = Consumer::new(&progress, number, is_timed);
                    tokio::select! {
                        ended = subscriber.run(&mut consumer) => ended?,
                        () = progress.closed() => (),
                    }
                    Outcome::Ok(consumer.latencies)
                });
            }
            ServerAddr::Ours { addr, topic, calls, .. } => {
                let mut subscriber = ours::Subscriber::connect(addr, topic.clone(), *calls).await?;
                tasks.spawn(async move {
                    let mut consumer = Consumer::new(&progress, number, is_timed);
                    tokio::select! {
                        ended = subscriber.run(&mut consumer) => ended?,
                        () = progress.closed() => (),
                    }
                    subscriber.finish().await;
                    Outcome::Ok(consumer.latencies)
                });
            }
        }
    }
    // The receiver waits until this is sent.
    let _ = ready.send(());
    let mut latencies = Vec::new();
    while let Some(ended) = tasks.join_next().await {
        latencies.push(ended??);
    }
    Ok(latencies)
}

/// How long a load runs before its measurement.
pub(crate) const WARM_UP: Duration = Duration::from_millis(200);
/// How long a subscription gets to reach another server. A load fails if it misses a message.
const PROPAGATION_TIME: Duration = Duration::from_millis(100);
/// How long published messages may take to arrive at the end.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(1);

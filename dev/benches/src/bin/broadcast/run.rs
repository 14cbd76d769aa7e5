//! A cluster, messages at a fixed rate, and what their delivery has cost.

use std::{
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use rumormill::{Node, Topic};
use rumormill_benches::{
    Outcome,
    nats_server::NatsServer,
    temp_dir::TempDir,
    usage::{self, loopback_traffic},
};
use rustix::time::{ClockId, clock_gettime};
use tokio::{
    runtime::Runtime,
    sync::mpsc,
    task::JoinSet,
    time::{Instant, sleep_until},
};

use crate::{nats, ours};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum System {
    Rumors,
    Gossipsub,
    Topics,
    Nats,
}

/// The messages of a run. The origins take turns.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    pub(crate) nodes: usize,
    pub(crate) origins: usize,
    pub(crate) len: usize,
    pub(crate) per_second: usize,
    pub(crate) duration: Duration,
}

pub(crate) struct Figures {
    /// The share of all deliveries that took place.
    pub(crate) delivered: f64,
    /// Milliseconds from the call that publishes a message to its delivery.
    pub(crate) p50: f64,
    pub(crate) p99: f64,
    /// Microseconds of the whole process and of the server for each delivery.
    pub(crate) cpu: f64,
    /// Bytes of all packets, with the headers of IP and TCP, for each byte that was delivered.
    pub(crate) wire: f64,
    /// Packets for each delivery, with the acks of TCP.
    pub(crate) packets: f64,
}

/// Publishes on one node.
#[derive(Clone)]
pub(crate) enum Publisher {
    Rumors(Node),
    Topic(Topic),
    /// Leads to the task of a peer.
    Channel(mpsc::Sender<Vec<u8>>),
}

/// Notes the deliveries at one node.
#[derive(Clone)]
pub(crate) struct Recorder {
    start: Instant,
    latencies: Arc<Mutex<Latencies>>,
}

/// The latencies of one load.
#[derive(Default)]
struct Latencies {
    /// When the load began. Earlier messages do not count.
    since: u64,
    micros: Vec<u64>,
}

/// The nodes or clients of one system, which carry one load after the other.
pub(crate) struct Cluster {
    start: Instant,
    publishers: Vec<Publisher>,
    recorders: Vec<Recorder>,
    runtime: Runtime,
    server: Option<NatsServer>,
    _temp_dir: TempDir,
}

/// How long deliveries are waited for after the last message was due, at most.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);
/// How late a timer may be. The latency of a message that is published later counts from then on.
const MAX_TIMER_DELAY: Duration = Duration::from_millis(2);

impl Cluster {
    /// Starts the nodes of a load. Each origin sends once, so that conns that open on demand are open.
    pub(crate) fn start(system: System, load: Load) -> Outcome<Self> {
        let temp_dir = TempDir::create()?;
        let server =
            if system == System::Nats { NatsServer::start(temp_dir.path())? } else { None };
        let runtime = Runtime::new()?;
        let start = Instant::now();
        let recorder = |_| Recorder { start, latencies: Arc::default() };
        let recorders: Vec<Recorder> = (0..load.nodes).map(recorder).collect();
        let publishers = runtime.block_on(async {
            let publishers = system.start(&recorders, server.as_ref()).await?;
            sleep_until(Instant::now() + system.settle_time()).await;
            for publisher in &publishers[..load.origins] {
                publisher.publish(vec![0; load.len]).await;
            }
            sleep_until(Instant::now() + system.settle_time().min(Duration::from_secs(1))).await;
            Outcome::Ok(publishers)
        })?;
        Ok(Self { start, publishers, recorders, runtime, server, _temp_dir: temp_dir })
    }

    pub(crate) fn measure(&self, load: Load) -> Outcome<Figures> {
        let Self { start, publishers, recorders, server, .. } = self;
        self.runtime.block_on(run(load, *start, publishers, recorders, server.as_ref()))
    }
}

impl System {
    async fn start(
        self,
        recorders: &[Recorder],
        server: Option<&NatsServer>,
    ) -> Outcome<Vec<Publisher>> {
        match self {
            Self::Rumors => ours::with_rumors(recorders).await,
            #[cfg(feature = "gossipsub")]
            Self::Gossipsub => crate::gossipsub::start(recorders).await,
            #[cfg(not(feature = "gossipsub"))]
            Self::Gossipsub => Err("this needs --features gossipsub".into()),
            Self::Topics => ours::with_topic(recorders).await,
            Self::Nats => {
                nats::start(server.ok_or("nats-server is not in the PATH")?.addr, recorders).await
            }
        }
    }

    /// How long a new cluster rests. gossipsub builds its mesh with a heartbeat each second.
    fn settle_time(self) -> Duration {
        Duration::from_millis(match self {
            Self::Rumors | Self::Gossipsub => 2500,
            Self::Topics => 1500,
            Self::Nats => 250,
        })
    }
}

async fn run(
    load: Load,
    start: Instant,
    publishers: &[Publisher],
    recorders: &[Recorder],
    server: Option<&NatsServer>,
) -> Outcome<Figures> {
    let count = load.per_second * load.duration.as_millis() as usize / 1000;
    let cpu_before = cpu_time(server)?;
    let (bytes_before, packets_before) = loopback_traffic()?;
    let begin = Instant::now();
    let since = (begin - start).as_micros() as u64;
    recorders
        .iter()
        .for_each(|recorder| *recorder.latencies() = Latencies { since, micros: Vec::new() });
    // Dropping the set ends the origins that have fallen behind.
    let mut origins = JoinSet::new();
    for (index, publisher) in publishers.iter().take(load.origins).cloned().enumerate() {
        origins.spawn(async move {
            for number in (index..count).step_by(load.origins) {
                let due = begin + load.duration.mul_f64(number as f64 / count as f64);
                if due > Instant::now() {
                    sleep_until(due).await;
                }
                let mut message = vec![7; load.len];
                let sent = Instant::now().min(due + MAX_TIMER_DELAY);
                message[..8].copy_from_slice(&((sent - start).as_micros() as u64).to_be_bytes());
                publisher.publish(message).await;
            }
        });
    }
    let (expected, end) = (count * (load.nodes - 1), begin + load.duration);
    sleep_until(end).await;
    let delivered =
        || recorders.iter().map(|recorder| recorder.latencies().micros.len()).sum::<usize>();
    while delivered() < expected && Instant::now() < end + DRAIN_TIMEOUT.min(load.duration) {
        sleep_until(Instant::now() + Duration::from_millis(10)).await;
    }
    let cpu = cpu_time(server)?.saturating_sub(cpu_before);
    let (bytes, packets) = loopback_traffic()?;
    let mut latencies: Vec<u64> =
        recorders.iter().flat_map(|it| it.latencies().micros.clone()).collect();
    latencies.sort_unstable();
    let deliveries = latencies.len() as f64;
    let percentile = |percent: usize| {
        let micros = latencies.get(latencies.len() * percent / 100);
        micros.map_or(f64::INFINITY, |micros| *micros as f64 / 1000.0)
    };
    Ok(Figures {
        delivered: deliveries / expected as f64,
        p50: percentile(50),
        p99: percentile(99),
        cpu: cpu.as_micros() as f64 / deliveries,
        wire: (bytes - bytes_before) as f64 / deliveries / load.len as f64,
        packets: (packets - packets_before) as f64 / deliveries,
    })
}

impl Figures {
    /// Whether all was delivered, and 99 of 100 messages within 100 ms.
    pub(crate) fn is_carried(&self) -> bool {
        self.delivered >= 1.0 && self.p99 < 100.0
    }
}

impl Publisher {
    /// A message that is refused counts as not delivered.
    async fn publish(&self, message: Vec<u8>) {
        match self {
            Self::Rumors(node) => _ = node.broadcast(message).await,
            Self::Topic(topic) => _ = topic.publish(message).await,
            Self::Channel(sender) => _ = sender.send(message).await,
        }
    }
}

impl Recorder {
    /// Notes the delivery of a message, which begins with the time at which it was sent; 0 before any load.
    pub(crate) fn record(&self, message: &[u8]) {
        let sent = message.first_chunk().map_or(0, |sent| u64::from_be_bytes(*sent));
        let mut latencies = self.latencies();
        if sent >= latencies.since {
            latencies.micros.push((self.start.elapsed().as_micros() as u64).saturating_sub(sent));
        }
    }

    fn latencies(&self) -> MutexGuard<'_, Latencies> {
        self.latencies.lock().expect("invariant: no holder of the lock panics")
    }
}

fn cpu_time(server: Option<&NatsServer>) -> Outcome<Duration> {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    let of_server = server.map(|it| usage::cpu_time(it.server.id())).transpose()?;
    Ok(Duration::new(time.tv_sec as u64, time.tv_nsec as u32) + of_server.unwrap_or_default())
}

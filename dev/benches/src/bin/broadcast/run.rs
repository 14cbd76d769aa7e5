//! One run: a new cluster, messages at a fixed rate, and what their delivery has cost.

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

/// The latencies of the deliveries at one node, in microseconds.
#[derive(Clone)]
pub(crate) struct Recorder {
    start: Instant,
    latencies: Arc<Mutex<Vec<u64>>>,
}

/// How long a new cluster rests. gossipsub builds its mesh with a heartbeat each second.
const SETTLE: Duration = Duration::from_millis(2500);
/// How long deliveries are waited for after the last message was due.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(3);
/// How late a timer may be. The latency of a message that is published later counts from then on.
const MAX_TIMER_DELAY: Duration = Duration::from_millis(2);

pub(crate) fn measure(system: System, load: Load) -> Outcome<Figures> {
    let temp_dir = TempDir::create()?;
    let server = if system == System::Nats { NatsServer::start(temp_dir.path())? } else { None };
    Runtime::new()?.block_on(async {
        let start = Instant::now();
        let recorder = |_| Recorder { start, latencies: Arc::default() };
        let recorders: Vec<Recorder> = (0..load.nodes).map(recorder).collect();
        let publishers = match system {
            System::Rumors => ours::with_rumors(&recorders).await?,
            #[cfg(feature = "gossipsub")]
            System::Gossipsub => crate::gossipsub::start(&recorders).await?,
            #[cfg(not(feature = "gossipsub"))]
            System::Gossipsub => return Err("this needs --features gossipsub".into()),
            System::Topics => ours::with_topic(&recorders).await?,
            System::Nats => {
                let server = server.as_ref().ok_or("nats-server is not in the PATH")?;
                nats::start(server.addr, &recorders).await?
            }
        };
        // Each origin sends once before the run, so that conns that open on demand are open.
        sleep_until(Instant::now() + SETTLE).await;
        for publisher in &publishers[..load.origins] {
            publisher.publish(vec![0; load.len]).await;
        }
        sleep_until(Instant::now() + Duration::from_secs(1)).await;
        run(load, start, &publishers, &recorders, server.as_ref()).await
    })
}

async fn run(
    load: Load,
    start: Instant,
    publishers: &[Publisher],
    recorders: &[Recorder],
    server: Option<&NatsServer>,
) -> Outcome<Figures> {
    let count = load.per_second * load.duration.as_secs() as usize;
    let cpu_before = cpu_time(server)?;
    let (bytes_before, packets_before) = loopback_traffic()?;
    let begin = Instant::now();
    for (index, publisher) in publishers.iter().take(load.origins).cloned().enumerate() {
        tokio::spawn(async move {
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
    let delivered = || recorders.iter().map(|recorder| recorder.latencies().len()).sum::<usize>();
    while delivered() < expected && Instant::now() < end + DRAIN_TIMEOUT {
        sleep_until(Instant::now() + Duration::from_millis(10)).await;
    }
    let cpu = cpu_time(server)?.saturating_sub(cpu_before);
    let (bytes, packets) = loopback_traffic()?;
    let mut latencies: Vec<u64> = recorders.iter().flat_map(|it| it.latencies().clone()).collect();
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
    /// Notes the delivery of a message, which begins with the time at which it was sent; 0 before the run.
    pub(crate) fn record(&self, message: &[u8]) {
        let sent = message.first_chunk().map_or(0, |sent| u64::from_be_bytes(*sent));
        if sent > 0 {
            self.latencies().push((self.start.elapsed().as_micros() as u64).saturating_sub(sent));
        }
    }

    fn latencies(&self) -> MutexGuard<'_, Vec<u64>> {
        self.latencies.lock().expect("invariant: no holder of the lock panics")
    }
}

fn cpu_time(server: Option<&NatsServer>) -> Outcome<Duration> {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    let of_server = server.map(|it| usage::cpu_time(it.server.id())).transpose()?;
    Ok(Duration::new(time.tv_sec as u64, time.tv_nsec as u32) + of_server.unwrap_or_default())
}

//! Publishes messages at a fixed rate, and records their deliveries.

use std::{
    mem,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use rumormill::{Node, Topic};
use rustix::time::{ClockId, clock_gettime};
use tokio::{
    sync::mpsc,
    task::JoinSet,
    time::{Instant, sleep_until, timeout_at},
};

use crate::load::Load;

/// Publishes on one node.
#[derive(Clone)]
pub(crate) enum Publisher {
    Rumors(Node),
    Topic(Topic),
    /// Leads to the task of a peer.
    Channel(mpsc::Sender<Vec<u8>>),
}

/// Notes the deliveries at one node.
#[derive(Clone, Default)]
pub(crate) struct Recorder(Arc<Mutex<Latencies>>);

/// The latencies of one load.
#[derive(Default)]
struct Latencies {
    /// When the last load ended. Earlier messages do not count.
    since: u64,
    micros: Vec<u64>,
}

/// Returns the time of a clock that all processes share.
pub(crate) fn now() -> Duration {
    let time = clock_gettime(ClockId::Monotonic);
    Duration::try_from(time).expect("invariant: the monotonic clock is not negative")
}

/// Publishes the share of a load that falls to the nodes from number `first` on, and waits for their
/// deliveries. It begins at `begin`, a time of [`now`].
pub(crate) async fn run_load(
    load: Load,
    begin: Duration,
    first: usize,
    publishers: &[Publisher],
    recorders: &[Recorder],
) {
    let start = Instant::now() + begin - now();
    // Dropping the set ends the origins that have fallen behind.
    let mut origins = JoinSet::new();
    let mut expected = 0;
    for (node, publisher) in (first..).zip(publishers.iter().cloned()) {
        expected += load.messages() - load.messages_of(node).len();
        origins.spawn(async move {
            for number in load.messages_of(node) {
                let offset = load.duration.mul_f64(number as f64 / load.messages() as f64);
                if start + offset > Instant::now() {
                    sleep_until(start + offset).await;
                }
                let mut message = vec![7; load.len];
                let sent = now().min(begin + offset + MAX_TIMER_DELAY);
                message[..8].copy_from_slice(&(sent.as_micros() as u64).to_be_bytes());
                publisher.publish(message).await;
            }
        });
    }
    sleep_until(start + load.duration).await;
    let drain = async {
        origins.join_all().await;
        while recorders.iter().map(Recorder::count).sum::<usize>() < expected {
            sleep_until(Instant::now() + Duration::from_millis(10)).await;
        }
    };
    // The figures show what is missing.
    let _ = timeout_at(start + load.duration + load.drain_timeout, drain).await;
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
    /// Notes the delivery of a message, which begins with the time at which it was sent.
    pub(crate) fn record(&self, message: &[u8]) {
        let sent = message.first_chunk().map_or(0, |sent| u64::from_be_bytes(*sent));
        let mut latencies = self.latencies();
        if sent >= latencies.since {
            latencies.micros.push((now().as_micros() as u64).saturating_sub(sent));
        }
    }

    /// Ends a load, and returns its latencies in microseconds.
    pub(crate) fn take(&self) -> Vec<u64> {
        let mut latencies = self.latencies();
        latencies.since = now().as_micros() as u64;
        mem::take(&mut latencies.micros)
    }

    fn count(&self) -> usize {
        self.latencies().micros.len()
    }

    fn latencies(&self) -> MutexGuard<'_, Latencies> {
        self.0.lock().expect("invariant: no holder of the lock panics")
    }
}

/// How late a timer may be. The latency of a message that is published later counts from then on.
const MAX_TIMER_DELAY: Duration = Duration::from_millis(2);

//! Large clusters with default limits: how long they take to form, and what a node costs in them.
//!
//! [`NodeCluster`] has whole nodes, with conns and handshakes. [`MachineCluster`] has the state machines
//! alone, without the checks of [`network`](crate::network), so that more of them fit the memory. Both
//! grow with the square of the size, since each member knows all others.

mod machines;
mod nodes;

use std::time::Duration;

pub use machines::MachineCluster;
pub use nodes::{Churn, NodeCluster};

/// What a node costs in a second, on average.
#[derive(Clone, Copy, Debug)]
pub struct Cost {
    /// The bytes that it sends, with the headers of IPv4 and UDP.
    pub bytes: f64,
    /// The microseconds of processor time, the simulation's included; zero except on Linux.
    pub cpu_us: f64,
}

/// The bytes and the processor time up to some moment.
#[derive(Clone, Copy, Debug)]
struct Meter {
    bytes: u64,
    cpu: Duration,
}

/// The time from one host to another.
const LATENCY: Duration = Duration::from_millis(1);

/// The bytes of the headers of IPv4 and UDP.
const HEADERS: usize = 28;

const SECOND: Duration = Duration::from_secs(1);

/// How long the members of a new cluster may take to see each other.
const START_TIMEOUT: Duration = Duration::from_secs(120);

/// How long a new cluster takes to come to rest: idle conns are closed after 90 s.
const SETTLE_TIME: Duration = Duration::from_secs(120);

impl Meter {
    fn read(bytes: u64) -> Self {
        let stat = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
        let nanos = stat.split(' ').next().and_then(|nanos| nanos.parse().ok());
        Self { bytes, cpu: Duration::from_nanos(nanos.unwrap_or_default()) }
    }

    fn cost_since(self, before: Self, size: usize, time: Duration) -> Cost {
        let node_seconds = size as f64 * time.as_secs_f64();
        Cost {
            bytes: (self.bytes - before.bytes) as f64 / node_seconds,
            cpu_us: self.cpu.saturating_sub(before.cpu).as_micros() as f64 / node_seconds,
        }
    }
}

/// Returns how long a cluster is measured at rest: whole intervals of its regular state exchanges,
/// and two minutes at least.
fn rest_time(size: usize) -> Duration {
    let interval = 30 * (1 + size.div_ceil(32).next_power_of_two().ilog2());
    SECOND * 120_u32.next_multiple_of(interval)
}

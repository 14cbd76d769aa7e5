//! Measures the number, the duration and the CPU time of operations.

use std::{
    fmt,
    str::FromStr,
    time::{Duration, Instant},
};

use rustix::time::{ClockId, clock_gettime};

/// A measurement in progress.
pub struct Meter {
    started: Instant,
    cpu: Duration,
}

impl Meter {
    /// Starts to measure.
    #[expect(clippy::disallowed_methods, reason = "reading the clock is what a benchmark does")]
    pub fn start() -> Self {
        Self { started: Instant::now(), cpu: cpu() }
    }

    /// Returns the time since the start.
    #[inline]
    pub fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    /// Returns what `count` operations have taken since the start.
    pub fn stop(&self, count: u64) -> Measurement {
        Measurement { count, elapsed: self.elapsed(), cpu: cpu().saturating_sub(self.cpu) }
    }
}

/// A completed measurement of one of the two processes.
#[derive(Clone, Copy)]
pub struct Measurement {
    /// The number of messages or round trips.
    pub count: u64,
    /// The time that has passed.
    pub elapsed: Duration,
    /// The CPU time of the process, in user and kernel mode.
    pub cpu: Duration,
}

impl fmt::Display for Measurement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.count, self.elapsed.as_nanos(), self.cpu.as_nanos())
    }
}

impl FromStr for Measurement {
    type Err = String;

    fn from_str(line: &str) -> Result<Self, String> {
        let numbers: Vec<u64> = line.split_whitespace().flat_map(str::parse).collect();
        let [count, elapsed, cpu] = numbers[..] else {
            return Err(format!("the peer failed: it ended with '{line}'"));
        };
        let elapsed = Duration::from_nanos(elapsed);
        let cpu = Duration::from_nanos(cpu);
        Ok(Self { count, elapsed, cpu })
    }
}

fn cpu() -> Duration {
    let used = clock_gettime(ClockId::ProcessCPUTime);
    Duration::try_from(used).expect("invariant: time that was used is not negative")
}

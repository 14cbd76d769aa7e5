//! The highest rate at which a system delivers all messages, and 99 of 100 within 100 ms.

use std::time::Duration;

use rumormill_benches::Outcome;

use crate::{cluster::Cluster, load::Load, options::Options};

/// The name of the figure in a table.
pub(crate) const HIGHEST_RATE: &str = "highest rate, messages a second";

/// A bisection, of which each round takes some steps. After three rounds it is exact to a seventh.
pub(crate) struct Search {
    load: Load,
    /// The highest rate that was carried.
    carried: Option<usize>,
    /// The lowest rate that was not carried.
    failed: usize,
}

impl Search {
    pub(crate) fn new(load: Load) -> Self {
        let load = Load { duration: STEP_TIME, drain_timeout: DRAIN_TIMEOUT, ..load };
        Self { load, carried: None, failed: MAX_DELIVERIES_PER_SECOND / (load.nodes - 1) }
    }

    /// Takes the steps of one round, beginning with `cluster`.
    pub(crate) fn run_round(&mut self, mut cluster: Cluster, options: &Options) -> Outcome {
        let system = cluster.system;
        for step in 1..=STEPS_PER_ROUND {
            // The backlog of an overloaded cluster would fail the next rate, too.
            if !self.step(&mut cluster)? && step < STEPS_PER_ROUND {
                drop(cluster);
                (cluster, _) = Cluster::start(system, self.load, options)?;
            }
        }
        Ok(())
    }

    /// Returns NaN if no rate was carried.
    pub(crate) fn highest_rate(&self) -> f64 {
        self.carried.map_or(f64::NAN, |per_second| per_second as f64)
    }

    /// Tries one rate, and returns whether it was carried.
    fn step(&mut self, cluster: &mut Cluster) -> Outcome<bool> {
        let per_second = (self.carried.unwrap_or(MIN_PER_SECOND) * self.failed).isqrt();
        let load = Load { per_second, ..self.load };
        let figures = cluster.measure(load)?;
        eprintln!(
            "{}, {load}: {:.1} % delivered, p50 {:.1} ms, p99 {:.1} ms",
            cluster.system.name(),
            100.0 * figures.delivered,
            figures.p50,
            figures.p99
        );
        let is_carried = figures.delivered >= 1.0 && figures.p99 < 100.0;
        if is_carried {
            self.carried = Some(per_second);
        } else {
            self.failed = per_second;
        }
        Ok(is_carried)
    }
}

const STEPS_PER_ROUND: usize = 2;
const STEP_TIME: Duration = Duration::from_millis(1500);
const DRAIN_TIMEOUT: Duration = Duration::from_millis(300);
/// The bounds of the search.
const MIN_PER_SECOND: usize = 250;
const MAX_DELIVERIES_PER_SECOND: usize = 5_000_000;

//! What a system delivers of a burst, and how soon its latency is as before.

use std::time::Duration;

use rumormill_benches::{
    Outcome,
    report::{decimal, print_head, print_row},
    rounds::Rounds,
};

use crate::{
    cluster::{Cluster, Figures},
    load::{Load, System},
    options::Options,
    run::now,
};

struct Burst {
    figures: Figures,
    /// Seconds from its end to the beginning of the first light load that is delivered as before.
    recovery: f64,
}

/// Prints a row for each system, at the rate of `load` and at ten times that.
pub(crate) fn print_table(options: &Options, load: Load) -> Outcome {
    let columns = "offered a second | delivered, % | median, ms | p99, ms | recovery, s";
    print_head(&format!("{} | {columns}", load.publishers()))?;
    for per_second in [load.per_second, 10 * load.per_second] {
        let load = Load { per_second, duration: BURST_TIME, ..load };
        let mut rounds = Rounds::default();
        for _ in 0..options.rounds {
            for &system in &options.systems {
                rounds.add(system, measure(system, load, options)?);
            }
        }
        for &system in &options.systems {
            let cells = FIGURES.map(|figure| decimal(rounds.median(system, figure))).join(" | ");
            print_row(&format!("{} | {per_second} | {cells}", system.name()))?;
        }
    }
    Ok(())
}

fn measure(system: System, load: Load, options: &Options) -> Outcome<Burst> {
    let light = Load { per_second: load.origins, duration: Duration::from_secs(1), ..load };
    let (mut cluster, _) = Cluster::start(system, load, options)?;
    let before = cluster.measure(light)?;
    let end = now() + load.duration;
    let figures = cluster.measure(load)?;
    loop {
        let waited = now().saturating_sub(end);
        if waited > RECOVERY_TIMEOUT {
            return Ok(Burst { figures, recovery: f64::INFINITY });
        }
        let after = cluster.measure(light)?;
        if after.delivered >= 1.0 && after.p50 <= 2.0 * before.p50 {
            return Ok(Burst { figures, recovery: waited.as_secs_f64() });
        }
    }
}

const FIGURES: [fn(&Burst) -> f64; 4] = [
    |burst| 100.0 * burst.figures.delivered,
    |burst| burst.figures.p50,
    |burst| burst.figures.p99,
    |burst| burst.recovery,
];
const BURST_TIME: Duration = Duration::from_secs(8);
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(20);

//! The table of topics beside a NATS server, in Markdown.
//!
//! The systems take turns, with a new cluster in each round. The highest rate is one bisection, of which
//! each round takes some steps.

use std::time::Duration;

use rumormill_benches::{Outcome, report::grouped, rounds::Rounds};

use crate::{
    ROUNDS, TOPICS, carries,
    run::{Cluster, Figures, Load, System},
};

/// The messages a second between which the highest rate of a system lies.
struct Search {
    carried: usize,
    failed: usize,
}

const ALL_OF_32: Load =
    Load { nodes: 32, origins: 32, len: 256, per_second: 200, duration: Duration::from_secs(2) };
const ONE_OF_32: Load = Load { origins: 1, duration: Duration::from_secs(1), ..ALL_OF_32 };
const ALL_OF_8: Load = Load { nodes: 8, origins: 8, per_second: 2000, ..ONE_OF_32 };
const STEPS_PER_ROUND: usize = 2;
const STEP_TIME: Duration = Duration::from_millis(1500);

pub(crate) fn print_table() -> Outcome {
    let mut all_of_32 = Rounds::default();
    let mut one_of_32 = Rounds::default();
    let mut all_of_8 = Rounds::default();
    let mut searches = TOPICS.map(|_| Search { carried: ALL_OF_32.per_second, failed: 200_000 });
    for _ in 0..ROUNDS {
        for (system, search) in TOPICS.into_iter().zip(&mut searches) {
            all_of_8.add(system, Cluster::start(system, ALL_OF_8)?.measure(ALL_OF_8)?);
            let cluster = Cluster::start(system, ALL_OF_32)?;
            one_of_32.add(system, cluster.measure(ONE_OF_32)?);
            all_of_32.add(system, cluster.measure(ALL_OF_32)?);
            drop(cluster);
            for _ in 0..STEPS_PER_ROUND {
                search.step(system)?;
            }
        }
    }
    println!("| messages of 256 B | rumormill | nats-server | ÷ nats-server |");
    println!("|---|---|---|---|");
    let name = "32 nodes publish in turn, 200 a second: p50 in ms";
    print_row(name, &all_of_32, |figures| figures.p50);
    print_row("the same: p99 in ms", &all_of_32, |figures| figures.p99);
    let name = "the same: processor time for a delivery in µs, with the server's";
    print_row(name, &all_of_32, |figures| figures.cpu);
    let [ours, theirs] = searches.map(|search| search.carried as f64);
    let name = "the same: most messages a second with all delivered and p99 under 100 ms";
    println!("| {name} | {} | {} | {:.2} |", grouped(ours), grouped(theirs), ours / theirs);
    let name = "8 nodes publish in turn, 2,000 a second: p50 in ms";
    print_row(name, &all_of_8, |figures| figures.p50);
    print_row("the same: p99 in ms", &all_of_8, |figures| figures.p99);
    let name = "one of 32 nodes publishes, 200 a second: p50 in ms";
    print_row(name, &one_of_32, |figures| figures.p50);
    let loads = [all_of_32, one_of_32, all_of_8];
    let mut runs = loads.iter().flat_map(|rounds| TOPICS.map(|system| rounds.samples(system)));
    if runs.any(|mut samples| samples.any(|figures| figures.delivered < 1.0)) {
        return Err("not all messages were delivered, so the latencies are too good".into());
    }
    Ok(())
}

impl Search {
    /// Tries one rate on a new cluster, since the backlog of an overloaded one would fail the next rate, too.
    fn step(&mut self, system: System) -> Outcome {
        let cluster = &Cluster::start(system, ALL_OF_32)?;
        let per_second = (self.carried * self.failed).isqrt();
        if carries(cluster, system, Load { per_second, duration: STEP_TIME, ..ALL_OF_32 })? {
            self.carried = per_second;
        } else {
            self.failed = per_second;
        }
        Ok(())
    }
}

/// Prints the medians of both systems, and the median of their ratios in each round.
fn print_row(name: &str, rounds: &Rounds<System, Figures>, figure: fn(&Figures) -> f64) {
    let [ours, theirs] = TOPICS.map(|system| rounds.median(system, figure));
    let ratio = rounds.ratio(System::Topics, System::Nats, figure);
    println!("| {name} | {ours:.2} | {theirs:.2} | {ratio:.2} |");
}

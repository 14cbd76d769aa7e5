//! The table of topics beside a NATS server.
//!
//! The systems take turns, with new clusters in each round. A cluster carries the loads of fixed rates first,
//! and then some steps of the search for its highest rate.

use std::time::Duration;

use rumormill_benches::{
    Outcome,
    report::{decimal, print_head, print_row, two_digits},
    rounds::Rounds,
};

use crate::{
    cluster::{Cluster, Figure, Figures, P50, P99, PROCESSOR},
    load::{Load, System},
    options::{Layout, Options},
    search::{HIGHEST_RATE, Search},
};

/// A row of the table, without its figure.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Case {
    /// The first messages of a cluster of 32 nodes.
    Cold,
    Warm(Load),
}

type Results = Rounds<(System, Case), Figures>;

pub(crate) fn print_tables(options: &Options) -> Outcome {
    let mut results = Results::default();
    let mut among_32 = PAIR.map(|_| Search::new(ALL_OF_32));
    let mut among_8 = PAIR.map(|_| Search::new(ONE_OF_8));
    for _ in 0..options.rounds {
        // The baseline runs right before ours, and only has the loads that are compared with it.
        if options.baseline.is_some() {
            run_loads(System::Baseline, &[ALL_OF_32], options, &mut results)?;
        }
        for (system, search) in PAIR.into_iter().zip(&mut among_32) {
            let cluster = run_loads(system, &[ALL_OF_32, ONE_OF_32], options, &mut results)?;
            search.run_round(cluster, options)?;
        }
        for system in PAIR {
            run_loads(system, &[ALL_OF_64], options, &mut results)?;
        }
        for (system, search) in PAIR.into_iter().zip(&mut among_8) {
            let cluster = run_loads(system, &[ALL_OF_8], options, &mut results)?;
            search.run_round(cluster, options)?;
        }
    }

    print_rows(options, &results, System::Nats)?;
    let growth = PAIR.map(|system| {
        let [large, small] = [ALL_OF_64, ALL_OF_32].map(|load| (system, Case::Warm(load)));
        results.ratio_cell(large, small, PROCESSOR.1)
    });
    print_row(&format!("64 nodes ÷ 32 nodes | {} | {} | -", PROCESSOR.0, growth.join(" | ")))?;
    for (load, searches) in [(ALL_OF_32, among_32), (ONE_OF_8, among_8)] {
        let [ours, theirs] = searches.map(|search| search.highest_rate());
        let figures = [two_digits(ours), two_digits(theirs), decimal(ours / theirs)].join(" | ");
        print_row(&format!("{} | {HIGHEST_RATE} | {figures}", load.publishers()))?;
    }
    if options.baseline.is_some() {
        print_rows(options, &results, System::Baseline)?;
    }
    Ok(())
}

/// Starts a cluster, and adds the figures of `loads`, which have the same number of nodes.
fn run_loads(
    system: System,
    loads: &[Load],
    options: &Options,
    results: &mut Results,
) -> Outcome<Cluster> {
    let (mut cluster, cold) = Cluster::start(system, loads[0], options)?;
    if loads[0] == ALL_OF_32 {
        results.add((system, Case::Cold), cold);
    }
    for &load in loads {
        results.add((system, Case::Warm(load)), cluster.measure(load)?);
    }
    Ok(cluster)
}

/// Begins a table with the medians of topics and of `peer`, and the medians of their ratios in each round.
fn print_rows(options: &Options, results: &Results, peer: System) -> Outcome {
    let title = match options.layout {
        Layout::OneProcess => "all nodes in one process",
        Layout::ProcessPerNode => "a process for each node",
    };
    print_head(&format!("{title} | figure | rumormill | {0} | ÷ {0}", peer.name()))?;
    for (case, figures) in ROWS {
        let pair = [(System::Topics, case), (peer, case)];
        if results.samples(pair[1]).next().is_none() {
            continue;
        }
        let load = match case {
            Case::Cold => format!("{}, from cold connections", ALL_OF_32.publishers()),
            Case::Warm(load) => load.to_string(),
        };
        for (name, figure) in figures {
            let medians = pair.map(|rival| two_digits(results.median(rival, figure))).join(" | ");
            let ratio = results.ratio_cell(pair[0], pair[1], figure);
            print_row(&format!("{load} | {name} | {medians} | {ratio}"))?;
        }
        let delivered = pair.map(|rival| {
            results.samples(rival).map(|figures| 100.0 * figures.delivered).fold(100.0, f64::min)
        });
        if delivered.iter().any(|percent| *percent < 100.0) {
            let delivered = delivered.map(decimal).join(" | ");
            print_row(&format!("{load} | delivered in the worst round, % | {delivered} | -"))?;
        }
    }
    Ok(())
}

const PAIR: [System; 2] = [System::Topics, System::Nats];
const ALL_OF_32: Load = Load::ALL_OF_32;
const ALL_OF_64: Load = Load { nodes: 64, origins: 64, ..ALL_OF_32 };
const ONE_OF_32: Load = Load { origins: 1, duration: Duration::from_millis(500), ..ALL_OF_32 };
const ONE_OF_8: Load = Load { nodes: 8, ..ONE_OF_32 };
const ALL_OF_8: Load = Load { origins: 8, per_second: 2000, ..ONE_OF_8 };
const ROWS: [(Case, &[Figure]); 5] = [
    (Case::Warm(ALL_OF_32), &[P50, P99, PROCESSOR]),
    (Case::Cold, &[P99]),
    (Case::Warm(ONE_OF_32), &[P50]),
    (Case::Warm(ALL_OF_8), &[P50, P99]),
    (Case::Warm(ALL_OF_64), &[P50, P99, PROCESSOR]),
];

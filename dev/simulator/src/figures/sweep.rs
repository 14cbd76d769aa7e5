//! Random faults for many seeds. A violated invariant ends the program with its seed.

use crate::{
    figures::{Options, TableReport},
    network::{FaultKinds, run_seed},
    sweep,
};

pub(super) fn table(options: &Options) -> TableReport {
    let (count, first) = (options.seeds(20_000, 500), rand::random::<u32>().into());
    let mut report = TableReport::new("sweep", &format!("{count} seeds, from {first}"));
    let seeds: Vec<u64> = (first..first + count).collect();
    let faults = sweep(&seeds, |seed| run_seed(seed, FaultKinds::All));
    let text = "How often each fault has happened. All invariants held.";
    report.begin(text, " | times | for each seed");
    for (fault, times) in faults.iter() {
        report.row(&format!("{fault} | {times} | {:.1}", times as f64 / count as f64));
    }
    report
}

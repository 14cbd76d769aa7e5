//! How soon a cluster merges again after a partition, without help from outside.

use std::time::Duration;

use rumormill_gossip::{Config, Event};

use crate::{
    figures::{Options, TableReport, sample::Sample},
    network::Net,
};

const PARTITION_TIME: Duration = Duration::from_secs(600);
const EXPECTED: Duration = Duration::from_secs(30);
/// The maximum time that is waited for that.
const HEAL_TIMEOUT: Duration = Duration::from_secs(120);

pub(super) fn table(options: &Options) -> TableReport {
    let title = "halves that were parted for ten minutes are one again (lan)";
    let mut report = TableReport::new("heal", title);
    let text = "Seconds from the end of the partition until each member lists exactly those that run; expected: 30 at most. Failures that each member reported during the partition: as many as there are members on the other side, if all were noticed.";
    report.begin(text, "N | networks | mean | worst | failures |");
    let sizes: &[(usize, u64)] =
        options.pick(&[(10, 20), (100, 5), (1000, 1)], &[(10, 5), (100, 1)]);
    for (size, seeds) in sizes {
        let seeds = options.seeds(*seeds, *seeds);
        let (times, failures) = heal(*size, seeds);
        let holds = times.len() as u64 == seeds && times.max() <= EXPECTED.as_secs_f64();
        let (mean, worst) = (times.mean(), times.max());
        let failures = failures as f64 / (seeds as f64 * *size as f64);
        let cells = format!("{size} | {seeds} | {mean:.2} | {worst:.2} | {failures:.1}");
        report.check(&cells, holds);
    }
    report
}

fn heal(size: usize, seeds: u64) -> (Sample, usize) {
    let (mut times, mut failures) = (Sample::default(), 0);
    for seed in 0..seeds {
        let mut net = Net::settled(seed, size, Config::lan());
        net.hosts.iter_mut().step_by(2).for_each(|host| host.partition = 1);
        net.run(PARTITION_TIME);
        failures += net.count(|event| matches!(event, Event::Failed { .. }));
        net.log.clear();
        net.hosts.iter_mut().for_each(|host| host.partition = 0);
        if let Some(time) = net.run_until(HEAL_TIMEOUT, Net::is_converged) {
            times.add_time(time);
        }
    }
    (times, failures)
}

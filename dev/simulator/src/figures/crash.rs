//! How soon all members report a crash.

use std::time::Duration;

use rand::RngExt;
use rumormill_gossip::{Config, Event};

use crate::{
    figures::{Options, TableReport, sample::Sample},
    network::{LoggedEvent, Net, SECOND, id},
};

pub(super) fn table(options: &Options) -> TableReport {
    let mut report =
        TableReport::new("crash", "until all have reported that one has crashed (lan)");
    let seeds = options.seeds(100, 10);
    let text = format!(
        "Seconds, {seeds} networks each. No failure of another member may be reported. Expected at most: ten periods for the first suspicion and those that confirm it, and the shortest time that one lasts (4 s times log10 N). For comparison: serf on this machine, 10 nodes, 5.2 to 8.1, mean 6.1."
    );
    report.begin(&text, "N | mean | p50 | p99 | max | expected | others failed |");
    for size in [10, 100] {
        let (times, late, others) = crashes(size, seeds);
        let limit = bound(size);
        let quantiles = [times.mean(), times.median(), times.quantile(0.99), times.max()];
        let [mean, p50, p99, max] = quantiles;
        let cells =
            format!("{size} | {mean:.2} | {p50:.2} | {p99:.2} | {max:.2} | {limit:.0} | {others}");
        report.check(&cells, late == 0 && others == 0 && times.max() <= limit);
    }
    report
}

fn bound(size: usize) -> f64 {
    10.0 + 4.0 * (size as f64).log10()
}

/// Returns the seconds until all members have reported a crash, the number of crashes that some
/// member never reported, and the number of failures reported of other members.
fn crashes(size: usize, seeds: u64) -> (Sample, u64, usize) {
    let (mut times, mut late, mut others) = (Sample::default(), 0, 0);
    for seed in 0..seeds {
        let mut net = Net::settled(seed, size, Config::lan());
        let offset = net.rng.random_range(0..1000);
        net.run(Duration::from_millis(offset));
        let victim = net.rng.random_range(0..size);
        net.crash(victim);
        let is_match =
            |event: &Event| matches!(event, Event::Failed { node, .. } if *node == id(victim));
        match net
            .run_until_event(200 * SECOND, size - 1, |logged: &LoggedEvent| is_match(&logged.event))
        {
            Some(time) => times.add_time(time),
            None => late += 1,
        }
        others += net.count(|event| matches!(event, Event::Failed { .. }) && !is_match(event));
    }
    (times, late, others)
}

//! What nodes do that get only a fraction of a core.

use std::time::Duration;

use rumormill_gossip::{Config, Event};

use crate::{
    figures::{Options, TableReport, sample::Sample},
    network::{Net, Share},
};

/// The number of nodes, of those that are busy, and the mean milliseconds between two turns of these.
const CASES: [(usize, usize, u64); 5] =
    [(50, 50, 50), (50, 50, 200), (50, 5, 500), (10, 10, 200), (10, 1, 1000)];
/// The messages that a busy node handles in a turn.
const MESSAGES: usize = 64;
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the members are observed after they know each other.
const OBSERVED: Duration = Duration::from_secs(60);
/// The expected seconds until all know each other, and the expected suspicions, at most.
const MAX_SECONDS: f64 = 10.0;
const MAX_SUSPICIONS: usize = 10;

pub(super) fn table(options: &Options) -> TableReport {
    let title = "nodes that start together with a fraction of a core (lan)";
    let mut report = TableReport::new("busy", title);
    let seeds = options.seeds(20, 3);
    let text = format!(
        "All join by the first one, {seeds} networks each. A busy node runs now and then, in random intervals of this mean in ms, and handles up to {MESSAGES} messages in each turn. Seconds until all know all; suspicions from the start until {} s later, in the median network; failures in all networks. Expected: {MAX_SECONDS} s at most, {MAX_SUSPICIONS} suspicions at most, no failure. Where a turn can come later than the period of a probe, suspicions are right and not limited.",
        OBSERVED.as_secs()
    );
    report.begin(&text, "N | busy | interval | mean | worst | suspicions | failures |");
    for (size, busy, wait) in CASES {
        let share = Share { wait: Duration::from_millis(wait), messages: MESSAGES };
        let (mut times, mut suspicions, mut failures) = (Sample::default(), Sample::default(), 0);
        for seed in 0..seeds {
            let (time, net) = start(seed, size, busy, share);
            time.iter().for_each(|time| times.add_time(*time));
            // Each of the others reports a suspicion.
            let reports = net.count(|event| matches!(event, Event::Suspected { .. }));
            suspicions.add(reports as f64 / (size - 1) as f64);
            failures += net.count(|event| matches!(event, Event::Failed { .. }));
        }
        let holds = times.len() as u64 == seeds
            && times.max() <= MAX_SECONDS
            && (Config::lan().probe_interval < 2 * share.wait
                || suspicions.median() <= MAX_SUSPICIONS as f64)
            && failures == 0;
        let (mean, worst, suspicions) = (times.mean(), times.max(), suspicions.median());
        let cells = format!(
            "{size} | {busy} | {wait} | {mean:.2} | {worst:.2} | {suspicions:.1} | {failures}"
        );
        report.check(&cells, holds);
    }
    report
}

/// Starts nodes together, the last ones busy. Returns how long it took until all knew all, and the
/// network at the end.
fn start(seed: u64, size: usize, busy: usize, share: Share) -> (Option<Duration>, Net) {
    let mut net = Net::new(seed, size, Config::lan());
    (size - busy..size).for_each(|at| net.set_share(at, Some(share)));
    (1..size).for_each(|at| net.join(at, 0));
    let time = net.run_until(JOIN_TIMEOUT, Net::is_converged);
    net.run(OBSERVED);
    (time, net)
}

//! The effect of paused members on healthy ones, with and without the parts of Lifeguard.

use std::{ops::AddAssign, time::Duration};

use rand::RngExt;
use rumormill_gossip::{Config, Event, Lifeguard};

use crate::{
    figures::{Options, TableReport, sample::Sample},
    network::{LoggedEvent, Net, SECOND, host_index, id},
};

const SIZE: usize = 100;
const LARGE_SIZE: usize = 1000;
/// How long members pause and run in turn.
const SPAN: Duration = Duration::from_secs(150);
const PART: Duration = Duration::from_secs(20);

/// A configuration that is compared.
struct Row {
    name: &'static str,
    config: Config,
    /// Whether members find out that they are degraded.
    has_degradation: bool,
    /// The paper's false positives, those at healthy members, messages and bytes, in percent of its
    /// SWIM.
    paper: Option<[f64; 4]>,
}

/// The totals of some runs.
#[derive(Clone, Copy, Default)]
struct RunTotals {
    /// Failures reported of members that never paused.
    false_positives: u64,
    /// Those of them that were reported by members that never paused.
    false_positives_at_healthy: u64,
    messages: u64,
    bytes: u64,
}

/// How many members pause, for how long, and how long they run in between.
#[derive(Clone, Copy)]
struct Anomaly {
    members: usize,
    duration: Duration,
    interval: Duration,
}

fn rows() -> Vec<Row> {
    let published = |probe, suspicion, buddy| {
        let lifeguard = Lifeguard { probe, suspicion, buddy, pause: false, haste: false };
        let config = Config { lifeguard, second_opinion: false, ..Config::lan() };
        Config { stream_probe: false, suspicion_mult: 5.0, suspicion_max_mult: 6.0, ..config }
    };
    let row =
        |name, config, paper| Row { name, config, has_degradation: false, paper: Some(paper) };
    let all = published(true, true, true);
    let ours = Config { lifeguard: Lifeguard::ON, second_opinion: true, ..all.clone() };
    vec![
        row("SWIM", published(false, false, false), [100.0; 4]),
        row("LHA-Probe", published(true, false, false), [67.72, 32.88, 98.46, 90.03]),
        row("LHA-Suspicion", published(false, true, false), [3.00, 6.71, 111.31, 106.52]),
        row("Buddy System", published(false, false, true), [94.08, 44.57, 100.07, 99.01]),
        row("Lifeguard", all, [1.53, 1.89, 110.59, 97.97]),
        Row {
            name: "without degradation",
            config: ours.clone(),
            has_degradation: false,
            paper: None,
        },
        Row { name: "as by default", config: ours, has_degradation: true, paper: None },
    ]
}

pub(super) fn table(options: &Options) -> TableReport {
    let title = "100 members, some of which pause again and again (alpha 5, beta 6)";
    let mut report = TableReport::new("lifeguard", title);
    let (rows, anomalies) = (rows(), anomalies(options));
    report.add_text(&format!("{} runs of {} s for each row: 1 to 32 members pause at once for 12 or 33 s and run for 1 or 4 ms in between, again and again (the grid is ours; the paper varies the same three). What arrives meanwhile waits in a socket of 2048, and timers fire before it is read. No probe is repeated over a stream. A paused process refuses no dial, so crash detection has no effect. The first five rows are the paper's: a second opinion and the pause rule, which are ours, are off there. Shorter pauses, or 64 ms and more in between, bring hardly any false positive even to plain SWIM: news go out at once here where there were none before, and not with the next tick, so a refutation is back within some 20 ms.", anomalies.len(), SPAN.as_secs()));
    let all: Vec<RunTotals> = rows
        .iter()
        .map(|row| {
            let mut totals = RunTotals::default();
            anomalies.iter().for_each(|anomaly| totals += run(row, SIZE, *anomaly));
            totals
        })
        .collect();
    shares(&mut report, &rows, &all);
    expectations(&mut report, options.pick(1000, 100), &all);
    latencies(&mut report, &rows, options);
    report
}

/// Compares SWIM and the default among many members, in one run each.
pub(super) fn large_table(options: &Options) -> TableReport {
    let size = options.pick(LARGE_SIZE, 200);
    let title = format!("{size} members, a tenth of which pause again and again (alpha 5, beta 6)");
    let mut report = TableReport::new("pauses", &title);
    let duration = Duration::from_millis(32_768);
    let anomaly = Anomaly { members: size / 10, duration, interval: Duration::from_millis(1) };
    let mut rows = rows();
    rows.drain(1..5);
    let all: Vec<RunTotals> = rows.iter().map(|row| run(row, size, anomaly)).collect();
    shares(&mut report, &rows, &all);
    report.begin("", "expectation | measured |");
    check_default(&mut report, &all);
    report
}

/// Checks the last two totals: those without degradation, and with it.
fn check_default(report: &mut TableReport, all: &[RunTotals]) {
    if let [.., without, with] = all {
        let count = with.false_positives;
        let cells =
            format!("as by default: no more false positives than without degradation | {count}");
        report.check(&cells, count <= without.false_positives);
    }
}

/// Returns all combinations that are measured.
fn anomalies(options: &Options) -> Vec<Anomaly> {
    let members: &[usize] = options.pick(&[1, 2, 4, 8, 16, 32], &[8, 32]);
    let durations: &[u64] = options.pick(&[12_288, 32_768], &[12_288]);
    let intervals: &[u64] = options.pick(&[1, 4], &[1]);
    let mut all = Vec::new();
    for &members in members {
        for duration in durations.iter().copied().map(Duration::from_millis) {
            let anomaly = |interval| Anomaly { members, duration, interval };
            all.extend(intervals.iter().copied().map(Duration::from_millis).map(anomaly));
        }
    }
    all
}

fn run(row: &Row, size: usize, anomaly: Anomaly) -> RunTotals {
    let seed = anomaly.members as u64 + anomaly.duration.as_secs() * 100;
    let mut net = row.settled(seed, size);
    net.run(PART);
    net.log.clear();
    let (before, end) = (net.traffic, net.now + SPAN);
    while net.now < end {
        (0..anomaly.members).for_each(|at| net.pause(at));
        net.run(anomaly.duration);
        (0..anomaly.members).for_each(|at| net.resume(at));
        net.run(anomaly.interval);
    }
    net.run(PART);
    let is_healthy = |at: usize| anomaly.members <= at;
    let is_false = |logged: &&LoggedEvent| match logged.event {
        Event::Failed { node, .. } => host_index(node).is_some_and(is_healthy),
        _ => false,
    };
    let traffic = net.traffic - before;
    let false_positives = net.log.iter().filter(is_false);
    RunTotals {
        false_positives: false_positives.clone().count() as u64,
        false_positives_at_healthy: false_positives.filter(|logged| is_healthy(logged.host)).count()
            as u64,
        messages: traffic.messages(),
        bytes: traffic.bytes,
    }
}

fn shares(report: &mut TableReport, rows: &[Row], all: &[RunTotals]) {
    let text = "False positives: failures reported of members that never paused, and those among them that such healthy members reported. Messages and sealed bytes of all. In percent of SWIM; the paper's in brackets.";
    report.begin(text, "configuration | false positives | at healthy members | false positives, % | at healthy members, % | messages, % | bytes, %");
    let [false_positives, at_healthy, messages, bytes] = all[0].values();
    for (row, totals) in rows.iter().zip(all) {
        let values = totals.values();
        let share = |index: usize, of: f64, digits: usize| {
            let paper = row.paper.map(|paper| format!(" ({:.digits$})", paper[index]));
            let share = 100.0 * values[index] / of;
            let is = if 0.0 < of { format!("{share:.digits$}") } else { "-".into() };
            format!("{is}{}", paper.unwrap_or_default())
        };
        let RunTotals { false_positives: count, false_positives_at_healthy: healthy, .. } = totals;
        report.row(&format!(
            "{} | {count} | {healthy} | {} | {} | {} | {}",
            row.name,
            share(0, false_positives, 1),
            share(1, at_healthy, 1),
            share(2, messages, 0),
            share(3, bytes, 0),
        ));
    }
}

fn expectations(report: &mut TableReport, min: u64, all: &[RunTotals]) {
    report.begin("", "expectation | measured |");
    let count = all[0].false_positives;
    report.check(&format!("SWIM: at least {min} false positives | {count}"), min <= count);
    for (name, index) in [("Lifeguard", 4), ("as by default", 6)] {
        let share = 100.0 * all[index].false_positives as f64 / count as f64;
        let cells = format!("{name}: false positives at most 2 % of SWIM's | {share:.2} %");
        report.check(&cells, share <= 2.0);
    }
    check_default(report, all);
}

fn latencies(report: &mut TableReport, rows: &[Row], options: &Options) {
    let seeds = options.seeds(8, 2);
    let text = format!(
        "Seconds from a crash to the first report, and until all have reported it: median of {} crashes, without pauses. Expected: in all no more than 1.1 of SWIM's.",
        seeds * CRASHES
    );
    report.begin(&text, " | first | all | of SWIM's |");
    let mut plain = f64::NAN;
    for (index, row) in rows.iter().enumerate().filter(|(index, _)| [0, 4, 6].contains(index)) {
        let (first, all) = detection(row, seeds);
        let (first, all) = (first.median(), all.median());
        plain = if index == 0 { all } else { plain };
        let share = all / plain;
        let cells = format!("{} | {first:.2} | {all:.2} | {share:.2}", row.name);
        report.check(&cells, share <= 1.1);
    }
}

/// The number of crashes in each network, one after another.
const CRASHES: u64 = 5;

fn detection(row: &Row, seeds: u64) -> (Sample, Sample) {
    let (mut first, mut all) = (Sample::default(), Sample::default());
    for seed in 0..seeds {
        let mut net = row.settled(seed, SIZE);
        for victim in 0..CRASHES as usize {
            let offset = net.rng.random_range(5000..6000);
            net.run(Duration::from_millis(offset));
            let left = net.hosts.iter().filter(|host| host.is_up).count() - 1;
            net.crash(victim);
            let is_match = |logged: &LoggedEvent| matches!(logged.event, Event::Failed { node, .. } if node == id(victim));
            let first_time = net.run_until_event(200 * SECOND, 1, is_match);
            let rest_time = net.run_until_event(200 * SECOND, left - 1, is_match);
            if let Some((first_time, rest_time)) = first_time.zip(rest_time) {
                first.add_time(first_time);
                all.add_time(first_time + rest_time);
            }
        }
    }
    (first, all)
}

impl Row {
    fn settled(&self, seed: u64, size: usize) -> Net {
        let mut net = Net::settled(seed, size, self.config.clone());
        if self.has_degradation {
            net.enable_degradation();
        }
        net
    }
}

impl RunTotals {
    fn values(&self) -> [f64; 4] {
        [self.false_positives, self.false_positives_at_healthy, self.messages, self.bytes]
            .map(|count| count as f64)
    }
}

impl AddAssign for RunTotals {
    fn add_assign(&mut self, other: Self) {
        self.false_positives += other.false_positives;
        self.false_positives_at_healthy += other.false_positives_at_healthy;
        self.messages += other.messages;
        self.bytes += other.bytes;
    }
}

//! Measures how long it takes until all nodes know each other that start at once on a busy machine,
//! beside serf where it is installed.

use std::{path::Path, time::Duration};

use rumormill_benches::{Outcome, statistics::median};

use crate::{
    busy_loops,
    child_event::now,
    options::{Options, Part, Transports},
    row::{Required, Row},
    serf::{self, SerfCluster},
    test_cluster::{CLUSTER_TIMEOUT, TestCluster},
};

pub(crate) fn measure(
    transports: Transports,
    options: &Options,
    temp_dir: &Path,
) -> Outcome<Vec<Row>> {
    let serf = serf::version()?;
    let mut rows = Vec::new();
    for nodes in options.sizes_or(if options.is_quick { &[5] } else { &[50] }) {
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        for _ in 0..options.rounds {
            ours.push(start_nodes(transports, temp_dir, nodes, options)?);
            if serf.is_some() {
                theirs.push(start_agents(nodes, options)?);
            }
        }
        let label = format!("{nodes} nodes, {} busy loops", options.busy);
        rows.extend(rows_of(transports, &label, &ours, (serf.as_deref(), &theirs), options));
    }
    Ok(rows)
}

/// The result of a round.
struct Round {
    /// The time from the start of the second node until all know each other.
    seconds: f64,
    /// The seconds of CPU time that all nodes have used [`WINDOW`] after the start. By then, most
    /// of them have contacted each other.
    cpu: f64,
    /// How often a node suspected another one because of its own probes.
    suspicions: usize,
}

fn start_nodes(
    transports: Transports,
    temp_dir: &Path,
    nodes: usize,
    options: &Options,
) -> Outcome<Round> {
    let mut cluster = TestCluster::start(transports, temp_dir, 1)?;
    let _busy_loops = busy_loops::start(options.busy)?;
    let start = now();
    for node in 1..nodes {
        cluster.add()?;
        cluster.join(node, 0)?;
    }
    cluster.wait("nodes did not join", CLUSTER_TIMEOUT, TestCluster::is_converged)?;
    let seconds = seconds_since(start);
    cluster.listen_for(remaining(seconds, options))?;
    let cpu = cluster.cpu_time()?.as_secs_f64();
    Ok(Round { seconds, cpu, suspicions: cluster.own_suspicions() })
}

fn start_agents(nodes: usize, options: &Options) -> Outcome<Round> {
    let mut cluster = SerfCluster::start_first(nodes)?;
    let _busy_loops = busy_loops::start(options.busy)?;
    let start = now();
    for _ in 1..nodes {
        cluster.add()?;
    }
    // Agents that did not join in time count with the time that they had.
    cluster.wait(nodes)?;
    let seconds = seconds_since(start);
    cluster.listen_for(remaining(seconds, options))?;
    let cpu = cluster.cpu_time()?.as_secs_f64();
    Ok(Round { seconds, cpu, suspicions: cluster.suspicions })
}

fn seconds_since(start: u64) -> f64 {
    now().saturating_sub(start) as f64 / 1e6
}

/// Returns how long a round goes on once all nodes know each other.
fn remaining(seconds: f64, options: &Options) -> Duration {
    let window = if options.is_quick { Duration::ZERO } else { WINDOW };
    window.saturating_sub(Duration::from_secs_f64(seconds)).max(SETTLE_TIME)
}

fn rows_of(
    transports: Transports,
    label: &str,
    ours: &[Round],
    (serf, theirs): (Option<&str>, &[Round]),
    options: &Options,
) -> Vec<Row> {
    let row = |figure: &str, value, required| Row {
        part: Part::Start,
        transports,
        label: format!("{label}: {figure}"),
        value,
        required,
    };
    let [seconds, cpu, suspicions] = medians(ours);
    let few = Required::time(MAX_SUSPICIONS, suspicions, "<= 10", options);
    let suspicions = row("suspicions", suspicions.to_string(), few);
    let Some(version) = serf else {
        let absent = row("serf", "not installed".into(), Required::Nothing);
        let [seconds, cpu] = [seconds, cpu].map(in_seconds);
        return vec![
            row("median", seconds, Required::Nothing),
            row("processor time", cpu, Required::Nothing),
            suspicions,
            absent,
        ];
    };
    let [serf_seconds, serf_cpu, serf_suspicions] = medians(theirs);
    let faster = Required::time(serf_seconds, seconds, "<= serf", options);
    let cheaper = Required::time(serf_cpu, cpu, "<= serf", options);
    vec![
        row("median", in_seconds(seconds), faster),
        row("processor time", in_seconds(cpu), cheaper),
        suspicions,
        row(&format!("serf {version}"), in_seconds(serf_seconds), Required::Nothing),
        row("its processor time", in_seconds(serf_cpu), Required::Nothing),
        row("its suspicions", serf_suspicions.to_string(), Required::Nothing),
    ]
}

fn in_seconds(seconds: f64) -> String {
    format!("{seconds:.2} s")
}

/// Returns the medians of the time, the CPU time and the number of suspicions.
fn medians(rounds: &[Round]) -> [f64; 3] {
    let of = |figure: fn(&Round) -> f64| median(rounds.iter().map(figure));
    [of(|round| round.seconds), of(|round| round.cpu), of(|round| round.suspicions as f64)]
}

/// The suspicions that are allowed in a round.
const MAX_SUSPICIONS: f64 = 10.0;
/// How long a round takes, unless it takes longer until all nodes know each other.
const WINDOW: Duration = Duration::from_secs(30);
/// How long suspicions are still counted after all nodes know each other.
const SETTLE_TIME: Duration = Duration::from_secs(3);

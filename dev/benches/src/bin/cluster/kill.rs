//! Measures how long it takes until all nodes report a killed one.

use std::{path::Path, thread, time::Duration};

use rand::random_range;
use rumormill_benches::Outcome;

use crate::{
    options::{Options, Part, Transports},
    row::{Required, Row},
    test_cluster::{CLUSTER_TIMEOUT, TestCluster},
};

pub(crate) fn measure(
    transports: Transports,
    options: &Options,
    temp_dir: &Path,
) -> Outcome<Vec<Row>> {
    let (nodes, groups, kills) = if options.is_quick { (5, 2, 1) } else { (10, 4, 6) };
    let results: Outcome<Vec<KillResults>> = thread::scope(|scope| {
        let start = || scope.spawn(|| kill_in_turn(transports, temp_dir, nodes, kills));
        let started: Vec<_> = (0..groups).map(|_| start()).collect();
        started.into_iter().map(|it| it.join().map_err(|_| "a cluster has panicked")?).collect()
    });
    Ok(rows(transports, nodes, &results?, options))
}

/// The results of one cluster.
struct KillResults {
    /// Seconds until the last node has reported the failure, for each killed node.
    seconds: Vec<f64>,
    /// The number of failures reported of nodes that were not killed.
    false_failures: usize,
}

fn kill_in_turn(
    transports: Transports,
    temp_dir: &Path,
    nodes: usize,
    kills: usize,
) -> Outcome<KillResults> {
    let mut cluster = TestCluster::joined(transports, temp_dir, nodes)?;
    let (mut seconds, mut false_failures) = (Vec::new(), 0);
    for _ in 0..kills {
        cluster.listen_for(Duration::from_millis(random_range(1000..3000)))?;
        let (killed, at) = cluster.kill(random_range(0..nodes))?;
        cluster.wait("a death was not noticed", CLUSTER_TIMEOUT, TestCluster::is_converged)?;
        let reports = cluster.failed.iter().filter(|(node, ..)| *node == killed);
        let last = reports.map(|(_, at, _)| *at).max().ok_or("no node reported a failure")?;
        seconds.push(last.saturating_sub(at) as f64 / 1e6);
        false_failures += cluster.failed.drain(..).filter(|(node, ..)| *node != killed).count();
        let new = cluster.add_one()?;
        cluster.join_and_wait(new, random_range(0..new))?;
        cluster.wait("a node did not join", CLUSTER_TIMEOUT, TestCluster::is_converged)?;
    }
    Ok(KillResults { seconds, false_failures: false_failures + cluster.failed.len() })
}

fn rows(
    transports: Transports,
    nodes: usize,
    results: &[KillResults],
    options: &Options,
) -> Vec<Row> {
    let seconds: Vec<f64> = results.iter().flat_map(|it| it.seconds.iter().copied()).collect();
    let mean = seconds.iter().sum::<f64>() / seconds.len() as f64;
    let longest = seconds.iter().copied().fold(0.0, f64::max);
    let false_failures: usize = results.iter().map(|it| it.false_failures).sum();
    let row = |figure: &str, value, required| Row {
        part: Part::Kill,
        transports,
        label: format!("{nodes} nodes, {figure} of {} kills", seconds.len()),
        value,
        required,
    };
    // These are 0.15 and 0.5 times the mean of serf.
    let of_mean = match transports {
        Transports::One("tcp" | "unix") => Required::time(0.9, mean, "<= 0.9 s", options),
        _ => Required::time(3.0, mean, "<= 3 s", options),
    };
    let of_longest = Required::time(10.0, longest, "<= 10 s", options);
    let none = Required::met("none", false_failures == 0);
    vec![
        row("mean", format!("{mean:.2} s"), of_mean),
        row("longest", format!("{longest:.2} s"), of_longest),
        row("false alarms", false_failures.to_string(), none),
    ]
}

//! Measures whether nodes that are stopped for a while are reported as failed, or report others.

use std::{collections::BTreeSet, path::Path, time::Duration};

use rand::random_range;
use rumormill_benches::Outcome;
use rumormill_transport_api::NodeId;
use rustix::process::Signal;

use crate::{
    child_event::now,
    node::NodeProcess,
    options::{Options, Part, Transports},
    row::{Required, Row},
    test_cluster::TestCluster,
};

pub(crate) fn measure(
    transports: Transports,
    options: &Options,
    temp_dir: &Path,
) -> Outcome<Vec<Row>> {
    let (times, nodes, span) = if options.is_quick { (1, 8, 4) } else { (5, 20, 40) };
    let mut cluster = TestCluster::joined(transports, temp_dir, 10)?;
    let failures = run_once(&mut cluster, times)?;
    drop(cluster);
    let mut cluster = TestCluster::joined(transports, temp_dir, nodes)?;
    let failures_of_others = stop_repeatedly(&mut cluster, nodes / 5, Duration::from_secs(span))?;
    let row = |label, count: usize| Row {
        part: Part::Stop,
        transports,
        label,
        value: count.to_string(),
        required: Required::met("none", count == 0),
    };
    Ok(vec![
        row(format!("1 of 10 stopped for 3 s, {times} times: failed"), failures),
        row(format!("{} of {nodes} stopped over and over: others", nodes / 5), failures_of_others),
    ])
}

/// Stops one node after the other; returns the number of failures that were reported.
fn run_once(cluster: &mut TestCluster<'_>, times: usize) -> Outcome<usize> {
    for _ in 0..times {
        cluster.listen_for(Duration::from_millis(random_range(1000..2000)))?;
        let stopped = random_range(0..cluster.nodes.len());
        cluster.nodes[stopped].process.signal(Signal::STOP)?;
        cluster.listen_for(Duration::from_secs(3))?;
        cluster.nodes[stopped].process.signal(Signal::CONT)?;
    }
    cluster.listen_for(SETTLE_TIME)?;
    Ok(cluster.failed.len())
}

/// Stops the first `count` nodes for 4 s and lets them run for 0.1 s, repeatedly. Returns how many
/// failures of other nodes were reported.
fn stop_repeatedly(cluster: &mut TestCluster<'_>, count: usize, span: Duration) -> Outcome<usize> {
    cluster.listen_for(Duration::from_secs(2))?;
    let until = now() + span.as_micros() as u64;
    while now() < until {
        signal_all(&cluster.nodes[..count], Signal::STOP)?;
        cluster.listen_for(Duration::from_secs(4))?;
        signal_all(&cluster.nodes[..count], Signal::CONT)?;
        cluster.listen_for(Duration::from_millis(100))?;
    }
    cluster.listen_for(SETTLE_TIME)?;
    let healthy: BTreeSet<NodeId> =
        cluster.nodes[count..].iter().filter_map(NodeProcess::node).collect();
    Ok(cluster.failed.iter().filter(|node| healthy.contains(node)).count())
}

fn signal_all(nodes: &[NodeProcess], signal: Signal) -> Outcome {
    nodes.iter().try_for_each(|node| node.process.signal(signal))
}

/// How long to wait for reports after the last stop.
const SETTLE_TIME: Duration = Duration::from_secs(4);

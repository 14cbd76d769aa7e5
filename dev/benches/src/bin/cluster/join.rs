//! Measures how long it takes until all nodes know each other.

use std::path::Path;

use rumormill_benches::{Outcome, statistics::median};

use crate::{
    child_event::now,
    options::{Options, Part, Transports},
    row::{Required, Row},
    test_cluster::{CLUSTER_TIMEOUT, TestCluster},
};

pub(crate) fn measure(
    transports: Transports,
    options: &Options,
    temp_dir: &Path,
) -> Outcome<Vec<Row>> {
    let (nodes, rounds) = if options.is_quick { (5, 1) } else { (10, 9) };
    let mut all = Vec::new();
    for order in [Order::Sequential, Order::Concurrent] {
        let seconds: Outcome<Vec<f64>> =
            (0..rounds).map(|_| run_once(transports, temp_dir, nodes, order)).collect();
        all.extend(rows(transports, nodes, order, seconds?, options));
    }
    Ok(all)
}

/// The order in which nodes join.
#[derive(Clone, Copy)]
enum Order {
    /// One after the other, each after the one before has joined.
    Sequential,
    /// All at the same time.
    Concurrent,
}

/// Returns the seconds from the start of the last join until all nodes know each other.
fn run_once(transports: Transports, temp_dir: &Path, nodes: usize, order: Order) -> Outcome<f64> {
    let mut cluster = TestCluster::start(transports, temp_dir, nodes)?;
    let mut last = 0;
    for node in 1..nodes {
        last = now();
        match order {
            Order::Sequential => cluster.join_and_wait(node, node - 1)?,
            Order::Concurrent => cluster.join(node, 0)?,
        }
    }
    cluster.wait("nodes did not join", CLUSTER_TIMEOUT, TestCluster::is_converged)?;
    Ok(cluster.last_seen_at().saturating_sub(last) as f64 / 1e6)
}

fn rows(
    transports: Transports,
    nodes: usize,
    order: Order,
    seconds: Vec<f64>,
    options: &Options,
) -> [Row; 2] {
    let median = median(seconds.iter().copied());
    let longest = seconds.iter().copied().fold(0.0, f64::max);
    let order = match order {
        Order::Sequential => "one after the other",
        Order::Concurrent => "at once",
    };
    let row = |figure, value: f64, required| Row {
        part: Part::Join,
        transports,
        label: format!("{nodes} nodes {order}, {figure} of {}", seconds.len()),
        value: format!("{value:.3} s"),
        required,
    };
    [
        row("median", median, Required::time(0.5, median, "< 0.5 s", options)),
        row("longest", longest, Required::time(1.0, longest, "<= 1 s", options)),
    ]
}

//! Nodes that get only a fraction of a core.

use std::time::Duration;

use rumormill_gossip::{Config, Event};
use rumormill_testkit::quick_or_full;

use rumormill_simulator::network::{Net, SECOND, Share};

/// Starts nodes together, of which the last ones are busy, and returns the number of suspicions that
/// any node reported.
fn start(seed: u64, size: usize, busy: usize, wait_ms: u64) -> usize {
    let mut net = Net::new(seed, size, Config::lan());
    let share = Share { wait: Duration::from_millis(wait_ms), messages: 64 };
    (size - busy..size).for_each(|at| net.set_share(at, Some(share)));
    (1..size).for_each(|at| net.join(at, 0));
    let time = net.run_until(10 * SECOND, Net::is_converged);
    assert!(time.is_some(), "seed {seed}: {busy} of {size} every {wait_ms} ms");
    net.run(60 * SECOND);
    assert_eq!(net.count(|event| matches!(event, Event::Failed { .. })), 0, "seed {seed}");
    net.count(|event| matches!(event, Event::Suspected { .. }))
}

#[test]
fn busy_nodes_that_start_together_find_each_other_and_none_fails() {
    for seed in 0..quick_or_full(1, 3) {
        let reports = start(seed, 30, 30, 50);
        assert!(reports <= 10 * 29, "seed {seed}: {reports}");
    }
}

#[test]
fn one_busy_node_fails_neither_itself_nor_others() {
    for seed in 0..10 {
        start(seed, 10, 1, 1000);
    }
}

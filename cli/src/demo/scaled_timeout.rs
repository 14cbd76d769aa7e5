//! Timeouts that allow for a busy machine, a large cluster, and faults.

use std::{fs, thread, time::Duration};

/// Returns `base` for a small cluster on an idle machine, and more for a large one, for a busy
/// machine, and if messages are lost or late.
pub(super) fn scaled_timeout(base: Duration, nodes: usize, is_calm: bool) -> Duration {
    scaled(base, nodes, load(), is_calm)
}

fn scaled(base: Duration, nodes: usize, load: f64, is_calm: bool) -> Duration {
    let size = (nodes as f64 / SMALL_CLUSTER).max(1.0);
    let faults = if is_calm { 1.0 } else { 2.0 };
    base.mul_f64(size * load.clamp(1.0, MAX_LOAD_FACTOR) * faults)
}

/// Returns the load of each core; 1, if the system does not report it.
fn load() -> f64 {
    let cores = thread::available_parallelism().map_or(1, usize::from) as f64;
    let load = fs::read_to_string("/proc/loadavg").ok();
    let load = load.and_then(|load| load.split(' ').next()?.parse::<f64>().ok());
    load.map_or(1.0, |load| load / cores)
}

/// The largest cluster that needs no more time than a single node.
const SMALL_CLUSTER: f64 = 8.0;
/// The load for which a timeout allows, at most.
const MAX_LOAD_FACTOR: f64 = 8.0;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn load_nodes_and_chaos_extend_the_timeout() {
        let base = Duration::from_secs(1);
        let check = |nodes, load, is_calm, expected| {
            assert_eq!(scaled(base, nodes, load, is_calm), Duration::from_secs(expected));
        };
        check(3, 0.1, true, 1);
        check(3, 2.0, true, 2);
        check(16, 2.0, true, 4);
        check(16, 2.0, false, 8);
        check(8, 1e9, true, 8);
    }
}

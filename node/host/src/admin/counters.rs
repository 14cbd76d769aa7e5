//! The metrics of the admin server itself.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use hyper::StatusCode;

use crate::metrics::{Family, families, page};

/// The counters and gauges of the admin server.
#[derive(Debug, Default)]
pub(crate) struct AdminCounters {
    /// By status: 2xx, 4xx, 5xx.
    responses: [AtomicU64; 3],
    pub(crate) turned_away: AtomicU64,
    pub(crate) missed: AtomicU64,
    conns: Arc<()>,
    streams: Arc<()>,
}

/// Adds one to a gauge until it is dropped.
#[derive(Debug)]
pub(crate) struct GaugeGuard(#[expect(dead_code, reason = "it is counted by being there")] Arc<()>);

impl AdminCounters {
    pub(crate) fn count_response(&self, status: StatusCode) {
        let class = match status.as_u16() {
            ..400 => 0,
            400..500 => 1,
            500.. => 2,
        };
        add(&self.responses[class], 1);
    }

    pub(crate) fn conn(&self) -> GaugeGuard {
        GaugeGuard(Arc::clone(&self.conns))
    }

    pub(crate) fn stream(&self) -> GaugeGuard {
        GaugeGuard(Arc::clone(&self.streams))
    }

    /// Returns a page for Prometheus, which follows that of the node.
    pub(crate) fn prometheus(&self, is_ready: bool) -> String {
        page(REQUESTS, self) + &page(READY, &is_ready) + &page(SERVER, self)
    }
}

fn count(guards: &Arc<()>) -> usize {
    Arc::strong_count(guards) - 1
}

pub(crate) fn add(counter: &AtomicU64, by: u64) {
    counter.fetch_add(by, Relaxed);
}

const REQUESTS: &[Family<AdminCounters>] = families! { |counters|
    /// Requests that were answered, by the first digit of their status.
    Counter "rumormill_admin_requests_total" ["answer"] =>
        [("2xx", 0), ("4xx", 1), ("5xx", 2)].map(|(name, class)| (name, counters.responses[class].load(Relaxed)));
};

const READY: &[Family<bool>] = families! { |is_ready|
    /// 1 if the node has found or founded its cluster, is admitted, and is not cut off, starting, draining or degraded; else 0.
    Gauge "rumormill_ready" => *is_ready;
};

const SERVER: &[Family<AdminCounters>] = families! { |counters|
    /// Conns that are open to the administration.
    Gauge "rumormill_admin_conns" => count(&counters.conns);
    /// Conns that were cut off because they took too long, or others needed their place.
    Counter "rumormill_admin_turned_away_total" => counters.turned_away.load(Relaxed);
    /// Streams of events that are open.
    Gauge "rumormill_admin_streams" => count(&counters.streams);
    /// Events that readers of streams were too slow to take.
    Counter "rumormill_admin_missed_total" => counters.missed.load(Relaxed);
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reference_has_each_family_with_its_help() {
        let reference = crate::node::metrics_reference();
        let page = AdminCounters::default().prometheus(true);
        for line in page.lines().filter_map(|line| line.strip_prefix("# HELP ")) {
            let (name, help) = line.trim_end_matches('.').split_once(' ').unwrap();
            let row = reference.lines().find(|row| row.starts_with(&format!("| `{name}` |")));
            assert!(row.is_some_and(|row| row.contains(help)), "{line}");
        }
    }
}

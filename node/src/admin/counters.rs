//! The metrics of the admin server itself.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use hyper::StatusCode;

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
        let get = |counter: &AtomicU64| counter.load(Relaxed);
        let gauge = |guards: &Arc<()>| Arc::strong_count(guards) as u64 - 1;
        let mut page = family("rumormill_admin_requests_total", "counter", REQUESTS);
        for (answer, count) in ["2xx", "4xx", "5xx"].iter().zip(&self.responses) {
            let count = get(count);
            page += &format!("rumormill_admin_requests_total{{answer=\"{answer}\"}} {count}\n");
        }
        for (name, kind, help, value) in [
            ("rumormill_ready", "gauge", READY, u64::from(is_ready)),
            ("rumormill_admin_conns", "gauge", CONNS, gauge(&self.conns)),
            ("rumormill_admin_turned_away_total", "counter", TURNED_AWAY, get(&self.turned_away)),
            ("rumormill_admin_streams", "gauge", STREAMS, gauge(&self.streams)),
            ("rumormill_admin_missed_total", "counter", MISSED, get(&self.missed)),
        ] {
            page += &format!("{}{name} {value}\n", family(name, kind, help));
        }
        page
    }
}

fn family(name: &str, kind: &str, help: &str) -> String {
    format!("# HELP {name} {help}\n# TYPE {name} {kind}\n")
}

pub(crate) fn add(counter: &AtomicU64, by: u64) {
    counter.fetch_add(by, Relaxed);
}

const REQUESTS: &str = "Requests that were answered, by the first digit of their status.";
const READY: &str = "1 if the node listens, and has joined if it was told to; else 0.";
const CONNS: &str = "Conns that are open to the administration.";
const TURNED_AWAY: &str =
    "Conns that were cut off because they took too long, or others needed their place.";
const STREAMS: &str = "Streams of events that are open.";
const MISSED: &str = "Events that readers of streams were too slow to take.";

//! The result of a benchmark, as text and as JSON.

use std::time::Duration;

use rumormill_primitives::Histogram;
use rumormill_transport_api::{Addr, Delivery};
use serde_json::{Value, json};

use super::plan::BenchPlan;
use crate::output::{columns::Style, quantity::millis};

/// The result of a benchmark.
#[derive(Debug)]
pub(super) struct BenchReport {
    pub(super) addr: Addr,
    pub(super) plan: BenchPlan,
    /// Round trips of single messages, before the batches.
    pub(super) round_trips: Histogram,
    /// How long batches were sent.
    pub(super) elapsed: Duration,
    /// Messages that the transport took in that time.
    pub(super) accepted: u64,
    /// Messages that came back in that time.
    pub(super) echoed: u64,
    /// Messages that never came back, including those of the round trips.
    pub(super) lost: u64,
}

impl BenchReport {
    pub(super) fn text(&self, style: Style) -> String {
        let BenchPlan { size, batch, delivery, .. } = self.plan;
        let head = format!("{}: messages of {size} bytes in batches of {batch}", self.addr);
        let [accepted, echoed] =
            [self.accepted, self.echoed].map(|it| style.rate(self.rate(it), size));
        let lost = match delivery {
            Delivery::Datagram => format!("\nlost        {}", style.number(self.lost)),
            Delivery::Stream => String::new(),
        };
        let trips = self.round_trips_text(style);
        format!("{head}\naccepted    {accepted}\nechoed      {echoed}{lost}\nround trip  {trips}")
    }

    pub(super) fn value(&self) -> Value {
        let BenchPlan { size, batch, window, delivery } = self.plan;
        json!({
            "addr": self.addr.to_string(),
            "message_bytes": size,
            "batch_messages": batch,
            "window_messages": window * batch as u64,
            "elapsed_seconds": self.elapsed.as_secs_f64(),
            "accepted": self.rate_value(self.accepted),
            "echoed": self.rate_value(self.echoed),
            "lost_messages": if delivery == Delivery::Stream { 0 } else { self.lost },
            "round_trip": self.round_trips_value(),
        })
    }

    fn rate(&self, count: u64) -> f64 {
        count as f64 / self.elapsed.as_secs_f64().max(f64::EPSILON)
    }

    fn rate_value(&self, count: u64) -> Value {
        let rate = self.rate(count);
        json!({
            "messages": count,
            "messages_per_second": rate,
            "bytes_per_second": rate * self.plan.size as f64,
        })
    }

    fn round_trips_text(&self, style: Style) -> String {
        let times = &self.round_trips;
        let count = style.number(times.count());
        let shown = [times.min(), times.quantile(0.5), times.quantile(0.99), times.max()];
        format!("min/p50/p99/max = {} ms, of {count}", shown.map(millis).join("/"))
    }

    fn round_trips_value(&self) -> Value {
        let times = &self.round_trips;
        json!({
            "count": times.count(),
            "min_seconds": times.min().as_secs_f64(),
            "avg_seconds": times.mean().as_secs_f64(),
            "p50_seconds": times.quantile(0.5).as_secs_f64(),
            "p99_seconds": times.quantile(0.99).as_secs_f64(),
            "max_seconds": times.max().as_secs_f64(),
        })
    }
}

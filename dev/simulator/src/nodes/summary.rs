//! The summary of a run as text.

use std::time::Duration;

use crate::nodes::{
    chart::{ChangeKind, Chart, Curve, describe},
    log::LogEvent,
    node::name,
    report::RunReport,
};

/// Returns a line for each step, and a line for each membership change with the time until other
/// nodes learnt of it.
#[must_use]
pub fn summary(report: &RunReport) -> String {
    let chart = Chart::of(report);
    let mut lines: Vec<(Duration, String)> = Vec::new();
    for entry in &report.log {
        match &entry.event {
            LogEvent::StepDone(step) => {
                lines.extend(describe(step).map(|text| (entry.at, text)));
            }
            LogEvent::StepSkipped(step) => lines.push((entry.at, format!("skipped: {step:?}"))),
            _ => (),
        }
    }
    let healed = chart.marks.iter().filter_map(|mark| Some((mark.until?, mark)));
    lines.extend(healed.map(|(at, mark)| (at, format!("over: {}", mark.text))));
    lines.extend(chart.curves.iter().map(|curve| (curve.at, outcome(curve))));
    lines.sort_by_key(|(at, _)| *at);
    let line = |(at, line): (Duration, String)| format!("{:>9.3} s  {line}\n", at.as_secs_f64());
    lines.into_iter().map(line).collect()
}

fn outcome(curve: &Curve) -> String {
    let Curve { kind, node_name, at, known, others } = curve;
    let change = match kind {
        ChangeKind::Joined => "is there",
        ChangeKind::Crashed => "has failed",
        ChangeKind::Left => "has left",
    };
    let after = |when: &Duration| format!("{:.2} s", (*when - *at).as_secs_f64());
    let (Some((first, by)), Some((last, _))) = (known.first(), known.last()) else {
        return format!("    that {node_name} {change} is learnt by none of {others}");
    };
    format!(
        "    that {node_name} {change} is known to {} first, after {}; to {} of {others} after {}",
        name(by.node_index),
        after(first),
        known.len(),
        after(last)
    )
}

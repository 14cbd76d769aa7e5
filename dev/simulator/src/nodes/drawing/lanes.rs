//! Draws a lane for each member: its status in the lists of others, and when its process runs.

use std::time::Duration;

use crate::nodes::{
    chart::{Counts, Lane},
    drawing::{
        ALIVE, FAILED, INK, LEFT_COLOR, Layout, MARGIN_LEFT, MARGIN_RIGHT, RULE, SUSPECTED, THICK,
        THIN, UNKNOWN, WIDTH, label,
        page::{Anchor, Page, TextStyle},
    },
    log::ExitReason,
};

pub(crate) fn draw(page: &mut Page, layout: &Layout, lanes: &[Lane]) {
    for (number, lane) in lanes.iter().enumerate() {
        let (top, height) = (layout.lane(number), layout.lane - GAP);
        let style = TextStyle { anchor: Anchor::End, size: 11.5, ..TextStyle::default() };
        page.text(MARGIN_LEFT - 10.0, top + height / 2.0 + 4.0, &label(lane), style);
        draw_counts(page, layout, lane, (top, height - RUN_LINE_HEIGHT));
        draw_runs(page, layout, lane, top + height - RUN_LINE_HEIGHT / 2.0);
        page.line((MARGIN_LEFT, top + height), (WIDTH - MARGIN_RIGHT, top + height), RULE, THIN);
    }
}

fn draw_counts(page: &mut Page, layout: &Layout, lane: &Lane, (top, height): (f64, f64)) {
    let ends = lane.counts.iter().skip(1).map(|(at, _)| at.as_secs_f64()).chain([layout.seconds]);
    for ((from, counts), until) in lane.counts.iter().zip(ends) {
        let (x, end) = (layout.x(from.as_secs_f64()), layout.x(until));
        if end - x < 0.05 || counts.total() == 0 {
            continue;
        }
        stack(page, *counts, (x, end - x), (top, height));
    }
}

fn stack(page: &mut Page, counts: Counts, (x, width): (f64, f64), (top, height): (f64, f64)) {
    let mut y = top;
    for (count, color) in [
        (counts.unknown, UNKNOWN),
        (counts.left, LEFT_COLOR),
        (counts.failed, FAILED),
        (counts.suspected, SUSPECTED),
        (counts.alive, ALIVE),
    ] {
        let share = height * count as f64 / counts.total() as f64;
        if 0 < count && color != UNKNOWN {
            // Slightly wider, so that no gap shows between two blocks.
            page.rect((x, y), (width + 0.3, share), &format!("fill=\"{color}\""));
        }
        y += share;
    }
}

fn draw_runs(page: &mut Page, layout: &Layout, lane: &Lane, y: f64) {
    for (from, ended) in &lane.runs {
        let at = |moment: Duration| layout.x(moment.as_secs_f64());
        let (x, end) = (at(*from), ended.map_or(layout.x(layout.seconds), |(end, _)| at(end)));
        page.line((x, y), (end, y), INK, THICK);
        let is_early = ended.is_some_and(|(end, how)| {
            how != ExitReason::Closed && end.as_secs_f64() < layout.seconds
        });
        if is_early {
            page.dot(end, y, INK);
        }
    }
}

/// The distance between two lanes.
const GAP: f64 = 4.0;
/// The height of the line that shows when a process runs.
const RUN_LINE_HEIGHT: f64 = 4.0;

//! Draws how fast other nodes learnt of each change.

use crate::nodes::{
    chart::{ChangeKind, Curve},
    drawing::{
        CURVES_HEIGHT, FAILED, JOINED, LEFT_COLOR, Layout, MARGIN_LEFT, MARGIN_RIGHT, MUTED, RULE,
        THICK, THIN, WIDTH,
        page::{Anchor, Page, TextStyle},
        width,
    },
};

pub(crate) fn draw(page: &mut Page, layout: &Layout, curves: &[Curve]) {
    if curves.is_empty() {
        return;
    }
    let top = layout.curves_begin();
    legend(page, top);
    scales(page, top);
    curves.iter().for_each(|curve| draw_curve(page, top, curve));
    let ends = |curve: &Curve| points(top, curve).last().copied().unwrap_or_default();
    let (dots, mut labels): (Vec<_>, _) = (curves.iter().map(ends).collect(), Vec::new());
    for curve in curves {
        let (x, y) = ends(curve);
        let label_y = free_y(&mut labels, &dots, x + LABEL_GAP, y + 4.0);
        page.text(
            x + LABEL_GAP,
            label_y,
            &curve.node_name,
            TextStyle { size: 10.5, ..TextStyle::default() },
        );
    }
}

fn legend(page: &mut Page, top: f64) {
    const TITLE: &str = "Share of members that know, by time since it happened";
    page.text(MARGIN_LEFT, top - 22.0, TITLE, TextStyle { weight: 600, ..TextStyle::default() });
    let mut x = MARGIN_LEFT + width(TITLE, 12.0) + 60.0;
    for (kind, name) in [
        (ChangeKind::Joined, "a node came"),
        (ChangeKind::Crashed, "a crash"),
        (ChangeKind::Left, "a goodbye"),
    ] {
        page.line((x, top - 26.0), (x + 16.0, top - 26.0), color(kind), THICK);
        page.text(x + 22.0, top - 22.0, name, TextStyle::default());
        x += 40.0 + width(name, 12.0);
    }
}

fn scales(page: &mut Page, top: f64) {
    let style = TextStyle { color: MUTED, size: 11.0, ..TextStyle::default() };
    for (share, text) in [(0.0, "0 %"), (0.5, "50 %"), (1.0, "100 %")] {
        let y = y_of(top, share);
        page.line((MARGIN_LEFT, y), (WIDTH - MARGIN_RIGHT, y), RULE, THIN);
        page.text(MARGIN_LEFT - 10.0, y + 4.0, text, TextStyle { anchor: Anchor::End, ..style });
    }
    for (seconds, text) in [
        (0.001, "1 ms"),
        (0.01, "10 ms"),
        (0.1, "0.1 s"),
        (1.0, "1 s"),
        (10.0, "10 s"),
        (100.0, "100 s"),
    ] {
        let x = x_of(seconds);
        page.line((x, top), (x, top + CURVES_HEIGHT + 5.0), RULE, THIN);
        page.text(
            x,
            top + CURVES_HEIGHT + 18.0,
            text,
            TextStyle { anchor: Anchor::Middle, ..style },
        );
    }
}

fn draw_curve(page: &mut Page, top: f64, curve: &Curve) {
    let points = points(top, curve);
    page.path(&points, color(curve.kind));
    points.last().iter().for_each(|(x, y)| page.dot(*x, *y, color(curve.kind)));
}

/// Returns the points of a step curve.
fn points(top: f64, curve: &Curve) -> Vec<(f64, f64)> {
    let share = |count: usize| y_of(top, count as f64 / curve.others.max(1) as f64);
    let mut points = vec![(x_of(0.0), share(0))];
    for (count, (at, _)) in curve.known.iter().enumerate() {
        let x = x_of((*at - curve.at).as_secs_f64());
        points.extend([(x, share(count)), (x, share(count + 1))]);
    }
    points
}

/// Returns the position of a time, on a logarithmic scale.
fn x_of(seconds: f64) -> f64 {
    let (first, last) = (MIN_SECONDS.log10(), MAX_SECONDS.log10());
    let fraction = (seconds.clamp(MIN_SECONDS, MAX_SECONDS).log10() - first) / (last - first);
    MARGIN_LEFT + (WIDTH - MARGIN_LEFT - MARGIN_RIGHT) * fraction
}

/// Returns a height for a label, at `y` or below, where no other label and no end of a curve is.
fn free_y(labels: &mut Vec<(f64, f64)>, dots: &[(f64, f64)], x: f64, mut y: f64) -> f64 {
    let is_near = |at: f64, y: f64| (at - y).abs() < LINE_HEIGHT;
    let is_occupied = |y: f64, labels: &[(f64, f64)]| {
        labels.iter().any(|(other, at)| (other - x).abs() < LABEL_WIDTH && is_near(*at, y))
            || dots
                .iter()
                .any(|(dot, at)| x - DOT_RADIUS < *dot && *dot < x + LABEL_WIDTH && is_near(*at, y))
    };
    while is_occupied(y, labels) {
        y += LINE_HEIGHT;
    }
    labels.push((x, y));
    y
}

fn y_of(top: f64, share: f64) -> f64 {
    top + CURVES_HEIGHT * (1.0 - share)
}

fn color(kind: ChangeKind) -> &'static str {
    match kind {
        ChangeKind::Joined => JOINED,
        ChangeKind::Crashed => FAILED,
        ChangeKind::Left => LEFT_COLOR,
    }
}

/// The range of the time scale, in seconds.
const MIN_SECONDS: f64 = 0.001;
const MAX_SECONDS: f64 = 100.0;
/// The distance between the end of a curve and its label.
const LABEL_GAP: f64 = 7.0;
const DOT_RADIUS: f64 = 3.5;
const LABEL_WIDTH: f64 = 26.0;
const LINE_HEIGHT: f64 = 12.0;

//! Draws a run: a lane for each member, the steps of the scenario, and how fast they were known.

mod curves;
mod lanes;
mod marks;
mod page;

use crate::nodes::{
    chart::{Chart, Lane},
    drawing::page::{Anchor, Page, TextStyle},
    log::Cluster,
    report::RunReport,
    scenario::Scenario,
};

/// Draws a run as SVG.
#[must_use]
pub fn svg(report: &RunReport) -> String {
    let chart = Chart::of(report);
    let layout = Layout::new(&chart);
    let mut page = Page::new(WIDTH, layout.height());
    title(&mut page, report);
    legend(&mut page);
    marks::draw(&mut page, &layout, &chart.marks);
    lanes::draw(&mut page, &layout, &chart.lanes);
    axis(&mut page, &layout, layout.lanes_end());
    curves::draw(&mut page, &layout, &chart.curves);
    page.finish()
}

/// The positions on the page.
struct Layout {
    seconds: f64,
    lanes: usize,
    lane: f64,
    rows: usize,
    has_curves: bool,
}

impl Layout {
    fn new(chart: &Chart) -> Self {
        let lanes = chart.lanes.len();
        let lane = (LANES_HEIGHT / lanes.max(1) as f64).clamp(16.0, 30.0);
        let seconds = chart.span.as_secs_f64().max(1.0);
        let mut layout =
            Self { seconds, lanes, lane, rows: 0, has_curves: !chart.curves.is_empty() };
        layout.rows = marks::rows(&layout, &chart.marks).into_iter().max().map_or(0, |row| row + 1);
        layout
    }

    fn x(&self, seconds: f64) -> f64 {
        MARGIN_LEFT
            + (WIDTH - MARGIN_LEFT - MARGIN_RIGHT) * (seconds / self.seconds).clamp(0.0, 1.0)
    }

    fn lanes_begin(&self) -> f64 {
        HEADER_HEIGHT + self.rows as f64 * ROW_HEIGHT + 8.0
    }

    fn lanes_end(&self) -> f64 {
        self.lanes_begin() + self.lanes as f64 * self.lane
    }

    fn lane(&self, number: usize) -> f64 {
        self.lanes_begin() + number as f64 * self.lane
    }

    fn curves_begin(&self) -> f64 {
        self.lanes_end() + 72.0
    }

    fn height(&self) -> f64 {
        if self.has_curves {
            self.curves_begin() + CURVES_HEIGHT + 48.0
        } else {
            self.lanes_end() + 48.0
        }
    }
}

fn title(page: &mut Page, report: &RunReport) {
    let Scenario { name, seed, nodes, transports, preset, .. } = &report.scenario;
    page.text(
        MARGIN_LEFT,
        32.0,
        name,
        TextStyle { size: 19.0, weight: 600, ..TextStyle::default() },
    );
    let subtitle = format!(
        "{nodes} nodes · {} · {} preset · seed {seed} · {:.1} s of virtual time · {} messages",
        format!("{transports:?}").to_lowercase(),
        format!("{preset:?}").to_lowercase(),
        report.span().as_secs_f64(),
        report.tally.get("messages sent"),
    );
    page.text(MARGIN_LEFT, 52.0, &subtitle, TextStyle { color: MUTED, ..TextStyle::default() });
}

fn legend(page: &mut Page) {
    let mut x = MARGIN_LEFT;
    for (color, name) in [
        (ALIVE, "alive"),
        (SUSPECTED, "suspected"),
        (FAILED, "failed"),
        (LEFT_COLOR, "left"),
        (UNKNOWN, "not known"),
    ] {
        let style = format!("fill=\"{color}\" stroke=\"{RULE}\"");
        page.rect((x, 66.0), (14.0, 12.0), &style);
        page.text(x + 20.0, 76.0, name, TextStyle::default());
        x += 38.0 + width(name, 12.0);
    }
    page.line((x, 72.0), (x + 16.0, 72.0), INK, THICK);
    page.text(x + 22.0, 76.0, "its process runs", TextStyle::default());
    let note = "height: share of the other members that hold it so";
    let text = TextStyle { color: MUTED, anchor: Anchor::End, ..TextStyle::default() };
    page.text(WIDTH - MARGIN_RIGHT, 76.0, note, text);
}

fn axis(page: &mut Page, layout: &Layout, y: f64) {
    page.line((MARGIN_LEFT, y), (WIDTH - MARGIN_RIGHT, y), RULE, THIN);
    let step = STEPS.into_iter().find(|step| layout.seconds / step <= 14.0).unwrap_or(600.0);
    let ticks = (layout.seconds / step) as u32;
    for tick in 0..=ticks {
        let (at, x) = (f64::from(tick) * step, layout.x(f64::from(tick) * step));
        page.line((x, y), (x, y + 5.0), RULE, THIN);
        let text =
            TextStyle { color: MUTED, anchor: Anchor::Middle, size: 11.0, ..TextStyle::default() };
        page.text(x, y + 18.0, &format!("{at} s"), text);
    }
}

/// Returns the approximate width of a text.
fn width(text: &str, size: f64) -> f64 {
    text.chars().count() as f64 * size * 0.56
}

fn label(lane: &Lane) -> String {
    match lane.cluster {
        Cluster::Ours => lane.name.clone(),
        Cluster::Other => format!("{} (stranger)", lane.name),
    }
}

const WIDTH: f64 = 1200.0;
const MARGIN_LEFT: f64 = 110.0;
const MARGIN_RIGHT: f64 = 32.0;
const HEADER_HEIGHT: f64 = 96.0;
const ROW_HEIGHT: f64 = 16.0;
/// The preferred height of all lanes together.
const LANES_HEIGHT: f64 = 420.0;
/// The height of the curves.
const CURVES_HEIGHT: f64 = 150.0;
const STEPS: [f64; 9] = [1.0, 2.0, 5.0, 10.0, 20.0, 30.0, 60.0, 120.0, 300.0];

const THIN: &str = "stroke-width=\"0.5\"";
const THICK: &str = "stroke-width=\"2\"";
const PAPER: &str = "#fcfcfa";
const INK: &str = "#1f2933";
const MUTED: &str = "#5b6770";
const RULE: &str = "#c3cad1";
const SHADE: &str = "#8a6fb0";
// Colours that people with any kind of colour vision can tell apart (Okabe and Ito), also by
// lightness.
const ALIVE: &str = "#9ed3f0";
const SUSPECTED: &str = "#f0c419";
const FAILED: &str = "#c8500a";
const LEFT_COLOR: &str = "#8c959d";
const UNKNOWN: &str = "#ffffff";
const JOINED: &str = "#0072b2";

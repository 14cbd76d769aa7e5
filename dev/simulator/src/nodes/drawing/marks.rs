//! Draws the steps of the scenario, above and behind the lanes.

use crate::nodes::{
    chart::Mark,
    drawing::{
        HEADER_HEIGHT, Layout, MUTED, ROW_HEIGHT, SHADE, WIDTH,
        page::{Page, TextStyle},
        width,
    },
};

/// Draws a dashed line for each mark, a shade if it has a duration, and labels that do not overlap.
pub(crate) fn draw(page: &mut Page, layout: &Layout, marks: &[Mark]) {
    let bottom = layout.lanes_end();
    for (mark, row) in marks.iter().zip(rows(layout, marks)) {
        let (x, y) = (layout.x(mark.at.as_secs_f64()), HEADER_HEIGHT + row as f64 * ROW_HEIGHT);
        if let Some(until) = mark.until {
            let end = layout.x(until.as_secs_f64());
            let style = format!("fill=\"{SHADE}\" fill-opacity=\"0.12\"");
            page.rect((x, y + 2.0), (end - x, bottom - y - 2.0), &style);
        }
        page.line((x, y + 2.0), (x, bottom), MUTED, "stroke-dasharray=\"2 3\"");
    }
    // Labels are above all lines.
    for (mark, row) in marks.iter().zip(rows(layout, marks)) {
        let (x, y) = (layout.x(mark.at.as_secs_f64()), HEADER_HEIGHT + row as f64 * ROW_HEIGHT);
        let style = TextStyle { size: FONT_SIZE, color: MUTED, ..TextStyle::default() };
        page.text(label_x(x, &mark.text), y + 12.0, &mark.text, style);
    }
}

/// Returns the row of each mark's label: the first one with enough room.
pub(crate) fn rows(layout: &Layout, marks: &[Mark]) -> Vec<usize> {
    let mut ends: Vec<f64> = Vec::new();
    let mut row_of = |mark: &Mark| {
        let x = label_x(layout.x(mark.at.as_secs_f64()), &mark.text);
        let row = ends.iter().position(|end| *end < x).unwrap_or(ends.len());
        if row == ends.len() {
            ends.push(0.0);
        }
        ends[row] = x + width(&mark.text, FONT_SIZE) + 12.0;
        row
    };
    marks.iter().map(&mut row_of).collect()
}

/// Returns the position of a label: to the right of its line, unless it would leave the page.
fn label_x(x: f64, text: &str) -> f64 {
    (x + 4.0).min(WIDTH - 6.0 - width(text, FONT_SIZE))
}

const FONT_SIZE: f64 = 11.0;

//! Formats a table as text of 80 columns, with the expected values.

use std::fmt::{self, Display};

/// A table with its title and explanations.
#[derive(Clone, Debug, Default)]
pub(super) struct TableReport {
    /// The number of expectations that were missed.
    pub(super) missed: usize,
    parts: Vec<Part>,
}

#[derive(Clone, Debug)]
enum Part {
    Text(String),
    Rows(Vec<Vec<String>>),
}

const WIDTH: usize = 80;

impl TableReport {
    /// Creates a report with a title.
    pub(super) fn new(name: &str, title: &str) -> Self {
        let mut report = Self::default();
        report.add_text(&format!("{name}: {title}"));
        report
    }

    /// Adds a paragraph, which ends the rows before it.
    pub(super) fn add_text(&mut self, text: &str) {
        self.parts.push(Part::Text(text.into()));
    }

    /// Begins new rows: first what they mean, if that is not clear, then the names of their columns.
    /// In all rows, `|` separates the cells.
    pub(super) fn begin(&mut self, text: &str, columns: &str) {
        if !text.is_empty() {
            self.add_text("");
            self.add_text(text);
        }
        self.parts.push(Part::Rows(Vec::new()));
        self.row(columns);
    }

    /// Adds a row without an expectation.
    pub(super) fn row(&mut self, cells: &str) {
        if let Some(Part::Rows(rows)) = self.parts.last_mut() {
            rows.push(cells.split('|').map(|cell| cell.trim().into()).collect());
        }
    }

    /// Adds a row that ends with the verdict on its expectation.
    pub(super) fn check(&mut self, cells: &str, holds: bool) {
        let verdict = self.verdict(holds);
        self.row(&format!("{cells} | {verdict}"));
    }

    /// Returns the word for an expectation that holds or is missed, and counts the missed ones.
    pub(super) fn verdict(&mut self, holds: bool) -> &'static str {
        self.missed += usize::from(!holds);
        if holds { "ok" } else { "MISSED" }
    }
}

impl Display for TableReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.parts.iter().try_for_each(|part| match part {
            Part::Text(text) => wrapped(text).iter().try_for_each(|line| writeln!(f, "{line}")),
            Part::Rows(rows) => aligned(rows).iter().try_for_each(|line| writeln!(f, "{line}")),
        })
    }
}

fn wrapped(text: &str) -> Vec<String> {
    let mut lines = vec![String::new()];
    for word in text.split_whitespace() {
        let is_full = lines.last().is_some_and(|line| WIDTH < line.len() + 1 + word.len());
        if is_full {
            lines.push(String::new());
        }
        let Some(line) = lines.last_mut() else { continue };
        if !line.is_empty() {
            line.push(' ');
        }
        line.push_str(word);
    }
    lines
}

/// Aligns the first column to the left, and all others to the right.
fn aligned(rows: &[Vec<String>]) -> Vec<String> {
    let columns = rows.iter().map(Vec::len).max().unwrap_or_default();
    let width = |column: usize| {
        let cells = rows.iter().filter_map(|row| row.get(column));
        cells.map(|cell| cell.chars().count()).max().unwrap_or_default()
    };
    let widths: Vec<usize> = (0..columns).map(width).collect();
    let line = |row: &Vec<String>| {
        let cells =
            row.iter().zip(&widths).enumerate().map(|(column, (cell, width))| match column {
                0 => format!("  {cell:<width$}"),
                _ => format!("  {cell:>width$}"),
            });
        cells.collect::<String>().trim_end().to_owned()
    };
    rows.iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_is_aligned_and_counts_what_is_missed() {
        let mut report = TableReport::new("heal", &"word ".repeat(20));
        report.begin("", "N | seconds |");
        report.check("100 | 7", true);
        report.check("1000 | 31", false);
        let text = report.to_string();
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(
            lines[2..],
            ["  N     seconds", "  100         7      ok", "  1000       31  MISSED"]
        );
        assert!(lines.iter().all(|line| line.len() <= WIDTH));
        assert_eq!(report.missed, 1);
    }
}

//! Formats a table as Markdown, with the expected values.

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
    /// In all rows, `|` separates the cells. A column without a name has the cases if it is the first, and
    /// otherwise verdicts.
    pub(super) fn begin(&mut self, text: &str, columns: &str) {
        if !text.is_empty() {
            self.add_text(text);
        }
        let name = |(index, name): (usize, &str)| match (index, name.trim()) {
            (0, "") => "case".into(),
            (_, "") => "check".into(),
            (_, name) => name.into(),
        };
        self.parts.push(Part::Rows(vec![columns.split('|').enumerate().map(name).collect()]));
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
        let paragraph = |part: &Part| match part {
            Part::Text(text) => wrapped(text).join("\n"),
            Part::Rows(rows) => table(rows).join("\n"),
        };
        writeln!(f, "{}", self.parts.iter().map(paragraph).collect::<Vec<_>>().join("\n\n"))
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

/// Returns the lines of a table, whose first row has the names of the columns.
fn table(rows: &[Vec<String>]) -> Vec<String> {
    let columns = rows.iter().map(Vec::len).max().unwrap_or_default();
    let line = |row: &Vec<String>| {
        format!("| {} |{}", row.join(" | "), " - |".repeat(columns - row.len()))
    };
    let mut lines: Vec<String> = rows.iter().map(line).collect();
    lines.insert(1, format!("{}|", "|---".repeat(columns)));
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_is_markdown_and_counts_what_is_missed() {
        let mut report = TableReport::new("heal", &"word ".repeat(20));
        report.begin("", "N | seconds |");
        report.row("10 | 2");
        report.check("100 | 7", true);
        report.check("1000 | 31", false);
        let text = report.to_string();
        let lines: Vec<&str> = text.lines().collect();
        let table = [
            "| N | seconds | check |",
            "|---|---|---|",
            "| 10 | 2 | - |",
            "| 100 | 7 | ok |",
            "| 1000 | 31 | MISSED |",
        ];
        assert_eq!(lines[3..], table);
        assert!(lines.iter().all(|line| line.len() <= WIDTH));
        assert_eq!(report.missed, 1);
    }
}

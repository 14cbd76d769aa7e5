//! Shows the demo: in a terminal, in a pipe, or as JSON.

use std::{
    env,
    io::{self, IsTerminal, Write},
};

use rumormill_primitives::json_line;
use serde_json::{Value, json};

use super::{
    check_result::{CheckResult, all_passed},
    event::{DemoEvent, FAILED, OK, seconds},
    paint::{Colours, Line, Paint},
    state::DemoState,
    table,
};
use crate::{Error, Result, output::terminal};

/// Shows the demo on standard output.
#[derive(Debug)]
pub(super) struct Screen {
    mode: Mode,
    began: u64,
    /// Lines of the live table, which stands right above the cursor.
    drawn: usize,
    has_legend: bool,
}

/// The form of the output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    /// An object in each line.
    Json,
    /// A line for each event, and a table after each step.
    Lines { width: usize, colours: Colours },
    /// Lines above a table that is always up to date.
    Live { width: usize, colours: Colours },
}

/// What the form depends on.
#[derive(Debug, Default)]
struct TerminalInfo {
    is_terminal: bool,
    /// Columns and lines, if the terminal reports them.
    size: Option<(usize, usize)>,
    columns: Option<String>,
    term: Option<String>,
    no_color: Option<String>,
}

impl Screen {
    /// Chooses the form for a number of nodes. `began` is when the demo began.
    pub(super) fn new(is_json: bool, nodes: usize, began: u64) -> Self {
        let mode = if is_json { Mode::Json } else { TerminalInfo::look().mode(nodes) };
        Self { mode, began, drawn: 0, has_legend: false }
    }

    /// Shows an event.
    pub(super) fn print(&mut self, at: u64, event: &DemoEvent, state: &DemoState) -> Result<()> {
        let at = seconds(at, self.began);
        match self.mode {
            Mode::Json => self.write_json(&event.to_value(at)),
            Mode::Lines { .. } => self.above(&lines(event, at), None),
            Mode::Live { .. } if event.is_shown_above_table() => {
                self.above(&lines(event, at), Some(state))
            }
            Mode::Live { .. } => Ok(()),
        }
    }

    /// Draws a live table again.
    pub(super) fn refresh(&mut self, state: &DemoState) -> Result<()> {
        match self.mode {
            Mode::Live { .. } => self.above(&[], Some(state)),
            Mode::Json | Mode::Lines { .. } => Ok(()),
        }
    }

    /// Shows the table after a step, unless there is a live one.
    pub(super) fn pause(&mut self, state: &DemoState, at: u64) -> Result<()> {
        match self.mode {
            Mode::Json => self.write_json(&table::to_value(state, seconds(at, self.began))),
            Mode::Lines { .. } => {
                let legend = (!self.has_legend).then(table::legend);
                self.has_legend = true;
                let empty = Line::of(Paint::Plain, "");
                let lines = table::table(state).into_iter().chain(legend).chain([empty]);
                self.above(&lines.collect::<Vec<_>>(), None)
            }
            Mode::Live { .. } => self.refresh(state),
        }
    }

    /// Shows the results of all checks.
    pub(super) fn end(&mut self, results: &[CheckResult], at: u64) -> Result<()> {
        let passed = results.iter().filter(|it| it.passed).count();
        let elapsed = seconds(at, self.began);
        if self.mode == Mode::Json {
            let all = results.len();
            let ok = all_passed(results);
            let end =
                json!({ "what": "end", "at": elapsed, "claims": all, "held": passed, "ok": ok });
            return self.write_json(&end);
        }
        // The live table stays where it is, and the results stand below it.
        self.drawn = 0;
        let verdict = if all_passed(results) {
            Line::of(Paint::Good, format!("all checks passed in {elapsed:.1} s"))
        } else {
            let failed = results.len() - passed;
            let text = format!("{failed} of {} checks failed", results.len());
            Line::of(Paint::Bad, text)
        };
        let rows = results.iter().map(result_line);
        let empty = Line::of(Paint::Plain, "");
        let head = format!("{:7}{:<28}{:<20}seen", "", "check", "expected");
        let head = [empty.clone(), Line::of(Paint::Dim, head)];
        let all: Vec<_> = head.into_iter().chain(rows).chain([empty, verdict]).collect();
        self.above(&all, None)
    }

    /// Prints lines over the live table, and then draws the table below them.
    fn above(&mut self, lines: &[Line], state: Option<&DemoState>) -> Result<()> {
        let (Mode::Lines { width, colours } | Mode::Live { width, colours }) = self.mode else {
            return Ok(());
        };
        let mut text = match self.drawn {
            0 => String::new(),
            drawn => format!("\x1b[{drawn}A\r"),
        };
        let is_live = self.mode == Mode::Live { width, colours };
        // Clears the rest of the line, which may hold text of the table before.
        let end = if is_live { "\x1b[K\n" } else { "\n" };
        let table = state.map(|state| table::table(state).into_iter().chain([table::legend()]));
        let table: Vec<_> = table.into_iter().flatten().collect();
        for line in lines.iter().chain(&table) {
            text.push_str(&line.render(width, colours));
            text.push_str(end);
        }
        if is_live {
            text.push_str("\x1b[J");
        }
        self.drawn = if is_live { table.len() } else { 0 };
        self.write(&text)
    }

    fn write_json(&self, value: &Value) -> Result<()> {
        self.write(&(json_line(value) + "\n"))
    }

    fn write(&self, text: &str) -> Result<()> {
        let mut stdout = io::stdout().lock();
        let written = stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush());
        written.map_err(|source| Error::Output { source })
    }
}

impl TerminalInfo {
    fn look() -> Self {
        let value = |name| env::var_os(name).map(|it| it.to_string_lossy().into_owned());
        Self {
            is_terminal: io::stdout().is_terminal() && terminal::has_escape_sequences(),
            size: terminal::size(io::stdout())
                .filter(|(columns, lines)| *columns > 0 && *lines > 0),
            columns: value("COLUMNS"),
            term: value("TERM"),
            no_color: value("NO_COLOR"),
        }
    }

    fn mode(&self, nodes: usize) -> Mode {
        let columns = self.columns.as_ref().and_then(|it| it.parse().ok()).filter(|it| *it > 0);
        let width = columns.or_else(|| Some(self.size?.0)).unwrap_or(WIDTH);
        let height = self.size.map_or(HEIGHT, |(_, lines)| lines);
        let can_redraw = self.is_terminal && self.term.as_deref() != Some("dumb");
        let wants_colours = self.no_color.as_deref().unwrap_or_default().is_empty();
        let colours = if can_redraw && wants_colours { Colours::Ansi } else { Colours::None };
        // A table that is higher than the terminal could not be drawn again in its place.
        if can_redraw && nodes + EXTRA_LINES < height {
            Mode::Live { width, colours }
        } else {
            Mode::Lines { width, colours }
        }
    }
}

fn lines(event: &DemoEvent, at: f64) -> Vec<Line> {
    let (text, paint) = match event {
        DemoEvent::Step { .. } | DemoEvent::Opening { .. } => (Paint::Bold, Paint::Bold),
        DemoEvent::Check(result) if result.passed => (Paint::Plain, Paint::Good),
        DemoEvent::Check(_) => (Paint::Plain, Paint::Bad),
        DemoEvent::Page { .. } => (Paint::Whole, Paint::Whole),
        _ => (Paint::Plain, Paint::Plain),
    };
    let line = |(number, line): (usize, String)| {
        let time = if number == 0 { format!("{at:6.2}  ") } else { format!("{:8}", "") };
        // The verdict, or the name of the step.
        let (head, rest) = line.split_at_checked(OK.len().max(FAILED.len())).unwrap_or((&line, ""));
        Line::of(Paint::Dim, time).and(paint, head).and(text, rest)
    };
    event.texts().into_iter().enumerate().map(line).collect()
}

fn result_line(result: &CheckResult) -> Line {
    let CheckResult { name, expected, seen, detail, passed } = result;
    let (verdict, paint) = if *passed { (OK, Paint::Good) } else { (FAILED, Paint::Bad) };
    let seen =
        if *passed || detail.is_empty() { seen.clone() } else { format!("{seen}; {detail}") };
    Line::of(paint, format!("{verdict:<7}"))
        .and(Paint::Plain, format!("{name:<28}"))
        .and(Paint::Dim, format!("{expected:<19} "))
        .and(Paint::Plain, seen)
}

/// The size of a terminal that does not report it.
const WIDTH: usize = 80;
const HEIGHT: usize = 24;
/// Lines of the table that show no node, and lines above it that should stay visible.
const EXTRA_LINES: usize = 5;

#[cfg(test)]
mod tests {
    use super::*;

    fn mode(change: impl FnOnce(&mut TerminalInfo)) -> Mode {
        let mut terminal = TerminalInfo { is_terminal: true, ..TerminalInfo::default() };
        change(&mut terminal);
        terminal.mode(6)
    }

    #[test]
    fn only_a_terminal_that_can_redraw_has_a_live_table() {
        let (width, colours) = (80, Colours::Ansi);
        assert_eq!(mode(|_| ()), Mode::Live { width, colours });
        let plain = Mode::Lines { width, colours: Colours::None };
        assert_eq!(mode(|it| it.is_terminal = false), plain);
        assert_eq!(mode(|it| it.term = Some("dumb".into())), plain);
        let low = mode(|it| it.size = Some((80, 10)));
        assert_eq!(low, Mode::Lines { width, colours });
    }

    #[test]
    fn no_color_turns_colours_off() {
        let colours = Colours::None;
        assert_eq!(mode(|it| it.no_color = Some("1".into())), Mode::Live { width: 80, colours });
        let kept = mode(|it| it.no_color = Some(String::new()));
        assert_eq!(kept, Mode::Live { width: 80, colours: Colours::Ansi });
    }

    #[test]
    fn the_width_is_that_of_the_environment_or_else_of_the_terminal() {
        let colours = Colours::Ansi;
        let sized = |columns: Option<&str>| {
            mode(|it| (it.size, it.columns) = (Some((100, 50)), columns.map(Into::into)))
        };
        assert_eq!(sized(None), Mode::Live { width: 100, colours });
        assert_eq!(sized(Some("60")), Mode::Live { width: 60, colours });
        assert_eq!(sized(Some("wide")), Mode::Live { width: 100, colours });
    }
}

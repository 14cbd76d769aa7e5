//! Text in columns: whole and plain for a program, and fitted to a terminal for a person.

use std::io::{self, IsTerminal};

use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

use super::terminal;

/// How values are shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Style {
    /// For a program or a file: values are whole, numbers are plain, and each time has the same unit.
    Pipe,
    /// For a terminal with this many columns.
    Terminal(usize),
}

impl Style {
    pub(crate) fn of_stdout() -> Self {
        Self::of(io::stdout().is_terminal(), terminal::size(io::stdout()))
    }

    pub(crate) fn of_stderr() -> Self {
        Self::of(io::stderr().is_terminal(), terminal::size(io::stderr()))
    }

    fn of(is_terminal: bool, size: Option<(usize, usize)>) -> Self {
        let columns = size.map(|(columns, _)| columns).filter(|columns| *columns > 0);
        if is_terminal { Self::Terminal(columns.unwrap_or(DEFAULT_WIDTH)) } else { Self::Pipe }
    }

    /// Returns the columns that a line may take.
    pub(crate) fn width(self) -> usize {
        match self {
            Self::Pipe => usize::MAX,
            Self::Terminal(columns) => columns,
        }
    }

    /// Formats a number; for a terminal with a comma between thousands.
    pub(crate) fn number(self, number: u64) -> String {
        let digits = number.to_string();
        if self == Self::Pipe {
            return digits;
        }
        let mut text = String::new();
        for (index, digit) in digits.chars().enumerate() {
            if index > 0 && (digits.len() - index).is_multiple_of(3) {
                text.push(',');
            }
            text.push(digit);
        }
        text
    }

    /// Escapes text; for a terminal it is cut to `columns` columns.
    pub(crate) fn text(self, text: &str, columns: usize) -> String {
        match self {
            Self::Pipe => escape(text),
            Self::Terminal(_) => cut(text, columns),
        }
    }

    /// Formats how many messages of `size` bytes there are in a second.
    pub(crate) fn rate(self, messages: f64, size: usize) -> String {
        let number = self.number(messages.round() as u64);
        let bytes = messages * size as f64;
        match self {
            Self::Pipe => format!("{number} messages/s  {bytes:.0} bytes/s"),
            Self::Terminal(_) => format!("{number:>13} messages/s  {:>9.1} MB/s", bytes / 1e6),
        }
    }
}

#[cfg(feature = "admin")]
impl Style {
    /// Formats seconds; for a terminal in whole seconds, minutes, hours or days.
    pub(crate) fn age(self, seconds: f64) -> String {
        match (self, seconds as u64) {
            (Self::Pipe, _) => format!("{seconds:.3}s"),
            (_, seconds @ 0..120) => format!("{seconds}s"),
            (_, seconds @ 120..7_200) => format!("{}m", seconds / 60),
            (_, seconds @ 7_200..172_800) => format!("{}h", seconds / 3_600),
            (_, seconds) => format!("{}d", seconds / 86_400),
        }
    }

    /// Escapes an id. For a terminal it is shortened: what is left differs between members, and names
    /// one on the command line.
    pub(crate) fn id(self, id: &str) -> String {
        let id = escape(id);
        match (self, id.get(..SHORT_ID_LEN)) {
            (Self::Terminal(_), Some(start)) if start.len() < id.len() => format!("{start}…"),
            _ => id,
        }
    }
}

/// Escapes text, and cuts it to at most `columns` columns.
pub(crate) fn cut(text: &str, columns: usize) -> String {
    let text = escape(text);
    if display_width(&text) <= columns {
        return text;
    }
    let mut cut = String::new();
    let mut used = 1;
    for letter in text.chars() {
        used += letter.width().unwrap_or(0);
        if columns < used {
            break;
        }
        cut.push(letter);
    }
    cut + "…"
}

/// Escapes text, and breaks it between words into lines of at most `columns` columns. A longer word has a
/// line of its own. The first line begins with `lead`, and the others are indented as far.
pub(crate) fn wrap(lead: &str, text: &str, columns: usize) -> Vec<String> {
    let indent = display_width(lead);
    let mut lines: Vec<String> = Vec::new();
    for word in escape(text).split(' ') {
        match lines.last_mut() {
            Some(line) if display_width(line) + 1 + display_width(word) <= columns => {
                line.push(' ');
                line.push_str(word);
            }
            Some(_) => lines.push(format!("{:indent$}{word}", "")),
            None => lines.push(format!("{lead}{word}")),
        }
    }
    lines
}

/// Pads the cells of each column to the same width. The columns from `numbers` on are aligned to the
/// right.
pub(crate) fn align(rows: &[Vec<String>], numbers: usize) -> Vec<String> {
    let columns = rows.first().map_or(0, Vec::len);
    let width =
        |column: usize| rows.iter().map(|row| display_width(&row[column])).max().unwrap_or(0);
    let widths: Vec<_> = (0..columns).map(width).collect();
    let line = |row: &Vec<String>| {
        let cells = row.iter().zip(&widths).enumerate().map(|(column, (cell, width))| {
            let padding = || " ".repeat(width - display_width(cell));
            if column >= numbers {
                padding() + cell
            } else if column + 1 < columns {
                format!("{cell}{}", padding())
            } else {
                // One long value would otherwise make each row as long, only to be trimmed.
                cell.clone()
            }
        });
        cells.collect::<Vec<_>>().join(GAP).trim_end().to_owned()
    };
    rows.iter().map(line).collect()
}

/// Escapes control characters and line breaks, but not quotes.
pub(crate) fn escape(text: &str) -> String {
    let mut escaped = String::new();
    for letter in text.chars() {
        match letter {
            '"' | '\'' | '\\' => escaped.push(letter),
            _ => escaped.extend(letter.escape_debug()),
        }
    }
    escaped
}

pub(crate) fn display_width(text: &str) -> usize {
    text.width()
}

/// The space between two columns.
pub(crate) const GAP: &str = "  ";
/// Columns of a terminal that does not know them.
const DEFAULT_WIDTH: usize = 80;
#[cfg(feature = "admin")]
const SHORT_ID_LEN: usize = 13;

#[cfg(test)]
mod tests {
    use super::*;

    const TERMINAL: Style = Style::Terminal(80);

    #[test]
    fn long_text_is_cut_and_control_characters_are_escaped() {
        assert_eq!((cut("abcdef", 6), cut("abcdefg", 6)), ("abcdef".into(), "abcde…".into()));
        assert_eq!((cut("日本語", 6), cut("日本語x", 6)), ("日本語".into(), "日本…".into()));
        assert_eq!(cut("\u{1b}[2J\n\u{202e}", 80), "\\u{1b}[2J\\n\\u{202e}");
        assert_eq!(Style::Pipe.text("abcdefg\n", 6), "abcdefg\\n");
    }

    #[test]
    fn long_text_is_wrapped_between_words() {
        assert_eq!(wrap("a: ", "no peer answers", 12), ["a: no peer", "   answers"]);
        assert_eq!(wrap("", "a tcp://10.0.0.7:7946 b\n", 8), ["a", "tcp://10.0.0.7:7946", "b\\n"]);
        assert_eq!(wrap("", "", 8), [""]);
    }

    #[test]
    fn cells_are_aligned_by_the_columns_that_they_take() {
        let rows = [["日", "1", "22"], ["abc", "333", "4"]];
        let rows = rows.map(|row| row.map(String::from).to_vec());
        assert_eq!(align(&rows, 1), ["日     1  22", "abc  333   4"]);
        assert_eq!(align(&rows, 9), ["日   1    22", "abc  333  4"]);
    }

    #[test]
    fn numbers_are_plain_in_a_pipe() {
        let numbers = [0, 999, 1000, 1_234_567];
        assert_eq!(numbers.map(|it| Style::Pipe.number(it)), ["0", "999", "1000", "1234567"]);
        assert_eq!(numbers.map(|it| TERMINAL.number(it)), ["0", "999", "1,000", "1,234,567"]);
        assert_eq!(Style::Pipe.rate(1234.4, 1000), "1234 messages/s  1234400 bytes/s");
        assert_eq!(TERMINAL.rate(1234.4, 1000), "        1,234 messages/s        1.2 MB/s");
    }

    #[cfg(feature = "admin")]
    #[test]
    fn ages_and_ids_are_whole_in_a_pipe() {
        let ages =
            [0.4, 119.9, 120.0, 7_300.0, 1e6].map(|it| (Style::Pipe.age(it), TERMINAL.age(it)));
        let expected = [
            ("0.400s", "0s"),
            ("119.900s", "119s"),
            ("120.000s", "2m"),
            ("7300.000s", "2h"),
            ("1000000.000s", "11d"),
        ];
        assert_eq!(ages, expected.map(|(pipe, terminal)| (pipe.into(), terminal.into())));
        let id = "node1qyqszqgpqyqszqgpqyqszqgpqyqszqgpqyqszqgpqyqszqgpqyqsnp67e9";
        assert_eq!((Style::Pipe.id(id), TERMINAL.id(id)), (id.into(), "node1qyqszqgp…".into()));
        assert_eq!(TERMINAL.id("me"), "me");
    }
}

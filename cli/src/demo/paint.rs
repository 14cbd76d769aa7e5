//! Coloured lines, in which only visible characters count for the width.

/// How a piece of a line is painted if there are colours.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Paint {
    Plain,
    Dim,
    Bold,
    Good,
    Odd,
    Bad,
    /// Plain, and never cut, as an address has to be.
    Whole,
}

/// Whether lines have colours.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Colours {
    None,
    Ansi,
}

/// A line of painted pieces.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Line(Vec<(Paint, String)>);

impl Line {
    pub(super) fn of(paint: Paint, text: impl ToString) -> Self {
        Self(vec![(paint, text.to_string())])
    }

    /// Adds a piece to the line.
    pub(super) fn and(mut self, paint: Paint, text: impl ToString) -> Self {
        self.0.push((paint, text.to_string()));
        self
    }

    /// Formats the line, cut to `width` columns except for what has to be whole.
    pub(super) fn render(&self, width: usize, colours: Colours) -> String {
        let mut room = width;
        let mut text = String::new();
        for (paint, piece) in &self.0 {
            let max = if *paint == Paint::Whole { usize::MAX } else { room };
            let shown: String = piece.chars().take(max).collect();
            room = room.saturating_sub(shown.chars().count());
            match (colours, paint.code()) {
                (Colours::Ansi, Some(code)) if !shown.is_empty() => {
                    text.push_str(&format!("\x1b[{code}m{shown}\x1b[0m"));
                }
                _ => text.push_str(&shown),
            }
        }
        text.truncate(text.trim_end().len());
        text
    }
}

impl Paint {
    /// Returns the parameter for "select graphic rendition" (ECMA-48).
    fn code(self) -> Option<u8> {
        match self {
            Self::Plain | Self::Whole => None,
            Self::Bold => Some(1),
            Self::Dim => Some(2),
            Self::Bad => Some(31),
            Self::Good => Some(32),
            Self::Odd => Some(33),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colours_take_no_room() {
        let line = Line::of(Paint::Good, "abc").and(Paint::Plain, "def").and(Paint::Bad, "ghi");
        assert_eq!(line.render(80, Colours::None), "abcdefghi");
        assert_eq!(line.render(4, Colours::None), "abcd");
        assert_eq!(line.render(4, Colours::Ansi), "\x1b[32mabc\x1b[0md");
        assert_eq!(Line::of(Paint::Plain, "a   ").render(80, Colours::Ansi), "a");
        let address = Line::of(Paint::Whole, "http://a").and(Paint::Plain, "b");
        assert_eq!(address.render(4, Colours::Ansi), "http://a");
    }
}

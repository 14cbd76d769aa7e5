//! Text in the language of man pages.

/// The source of a man page, with input lines of at most 80 bytes where that is possible.
#[derive(Debug, Default)]
pub(super) struct Roff(String);

impl Roff {
    /// Returns a page that begins with a comment. Its text is aligned left, and its words are not
    /// hyphenated, so that names can be copied.
    pub(super) fn new(comment: &str, name: &str, date: &str, version: &str) -> Self {
        let name = escape(&name.to_uppercase());
        // Not escaped: readers parse the date.
        let title = format!(".TH \"{name}\" \"1\" \"{date}\" \"{version}\" \"User Commands\"");
        Self(format!("{comment}{title}\n.nh\n.ad l\n"))
    }

    /// Begins a section (`SH`), a part of one (`SS`), a paragraph (`PP`) or an item of a list (`TP`).
    pub(super) fn begin(&mut self, request: &str, heading: &str) {
        self.0 += &match heading {
            "" => format!(".{request}\n"),
            _ => format!(".{request} \"{}\"\n", escape(heading)),
        };
    }

    /// Appends a paragraph, or a part of one. What is in `backticks` is bold.
    pub(super) fn text(&mut self, text: &str) {
        let parts = text.split('`').map(escape).enumerate();
        let parts = parts.map(|(n, part)| if n % 2 == 0 { part } else { bold(&part) });
        self.lines(&parts.collect::<String>(), LineBreak::Space);
    }

    /// Appends a command line or a part of one: names are bold, and places for values are in italics.
    pub(super) fn syntax(&mut self, text: &str) {
        let words = text.split(' ').map(|word| {
            let (name, comma) = word.strip_suffix(',').map_or((word, ""), |name| (name, ","));
            if word.starts_with(['<', '[']) {
                let value = word.trim_start_matches('<').replace('>', "");
                format!("\\fI{}\\fR", escape(&value))
            } else {
                bold(&escape(name)) + comma
            }
        });
        self.lines(&words.collect::<Vec<_>>().join(" "), LineBreak::Space);
    }

    /// Appends lines that stay as they are.
    pub(super) fn example<'a>(&mut self, lines: impl IntoIterator<Item = &'a str>) {
        self.0 += ".RS 4\n.nf\n";
        lines.into_iter().for_each(|line| self.lines(&escape(line), LineBreak::Continued));
        self.0 += ".fi\n.RE\n";
    }

    pub(super) fn into_string(self) -> String {
        self.0
    }

    /// Appends escaped text, and breaks its lines between words.
    fn lines(&mut self, text: &str, line_break: LineBreak) {
        let mut column = 0;
        for (n, word) in text.split(' ').enumerate() {
            if n > 0 && MAX_LINE < column + word.len() {
                self.0 += match line_break {
                    // Otherwise a full stop here would look like the end of a sentence, and get two
                    // spaces.
                    LineBreak::Space => "\\&\n",
                    LineBreak::Continued => " \\\n",
                };
                column = 0;
            } else if n > 0 {
                self.0.push(' ');
            }
            if column == 0 && word.starts_with(['.', '\'']) {
                self.0 += "\\&";
            }
            self.0 += word;
            column += word.len() + 1;
        }
        self.0.push('\n');
    }
}

/// How a long line goes on in the next one.
#[derive(Clone, Copy)]
enum LineBreak {
    /// The output has a space there, or a line break.
    Space,
    /// The output has one line.
    Continued,
}

fn bold(text: &str) -> String {
    format!("\\fB{text}\\fR")
}

/// Escapes characters that have a meaning, or that would be printed as typographic ones.
fn escape(text: &str) -> String {
    let mut escaped = String::new();
    for letter in text.chars() {
        match letter {
            '\\' => escaped += "\\e",
            '-' => escaped += "\\-",
            '"' => escaped += "\\(dq",
            '\'' => escaped += "\\(aq",
            '`' => escaped += "\\(ga",
            '^' => escaped += "\\(ha",
            '~' => escaped += "\\(ti",
            _ if letter.is_ascii() => escaped.push(letter),
            _ => escaped += &format!("\\[u{:04X}]", u32::from(letter)),
        }
    }
    escaped
}

/// The length of an input line after which a new one begins.
const MAX_LINE: usize = 76;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn characters_with_a_meaning_are_escaped() {
        let mut page = Roff::default();
        page.begin("SH", "A \"B\"");
        page.text(".hidden and 'quoted' `--flag` \\n …");
        page.syntax("-p, --ping [OPTIONS] <ADDR>...");
        let expected = concat!(
            ".SH \"A \\(dqB\\(dq\"\n",
            "\\&.hidden and \\(aqquoted\\(aq \\fB\\-\\-flag\\fR \\en \\[u2026]\n",
            "\\fB\\-p\\fR, \\fB\\-\\-ping\\fR \\fI[OPTIONS]\\fR \\fIADDR...\\fR\n",
        );
        assert_eq!(page.into_string(), expected);
    }

    #[test]
    fn long_lines_are_broken_between_words() {
        let (mut page, sentence) = (Roff::default(), "A sentence ends here. ".repeat(9));
        page.text(sentence.trim_end());
        page.example([&*sentence]);
        let page = page.into_string();
        assert!(page.lines().all(|line| line.len() <= 80), "{page}");
        let (text, example) = page.split_once(".RS 4\n.nf\n").unwrap();
        assert_eq!(text.replace("\\&\n", " ").trim_end(), sentence.trim_end());
        let example = example.replace("\\\n", "");
        assert_eq!(example.strip_suffix("\n.fi\n.RE\n"), Some(&*sentence));
    }
}

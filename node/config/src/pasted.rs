//! Finds what wikis, word processors and other editors put in the place of plain characters.

/// Returns a text without the spaces and the quotes around it, as they are copied with it.
pub(super) fn unwrapped(text: &str) -> &str {
    let is_margin = |c: char| c.is_whitespace() || is_invisible(c);
    let text = text.trim_matches(is_margin);
    let is_any_quote = |c: char| matches!(c, '"' | '\'') || is_quote(c);
    let mut inner = text.chars();
    match (inner.next(), inner.next_back(), inner.as_str()) {
        (Some(first), Some(last), inner)
            if is_any_quote(first) && is_any_quote(last) && !inner.contains([first, last]) =>
        {
            inner.trim_matches(is_margin)
        }
        _ => text,
    }
}

/// Returns what is wrong with a line that is not TOML, if it has typographic quotes, dashes or
/// spaces where only plain ones have a meaning: outside of strings, or at the end of an open one.
pub(super) fn problem(line: &str) -> Option<String> {
    if line.trim_start().starts_with("```") {
        return Some("``` is the fence around a code block; delete this line".into());
    }
    if line.contains('\r') {
        return Some("the lines end as on old Macs; save the file with line ends of Unix".into());
    }
    let mut open = None;
    let mut is_escaped = false;
    let mut last_in_string = None;
    for letter in line.chars() {
        match open {
            Some('"') if is_escaped => is_escaped = false,
            Some('"') if letter == '\\' => is_escaped = true,
            Some(quote) if letter == quote => (open, last_in_string) = (None, None),
            Some(_) if is_quote(letter) => last_in_string = Some(letter),
            Some(_) => {}
            None if letter == '#' => return None,
            None if matches!(letter, '"' | '\'') => open = Some(letter),
            None => {
                if let Some(problem) = describe(letter) {
                    return Some(problem);
                }
            }
        }
    }
    last_in_string.and_then(describe)
}

fn describe(letter: char) -> Option<String> {
    let code = u32::from(letter);
    match letter {
        _ if is_quote(letter) => Some(format!(
            "{letter} (U+{code:04X}) is a typographic quote; write a straight one, \""
        )),
        '\u{2010}'..='\u{2015}' | '\u{2212}' => {
            Some(format!("{letter} (U+{code:04X}) is a typographic dash; write a plain one, -"))
        }
        '\u{a0}' | '\u{202f}' => {
            Some(format!("U+{code:04X} is a no-break space; write a plain one"))
        }
        '\0' => Some("this has zero bytes, as UTF-16 has; save the file as UTF-8".into()),
        _ if is_invisible(letter) => {
            Some(format!("U+{code:04X} is an invisible character; delete it"))
        }
        _ if !letter.is_ascii() && letter.is_whitespace() => {
            Some(format!("U+{code:04X} is a typographic space; write a plain one"))
        }
        _ => None,
    }
}

fn is_quote(letter: char) -> bool {
    matches!(letter, '\u{2018}'..='\u{201f}' | '\u{2032}' | '\u{2033}' | '«' | '»' | '´' | '`')
}

fn is_invisible(letter: char) -> bool {
    matches!(letter, '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spaces_and_quotes_around_a_text_are_removed() {
        for (text, expected) in [
            (" a b\u{a0}", "a b"),
            ("\"a\"", "a"),
            ("' a '\n", "a"),
            ("\u{feff}“a”", "a"),
            ("„a“", "a"),
            ("\"a\",\"b\"", "\"a\",\"b\""),
            ("'[\"a\", \"b\"]'", "[\"a\", \"b\"]"),
            ("it's", "it's"),
            ("\"", "\""),
            ("\"\"", ""),
        ] {
            assert_eq!(unwrapped(text), expected, "{text}");
        }
    }

    #[test]
    fn the_first_character_without_a_meaning_is_named() {
        for (line, expected) in [
            ("a = “b”", Some("“ (U+201C) is a typographic quote")),
            ("a = \"b”", Some("” (U+201D) is a typographic quote")),
            ("a = ‘b’", Some("‘ (U+2018) is a typographic quote")),
            ("a =\u{a0}\"b\"", Some("U+00A0 is a no-break space")),
            ("a = \"“b”\"\u{2009}", Some("U+2009 is a typographic space")),
            ("a\u{200b} = 1", Some("U+200B is an invisible character")),
            ("a = –1", Some("– (U+2013) is a typographic dash")),
            ("a = \"“b\\\"”\" 1", None),
            ("a = 'it’s' # “c”", None),
            ("a = 01", None),
            ("```toml", Some("``` is the fence")),
            ("# a\rb = 1", Some("the lines end as on old Macs")),
            ("a\0 = 1", Some("this has zero bytes, as UTF-16")),
        ] {
            let problem = problem(line);
            let is_expected = match (&problem, expected) {
                (Some(problem), Some(expected)) => problem.starts_with(expected),
                (problem, expected) => problem.is_none() && expected.is_none(),
            };
            assert!(is_expected, "{line}: {problem:?}");
        }
    }
}

//! Splits an option into words.
//!
//! Arguments are one option, quoted as in a shell, since an address has each option once. Nothing
//! is expanded.

/// Splits `text` at white space, as a shell does, but expands nothing: single quotes keep everything
/// as it is, and in double quotes or none a backslash keeps the next character.
///
/// # Errors
/// What is wrong, and what to write instead.
pub(crate) fn split(text: &str) -> Result<Vec<String>, &'static str> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match (quote, c) {
            (Some(open), _) if open == c => quote = None,
            (None, '\'' | '"') => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            (None | Some('"'), '\\') => match chars.next() {
                Some(escaped) => word.get_or_insert_default().push(escaped),
                None => return Err("ends with a backslash; write \\\\ for a backslash"),
            },
            (None, _) if c.is_whitespace() => words.extend(word.take()),
            _ => word.get_or_insert_default().push(c),
        }
    }
    if quote.is_some() {
        return Err("has a quote that does not end; write \\' or \\\" for a quote itself");
    }
    words.extend(word);
    Ok(words)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_and_backslashes_keep_white_space() {
        for (text, words) in [
            ("", &[][..]),
            ("  ", &[]),
            ("--flag x", &["--flag", "x"]),
            (" a\tb ", &["a", "b"]),
            ("'a b' \"c d\" e\\ f", &["a b", "c d", "e f"]),
            ("'' a''b", &["", "ab"]),
            (r#"'a\b' "a\"b" a\\b"#, &[r"a\b", "a\"b", r"a\b"]),
            ("$HOME * ~ `x` ; #a", &["$HOME", "*", "~", "`x`", ";", "#a"]),
        ] {
            assert_eq!(split(text).unwrap(), words, "{text}");
        }
    }

    #[test]
    fn unfinished_words_are_refused() {
        for (text, hint) in
            [("'a", "does not end"), ("a \"b", "does not end"), ("a\\", "backslash")]
        {
            assert!(split(text).unwrap_err().contains(hint), "{text}");
        }
    }
}

//! JSON values in one line, as the admin API and the program print them.

use std::fmt::Display;

/// Formats a JSON value in one line. It escapes all characters that could control a terminal, also those
/// that JSON allows.
pub fn json_line(value: &impl Display) -> String {
    let mut line = String::new();
    for character in value.to_string().chars() {
        if is_harmless(character) {
            line.push(character)
        } else {
            // Such characters occur only in strings, where the escape means the same.
            let units = &mut [0; 2];
            for unit in character.encode_utf16(units) {
                line.push_str(&format!("\\u{unit:04x}"));
            }
        }
    }
    line
}

fn is_harmless(character: char) -> bool {
    if character.is_ascii() {
        character != '\u{7f}'
    } else {
        character.escape_debug().next() != Some('\\')
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn characters_that_control_a_terminal_are_escaped() {
        for text in
            ["a\nb", "\u{1b}[2J", "\u{9b}2J", "\u{202e}evil", "\u{7f}", "é日本𝄞", "\u{e0001}"]
        {
            let value = json!({ "text": text });
            let line = json_line(&value);
            assert!(line.chars().all(is_harmless), "{line}");
            assert_eq!(serde_json::from_str::<Value>(&line).unwrap(), value);
        }
        assert_eq!(json_line(&json!("é日本 \"q\"")), r#""é日本 \"q\"""#);
    }
}

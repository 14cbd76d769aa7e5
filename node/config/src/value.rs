//! The values of keys: as they are shown, and as a source has them.

use std::fmt::{self, Display, Write};

use rumormill_primitives::passwords::hide_password;
use rumormill_transport_api::excerpt;
use toml::{
    Spanned,
    de::{DeInteger, DeValue},
};

use super::pasted;

// Complete: a key has a value of TOML that is no table, and times and sizes are text.
/// The value of a key. `Display` writes it as TOML.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// `true` or `false`.
    Boolean(bool),
    /// A list of values.
    List(Vec<Self>),
    /// The digits of a number.
    Number(Box<str>),
    /// Text, without quotes. Durations, sizes and addresses are text.
    Text(Box<str>),
}

impl Value {
    pub(super) fn text(text: impl Display) -> Self {
        Self::Text(text.to_string().into())
    }

    /// Returns the value as operators see it: without the passwords of URLs.
    pub(super) fn redacted(self) -> Self {
        match self {
            Self::List(values) => Self::List(values.into_iter().map(Self::redacted).collect()),
            Self::Text(text) => Self::text(hide_password(&text)),
            Self::Boolean(_) | Self::Number(_) => self,
        }
    }

    pub(super) fn number(number: impl fmt::Debug) -> Self {
        // `Debug` writes 4.0, but `Display` writes 4, which is an integer in TOML.
        Self::Number(format!("{number:?}").into())
    }
}

impl Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Boolean(value) => write!(f, "{value}"),
            Self::List(values) => {
                f.write_char('[')?;
                for (index, value) in values.iter().enumerate() {
                    if index > 0 {
                        f.write_str(", ")?;
                    }
                    write!(f, "{value}")?;
                }
                f.write_char(']')
            }
            Self::Number(digits) => f.write_str(digits),
            Self::Text(text) => quoted(f, text),
        }
    }
}

/// A value as its source has it, and the offset at which it begins there.
#[derive(Clone, Debug)]
pub(super) struct RawValue {
    pub(super) offset: usize,
    pub(super) kind: RawValueKind,
}

/// The kind of a value, by its syntax.
#[derive(Clone, Debug)]
pub(super) enum RawValueKind {
    Boolean(bool),
    List(Vec<RawValue>),
    /// In decimal digits.
    Number(String),
    /// An octal number, as in `0o660`: in decimal digits, and as it was written.
    Octal {
        digits: String,
        written: String,
    },
    /// A kind of value that no key takes.
    Other(&'static str),
    /// The text of a variable or flag, which has no quotes: it may be any kind of value.
    Unquoted(String),
    Text(String),
}

impl RawValue {
    pub(super) fn unquoted(text: &str) -> Self {
        Self { offset: 0, kind: RawValueKind::Unquoted(text.into()) }
    }

    pub(super) fn from_toml(value: &Spanned<DeValue<'_>>) -> Self {
        let kind = match value.get_ref() {
            DeValue::Array(values) => {
                RawValueKind::List(values.iter().map(Self::from_toml).collect())
            }
            DeValue::Boolean(value) => RawValueKind::Boolean(*value),
            DeValue::Datetime(_) => RawValueKind::Other("a date"),
            DeValue::Float(number) => RawValueKind::Number(number.as_str().into()),
            DeValue::Integer(number) => decimal(number),
            DeValue::String(text) => RawValueKind::Text(text.clone().into_owned()),
            DeValue::Table(_) => RawValueKind::Other("a table"),
        };
        Self { offset: value.span().start, kind }
    }

    /// Returns the raw value that is read as `value`.
    pub(super) fn from_value(value: &Value) -> Self {
        let kind = match value {
            Value::Boolean(value) => RawValueKind::Boolean(*value),
            Value::List(values) => {
                RawValueKind::List(values.iter().map(Self::from_value).collect())
            }
            Value::Number(digits) => RawValueKind::Number(digits.to_string()),
            Value::Text(text) => RawValueKind::Text(text.to_string()),
        };
        Self { offset: 0, kind }
    }

    /// Returns the text, if the value can be text.
    pub(super) fn text(&self) -> Option<&str> {
        match &self.kind {
            RawValueKind::Unquoted(text) | RawValueKind::Text(text) => Some(text),
            _ => None,
        }
    }

    /// Returns the text without spaces and quotes around it, which belong to no keyword and no
    /// quantity. Some tools pass the quotes of variables on.
    pub(super) fn unwrapped(&self) -> Option<&str> {
        self.text().map(pasted::unwrapped)
    }

    /// Whether the value is this keyword, in any case and perhaps between spaces or quotes.
    pub(super) fn is_keyword(&self, word: &str) -> bool {
        self.unwrapped().is_some_and(|text| text.eq_ignore_ascii_case(word))
    }

    /// Returns the digits, if the value can be a number.
    pub(super) fn number(&self) -> Option<&str> {
        match &self.kind {
            RawValueKind::Number(digits) | RawValueKind::Octal { digits, .. } => Some(digits),
            RawValueKind::Unquoted(text) => Some(pasted::unwrapped(text)),
            _ => None,
        }
    }

    pub(super) fn boolean(&self) -> Option<bool> {
        match &self.kind {
            RawValueKind::Boolean(value) => Some(*value),
            RawValueKind::Unquoted(text) => {
                pasted::unwrapped(text).to_ascii_lowercase().parse().ok()
            }
            _ => None,
        }
    }

    /// Returns the items, if the value can be a list. In a variable or flag, commas separate them,
    /// or the list is written as in TOML.
    pub(super) fn list(&self) -> Option<Vec<Self>> {
        let text = match &self.kind {
            RawValueKind::List(values) => return Some(values.clone()),
            RawValueKind::Unquoted(text) => pasted::unwrapped(text),
            _ => return None,
        };
        if text.is_empty() {
            Some(Vec::new())
        } else if text.starts_with('[') {
            Self::from_toml(&DeValue::parse(text).ok()?).list()
        } else {
            Some(split_items(text).iter().map(|item| Self::unquoted(item.trim())).collect())
        }
    }

    /// Returns the value as errors show it: shortened and escaped.
    pub(super) fn excerpt(&self) -> Box<str> {
        match &self.kind {
            RawValueKind::Boolean(value) => value.to_string().into(),
            RawValueKind::List(values) if values.is_empty() => "an empty list".into(),
            RawValueKind::List(_) => "a list".into(),
            RawValueKind::Number(digits) | RawValueKind::Octal { digits, .. } => {
                excerpt(digits).into()
            }
            RawValueKind::Other(what) => (*what).into(),
            RawValueKind::Unquoted(text) | RawValueKind::Text(text) => {
                format!("\"{}\"", excerpt(text)).into()
            }
        }
    }
}

/// Splits a list at its commas, except for those within a selector or the options of an address.
fn split_items(text: &str) -> Vec<String> {
    let after_scheme = |text: &str| {
        let (scheme, rest) = text.trim_start().split_once("://")?;
        scheme
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "+-.".contains(c))
            .then(|| rest.to_owned())
    };
    let mut items: Vec<String> = Vec::new();
    let mut rest = text;
    for piece in text.split(',') {
        // A password stays in one piece, in which errors can find it.
        let is_in_password = rest.split("://").next().is_some_and(|next| next.contains('@'))
            && items.last().and_then(|last| after_scheme(last)).is_some_and(|it| !it.contains('@'));
        rest = rest.get(piece.len() + 1..).unwrap_or_default();
        // A single word is a source, such as `mdns`.
        let is_item =
            after_scheme(piece).is_some() || piece.trim().chars().all(char::is_alphanumeric);
        // With an `@`, the `=` is in a password.
        let is_open = |rest: String| rest.contains(['=', '(']) && !rest.contains('@');
        match items.last_mut() {
            Some(last)
                if is_in_password || (!is_item && after_scheme(last).is_some_and(is_open)) =>
            {
                last.push(',');
                last.push_str(piece);
            }
            _ => items.push(piece.into()),
        }
    }
    items
}

/// Writes text in quotes. Escapes characters that could control a terminal, as TOML reads them.
fn quoted(f: &mut fmt::Formatter<'_>, text: &str) -> fmt::Result {
    f.write_char('"')?;
    for letter in text.chars() {
        match letter {
            '"' | '\\' => write!(f, "\\{letter}")?,
            '\'' => f.write_char(letter)?,
            _ if letter.escape_debug().count() > 1 => write!(f, "\\U{:08X}", u32::from(letter))?,
            _ => f.write_char(letter)?,
        }
    }
    f.write_char('"')
}

/// Converts a number to decimal digits. One that does not fit into an `i128` stays as it was
/// written, and is out of range for every key.
fn decimal(number: &DeInteger<'_>) -> RawValueKind {
    let value = i128::from_str_radix(number.as_str(), number.radix());
    let digits = value.map_or_else(|_| number.to_string(), |value| value.to_string());
    if number.radix() == 8 {
        RawValueKind::Octal { digits, written: format!("0o{}", number.as_str()) }
    } else {
        RawValueKind::Number(digits)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_written_as_toml() {
        let check = |value: Value, text: &str| assert_eq!(value.to_string(), text);
        check(Value::number(4096_usize), "4096");
        check(Value::number(4.0_f64), "4.0");
        check(Value::Boolean(true), "true");
        let list = Value::List(vec![Value::text("it's"), Value::text("a\n\"\\\u{202e}é")]);
        check(list, r#"["it's", "a\U0000000A\"\\\U0000202Eé"]"#);
    }

    #[test]
    fn commas_within_a_source_do_not_split_a_list() {
        for items in [
            &["kubernetes://app=orders,tier=cache?server=http://a:1", "mdns"][..],
            &["kubernetes://tier in (a, b)", "srv://a?nameserver=10.0.0.1,10.0.0.2", "file:///a"],
            &["tcp://a:1?nodelay=true", "tcp://b:2", "c:3"],
            &["url=http://a", "role=b"],
            &["nats://user:a=@b", "c:1"],
        ] {
            assert_eq!(split_items(&items.join(",")), items);
        }
    }
}

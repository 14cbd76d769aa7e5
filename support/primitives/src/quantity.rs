//! Durations and sizes as users write them: `1m30s`, `8MiB`. Options of transports and
//! configurations read them in the same way.

use std::{fmt::Write, time::Duration};

/// Parses a duration such as `250ms`, `5s` or `1m30s`: whole numbers with units, the longest unit
/// first. There may be spaces, and units may be written as words.
pub fn parse_duration(text: &str) -> Option<Duration> {
    let mut rest = text.trim();
    let mut units = DURATION_WORDS;
    let mut millis = 0_u64;
    if rest.is_empty() {
        return None;
    }
    while !rest.is_empty() {
        let (number, unit, tail) = split_quantity(rest)?;
        let at = units.iter().position(|(names, _)| is_unit(names, unit))?;
        let factor = units.get(at)?.1;
        millis = millis.checked_add(number.checked_mul(factor)?)?;
        (rest, units) = (tail, units.get(at + 1..)?);
    }
    Some(Duration::from_millis(millis))
}

/// Whether a unit has one of these names, in any case. An `M` alone may be a month.
fn is_unit(names: &[&str], unit: &str) -> bool {
    unit != "M" && names.iter().any(|name| name.eq_ignore_ascii_case(unit))
}

/// Returns why a text that looks like a duration is none, to follow "which".
pub fn duration_problem(text: &str) -> Option<&'static str> {
    let (_, unit, rest) = split_quantity(text.trim())?;
    match unit {
        "" if rest.is_empty() => Some("has no unit; write s for seconds, or ms for milliseconds"),
        "M" => Some("may be minutes or months; write m for minutes"),
        _ => None,
    }
}

/// Splits a text into its first number, the unit, and the rest, without the spaces between them.
fn split_quantity(text: &str) -> Option<(u64, &str, &str)> {
    let end = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    let (number, tail) = text.split_at(end);
    let tail = tail.trim_start();
    let end = tail.find(|c: char| !c.is_ascii_alphabetic()).unwrap_or(tail.len());
    let (unit, tail) = tail.split_at(end);
    Some((number.parse().ok()?, unit, tail.trim_start()))
}

/// Formats a duration as [`parse_duration`] reads it, rounded down to milliseconds.
pub fn format_duration(duration: Duration) -> String {
    let mut text = String::new();
    let mut rest = duration.as_millis();
    for (unit, factor) in UNITS {
        let factor = u128::from(*factor);
        if factor <= rest {
            write!(text, "{}{unit}", rest / factor).unwrap_or_default();
            rest %= factor;
        }
    }
    if text.is_empty() { "0s".into() } else { text }
}

/// Parses a size such as `512`, `32KiB` or `8 MB`. Returns `None` for a unit that may be binary or
/// decimal, such as `M`, and for one that may be bits, such as `Mb`.
pub fn parse_size(text: &str) -> Option<usize> {
    let (number, unit, "") = split_quantity(text.trim())? else { return None };
    let is_binary = |name: &str| name.ends_with("iB") && name.eq_ignore_ascii_case(unit);
    let is_named = |name: &str| name == unit || is_binary(name);
    let (_, factor) = SIZE_UNITS.iter().find(|(names, _)| names.iter().any(|it| is_named(it)))?;
    usize::try_from(number.checked_mul(*factor)?).ok()
}

/// Returns why a text that looks like a size is none, to follow "which".
pub fn size_problem(text: &str) -> Option<&'static str> {
    let (_, unit, "") = split_quantity(text.trim())? else { return None };
    let is_ambiguous = parse_size(text).is_none()
        && AMBIGUOUS_UNITS.iter().any(|it| it.eq_ignore_ascii_case(unit));
    is_ambiguous
        .then_some("has a unit of two meanings; write MiB for 1024 x 1024 bytes, MB for a million")
}

/// Formats a size as [`parse_size`] reads it.
pub fn format_size(size: usize) -> String {
    let unit = SIZES.iter().find(|(factor, _)| size > 0 && size.is_multiple_of(*factor));
    unit.map_or_else(|| format!("{size}B"), |(factor, unit)| format!("{}{unit}", size / factor))
}

const UNITS: &[(&str, u64)] = &[("h", 3_600_000), ("m", 60_000), ("s", 1000), ("ms", 1)];
/// The names of the units of durations, and their milliseconds.
const DURATION_WORDS: &[(&[&str], u64)] = &[
    (&["d", "day", "days"], 86_400_000),
    (&["h", "hour", "hours"], 3_600_000),
    (&["m", "min", "minute", "minutes"], 60_000),
    (&["s", "sec", "second", "seconds"], 1000),
    (&["ms"], 1),
];
/// The names of the units of sizes, and their bytes.
const SIZE_UNITS: &[(&[&str], u64)] = &[
    (&["", "B"], 1),
    (&["kB", "KB"], 1000),
    (&["MB"], 1_000_000),
    (&["GB"], 1_000_000_000),
    (&["KiB"], 1 << 10),
    (&["MiB"], 1 << 20),
    (&["GiB"], 1 << 30),
];
/// Units that may be binary or decimal, or of bits.
const AMBIGUOUS_UNITS: &[&str] = &["k", "m", "g", "kb", "mb", "gb"];
const SIZES: &[(usize, &str)] = &[(1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_parsed_as_they_are_formatted() {
        for (text, millis) in [
            ("250ms", 250),
            ("5s", 5000),
            ("1m30s", 90_000),
            ("24h", 86_400_000),
            ("1h1m1s1ms", 3_661_001),
            ("0s", 0),
        ] {
            assert_eq!(parse_duration(text), Some(Duration::from_millis(millis)), "{text}");
            assert_eq!(format_duration(Duration::from_millis(millis)), text);
        }
        assert_eq!(format_duration(Duration::from_secs(90)), "1m30s");
        for text in
            ["", "5", "s", "1.5s", "-1s", "5 5s", "30s1m", "1s1s", "1M", "99999999999999999999h"]
        {
            assert_eq!(parse_duration(text), None, "{text}");
        }
        assert_eq!(parse_duration("18446744073709551615h"), None);
    }

    #[test]
    fn other_spellings_are_read_unless_they_are_ambiguous() {
        for (text, seconds) in
            [("5 s", 5), ("1d", 86_400), (" 1 h 30 min ", 5400), ("5S", 5), ("2\u{a0}Minutes", 120)]
        {
            assert_eq!(parse_duration(text), Some(Duration::from_secs(seconds)), "{text}");
        }
        for (text, size) in [
            ("10 MB", 10_000_000),
            ("10 MiB", 10 << 20),
            ("1mib", 1 << 20),
            ("64kB", 64_000),
            ("2GB", 2_000_000_000),
        ] {
            assert_eq!((parse_size(text), size_problem(text)), (Some(size), None), "{text}");
        }
        for (text, cause) in [("5 M", "may be minutes"), ("5", "has no unit")] {
            assert_eq!(parse_duration(text), None);
            assert!(duration_problem(text).is_some_and(|it| it.starts_with(cause)), "{text}");
        }
        assert_eq!(duration_problem("fast"), None);
        for text in ["10M", "10k", "1 g", "10Mb", "10mb"] {
            assert!(parse_size(text).is_none() && size_problem(text).is_some(), "{text}");
        }
        for text in
            ["", "MB", "1.5MB", "-1", "1 1", "1MB1", "99999999999999999999", "9999999999999GiB"]
        {
            assert_eq!((parse_size(text), size_problem(text)), (None, None), "{text}");
        }
    }

    #[test]
    fn sizes_are_parsed_as_they_are_formatted() {
        for size in [1, 1023, 1024, 8 << 20, 3 << 30] {
            assert_eq!(parse_size(&format_size(size)), Some(size));
        }
        assert_eq!((parse_size("512"), parse_size("8B")), (Some(512), Some(8)));
    }
}

//! Quantities as users write and read them: `250ms`, `64KiB`.

use std::time::Duration;

use rumormill_transport_api::Options;

use super::columns::Style;

/// Parses a duration above zero, written as in the options of addresses.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    match value(text).duration(KEY) {
        Ok(Some(duration)) if !duration.is_zero() => Ok(duration),
        _ => Err("write a duration such as 250ms, 5s or 2m".into()),
    }
}

/// Parses a size in bytes, written as in the options of addresses.
pub(crate) fn size(text: &str) -> Result<usize, String> {
    match value(text).size(KEY, 0..=usize::MAX) {
        Ok(Some(size)) => Ok(size),
        _ => Err("write a size such as 512, 32KiB or 8MiB".into()),
    }
}

/// Parses seconds, with or without a fraction, up to a day.
pub(crate) fn seconds(text: &str) -> Result<Duration, String> {
    let seconds = text.parse().ok().filter(|seconds| (0.1..=86_400.0).contains(seconds));
    seconds.map(Duration::from_secs_f64).ok_or_else(|| "write 0.1 to 86400 seconds".into())
}

/// Formats a size so that [`size`] can parse it.
pub(crate) fn size_text(size: usize) -> String {
    Options::format_size(size)
}

/// Formats a number for a message on standard error.
pub(crate) fn grouped(number: u64) -> String {
    Style::of_stderr().number(number)
}

/// Formats a number of things, as in `1 message` and `2 messages`.
#[cfg(any(feature = "broker", feature = "node"))]
pub(crate) fn counted(number: u64, thing: &str) -> String {
    let plural = if number == 1 { "" } else { "s" };
    format!("{number} {thing}{plural}")
}

/// Formats a duration in milliseconds with three decimals.
pub(crate) fn millis(duration: Duration) -> String {
    format!("{:.3}", duration.as_secs_f64() * 1e3)
}

/// Makes the text the value of a key, since the parsers of `Options` read those.
fn value(text: &str) -> Options {
    [(KEY, text)].into_iter().collect()
}

const KEY: &str = "value";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_quantities_are_refused() {
        for text in ["", "5", "0ms", "-1s", "soon"] {
            assert!(duration(text).is_err(), "{text}");
        }
        for text in ["", "0", "NaN", "inf", "-1", "1e9"] {
            assert!(seconds(text).is_err(), "{text}");
        }
        assert_eq!(seconds("0.5"), Ok(Duration::from_millis(500)));
    }

    #[cfg(any(feature = "broker", feature = "node"))]
    #[test]
    fn one_thing_has_no_plural() {
        let texts = [0, 1, 2].map(|number| counted(number, "message"));
        assert_eq!(texts, ["0 messages", "1 message", "2 messages"]);
    }
}

//! Prints data to standard output, and messages to standard error.

use std::{
    fmt::Display,
    io::{self, IsTerminal, Write},
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

use serde_json::{Value, json};

use crate::{
    Error, Result,
    columns::{Style, wrap},
    timestamp,
};
use rumormill_transport_api::json_line;

/// Prints a line of data.
///
/// # Errors
/// [`Error::Output`], also where `println!` would panic, as it does if a pipe is closed.
pub(crate) fn line(text: impl Display) -> Result<()> {
    writeln!(io::stdout().lock(), "{text}").map_err(|source| Error::Output { source })
}

/// Prints a payload as it is. On a terminal, control characters are escaped.
///
/// # Errors
/// As for [`line`].
#[cfg(any(feature = "admin", feature = "broker"))]
pub(crate) fn payload(bytes: &[u8]) -> Result<()> {
    if io::stdout().is_terminal() {
        let text = String::from_utf8_lossy(bytes);
        return text.lines().try_for_each(|text| line(super::columns::escape(text)));
    }
    let mut stdout = io::stdout().lock();
    let written = stdout.write_all(bytes).and_then(|()| stdout.flush());
    written.map_err(|source| Error::Output { source })
}

/// Prints data as one line of JSON.
///
/// # Errors
/// As for [`line`].
pub(crate) fn json(value: &Value) -> Result<()> {
    line(json_line(value))
}

/// Prints a message for the operator. It is lost if standard error is closed.
pub(crate) fn note(text: impl Display) {
    message("info", "", text);
}

/// Prints an error.
pub(crate) fn error(text: impl Display) {
    message("error", "error: ", text);
}

fn message(level: &str, mark: &str, text: impl Display) {
    if is_json() {
        return object(message_object(level, &text.to_string()));
    }
    let text = format!("{mark}{text}");
    match Style::of_stderr() {
        Style::Pipe => stderr_line(&text),
        Style::Terminal(width) => {
            text.lines().flat_map(|line| wrap("", line, width)).for_each(|line| stderr_line(&line))
        }
    }
}

/// Prints a line to standard error as it is.
pub(crate) fn stderr_line(line: &str) {
    writeln!(io::stderr().lock(), "{line}").unwrap_or_default();
}

/// Prints messages as JSON objects from now on, one in a line, or as text.
#[cfg(feature = "node")]
pub(crate) fn use_json(is_json: bool) {
    JSON.store(is_json, Relaxed);
}

/// Whether messages are printed as JSON objects.
pub(crate) fn is_json() -> bool {
    JSON.load(Relaxed)
}

/// Returns a message as a JSON object. All messages have these fields; log events fill the last three.
pub(crate) fn message_object(level: &str, text: &str) -> Value {
    let time = timestamp::now();
    json!({ "time": time, "level": level, "message": text, "target": null, "fields": {}, "spans": [] })
}

/// Prints a message that is a JSON object.
pub(crate) fn object(object: Value) {
    stderr_line(&json_line(&object));
}

/// Prints a message that the next one overwrites, if standard error is a terminal.
pub(crate) fn progress(text: impl Display) {
    let mut stderr = io::stderr().lock();
    if stderr.is_terminal() {
        write!(stderr, "\r{text:<60}").unwrap_or_default();
    }
}

/// Removes what [`progress`] wrote.
pub(crate) fn end_progress() {
    progress("");
    let mut stderr = io::stderr().lock();
    if stderr.is_terminal() {
        write!(stderr, "\r").unwrap_or_default();
    }
}

static JSON: AtomicBool = AtomicBool::new(false);

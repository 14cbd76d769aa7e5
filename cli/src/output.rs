//! Prints data to standard output, and messages to standard error.
//!
//! Standard error is written by a thread of its own, so a reader that stalls stops no command. The same
//! holds for standard output of the commands that serve others ([`announce`]). The data of all other
//! commands wait for their reader. A message that is repeated is printed once, and later with its count.

pub(crate) mod columns;
#[cfg(feature = "node")]
pub(crate) mod event_text;
pub(crate) mod line_queue;
pub(crate) mod log;
#[cfg(feature = "admin")]
pub(crate) mod names;
#[cfg(feature = "node")]
pub(crate) mod private;
pub(crate) mod quantity;
mod repeats;
pub(crate) mod terminal;
pub(crate) mod timestamp;

use std::{
    fmt::Display,
    io::{self, IsTerminal, Write},
    sync::{
        OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    thread,
    time::Duration,
};

use rumormill_primitives::{json_line, passwords::hide_passwords, sync::Mutex};
use serde_json::{Value, json};
use tokio::time::Instant;

use self::{
    columns::{Style, wrap},
    line_queue::{AfterError, LineQueue, Stream},
    repeats::{Message, Repeats},
};
use crate::{Error, Result};

/// Prints a line of data.
///
/// # Errors
/// [`Error::Output`], also where `println!` would panic, as it does if a pipe is closed.
pub(crate) fn line(text: impl Display) -> Result<()> {
    write_line(&text)
}

fn write_line(text: &dyn Display) -> Result<()> {
    WRITE_EDGES.fetch_add(1, Relaxed);
    let written = writeln!(io::stdout().lock(), "{text}");
    WRITE_EDGES.fetch_add(1, Relaxed);
    written.map_err(|source| Error::Output { source })
}

/// Ends the program once a [`line`] has waited a second for its reader. Blocks its thread until then.
pub(crate) fn exit_when_blocked() -> ! {
    loop {
        let edges = WRITE_EDGES.load(Relaxed);
        thread::sleep(FLUSH_TIMEOUT);
        if !edges.is_multiple_of(2) && edges == WRITE_EDGES.load(Relaxed) {
            note("standard output is not read; the last lines are dropped");
            std::process::exit(0);
        }
    }
}

/// Prints a line of a command that serves others, and goes on if the reader stalls.
///
/// # Errors
/// As for [`line`].
pub(crate) fn announce(text: impl Display) -> Result<()> {
    queue_line(&text)
}

fn queue_line(text: &dyn Display) -> Result<()> {
    let spawn = || {
        let gap_line = Box::new(|count| format!("missed {count} lines\n"));
        let on_error = |_: &io::Error, _| AfterError::Stop;
        let stream = Stream { name: "stdout", dropped: &DROPPED_FROM_STDOUT, gap_line, on_error };
        LineQueue::spawn(stream, io::stdout()).ok()
    };
    let Some(stdout) = STDOUT.get_or_init(spawn) else { return write_line(text) };
    stdout.push(format!("{text}\n"));
    stdout.wait(FLUSH_TIMEOUT).map_err(|source| Error::Output { source })
}

/// Prints a payload as it is. On a terminal, control characters are escaped.
///
/// # Errors
/// As for [`line`].
#[cfg(any(feature = "admin", feature = "broker"))]
pub(crate) fn payload(bytes: &[u8]) -> Result<()> {
    if io::stdout().is_terminal() {
        let text = String::from_utf8_lossy(bytes);
        return text.lines().try_for_each(|text| line(columns::escape(text)));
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
    message("info", "", &text);
}

/// Prints an error.
pub(crate) fn error(text: impl Display) {
    message("error", "error: ", &text);
}

fn message(level: &'static str, mark: &'static str, text: &dyn Display) {
    // Before it is wrapped, which may split a secret.
    let message = Message { level, mark, text: hide_secrets(&text.to_string()) };
    let mut repeats = REPEATS.lock();
    let admitted = repeats.admit(message, Instant::now());
    admitted.iter().for_each(print_message);
    if !admitted.is_empty() {
        drop(repeats);
        wait_for_stderr();
    } else if !HAS_REPEAT_THREAD.load(Relaxed) {
        // Without the thread, the count is printed before the next message, or at the end.
        let spawned = thread::Builder::new().name("repeats".into()).spawn(print_repeats);
        HAS_REPEAT_THREAD.store(spawned.is_ok(), Relaxed);
    }
}

/// Prints the count of a repeated message after growing pauses, until it is repeated no more.
fn print_repeats() {
    let mut pause = MIN_REPEAT_PAUSE;
    loop {
        thread::sleep(pause);
        let mut repeats = REPEATS.lock();
        let Some(message) = repeats.take() else { return HAS_REPEAT_THREAD.store(false, Relaxed) };
        print_message(&message);
        pause = (2 * pause).min(MAX_REPEAT_PAUSE);
    }
}

fn print_message(Message { level, mark, text }: &Message) {
    if is_json() {
        object(message_object(level, text));
    } else {
        let time = if HAS_TIME.load(Relaxed) { timestamp::now() + " " } else { String::new() };
        let text = format!("{time}{mark}{text}");
        match Style::of_stderr() {
            Style::Pipe => stderr_line(&text),
            Style::Terminal(width) => {
                let lines = text.lines().flat_map(|line| wrap("", line, width));
                lines.for_each(|line| stderr_line(&line));
            }
        }
    }
}

/// Prints a line to standard error as it is. Never waits.
pub(crate) fn stderr_line(line: &str) {
    to_stderr(&format!("{line}\n"));
}

/// Returns a text without passwords, and without the secrets and invitations that were given in place of
/// something else.
pub(crate) fn hide_secrets(text: &str) -> String {
    let text = hide_passwords(text);
    #[cfg(feature = "node")]
    if let std::borrow::Cow::Owned(hidden) = rumormill_host::tickets::hide_secrets(&text) {
        return hidden;
    }
    text.into_owned()
}

fn to_stderr(text: &str) {
    let text = hide_secrets(text);
    let spawn = || {
        let gap_line = Box::new(|count| {
            let text = format!("{count} lines were dropped, since standard error was not read");
            (if is_json() { json_line(&message_object("warn", &text)) } else { text }) + "\n"
        });
        let on_error = |error: &io::Error, _| AfterError::of(error);
        let stream = Stream { name: "stderr", dropped: &DROPPED_FROM_STDERR, gap_line, on_error };
        LineQueue::spawn(stream, io::stderr()).ok()
    };
    match STDERR.get_or_init(spawn) {
        Some(stderr) => stderr.push(text),
        // The system has no thread to spare, which the operator has to learn.
        None => io::stderr().write_all(text.as_bytes()).unwrap_or_default(),
    }
}

/// Waits briefly for standard error, so that its lines stay in order with those of standard output.
fn wait_for_stderr() {
    if let Some(Some(stderr)) = STDERR.get() {
        stderr.wait(MESSAGE_TIMEOUT).unwrap_or_default();
    }
}

/// Writes the queued lines before the program ends, as far as their readers take them in time.
pub(crate) fn flush() {
    REPEATS.lock().take().iter().for_each(print_message);
    for queue in [&STDOUT, &STDERR].into_iter().filter_map(OnceLock::get).flatten() {
        queue.flush(FLUSH_TIMEOUT).unwrap_or_default();
    }
}

/// Prints messages as JSON objects from now on, one in a line, or as text.
#[cfg(feature = "node")]
pub(crate) fn use_json(is_json: bool) {
    JSON.store(is_json, Relaxed);
}

/// Begins each message with its time from now on, as the log of a running service needs it.
#[cfg(feature = "node")]
pub(crate) fn use_time() {
    HAS_TIME.store(true, Relaxed);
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
    if io::stderr().is_terminal() {
        to_stderr(&format!("\r{text:<60}"));
    }
}

/// Removes what [`progress`] wrote.
pub(crate) fn end_progress() {
    progress(format_args!("{:60}\r", ""));
    wait_for_stderr();
}

/// The lines that were dropped because their reader had stalled.
pub(crate) static DROPPED_FROM_STDOUT: AtomicU64 = AtomicU64::new(0);
pub(crate) static DROPPED_FROM_STDERR: AtomicU64 = AtomicU64::new(0);
/// How long the last lines may take to be written.
pub(crate) const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a message waits until it is written. Events of the log do not wait at all.
const MESSAGE_TIMEOUT: Duration = Duration::from_millis(250);
/// The first and the longest pause between the counts of a repeated message.
const MIN_REPEAT_PAUSE: Duration = Duration::from_secs(1);
const MAX_REPEAT_PAUSE: Duration = Duration::from_secs(30);

/// The queues of both streams, from their first use; `None` if no thread could be started.
static STDOUT: OnceLock<Option<LineQueue>> = OnceLock::new();
static STDERR: OnceLock<Option<LineQueue>> = OnceLock::new();
static REPEATS: Mutex<Repeats> = Mutex::new(Repeats::new());
/// Whether [`print_repeats`] runs. It changes under the lock of [`REPEATS`].
static HAS_REPEAT_THREAD: AtomicBool = AtomicBool::new(false);
static JSON: AtomicBool = AtomicBool::new(false);
static HAS_TIME: AtomicBool = AtomicBool::new(false);
/// Counts the start and the end of each [`line`], so it is odd while one is written.
static WRITE_EDGES: AtomicU64 = AtomicU64::new(0);

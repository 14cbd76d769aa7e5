//! Prints the events of a node without waiting for a reader that is slow or gone.

use std::io;

use super::print_event::{OutputFormat, PrintedEvent};
use crate::output::{
    self, DROPPED_FROM_STDOUT, FLUSH_TIMEOUT,
    line_queue::{AfterError, LineQueue, Stream},
};

/// Standard output, written by a thread of its own.
pub(super) struct NonBlockingPrinter {
    format: OutputFormat,
    lines: LineQueue,
}

impl NonBlockingPrinter {
    pub(super) fn of_stdout(format: OutputFormat) -> io::Result<Self> {
        let gap_line = Box::new(move |count| format.line(&PrintedEvent::Missed(count)) + "\n");
        let stream = Stream { name: "stdout", dropped: &DROPPED_FROM_STDOUT, gap_line, on_error };
        Ok(Self { format, lines: LineQueue::spawn(stream, io::stdout())? })
    }

    /// Queues a line. If the queue is full, the line is dropped and counted.
    pub(super) fn print(&mut self, event: &PrintedEvent<'_>) {
        self.lines.push(self.format.line(event) + "\n");
    }

    /// Writes the queued lines, as far as the reader takes them in time.
    pub(super) fn close(self) {
        // An error was reported when it happened.
        self.lines.flush(FLUSH_TIMEOUT).unwrap_or_default();
    }
}

/// Reports a write that has failed, unless it was a retry.
fn on_error(error: &io::Error, errors_before: u32) -> AfterError {
    let why = match error.kind() {
        io::ErrorKind::BrokenPipe => "standard output is closed".into(),
        _ => format!("writing to standard output failed: {error}"),
    };
    let after = AfterError::of(error);
    match after {
        AfterError::Retry if errors_before > 0 => (),
        AfterError::Retry => output::note(format_args!("{why}; trying again")),
        AfterError::Stop => output::note(format_args!("{why}; the node goes on without it")),
    }
    after
}

//! Prints lines of data without waiting for a reader that is slow or gone.

use std::{
    io::{self, Write},
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
        mpsc::{Receiver, SyncSender, TrySendError, sync_channel},
    },
    thread,
    time::Duration,
};

use super::print_event::{OutputFormat, PrintedEvent};
use crate::output;

/// Standard output, written by a thread of its own.
#[derive(Debug)]
pub(super) struct NonBlockingPrinter {
    format: OutputFormat,
    lines: Option<SyncSender<String>>,
    /// Bytes of the queued lines.
    queued: Arc<AtomicUsize>,
    done: Receiver<()>,
    missed: u64,
    /// What was missed up to the end, reported after all queued lines.
    missed_last: Arc<AtomicU64>,
}

impl NonBlockingPrinter {
    pub(super) fn of_stdout(format: OutputFormat) -> io::Result<Self> {
        Self::of(format, io::stdout())
    }

    fn of(format: OutputFormat, mut writer: impl Write + Send + 'static) -> io::Result<Self> {
        let (lines, receiver) = sync_channel(MAX_LINES);
        let (end, done) = sync_channel(1);
        let queued = Arc::<AtomicUsize>::default();
        let missed_last = Arc::<AtomicU64>::default();
        let (queued_bytes, last) = (queued.clone(), missed_last.clone());
        thread::Builder::new().name("stdout".into()).spawn(move || {
            let written = write_all(&receiver, &queued_bytes, &mut writer);
            let missed = last.load(Relaxed);
            let written = written.and_then(|()| match missed {
                0 => Ok(()),
                _ => write(&mut writer, &format.line(&PrintedEvent::Missed(missed))),
            });
            if let Err(error) = written {
                output::note(format_args!("{}; the node goes on without it", why(&error)));
            }
            end.send(()).unwrap_or_default();
        })?;
        Ok(Self { format, lines: Some(lines), queued, done, missed: 0, missed_last })
    }

    /// Queues a line. If the queue is full, the line is dropped and counted.
    pub(super) fn print(&mut self, event: &PrintedEvent<'_>) {
        if self.lines.is_none() {
            return;
        }
        if 0 < self.missed && self.push(self.format.line(&PrintedEvent::Missed(self.missed))) {
            self.missed = 0;
        }
        if 0 < self.missed || !self.push(self.format.line(event)) {
            self.missed += 1;
        }
    }

    fn push(&mut self, line: String) -> bool {
        let len = line.len();
        let queued = self.queued.load(Relaxed);
        let Some(lines) = &self.lines else { return false };
        // An empty queue takes a line of any length.
        if 0 < queued && MAX_BYTES < queued.saturating_add(len) {
            return false;
        }
        self.queued.fetch_add(len, Relaxed);
        match lines.try_send(line) {
            Ok(()) => true,
            Err(error) => {
                self.queued.fetch_sub(len, Relaxed);
                if let TrySendError::Disconnected(_) = error {
                    self.lines = None;
                }
                false
            }
        }
    }

    /// Writes the queued lines, as far as the reader takes them in time.
    pub(super) fn close(mut self) {
        self.missed_last.store(self.missed, Relaxed);
        self.lines = None;
        self.done.recv_timeout(FLUSH_TIMEOUT).unwrap_or_default();
    }
}

fn why(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::BrokenPipe => "standard output is closed".into(),
        _ => format!("writing to standard output failed: {error}"),
    }
}

/// Writes lines until the printer is closed, or the reader is gone.
fn write_all(
    lines: &Receiver<String>,
    queued: &AtomicUsize,
    writer: &mut impl Write,
) -> io::Result<()> {
    lines.iter().try_for_each(|line| {
        queued.fetch_sub(line.len(), Relaxed);
        write(writer, &line)
    })
}

fn write(writer: &mut impl Write, line: &str) -> io::Result<()> {
    let line = format!("{line}\n");
    let mut rest = line.as_bytes();
    while !rest.is_empty() {
        // What was written of a line when the disk became full is not written again.
        let len = retry(|| writer.write(rest))?;
        rest = rest.get(len..).filter(|_| 0 < len).ok_or(io::ErrorKind::WriteZero)?;
    }
    retry(|| writer.flush())
}

/// Repeats a write until the disk has room again, or a terminal reads on. Meanwhile the queue takes
/// lines, until it is full.
fn retry<T>(mut write: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    let mut has_warned = false;
    loop {
        match write() {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => (),
            Err(error) if is_temporary(&error) => {
                if !std::mem::replace(&mut has_warned, true) {
                    output::note(format_args!("{}; trying again", why(&error)));
                }
                thread::sleep(RETRY_INTERVAL);
            }
            result => return result,
        }
    }
}

fn is_temporary(error: &io::Error) -> bool {
    use io::ErrorKind::{QuotaExceeded, StorageFull, WouldBlock};
    matches!(error.kind(), QuotaExceeded | StorageFull | WouldBlock)
}

/// Limits of the queue, in lines and in bytes.
const MAX_LINES: usize = 1024;
const MAX_BYTES: usize = 16 << 20;
/// The time between attempts to write to a full disk.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// How long the last lines may take to be written.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {

    use rumormill_transport_api::sync::Mutex;

    use super::*;

    /// A writer that takes a line for each permit.
    struct SlowWriter(Receiver<()>, Arc<Mutex<Vec<u8>>>);

    impl Write for SlowWriter {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.1.lock().extend(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            self.0.recv().map_err(|_| io::ErrorKind::BrokenPipe.into())
        }
    }

    #[test]
    fn a_slow_reader_is_told_how_many_lines_it_missed() {
        let (permit, permits) = sync_channel(4 * MAX_LINES);
        let text = Arc::<Mutex<Vec<u8>>>::default();
        let mut printer =
            NonBlockingPrinter::of(OutputFormat::Text, SlowWriter(permits, text.clone())).unwrap();
        let sent = 2 * MAX_LINES as u64;
        (0..sent).for_each(|_| printer.print(&PrintedEvent::Ready));
        assert!(0 < printer.missed);
        (0..3 * MAX_LINES).for_each(|_| permit.send(()).unwrap());
        printer.close();
        let text = text.lock();
        let text = String::from_utf8_lossy(&text);
        let shown = text.lines().filter(|line| *line == "ready").count() as u64;
        // There are several such lines if the writer was slow to begin.
        let missed = text.lines().filter_map(|line| line.strip_prefix("missed "));
        let missed = missed.filter_map(|rest| rest.split(' ').next()?.parse::<u64>().ok());
        assert_eq!(missed.sum::<u64>() + shown, sent, "{text}");
    }

    /// A disk that is full in the middle of each line.
    #[derive(Default)]
    struct FullDisk {
        written: Arc<Mutex<Vec<u8>>>,
        is_full: bool,
    }

    impl Write for FullDisk {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.is_full = !self.is_full;
            if !self.is_full {
                return Err(io::ErrorKind::StorageFull.into());
            }
            let part = &bytes[..bytes.len().div_ceil(2)];
            self.written.lock().extend(part);
            Ok(part.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_line_is_written_once_although_the_disk_was_full() {
        let mut disk = FullDisk::default();
        write(&mut disk, "ab").unwrap();
        assert_eq!(*disk.written.lock(), b"ab\n");
    }

    #[test]
    fn a_closed_stdout_does_not_block() {
        let (permit, permits) = sync_channel(0);
        drop(permit);
        let mut printer =
            NonBlockingPrinter::of(OutputFormat::Json, SlowWriter(permits, Arc::default()))
                .unwrap();
        (0..4 * MAX_LINES).for_each(|_| printer.print(&PrintedEvent::Ready));
        printer.close();
    }
}

//! Writes lines in a thread of their own, so that a reader that is slow or gone blocks nothing else.

use std::{
    collections::VecDeque,
    io::{self, ErrorKind, Write},
    sync::{
        Arc, Condvar, PoisonError,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    thread,
    time::Duration,
};

use rumormill_primitives::sync::Mutex;

/// The lines that wait for a stream. If there are too many, further ones are dropped and counted, and
/// a line in their place says how many.
pub(crate) struct LineQueue(Arc<Shared>);

/// What differs between the streams.
pub(crate) struct Stream {
    /// The name of its thread.
    pub(crate) name: &'static str,
    /// Counts the dropped lines.
    pub(crate) dropped: &'static AtomicU64,
    /// Returns the line that stands for so many dropped ones.
    pub(crate) gap_line: Box<dyn Fn(u64) -> String + Send + Sync>,
    /// Is called with each write that fails, and says what follows.
    pub(crate) on_error: fn(&io::Error, u32) -> AfterError,
}

/// What follows a write that has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AfterError {
    /// The write is repeated after a pause. Meanwhile the queue takes lines, until it is full.
    Retry,
    /// Nothing more is written.
    Stop,
}

struct Shared {
    stream: Stream,
    state: Mutex<State>,
    has_lines: Condvar,
    is_drained: Condvar,
}

#[derive(Default)]
struct State {
    lines: VecDeque<String>,
    bytes: usize,
    /// The lines that were dropped since the last one that was queued.
    gap: u64,
    is_writing: bool,
    /// Whether a wait for the reader was in vain, and the reader has not caught up since.
    is_stalled: bool,
    is_closed: bool,
    error: Option<Arc<io::Error>>,
}

impl LineQueue {
    /// Starts the thread, which ends when the queue is dropped and its lines are written.
    pub(crate) fn spawn(stream: Stream, writer: impl Write + Send + 'static) -> io::Result<Self> {
        Self::spawn_boxed(stream, Box::new(writer))
    }

    fn spawn_boxed(stream: Stream, mut writer: Box<dyn Write + Send>) -> io::Result<Self> {
        let builder = thread::Builder::new().name(stream.name.into());
        let (state, has_lines, is_drained) = Default::default();
        let shared = Arc::new(Shared { stream, state, has_lines, is_drained });
        let queue = Self(shared.clone());
        builder.spawn(move || shared.write_lines(&mut writer))?;
        Ok(queue)
    }

    /// Queues a line, which has its line feed. Never waits.
    pub(crate) fn push(&self, line: String) {
        let Shared { stream, state, has_lines, .. } = &*self.0;
        let mut state = state.lock();
        if state.error.is_some() {
            return;
        }
        // An empty queue takes a line of any length.
        let is_full = state.lines.len() >= MAX_LINES || state.bytes + line.len() > MAX_BYTES;
        if is_full && !state.lines.is_empty() {
            state.gap += 1;
            stream.dropped.fetch_add(1, Relaxed);
            return;
        }
        state.close_gap(stream);
        state.push(line);
        has_lines.notify_one();
    }

    /// Waits until all lines are written, unless the reader is known to stall.
    ///
    /// # Errors
    /// The error that has ended the writing. It is no error that the time has passed.
    pub(crate) fn wait(&self, timeout: Duration) -> io::Result<()> {
        if self.0.state.lock().is_stalled { Ok(()) } else { self.flush(timeout) }
    }

    /// Waits until all lines are written, at most for `timeout`.
    ///
    /// # Errors
    /// As for [`wait`](Self::wait).
    pub(crate) fn flush(&self, timeout: Duration) -> io::Result<()> {
        let is_busy = |state: &mut State| {
            state.error.is_none() && (state.is_writing || !state.lines.is_empty())
        };
        let waited = self.0.is_drained.wait_timeout_while(self.0.state.lock(), timeout, is_busy);
        let (mut state, waited) = waited.unwrap_or_else(PoisonError::into_inner);
        state.is_stalled = waited.timed_out();
        state.error.clone().map_or(Ok(()), |error| Err(io::Error::new(error.kind(), error)))
    }
}

impl Drop for LineQueue {
    fn drop(&mut self) {
        self.0.state.lock().is_closed = true;
        self.0.has_lines.notify_one();
    }
}

impl Shared {
    fn write_lines(&self, writer: &mut impl Write) {
        while let Some(line) = self.next_line() {
            if let Err(error) = write(writer, &line, self.stream.on_error) {
                *self.state.lock() = State { error: Some(error.into()), ..State::default() };
                return self.is_drained.notify_all();
            }
        }
    }

    /// Waits for a line; `None` once the queue is closed and empty.
    fn next_line(&self) -> Option<String> {
        let mut state = self.state.lock();
        if state.lines.is_empty() {
            state.close_gap(&self.stream);
        }
        if state.lines.is_empty() {
            state.is_writing = false;
            state.is_stalled = false;
            self.is_drained.notify_all();
        }
        let is_idle = |state: &mut State| state.lines.is_empty() && !state.is_closed;
        let waited = self.has_lines.wait_while(state, is_idle);
        let mut state = waited.unwrap_or_else(PoisonError::into_inner);
        let line = state.lines.pop_front()?;
        state.bytes -= line.len();
        state.is_writing = true;
        Some(line)
    }
}

impl State {
    fn push(&mut self, line: String) {
        self.bytes += line.len();
        self.lines.push_back(line);
    }

    /// Queues the line that stands for the dropped ones, if there are any.
    fn close_gap(&mut self, stream: &Stream) {
        let count = std::mem::take(&mut self.gap);
        if count > 0 {
            self.push((stream.gap_line)(count));
        }
    }
}

impl AfterError {
    /// Retries if a disk may have room again, or a terminal may read on.
    pub(crate) fn of(error: &io::Error) -> Self {
        match error.kind() {
            ErrorKind::QuotaExceeded | ErrorKind::StorageFull | ErrorKind::WouldBlock => {
                Self::Retry
            }
            _ => Self::Stop,
        }
    }
}

/// Writes a line. `on_error` gets each error, and how many came before it in a row.
fn write(
    writer: &mut impl Write,
    line: &str,
    on_error: fn(&io::Error, u32) -> AfterError,
) -> io::Result<()> {
    let mut rest = line.as_bytes();
    let mut errors = 0_u32;
    loop {
        // What was written of a line when the disk became full is not written again.
        let written = if rest.is_empty() { writer.flush().map(|()| 0) } else { writer.write(rest) };
        let error = match written {
            Ok(_) if rest.is_empty() => return Ok(()),
            Ok(0) => ErrorKind::WriteZero.into(),
            Ok(len) => {
                rest = rest.get(len..).unwrap_or_default();
                errors = 0;
                continue;
            }
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            Err(error) => error,
        };
        match on_error(&error, errors) {
            AfterError::Retry => thread::sleep(RETRY_INTERVAL),
            AfterError::Stop => return Err(error),
        }
        errors = errors.saturating_add(1);
    }
}

/// Limits of a queue, in lines and in bytes.
const MAX_LINES: usize = 4096;
const MAX_BYTES: usize = 16 << 20;
/// The time between attempts to write to a full disk.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Receiver, channel};

    use super::*;

    const TEST_TIMEOUT: Duration = Duration::from_secs(60);

    /// A writer that takes a line for each permit.
    struct SlowWriter(Receiver<()>, Arc<Mutex<Vec<u8>>>);

    impl Write for SlowWriter {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.recv().map_err(|_| ErrorKind::BrokenPipe)?;
            self.1.lock().extend(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn queue(dropped: &'static AtomicU64, writer: SlowWriter) -> LineQueue {
        let gap_line = Box::new(|count| format!("missed {count}\n"));
        let on_error = |error: &io::Error, _| AfterError::of(error);
        LineQueue::spawn(Stream { name: "test", dropped, gap_line, on_error }, writer).unwrap()
    }

    #[test]
    fn a_slow_reader_learns_how_many_lines_it_has_missed_and_where() {
        static DROPPED: AtomicU64 = AtomicU64::new(0);
        let ((permit, permits), text) = (channel(), Arc::<Mutex<Vec<u8>>>::default());
        let queue = queue(&DROPPED, SlowWriter(permits, text.clone()));
        let sent = 2 * MAX_LINES as u64;
        (0..sent).for_each(|number| queue.push(format!("{number}\n")));
        queue.flush(Duration::ZERO).unwrap();
        // It does not wait again for a reader that stalls.
        queue.wait(Duration::MAX).unwrap();
        (0..sent).for_each(|_| permit.send(()).unwrap());
        queue.flush(TEST_TIMEOUT).unwrap();
        let (mut next, mut missed) = (0, 0);
        for line in String::from_utf8_lossy(&text.lock()).lines() {
            if let Some(count) = line.strip_prefix("missed ") {
                let count: u64 = count.parse().unwrap();
                (next, missed) = (next + count, missed + count);
            } else {
                assert_eq!(line, next.to_string());
                next += 1;
            }
        }
        assert!(missed > 0);
        assert_eq!((next, DROPPED.load(Relaxed)), (sent, missed));
    }

    #[test]
    fn a_closed_stream_is_an_error_and_keeps_no_lines() {
        static DROPPED: AtomicU64 = AtomicU64::new(0);
        let queue = queue(&DROPPED, SlowWriter(channel().1, Arc::default()));
        queue.push("first\n".into());
        assert_eq!(queue.wait(TEST_TIMEOUT).unwrap_err().kind(), ErrorKind::BrokenPipe);
        queue.push("second\n".into());
        assert!(queue.0.state.lock().lines.is_empty());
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
                return Err(ErrorKind::StorageFull.into());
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
        write(&mut disk, "ab\n", |error, _| AfterError::of(error)).unwrap();
        assert_eq!(*disk.written.lock(), b"ab\n");
    }
}

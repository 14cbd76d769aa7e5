//! How the jobs of a queue reach the reader of standard output.
//!
//! A write to a pipe succeeds before its reader has seen anything. So a pipe gets one job at a time, which
//! is acked once the pipe is empty again.

use std::{
    fs::File,
    io::{self, IsTerminal},
};

/// What is known of a job after it was written to standard output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum JobOutput {
    /// A terminal or a file has the job.
    Direct,
    /// A pipe shows when its reader has taken the job.
    #[cfg(target_os = "linux")]
    Pipe,
    /// The job may wait in a buffer that is never read, as that of a socket.
    Unknown,
}

impl JobOutput {
    pub(super) fn of_stdout() -> Self {
        if io::stdout().is_terminal() {
            return Self::Direct;
        }
        Self::of_redirected().unwrap_or(Self::Unknown)
    }

    #[cfg(unix)]
    fn of_redirected() -> io::Result<Self> {
        use std::os::{fd::AsFd, unix::fs::FileTypeExt};

        let kind = File::from(io::stdout().as_fd().try_clone_to_owned()?).metadata()?.file_type();
        // Other systems do not tell the writer of a pipe how much is unread.
        #[cfg(target_os = "linux")]
        if kind.is_fifo() {
            return Ok(Self::Pipe);
        }
        Ok(if kind.is_fifo() || kind.is_socket() { Self::Unknown } else { Self::Direct })
    }

    #[cfg(windows)]
    fn of_redirected() -> io::Result<Self> {
        use std::os::windows::{fs::MetadataExt, io::AsHandle};

        // A pipe passes for a file here, but has no times.
        let metadata = File::from(io::stdout().as_handle().try_clone_to_owned()?).metadata()?;
        Ok(if metadata.last_write_time() == 0 { Self::Unknown } else { Self::Direct })
    }
}

/// Standard output as a pipe.
#[cfg(target_os = "linux")]
pub(super) mod pipe {
    use std::{io, time::Duration};

    use rustix::{
        event::{PollFd, PollFlags, Timespec, poll},
        io::{ioctl_fionread, retry_on_intr, write},
    };
    use tokio::{
        task::yield_now,
        time::{Instant, sleep_until},
    };

    /// Writes a job, and waits until the reader has taken all of it. Calls `in_progress` now and then.
    ///
    /// It never blocks, so that a signal can end it. Fails with `BrokenPipe` if the reader leaves first.
    pub(in crate::broker) async fn hand_over(
        mut job: &[u8],
        mut in_progress: impl FnMut(),
    ) -> io::Result<()> {
        let stdout = io::stdout();
        let mut written_at = Instant::now();
        let mut reported_at = written_at;
        loop {
            // This comes first, since a reader may take the job and leave at once.
            let has_room = has_room();
            if job.is_empty() && ioctl_fionread(&stdout)? == 0 {
                return Ok(());
            }
            let now = Instant::now();
            if now - reported_at >= IN_PROGRESS_INTERVAL {
                reported_at = now;
                in_progress();
            }
            if has_room? && !job.is_empty() {
                let part = &job[..job.len().min(MAX_WRITE_BYTES)];
                job = &job[retry_on_intr(|| write(&stdout, part))?..];
                written_at = now;
            } else if now - written_at < MAX_SPIN {
                // No event says that a pipe is empty. A reader that is waiting needs only microseconds.
                std::thread::yield_now();
                yield_now().await;
            } else {
                sleep_until(now + ((now - written_at) / 8).min(MAX_PAUSE)).await;
            }
        }
    }

    /// Returns whether a write would not block. Fails with `BrokenPipe` if the reader has left.
    pub(in crate::broker) fn has_room() -> io::Result<bool> {
        let stdout = io::stdout();
        let mut polled = [PollFd::new(&stdout, PollFlags::OUT)];
        retry_on_intr(|| poll(&mut polled, Some(&Timespec::default())))?;
        let events = polled[0].revents();
        if events.contains(PollFlags::ERR) {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        Ok(events.contains(PollFlags::OUT))
    }

    /// How often the ack timeout of an unread job starts again. The client does not know that timeout.
    const IN_PROGRESS_INTERVAL: Duration = Duration::from_millis(100);
    /// The longest time between two looks at the pipe.
    const MAX_PAUSE: Duration = Duration::from_millis(20);
    /// How long the pipe is watched without a pause. A timer would take a millisecond for each job.
    const MAX_SPIN: Duration = Duration::from_micros(500);
    /// What a pipe with room takes without blocking (`PIPE_BUF`).
    const MAX_WRITE_BYTES: usize = 4096;
}

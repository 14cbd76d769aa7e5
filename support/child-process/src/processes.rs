//! The processes of one run: what they print, and how they end.

use std::{pin::pin, time::Duration};

#[cfg(unix)]
use rustix::process::{Pid, Signal, kill_process_group, test_kill_process_group};
use tokio::{
    io::{AsyncRead, AsyncReadExt},
    process::{Child, ChildStderr, ChildStdout},
    sync::watch,
    time::timeout,
};

use crate::{Exited, Failure, Output};

/// The processes of a started program, which are killed when this is dropped.
pub(crate) struct Processes {
    child: Child,
    /// The pipes stay open to the end, or a script that prints while it cleans up would get SIGPIPE.
    stdout: Option<ChildStdout>,
    stderr: Option<ChildStderr>,
    /// The id of a group is not given to another process while the group has members, and systems do not reuse an id
    /// right after that.
    #[cfg(unix)]
    group: Option<Pid>,
    _run: watch::Receiver<()>,
}

impl Processes {
    pub(crate) fn new(mut child: Child, run: watch::Receiver<()>) -> Self {
        Self {
            #[cfg(unix)]
            group: child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?)),
            stdout: child.stdout.take(),
            stderr: child.stderr.take(),
            child,
            _run: run,
        }
    }

    /// Reads what the program prints, and waits for its end.
    pub(crate) async fn wait(&mut self, wanted: Output) -> Result<Exited, Failure> {
        let mut output = Vec::new();
        let mut messages = Vec::new();
        let mut has_whole_output = false;
        let status = {
            let reading_output = async {
                if let (Some(stdout), Output::Captured(max)) = (&mut self.stdout, wanted) {
                    read_up_to(stdout, max, &mut output).await?;
                }
                has_whole_output = true;
                Ok(())
            };
            let reading_messages = read_end(self.stderr.as_mut(), &mut messages);
            let mut reading =
                pin!(async { tokio::try_join!(reading_output, reading_messages).map(drop) });
            tokio::select! {
                biased;
                read = &mut reading => {
                    read?;
                    self.child.wait().await?
                }
                status = self.child.wait() => {
                    // A process in the background may still pass output on, or may keep the pipes open for good.
                    timeout(LINGER_TIMEOUT, reading).await.unwrap_or(Ok(()))?;
                    status?
                }
            }
        };
        if status.success() && !has_whole_output {
            return Err(Failure::OutputOpen);
        }
        let messages = String::from_utf8_lossy(&messages).trim().into();
        Ok(Exited { status, output, messages, has_left_processes: false })
    }

    /// Gives a daemon a moment to leave the group, and a filter to write its last lines. Returns whether any
    /// process is left.
    pub(crate) async fn linger(&mut self) -> bool {
        timeout(LINGER_TIMEOUT, self.ended()).await.is_err()
    }

    /// Asks the processes to end, so that a script can clean up, and kills those that do not.
    pub(crate) async fn end(&mut self) {
        #[cfg(unix)]
        if self.group.is_some_and(|group| kill_process_group(group, Signal::TERM).is_ok())
            && timeout(TERM_TIMEOUT, self.ended()).await.is_err()
        {
            tracing::debug!("a program has not ended after SIGTERM, and is killed");
        }
        self.kill();
        // The next run must not overlap this one. A process that hangs in the kernel does not end at once.
        drop(timeout(KILL_TIMEOUT, self.child.wait()).await);
    }

    async fn ended(&mut self) {
        drop(self.child.wait().await);
        // The others are no children of this process, so no signal reports their end.
        #[cfg(unix)]
        {
            let mut ticks = tokio::time::interval(POLL_INTERVAL);
            while self.group.is_some_and(|group| test_kill_process_group(group).is_ok()) {
                ticks.tick().await;
            }
            self.group = None;
        }
    }

    fn kill(&mut self) {
        #[cfg(unix)]
        if let Some(group) = self.group.take() {
            kill_process_group(group, Signal::KILL).unwrap_or_default();
        }
        self.child.start_kill().unwrap_or_default();
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        self.kill();
    }
}

async fn read_up_to(
    from: impl AsyncRead + Unpin,
    max: usize,
    into: &mut Vec<u8>,
) -> Result<(), Failure> {
    from.take((max as u64).saturating_add(1)).read_to_end(into).await?;
    if into.len() > max { Err(Failure::TooMuchOutput(max)) } else { Ok(()) }
}

/// Reads to the end, and keeps the last bytes.
async fn read_end(from: Option<&mut ChildStderr>, into: &mut Vec<u8>) -> Result<(), Failure> {
    let Some(from) = from else { return Ok(()) };
    into.reserve(READ_BYTES);
    while from.read_buf(into).await? > 0 {
        into.drain(..into.len().saturating_sub(MAX_MESSAGE_BYTES));
    }
    Ok(())
}

/// What is kept of standard error, and how much is read at a time.
const MAX_MESSAGE_BYTES: usize = 800;
const READ_BYTES: usize = 16 << 10;
/// How long the other processes of a program may go on after its end.
const LINGER_TIMEOUT: Duration = Duration::from_secs(1);
/// The time between SIGTERM and SIGKILL.
#[cfg(unix)]
const TERM_TIMEOUT: Duration = Duration::from_secs(2);
#[cfg(unix)]
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How long a killed program is waited for.
const KILL_TIMEOUT: Duration = Duration::from_secs(1);

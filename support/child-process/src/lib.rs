//! Runs a user's program as a child process, without a shell, without inherited secrets, and within
//! limits.
//!
//! On Unix, the program gets its own process group, which is killed when the program exits. So a
//! script leaves nothing behind, except for processes that have left that group.

mod environment;
#[cfg(unix)]
mod executable;
mod processes;

use std::{
    env,
    ffi::OsString,
    future::pending,
    io,
    process::{ExitStatus, Stdio},
    time::Duration,
};

use tokio::{io::AsyncWriteExt, process::Command, runtime::Handle, sync::watch, time::timeout};
use tracing::debug;

pub use self::environment::withhold_credentials;
use self::processes::Processes;

/// A program with its arguments.
#[derive(Clone, Debug)]
pub struct Program {
    path: OsString,
    args: Vec<OsString>,
    output: Output,
    is_withheld: fn(&str, &str) -> bool,
    /// Each run holds a receiver until its processes have ended.
    runs: watch::Sender<()>,
}

/// What becomes of the standard output of a program.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Output {
    /// It is returned, and may have so many bytes.
    Captured(usize),
    /// It is dropped.
    Discarded,
    /// It goes to that of this process, and so does its standard error.
    Inherited,
}

/// A program that has ended by itself.
#[derive(Debug)]
#[non_exhaustive]
pub struct Exited {
    /// How it has ended.
    pub status: ExitStatus,
    /// Its standard output, if that is captured.
    pub output: Vec<u8>,
    /// The end of its standard error, where programs print why they fail.
    pub messages: String,
    /// Whether it has succeeded and left processes in its group, which were ended.
    pub has_left_processes: bool,
}

/// Why a program has no result. Its process group has ended. The text follows the name of the program.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Failure {
    /// Reading its output has failed.
    #[error("was killed, since its output could not be read: {0}")]
    Io(#[from] io::Error),
    /// It has not run.
    #[error("cannot be started: {0}")]
    NotStarted(io::Error),
    /// Its output has not ended with it.
    #[error(
        "has ended, but a process that it had started kept its output open, so the reply may be incomplete; wait \
         for that process, or redirect its output"
    )]
    OutputOpen,
    /// It has run for longer than this.
    #[error("was killed, since it did not end within {0:.1?}")]
    Timeout(Duration),
    /// It has printed more bytes than this.
    #[error("was killed, since it printed more than {0} bytes")]
    TooMuchOutput(usize),
}

/// Ends the processes of a run whose future is dropped.
struct Running(Option<Processes>);

impl Program {
    /// Returns a program that has the environment of this process, without secrets and invitations.
    pub fn new(path: OsString, args: Vec<OsString>, output: Output) -> Self {
        Self { path, args, output, is_withheld: |_, _| false, runs: watch::Sender::new(()) }
    }

    /// Also keeps those variables from the program for whose name and value `is_withheld` holds.
    #[must_use]
    pub fn without_variables(self, is_withheld: fn(&str, &str) -> bool) -> Self {
        Self { is_withheld, ..self }
    }

    /// Checks that the program exists, and is no script that the system cannot start. Reads its first bytes.
    ///
    /// # Errors
    /// `NotFound`, or `InvalidData` with the cause. Windows has its own rules, so nothing is checked there.
    pub fn check(&self) -> io::Result<()> {
        #[cfg(unix)]
        executable::check(&self.path)?;
        Ok(())
    }

    /// Runs the program to its end, with this standard input and further variables.
    ///
    /// # Errors
    /// [`Failure`].
    ///
    /// # Cancel safety
    /// If the future is dropped, the processes are ended in the background. [`ended`](Self::ended) waits for that.
    pub async fn run(
        &self,
        input: &[u8],
        variables: &[(&str, &str)],
        limit: Duration,
    ) -> Result<Exited, Failure> {
        let mut child =
            self.command().envs(variables.iter().copied()).spawn().map_err(|error| {
                // For a script with CRLF, the system would only report that there is no such file.
                let cause =
                    self.check().err().filter(|cause| cause.kind() == io::ErrorKind::InvalidData);
                Failure::NotStarted(cause.unwrap_or(error))
            })?;
        debug!(program = ?self.path, pid = child.id(), "a program has started");
        let stdin = child.stdin.take();
        let feeding = async move {
            if let Some(mut stdin) = stdin {
                // A program need not read its input.
                stdin.write_all(input).await.unwrap_or_default();
            }
            pending().await
        };
        let mut running = Running(None);
        let processes = running.0.insert(Processes::new(child, self.runs.subscribe()));
        let mut result = tokio::select! {
            biased;
            ended = timeout(limit, processes.wait(self.output)) => ended.unwrap_or(Err(Failure::Timeout(limit))),
            never = feeding => never,
        };
        if let Ok(exited) = &mut result {
            exited.has_left_processes = exited.status.success() && processes.linger().await;
        }
        processes.end().await;
        running.0 = None;
        result
    }

    /// Waits until the processes of all runs have ended. Cancel-safe.
    pub async fn ended(&self) {
        self.runs.closed().await;
    }

    fn command(&self) -> Command {
        let mut command = Command::new(&self.path);
        withhold_credentials(command.as_std_mut());
        for (name, value) in env::vars_os() {
            if (self.is_withheld)(&name.to_string_lossy(), &value.to_string_lossy()) {
                command.env_remove(name);
            }
        }
        command.args(&self.args).stdin(Stdio::piped());
        match self.output {
            Output::Captured(_) => _ = command.stdout(Stdio::piped()).stderr(Stdio::piped()),
            Output::Discarded => _ = command.stdout(Stdio::null()).stderr(Stdio::piped()),
            Output::Inherited => (),
        }
        #[cfg(unix)]
        command.process_group(0);
        command
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // Without a runtime, or if that ends first, the processes are killed at once.
        if let Some((mut processes, runtime)) = self.0.take().zip(Handle::try_current().ok()) {
            runtime.spawn(async move { processes.end().await });
        }
    }
}

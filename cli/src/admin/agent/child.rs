//! Runs the program of a handler: without a shell, without secrets, and within limits.
//!
//! On Unix it gets a process group of its own, which is killed when the program ends. So a script leaves nothing
//! behind, except for processes that have left that group.

use std::{
    env,
    ffi::{OsStr, OsString},
    future::pending,
    io,
    pin::pin,
    process::{ExitStatus, Stdio},
    time::Duration,
};

use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWriteExt},
    process::{Child, Command},
    time::timeout,
};
use tracing::debug;

use crate::output;

/// A program with its arguments.
#[derive(Clone, Debug)]
pub(super) struct Program {
    path: OsString,
    args: Vec<OsString>,
}

/// One run of a program.
pub(super) struct Run<'a> {
    /// Its standard input.
    pub(super) input: &'a [u8],
    /// Further variables of its environment.
    pub(super) variables: &'a [(&'a str, &'a str)],
    pub(super) timeout: Duration,
    /// The limit of its standard output. Without one, it writes to the output of this process.
    pub(super) max_output: Option<usize>,
}

/// A program that has ended by itself.
#[derive(Debug)]
pub(super) struct Exited {
    pub(super) status: ExitStatus,
    pub(super) output: Vec<u8>,
    /// The end of its standard error, where programs print why they fail.
    pub(super) messages: String,
}

/// Why a program has no result. Its process group is killed.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error("the handler was killed, since the deadline of its caller has passed")]
    Deadline,
    #[error("the handler was killed, since its output could not be read: {0}")]
    Io(#[from] io::Error),
    #[error("the handler cannot be started: {0}")]
    NotStarted(io::Error),
    #[error(
        "the handler has ended, but a process that it had started kept its output open, so the reply may be \
         incomplete; wait for that process, or redirect its output"
    )]
    OutputOpen,
    #[error("the handler was killed, since it printed more than {0} bytes (--max-output)")]
    TooMuchOutput(usize),
    #[error("the handler was killed, since it did not end within {0:.1?} (--timeout)")]
    Timeout(Duration),
}

/// The processes of a started program, which are killed when this is dropped.
struct Processes {
    child: Child,
    #[cfg(unix)]
    group: Option<rustix::process::Pid>,
}

impl Program {
    /// Takes the words behind `--`. A mistyped program is reported now, and not at its first run.
    pub(super) fn new(words: &[OsString]) -> crate::Result<Self> {
        let (path, args) = words.split_first().expect("invariant: clap has required a program");
        // Windows also tries extensions and further folders.
        #[cfg(unix)]
        if !exists(path) {
            return Err(crate::admin::Error::NoProgram { path: path.into() }.into());
        }
        Ok(Self { path: path.clone(), args: args.into() })
    }

    /// Runs the program to its end. Dropping the future kills it.
    pub(super) async fn run(&self, run: Run<'_>) -> Result<Exited, Failure> {
        let mut processes = self.start(&run).map_err(Failure::NotStarted)?;
        let mut stdin = processes.child.stdin.take().expect("invariant: standard input is piped");
        let feeding = async move {
            // A program need not read its input.
            stdin.write_all(run.input).await.unwrap_or_default();
            drop(stdin);
            pending().await
        };
        let ended = tokio::select! {
            biased;
            ended = timeout(run.timeout, processes.wait(run.max_output)) => ended,
            never = feeding => never,
        };
        #[cfg(unix)]
        if matches!(&ended, Ok(Ok(exited)) if exited.status.success()) {
            // A daemon needs a moment to leave the group, and a filter to write its last lines.
            if timeout(LINGER_TIMEOUT, processes.group_ended()).await.is_err() {
                output::note("the handler has left processes in its group, which are killed");
            }
        }
        processes.kill();
        // The next run must not overlap this one. A process that hangs in the kernel does not end at once.
        drop(timeout(KILL_TIMEOUT, processes.child.wait()).await);
        ended.unwrap_or(Err(Failure::Timeout(run.timeout)))
    }

    fn start(&self, run: &Run<'_>) -> io::Result<Processes> {
        let mut command = Command::new(&self.path);
        for (name, _) in env::vars_os().filter(|(name, value)| is_withheld(name, value)) {
            command.env_remove(name);
        }
        command.args(&self.args).envs(run.variables.iter().copied()).stdin(Stdio::piped());
        if run.max_output.is_some() {
            command.stdout(Stdio::piped()).stderr(Stdio::piped());
        }
        #[cfg(unix)]
        command.process_group(0);
        let child = command.spawn()?;
        debug!(program = ?self.path, pid = child.id(), "a handler has started");
        Ok(Processes {
            #[cfg(unix)]
            group: child.id().and_then(|id| rustix::process::Pid::from_raw(id.try_into().ok()?)),
            child,
        })
    }
}

impl Processes {
    /// Reads what the program prints, and waits for its end.
    async fn wait(&mut self, max_output: Option<usize>) -> Result<Exited, Failure> {
        let pipes = self.child.stdout.take().zip(self.child.stderr.take()).zip(max_output);
        let mut output = Vec::new();
        let mut messages = Vec::new();
        let mut has_whole_output = pipes.is_none();
        let status = {
            let mut reading = pin!(async {
                let Some(((stdout, stderr), max)) = pipes else { return Ok(()) };
                let output = async {
                    read_up_to(stdout, max, &mut output).await?;
                    has_whole_output = true;
                    Ok(())
                };
                tokio::try_join!(output, read_end(stderr, &mut messages)).map(drop)
            });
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
        Ok(Exited { status, output, messages: String::from_utf8_lossy(&messages).trim().into() })
    }

    /// Waits until the group has no process. They are no children of this one, so no signal reports their end.
    #[cfg(unix)]
    async fn group_ended(&mut self) {
        let mut ticks = tokio::time::interval(POLL_INTERVAL);
        while self
            .group
            .is_some_and(|group| rustix::process::test_kill_process_group(group).is_ok())
        {
            ticks.tick().await;
        }
        self.group = None;
    }

    fn kill(&mut self) {
        // The id of a group is not given to another process while the group has members, and systems do not reuse
        // an id right after that.
        #[cfg(unix)]
        if let Some(group) = self.group.take() {
            use rustix::process::{Signal, kill_process_group};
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

/// Whether a variable is kept from handlers: it holds a secret or an invitation, configures the node, or lets a
/// process speak for this one to its service manager. Those that find the admin API stay.
fn is_withheld(name: &OsStr, value: &OsStr) -> bool {
    let name = name.to_string_lossy();
    let value = value.to_string_lossy();
    matches!(&*name, "RUMORMILL_SECRET" | "RUMORMILL_INVITATION" | "NOTIFY_SOCKET")
        || (name.starts_with("RUMORMILL__") && !name.starts_with("RUMORMILL__ADMIN__"))
        || output::hide_secrets(value.to_string()) != value
}

/// Whether a program is an executable file: at its path, or in a folder of `PATH` if it is only a name.
#[cfg(unix)]
fn exists(program: &OsStr) -> bool {
    use std::{os::unix::fs::PermissionsExt, path::PathBuf};
    let is_executable = |path: PathBuf| {
        path.metadata().is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
    };
    if program.as_encoded_bytes().contains(&b'/') {
        return is_executable(program.into());
    }
    let is_found = |all: OsString| env::split_paths(&all).any(|it| is_executable(it.join(program)));
    env::var_os("PATH").is_none_or(is_found)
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
async fn read_end(mut from: impl AsyncRead + Unpin, into: &mut Vec<u8>) -> Result<(), Failure> {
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
#[cfg(unix)]
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// How long a killed program is waited for.
const KILL_TIMEOUT: Duration = Duration::from_secs(1);

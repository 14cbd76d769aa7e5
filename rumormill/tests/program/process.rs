//! Runs the program as a process.

use std::{
    io::{BufRead, BufReader, Read},
    process::{Child, Command, Stdio},
    sync::mpsc::{Receiver, RecvTimeoutError, sync_channel},
    thread::{self, JoinHandle},
    time::Duration,
};

/// The running program. It is killed when this is dropped.
pub(crate) struct Process {
    child: Child,
    stdout: Receiver<String>,
    stderr: Option<JoinHandle<String>>,
}

/// The result of a process.
#[derive(Debug)]
pub(crate) struct ProcessOutput {
    pub(crate) code: Option<i32>,
    /// Lines of standard output that were not read before.
    pub(crate) stdout: Vec<String>,
    /// Standard error.
    pub(crate) stderr: String,
}

/// Runs the program, and waits for its end.
pub(crate) fn run(args: &[&str]) -> ProcessOutput {
    Process::start(args).finish()
}

impl Process {
    pub(crate) fn start(args: &[&str]) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_rumormill"));
        command.args(args).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command.env_remove("STATE_DIRECTORY").env("XDG_STATE_HOME", NO_STATE);
        let mut child = command.spawn().expect("the program starts");
        let stdout = child.stdout.take().expect("standard output is a pipe");
        let stderr = child.stderr.take().expect("standard error is a pipe");
        let (to, stdout_lines) = sync_channel(64);
        thread::spawn(move || {
            BufReader::new(stdout).lines().map_while(Result::ok).try_for_each(|line| to.send(line))
        });
        let stderr_text = thread::spawn(move || {
            let mut text = String::new();
            BufReader::new(stderr).read_to_string(&mut text).expect("messages are UTF-8");
            text
        });
        Self { child, stdout: stdout_lines, stderr: Some(stderr_text) }
    }

    /// Waits for the next line of standard output.
    pub(crate) fn line(&self) -> String {
        self.stdout.recv_timeout(DEADLINE).expect("a line in time")
    }

    #[cfg(unix)]
    pub(crate) fn signal(&self, signal: rustix::process::Signal) {
        rustix::process::kill_process(rustix::process::Pid::from_child(&self.child), signal)
            .expect("the program runs");
    }

    /// Waits for the end of the program.
    pub(crate) fn finish(mut self) -> ProcessOutput {
        let mut stdout = Vec::new();
        loop {
            match self.stdout.recv_timeout(DEADLINE) {
                Ok(line) => stdout.push(line),
                Err(RecvTimeoutError::Disconnected) => break,
                Err(RecvTimeoutError::Timeout) => panic!("the program goes on after {stdout:?}"),
            }
        }
        let code = self.child.wait().expect("the program can be waited for").code();
        let stderr = self.stderr.take().map(JoinHandle::join);
        let stderr = stderr.and_then(Result::ok).expect("messages are read");
        ProcessOutput { code, stdout, stderr }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The program may have ended by itself.
        self.child.kill().unwrap_or_default();
        self.child.wait().map(drop).unwrap_or_default();
    }
}

impl Process {
    /// Starts `rumormill serve`. Returns it with the addresses where it listens.
    pub(crate) fn serve(args: &[&str]) -> (Self, Vec<String>) {
        let server = Self::start(&[&["serve"], args].concat());
        let addrs = args.iter().filter(|arg| arg.contains("://")).map(|_| {
            let line = server.line();
            line.strip_prefix("listening on ").unwrap_or_else(|| panic!("{line}")).to_owned()
        });
        let addrs = addrs.collect();
        (server, addrs)
    }
}

/// Signals that come faster than this count as one.
#[cfg(unix)]
pub(crate) const SIGNAL_INTERVAL: Duration = Duration::from_millis(250);
/// Longer than anything here takes on a busy machine.
pub(crate) const DEADLINE: Duration = Duration::from_secs(30);
/// In place of the state directory of the user who runs the tests.
pub(crate) const NO_STATE: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/no-state");

//! Child processes that read and print lines.

use std::{
    io,
    process::{Output, Stdio},
    time::Duration,
};

use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines},
    process::{Child, ChildStdout, Command},
    time::timeout,
};

/// A process that is killed when this is dropped.
pub(super) struct Process {
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Process {
    pub(super) fn start(command: &mut Command) -> Self {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
        let mut child = command.spawn().unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        Self { child, lines }
    }

    pub(super) fn pid(&self) -> u32 {
        self.child.id().unwrap()
    }

    pub(super) async fn read_line(&mut self) -> String {
        let line = timeout(STEP_TIMEOUT, self.lines.next_line()).await;
        line.expect("the process printed nothing").unwrap().expect("the process has ended")
    }

    /// Writes a line, and returns the next one that the process prints.
    pub(super) async fn request(&mut self, line: &str) -> String {
        let stdin = self.child.stdin.as_mut().unwrap();
        stdin.write_all(format!("{line}\n").as_bytes()).await.unwrap();
        self.read_line().await
    }

    pub(super) async fn kill(mut self) {
        timeout(STEP_TIMEOUT, self.child.kill()).await.unwrap().unwrap();
    }
}

/// Runs a command to its end.
pub(super) async fn output(command: &mut Command) -> io::Result<Output> {
    timeout(STEP_TIMEOUT, command.kill_on_drop(true).output()).await?
}

/// Longer than the timeouts of the node, whose errors say more.
const STEP_TIMEOUT: Duration = Duration::from_secs(90);

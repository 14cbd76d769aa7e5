//! The peer process: this program started a second time, which serves one run and prints its
//! measurement.

use std::{
    env,
    io::{BufRead, BufReader, Write},
    path::Path,
    process::{Child, ChildStdout, Command, Stdio},
};

use crate::{
    Outcome,
    case::{Case, Rival},
    cpus,
    meter::Measurement,
    rivals,
};

/// A child process, killed on drop.
pub(crate) struct PeerProcess {
    child: Child,
    stdout: BufReader<ChildStdout>,
}

impl PeerProcess {
    /// Starts this program with `args`, on a processor of its own if there are several. Its output is
    /// read by [`line`](Self::line).
    pub(crate) fn start(args: &[&str]) -> Outcome<Self> {
        let process = Self::start_anywhere(args)?;
        cpus::separate(&process.child)?;
        Ok(process)
    }

    /// Starts this program with `args`, on all processors of this one.
    pub(crate) fn start_anywhere(args: &[&str]) -> Outcome<Self> {
        let mut command = Command::new(env::current_exe()?);
        command.args(args).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn()?;
        let stdout = child.stdout.take().expect("invariant: its output is piped");
        Ok(Self { child, stdout: BufReader::new(stdout) })
    }

    pub(crate) fn id(&self) -> u32 {
        self.child.id()
    }

    /// Writes a line to its input.
    pub(crate) fn write_line(&mut self) -> Outcome<()> {
        let stdin = self.child.stdin.as_mut().expect("invariant: its input is piped");
        Ok(writeln!(stdin)?)
    }

    /// Reads the next line of its output; empty if it has ended.
    pub(crate) fn line(&mut self) -> Outcome<String> {
        let mut line = String::new();
        self.stdout.read_line(&mut line)?;
        Ok(line.trim_end().into())
    }
}

impl Drop for PeerProcess {
    fn drop(&mut self) {
        // It has ended by itself, except after an error, which is reported elsewhere.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Runs the peer process.
pub(crate) async fn run(args: &[String]) -> Outcome<()> {
    let [case, rival, dir] = args else { return Err("the peer takes three arguments".into()) };
    let case = Case::named(case).ok_or("the peer knows no such case")?;
    let rival = Rival::named(rival).ok_or("the peer knows no such rival")?;
    let measurement: Measurement =
        rivals::serve(case, rival, Path::new(dir), |addr| print_line(addr)).await?;
    print_line(&measurement);
    Ok(())
}

/// Prints a line and flushes it, so that the parent process can read it.
pub(crate) fn print_line(line: &dyn std::fmt::Display) {
    let mut out = std::io::stdout().lock();
    // An error cannot be reported, because the reader is gone.
    let _ = writeln!(out, "{line}").and_then(|()| out.flush());
}

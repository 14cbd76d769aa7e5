//! Runs the program as a process, and waits for lines of its output.

use std::{
    collections::BTreeSet,
    io::{BufRead, BufReader, Read},
    process::{Child, Command, Stdio},
    sync::{Arc, Condvar, Mutex, MutexGuard},
    thread::{self, JoinHandle},
    time::Duration,
};

use rustix::process::{Pid, Signal, kill_process};

use crate::program::process::{DEADLINE, NO_STATE, ProcessOutput};

/// A program that can be started.
pub(crate) struct DaemonCommand(Command);

/// The running program. It is killed when this is dropped.
pub(crate) struct Daemon {
    child: Child,
    stdout: Stream,
    stderr: Stream,
}

/// The lines that a program has written so far.
struct Stream {
    lines: Arc<Lines>,
    reader: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct Lines {
    all: Mutex<Output>,
    changed: Condvar,
}

#[derive(Default)]
struct Output {
    lines: Vec<String>,
    /// The indices of lines that `next` has returned.
    seen: BTreeSet<usize>,
    is_closed: bool,
}

impl DaemonCommand {
    pub(crate) fn new() -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_rumormill"));
        command.arg("node");
        Self::of(command)
    }

    /// Makes another command of this program.
    pub(crate) fn command(name: &str) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_rumormill"));
        command.arg(name);
        Self::of(command)
    }

    /// Makes the command of another program, which starts this one.
    pub(crate) fn of(mut command: Command) -> Self {
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command.env_remove("NOTIFY_SOCKET").env_remove("RUMORMILL_CONFIG");
        command.env_remove("STATE_DIRECTORY").env("XDG_STATE_HOME", NO_STATE);
        Self(command)
    }

    pub(crate) fn args(mut self, args: &[&str]) -> Self {
        self.0.args(args);
        self
    }

    pub(crate) fn env(mut self, name: &str, text: &str) -> Self {
        self.0.env(name, text);
        self
    }

    /// Closes standard output before anything is written to it.
    pub(crate) fn without_reader(mut self) -> Self {
        let (reader, writer) = std::io::pipe().expect("a pipe");
        drop(reader);
        self.0.stdout(writer);
        self
    }

    pub(crate) fn start(mut self) -> Daemon {
        let mut child = self.0.spawn().expect("the program starts");
        let stdout = Stream::of(child.stdout.take(), without_time);
        let stderr = Stream::of(child.stderr.take(), without_time);
        Daemon { child, stdout, stderr }
    }
}

impl Lines {
    fn lock(&self) -> MutexGuard<'_, Output> {
        self.all.lock().expect("nobody has panicked with them")
    }
}

impl Stream {
    fn of(source: Option<impl Read + Send + 'static>, edit: fn(String) -> String) -> Self {
        let lines = Arc::<Lines>::default();
        let Some(source) = source else { return Self { lines, reader: None } };
        let output = lines.clone();
        let reader = thread::spawn(move || {
            for line in BufReader::new(source).lines().map_while(Result::ok) {
                output.lock().lines.push(edit(line));
                output.changed.notify_all();
            }
            output.lock().is_closed = true;
            output.changed.notify_all();
        });
        Self { lines, reader: Some(reader) }
    }

    /// Waits for the first line that meets the condition and was not returned before.
    fn next(&self, condition: impl Fn(&str) -> bool) -> Option<String> {
        let find = |output: &Output| {
            let lines = output.lines.iter().enumerate();
            let mut unseen = lines.filter(|(index, _)| !output.seen.contains(index));
            unseen.find(|(_, line)| condition(line)).map(|(index, line)| (index, line.clone()))
        };
        let all = self.lines.lock();
        let is_open = |output: &mut Output| find(output).is_none() && !output.is_closed;
        let (mut all, _) = self
            .lines
            .changed
            .wait_timeout_while(all, DEADLINE, is_open)
            .expect("nobody has panicked with them");
        let (index, line) = find(&all)?;
        all.seen.insert(index);
        Some(line)
    }

    /// Whether the stream has ended.
    fn is_closed(&self) -> bool {
        self.lines.lock().is_closed
    }

    fn all(&self) -> Vec<String> {
        self.lines.lock().lines.clone()
    }
}

/// Removes the time in front of an event, as in `2026-12-18T07:00:00.123Z ready`.
fn without_time(line: String) -> String {
    match line.split_once("Z ") {
        Some((time, event))
            if time.len() == "2026-12-18T07:00:00.123".len()
                && time.bytes().all(|byte| byte.is_ascii_digit() || b"-T:.".contains(&byte)) =>
        {
            event.into()
        }
        _ => line,
    }
}

impl Daemon {
    /// Waits for this line of standard output.
    pub(crate) fn wait_for_line(&self, line: &str) {
        self.wait_for_stdout(|it| it == line);
    }

    /// Waits for a line of standard output that meets the condition, without the time of an event.
    pub(crate) fn wait_for_stdout(&self, condition: impl Fn(&str) -> bool) -> String {
        self.stdout.next(condition).unwrap_or_else(|| self.fail())
    }

    /// Waits for a line of standard error that meets the condition.
    pub(crate) fn wait_for_stderr(&self, condition: impl Fn(&str) -> bool) -> String {
        self.stderr.next(condition).unwrap_or_else(|| self.fail())
    }

    /// Waits for the next address where the program listens.
    pub(crate) fn address(&self) -> String {
        let line = self.wait_for_stdout(|line| line.starts_with("listening on "));
        line.trim_start_matches("listening on ").into()
    }

    fn fail<T>(&self) -> T {
        panic!("no such line in {:#?} or {:#?}", self.stdout.all(), self.stderr.all())
    }

    pub(crate) fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).expect("the program runs");
    }

    /// Kills the program.
    pub(crate) fn kill(mut self) {
        self.child.kill().expect("the program runs");
        self.child.wait().expect("the program can be waited for");
    }

    /// Waits until this program or the other one has ended. Returns whether it is this one.
    pub(crate) fn ends_before(&self, other: &Self) -> bool {
        let pause = Duration::from_millis(10);
        for _ in 0..DEADLINE.as_millis() / pause.as_millis() {
            match (self.stderr.is_closed(), other.stderr.is_closed()) {
                (false, false) => thread::sleep(pause),
                (is_this_one, _) => return is_this_one,
            }
        }
        panic!("both programs go on")
    }

    /// Waits for the end of the program.
    pub(crate) fn finish(mut self) -> ProcessOutput {
        // Standard error is closed when the program ends. Standard output may have been closed
        // before.
        self.stderr.next(|_| false);
        assert!(self.stderr.is_closed(), "the program goes on: {:#?}", self.stderr.all());
        let code = self.child.wait().expect("the program can be waited for").code();
        let readers = [self.stdout.reader.take(), self.stderr.reader.take()];
        let join = |reader: JoinHandle<()>| reader.join().expect("lines are read");
        readers.into_iter().flatten().for_each(join);
        let stderr = self.stderr.all().join("\n");
        ProcessOutput { code, stdout: self.stdout.all(), stderr }
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        // The program may have ended by itself.
        self.child.kill().unwrap_or_default();
        self.child.wait().map(drop).unwrap_or_default();
    }
}

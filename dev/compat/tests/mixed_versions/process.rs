//! A running program whose output is waited for.

use std::{
    io::{BufRead, BufReader, Read},
    path::Path,
    process::{Child, Command, Stdio},
    sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError},
    thread,
};

use serde_json::Value;

use super::{DEADLINE, Outcome};

/// A running program, killed on drop.
pub(crate) struct Process {
    child: Child,
    output: Arc<Output>,
}

/// The lines of standard output and standard error that no test has taken.
#[derive(Default)]
struct Output {
    lines: Mutex<Lines>,
    changed: Condvar,
}

#[derive(Default)]
struct Lines {
    waiting: Vec<String>,
    /// The number of streams that have ended.
    ended: usize,
}

impl Process {
    pub(crate) fn start(program: &Path, arguments: &[&str]) -> Outcome<Self> {
        let mut command = Command::new(program);
        command.args(arguments).env_remove("RUMORMILL_CONFIG").env_remove("NOTIFY_SOCKET");
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn()?;
        let output = Arc::<Output>::default();
        output.clone().read(child.stdout.take());
        output.clone().read(child.stderr.take());
        Ok(Self { child, output })
    }

    /// Waits for a JSON object with the fields of `expected`, and takes it.
    pub(crate) fn wait_for(&self, expected: &Value) -> Outcome<Value> {
        self.wait_for_line(&expected.to_string(), |line| {
            let value: Value = serde_json::from_str(line).ok()?;
            let mut fields = expected.as_object()?.iter();
            // The fields of a payload count, too.
            let has = |(key, field): (&String, &Value)| {
                value[key] == *field || value["payload"][key] == *field
            };
            fields.all(has).then_some(value)
        })
    }

    /// Waits for the first line that `parse` accepts, and takes it.
    pub(crate) fn wait_for_line<T>(
        &self,
        expected: &str,
        parse: impl Fn(&str) -> Option<T>,
    ) -> Outcome<T> {
        let mut found = None;
        let lines = self.output.wait_while(|lines| {
            let mut waiting = lines.waiting.iter().enumerate();
            let first = waiting.find_map(|(at, line)| Some((at, parse(line)?)));
            found = first.map(|(at, value)| (lines.waiting.remove(at), value).1);
            found.is_none() && lines.ended < STREAMS
        });
        found.ok_or_else(|| format!("no {expected} in {:#?}", lines.waiting).into())
    }

    /// Waits until the program has succeeded, and returns the lines that no test has taken.
    pub(crate) fn finish(mut self) -> Outcome<Vec<String>> {
        let mut lines = self.output.wait_while(|lines| lines.ended < STREAMS);
        let waiting = std::mem::take(&mut lines.waiting);
        if lines.ended < STREAMS {
            return Err(format!("the program goes on: {waiting:#?}").into());
        }
        drop(lines);
        let status = self.child.wait()?;
        if status.success() { Ok(waiting) } else { Err(format!("{status}: {waiting:#?}").into()) }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The program may have ended by itself.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Output {
    /// Reads a stream in a thread of its own, until it ends.
    fn read(self: Arc<Self>, stream: Option<impl Read + Send + 'static>) {
        let stream = stream.expect("invariant: the output is piped");
        thread::spawn(move || {
            for line in BufReader::new(stream).lines().map_while(Result::ok) {
                self.change(|lines| lines.waiting.push(line));
            }
            self.change(|lines| lines.ended += 1);
        });
    }

    fn change(&self, change: impl FnOnce(&mut Lines)) {
        change(&mut self.lines.lock().unwrap_or_else(PoisonError::into_inner));
        self.changed.notify_all();
    }

    /// Waits while `condition` is true, but not longer than the deadline.
    fn wait_while(&self, condition: impl FnMut(&mut Lines) -> bool) -> MutexGuard<'_, Lines> {
        let lines = self.lines.lock().unwrap_or_else(PoisonError::into_inner);
        let waited = self.changed.wait_timeout_while(lines, DEADLINE, condition);
        waited.unwrap_or_else(PoisonError::into_inner).0
    }
}

/// Standard output and standard error.
const STREAMS: usize = 2;

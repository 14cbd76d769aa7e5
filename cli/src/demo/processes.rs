//! The processes of the demo, each of which runs this program.

use std::{
    env,
    io::{self, BufRead, BufReader, Write},
    process::{Child, ChildStdin, ChildStdout, Command, Stdio},
    thread,
};

use tokio::sync::mpsc;

use super::{
    CHILD_COMMAND,
    messages::{ChildCommand, ChildEvent, ChildEventKind, now, to_line},
};

/// The processes of the demo. They are killed when this is dropped, and end by themselves if the
/// demo is killed.
#[derive(Debug)]
pub(super) struct Processes {
    processes: Vec<Option<Process>>,
    sender: mpsc::Sender<(usize, ChildEvent)>,
    events: mpsc::Receiver<(usize, ChildEvent)>,
}

#[derive(Debug)]
struct Process {
    child: Child,
    /// The node ends when this is closed.
    stdin: Option<ChildStdin>,
}

impl Processes {
    /// Makes room for a number of nodes, and starts none.
    pub(super) fn new(nodes: usize) -> Self {
        let (sender, events) = mpsc::channel(MAX_QUEUED_EVENTS);
        Self { processes: (0..nodes).map(|_| None).collect(), sender, events }
    }

    /// Starts a process, and returns its id.
    pub(super) fn start(&mut self, at: usize) -> io::Result<u32> {
        let mut command = Command::new(env::current_exe()?);
        rumormill_child_process::withhold_credentials(&mut command);
        // Log lines would break the table. An error that ends the node is sent as an event.
        command.args(["--log", "off", CHILD_COMMAND]).stdin(Stdio::piped()).stdout(Stdio::piped());
        // Ctrl-c reaches only this process, which then ends the others.
        #[cfg(unix)]
        std::os::unix::process::CommandExt::process_group(&mut command, 0);
        #[cfg(windows)]
        std::os::windows::process::CommandExt::creation_flags(
            &mut command,
            CREATE_NEW_PROCESS_GROUP,
        );
        let mut child = command.spawn()?;
        let stdin = child.stdin.take();
        let stdout = child.stdout.take();
        let pid = child.id();
        let sender = self.sender.clone();
        thread::spawn(move || stdout.map(|stdout| forward_events(at, stdout, &sender)));
        self.processes[at] = Some(Process { child, stdin });
        Ok(pid)
    }

    /// Sends a command to a process. If the process has ended, its last event tells that.
    pub(super) fn send(&mut self, at: usize, command: &ChildCommand) {
        let stdin = self.processes[at].as_mut().and_then(|process| process.stdin.as_mut());
        if let Some(stdin) = stdin {
            writeln!(stdin, "{}", to_line(command)).unwrap_or_default();
        }
    }

    /// Kills a process, as `kill -9` does, and returns when.
    pub(super) fn kill(&mut self, at: usize) -> u64 {
        let killed = now();
        self.processes[at] = None;
        killed
    }

    /// Tells all processes to end.
    pub(super) fn end(&mut self) {
        self.processes.iter_mut().flatten().for_each(|process| process.stdin = None);
    }

    /// Waits for the next event, and returns it with the number of its node. Cancel-safe.
    pub(super) async fn recv(&mut self) -> Option<(usize, ChildEvent)> {
        self.events.recv().await
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The process may have ended by itself.
        self.child.kill().unwrap_or_default();
        self.child.wait().map(drop).unwrap_or_default();
    }
}

fn forward_events(by: usize, stdout: ChildStdout, to: &mpsc::Sender<(usize, ChildEvent)>) {
    let lines = BufReader::new(stdout).lines().map_while(Result::ok);
    let events =
        lines.map(|line| serde_json::from_str(&line).unwrap_or_else(|_| invalid_line(&line)));
    let ended = ChildEvent { at: now(), kind: ChildEventKind::Ended };
    // The receiver is dropped when the demo ends.
    let _ = events.chain([ended]).map(|event| to.blocking_send((by, event))).find(Result::is_err);
}

fn invalid_line(line: &str) -> ChildEvent {
    let line: String = line.chars().take(MAX_SHOWN_CHARS).collect();
    ChildEvent::now(ChildEventKind::Failed(format!("it printed '{}'", line.escape_debug())))
}

/// The flag of `CreateProcess` for a process that gets no Ctrl-C.
#[cfg(windows)]
const CREATE_NEW_PROCESS_GROUP: u32 = 0x200;
/// Events that are queued. Nodes wait before they send more.
const MAX_QUEUED_EVENTS: usize = 1024;
/// Characters of an invalid line that are shown.
const MAX_SHOWN_CHARS: usize = 40;

//! Three processes, of which one has only `tcp` and another only `unix`: they talk through the third.
#![cfg(all(feature = "default", target_os = "linux"))]

use std::{
    io::{BufRead, BufReader},
    process::{Child, Command, Output, Stdio},
    sync::mpsc::{Receiver, sync_channel},
    thread,
    time::{Duration, SystemTime},
};

/// A running `rumormill node`. It is killed when this is dropped.
struct Node {
    child: Child,
    stdout: Receiver<String>,
}

impl Node {
    fn start(name: &str, folder: &str, args: &[&str]) -> Self {
        let mut command = program();
        command.args(["node", "--cluster", "relay", "--open", "--preset", "local", "--name", name]);
        command.args(["--admin", &admin(folder, name)]).args(args);
        let mut child = command
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .expect("the program starts");
        let lines = BufReader::new(child.stdout.take().expect("a pipe")).lines();
        let (sender, stdout) = sync_channel(1024);
        thread::spawn(move || lines.map_while(Result::ok).try_for_each(|line| sender.send(line)));
        Self { child, stdout }
    }

    /// Waits for a line of standard output that contains `text`.
    fn wait_for(&self, text: &str) -> String {
        let mut lines = std::iter::from_fn(|| self.stdout.recv_timeout(DEADLINE).ok());
        lines.find(|line| line.contains(text)).unwrap_or_else(|| panic!("no line with '{text}'"))
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // The program may have ended by itself.
        self.child.kill().unwrap_or_default();
        self.child.wait().map(drop).unwrap_or_default();
    }
}

fn program() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_rumormill"));
    command.stdin(Stdio::null()).env_remove("NOTIFY_SOCKET").env_remove("RUMORMILL_CONFIG");
    command
}

fn admin(folder: &str, name: &str) -> String {
    format!("{folder}/{name}-admin.sock")
}

/// Has the node `from` send a request to the node `to`, until there is a reply.
fn request(folder: &str, from: &str, to: &str) -> Output {
    let start = SystemTime::now();
    loop {
        let mut command = program();
        command.args(["request", to, "are you there?", "--admin", &admin(folder, from)]);
        let output = command.output().expect("the program runs");
        let is_late = start.elapsed().is_ok_and(|elapsed| DEADLINE < elapsed);
        if output.status.success() || is_late {
            return output;
        }
    }
}

#[test]
fn a_tcp_node_and_a_unix_node_talk_through_one_that_has_both() {
    let directory = tempfile::tempdir().expect("a folder");
    let folder = directory.path().to_str().expect("a path in ASCII");
    let directories = format!("reach.directories=[\"{folder}\"]");
    let unix = |name: &str| format!("unix://{folder}/{name}.sock");
    let listen = ["--listen", &unix("both"), "--listen", "tcp://127.0.0.1:0"];
    let both = Node::start("both", folder, &[&listen[..], &["--set", &directories]].concat());
    let addr = both.wait_for("listening on tcp://").replace("listening on ", "");
    let only = "reach.schemes=[\"tcp\"]";
    let args = ["--listen", "tcp://127.0.0.1:0", "--join", &addr, "--set", only];
    let by_tcp = Node::start("by-tcp", folder, &args);
    let only = "reach.schemes=[\"unix\"]";
    let args = ["--listen", &unix("by-unix"), "--join", &unix("both"), "--set", only];
    let by_unix = Node::start("by-unix", folder, &[&args[..], &["--set", &directories]].concat());
    by_tcp.wait_for("\"by-unix\"");
    by_unix.wait_for("\"by-tcp\"");
    for (from, to) in [("by-tcp", "by-unix"), ("by-unix", "by-tcp")] {
        let output = request(folder, from, to);
        assert_eq!(String::from_utf8_lossy(&output.stdout).trim(), "are you there?", "{output:?}");
    }
}

/// Longer than anything here takes on a busy machine.
const DEADLINE: Duration = Duration::from_secs(60);

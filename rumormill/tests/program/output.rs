//! The output of commands in a pipe, on terminals of two widths, and as JSON.

use std::{
    fs,
    io::Write,
    os::{
        fd::OwnedFd,
        unix::net::{UnixListener, UnixStream},
    },
    process::{Command, Stdio},
    thread,
    time::Duration,
};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::program::{
    broker::Folder,
    node::daemon::{Daemon, DaemonCommand},
    process::{DEADLINE, Process, run},
};

/// A broker with many messages, and a node that has another member.
struct Fixture {
    folder: Folder,
    _processes: [Daemon; 3],
    node: String,
}

impl Fixture {
    fn start() -> Self {
        let folder = Folder::new();
        let (broker, addr) = folder.broker(&["--listen", "tcp://127.0.0.1:0", "--topic", TOPIC]);
        let published = run(&["pub", TOPIC, "x", "--count", "12345", "--ack", "--broker", &addr]);
        assert_eq!(published.code, Some(0), "{published:?}");
        let node = |name: &str, more: &[&str]| {
            let socket = folder.path(name);
            let args = ["--cluster", "c", "--open", "--preset", "local", "--name", name];
            let node = DaemonCommand::new().args(&args).args(&["--admin", &socket]).args(more);
            let node = node.args(&["--listen", "tcp://127.0.0.1:0"]).start();
            let started = node.wait_for_stdout(|line| line.starts_with("node "));
            let id = started.split(' ').nth(1).expect("an id").to_owned();
            (node, id)
        };
        let (first, _) = node("first", &[]);
        let (second, id) = node("second", &["--join", &first.address()]);
        first.wait_for_stdout(|line| line.starts_with("joined "));
        Self { folder, _processes: [broker, first, second], node: id }
    }

    /// Returns commands that print a table or a page.
    fn commands(&self) -> Vec<Vec<String>> {
        let (broker, node) = (self.folder.path("admin.sock"), self.folder.path("first"));
        let commands = [
            vec!["topics", "--once", "--admin", &broker],
            vec!["members", "--admin", &node],
            vec!["status", "--admin", &node],
            vec!["transports"],
        ];
        commands.map(|command| command.into_iter().map(String::from).collect()).into()
    }
}

/// Runs the program on a terminal. Returns its lines.
fn run_on_terminal(columns: usize, args: &[String]) -> Vec<String> {
    let program = env!("CARGO_BIN_EXE_rumormill");
    let script = format!("stty cols {columns} rows 50; exec {program} {}", args.join(" "));
    let mut command = Command::new("script");
    command.args(["-qec", &script, "/dev/null"]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.spawn().expect("`script` of util-linux runs");
    // If it were closed, `script` would write its end to the terminal.
    let stdin = child.stdin.take();
    let output = child.wait_with_output().expect("an output");
    drop(stdin);
    assert!(output.status.success(), "{args:?}: {output:?}");
    String::from_utf8(output.stdout).expect("UTF-8").lines().map(str::to_owned).collect()
}

fn strs(args: &[String]) -> Vec<&str> {
    args.iter().map(String::as_str).collect()
}

#[test]
fn a_pipe_gets_whole_values_and_a_terminal_what_fits() {
    let fixture = Fixture::start();
    for command in fixture.commands() {
        let output = run(&strs(&command));
        assert_eq!((output.code, &*output.stderr), (Some(0), ""), "{command:?}");
        let text = output.stdout.join("\n");
        let has_separators = text.split(',').skip(1).any(|rest| rest.starts_with(char::is_numeric));
        assert!(!has_separators, "{text}");
        assert!(!text.contains(['…', '\u{1b}']) || command[0] == "transports", "{text}");
        let expected = match &*command[0] {
            "topics" => format!("{TOPIC}  fanout      0      12345          0"),
            "members" => fixture.node.clone(),
            "status" => " bytes of memory".into(),
            _ => "SCHEME".into(),
        };
        assert!(text.contains(&expected), "{expected}: {text}");
        for columns in [80, 200] {
            for line in run_on_terminal(columns, &command) {
                // Only a word that is too long by itself may be longer.
                let is_whole = line.chars().count() <= columns || !line.trim_start().contains(' ');
                assert!(is_whole && !line.contains('\u{1b}'), "{columns}: {line}");
            }
        }
    }
    let topics = run_on_terminal(200, &fixture.commands()[0]).join("\n");
    assert!(topics.contains(&format!("{TOPIC}  fanout      0     12,345 ")), "{topics}");
}

#[test]
fn json_objects_of_a_kind_have_the_same_fields() {
    let fixture = Fixture::start();
    for command in fixture.commands() {
        let command: Vec<_> = strs(&command).into_iter().filter(|arg| *arg != "--once").collect();
        let output = run(&[&command[..], &["--json"]].concat());
        assert_eq!((output.code, output.stdout.len()), (Some(0), 1), "{command:?}: {output:?}");
        let value: Value = serde_json::from_str(&output.stdout[0]).expect("JSON");
        let fields = |value: &Value| value.as_object().map(|it| it.keys().cloned().collect());
        let rows: Vec<Option<Vec<String>>> =
            value.as_array().into_iter().flatten().map(fields).collect();
        assert!(rows.iter().all(|row| row.is_some() && *row == rows[0]), "{rows:?}");
    }
}

#[test]
fn a_signal_ends_commands_at_once_although_nothing_replies() {
    let folder = Folder::new();
    let path = folder.path("silent.sock");
    let listener = UnixListener::bind(&path).expect("a socket");
    for command in ["events", "topics"] {
        let process = DaemonCommand::command(command).args(&["--admin", &path]).start();
        let conn = listener.accept().expect("a conn");
        process.signal(Signal::INT);
        // A timeout would be a failure.
        let output = process.finish();
        assert_eq!((output.code, &*output.stderr), (Some(0), ""), "{command}");
        drop(conn);
    }
}

#[test]
fn a_signal_ends_commands_whose_output_is_not_read() {
    let fixture = Fixture::start();
    let (_server, addrs) = Process::serve(&["tcp://127.0.0.1:0"]);
    let socket = fixture.folder.path("first");
    for args in [["events", "--admin", &socket], ["ping", &addrs[0], "--interval=1ms"]] {
        let (_reader, full) = UnixStream::pair().unwrap();
        full.set_nonblocking(true).unwrap();
        while (&full).write(&[0; 4096]).is_ok() {}
        full.set_nonblocking(false).unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_rumormill"));
        command.args(args).stdout(OwnedFd::from(full)).stderr(Stdio::null());
        let mut child = command.spawn().unwrap();
        // The kernel names the function in which the main thread sleeps, if it knows its symbols.
        let wchan = format!("/proc/{}/wchan", child.id());
        let is_blocked =
            || fs::read_to_string(&wchan).is_ok_and(|name| name.contains("sock_alloc"));
        poll(Duration::from_secs(3), is_blocked);
        kill_process(Pid::from_child(&child), Signal::TERM).unwrap();
        let has_ended = poll(DEADLINE, || child.try_wait().unwrap().is_some());
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(has_ended, "{args:?}");
    }
}

/// Returns whether a condition came true within `time`.
fn poll(time: Duration, mut condition: impl FnMut() -> bool) -> bool {
    let pause = Duration::from_millis(20);
    (0..time.as_millis() / pause.as_millis()).any(|_| {
        thread::sleep(pause);
        condition()
    })
}

const TOPIC: &str = "orders.created.europe";

//! Tests of the examples `calls`, `chat`, `counter`, `embedded`, `hello`, `presence`, `rpc` and `service`.
#![cfg(all(unix, feature = "quic", feature = "tcp", feature = "udp"))]

use std::{
    io::{BufRead, BufReader, Write},
    process::{Child, ChildStdin, ChildStdout, Command, Stdio},
};

/// A child process, killed on drop.
struct Example {
    child: Child,
    stdin: Option<ChildStdin>,
    stdout: BufReader<ChildStdout>,
}

impl Example {
    fn start(program: &str, arguments: &[&str]) -> Self {
        let mut command = Command::new(program);
        command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().expect("the example starts");
        let stdout = BufReader::new(child.stdout.take().expect("it is piped"));
        Self { stdin: child.stdin.take(), child, stdout }
    }

    /// Skips lines until one contains `part`.
    fn wait_for(&mut self, part: &str) -> String {
        loop {
            let mut line = String::new();
            let count = self.stdout.read_line(&mut line).expect("a line");
            assert_ne!(count, 0, "it ended without saying '{part}'");
            if line.contains(part) {
                return line.trim_end().into();
            }
        }
    }

    fn type_line(&mut self, line: &str) {
        writeln!(self.stdin.as_mut().expect("it still reads"), "{line}").expect("it reads");
    }

    /// Ends its input, and waits until it ends.
    fn finish(mut self) {
        drop(self.stdin.take());
        assert!(self.child.wait().expect("it ends").success());
    }
}

impl Drop for Example {
    fn drop(&mut self) {
        self.child.kill().ok();
        self.child.wait().ok();
    }
}

/// Returns the TCP address in a line.
fn addr(line: &str) -> String {
    let is_end = |letter: char| letter.is_whitespace() || letter == ')' || letter == ',';
    let begin = line.find("tcp://").unwrap_or_else(|| panic!("no address in {line:?}"));
    line[begin..].split(is_end).next().expect("it has a beginning").into()
}

#[test]
fn people_chat_over_different_transports() {
    let chat = env!("CARGO_BIN_EXE_chat");
    let mut alice = Example::start(chat, &["alice", "tcp://127.0.0.1:0"]);
    let first_addr = addr(&alice.wait_for("listening"));
    let mut bob = Example::start(chat, &["bob", "quic://127.0.0.1:0", "--join", &first_addr]);
    bob.wait_for("* alice is here");
    alice.wait_for("* bob is here");
    bob.type_line("hello \u{1b}[2J");
    assert_eq!(alice.wait_for("bob:"), "bob: hello \\u{1b}[2J");
    alice.type_line("hi");
    bob.wait_for("alice: hi");
    bob.finish();
    alice.wait_for("* bob has left");
    alice.finish();
}

#[test]
fn embedded_nodes_exchange_rumors() {
    let embedded = env!("CARGO_BIN_EXE_embedded");
    let mut one = Example::start(embedded, &[]);
    let first_addr = addr(&one.wait_for("listening"));
    let mut other = Example::start(embedded, &[&first_addr]);
    one.wait_for("hello, all");
    other.wait_for("hello, all");
    one.finish();
    other.finish();
}

#[test]
fn the_program_of_the_readme_calls_and_publishes() {
    let mut hello = Example::start(env!("CARGO_BIN_EXE_hello"), &[]);
    hello.wait_for("hello, Bob");
    hello.wait_for("Bob is here");
    hello.finish();
}

#[test]
fn three_nodes_serve_a_call_a_query_and_a_stream() {
    let mut calls = Example::start(env!("CARGO_BIN_EXE_calls"), &[]);
    for line in ["second has 'be' 1 times", "all have it 3 times", "all you need is love"] {
        calls.wait_for(line);
    }
    calls.finish();
}

#[test]
fn presence_is_seen_by_all() {
    let mut presence = Example::start(env!("CARGO_BIN_EXE_presence"), &[]);
    for change in ["alice is in a meeting", "bob is typing", "alice is back", "carol is away"] {
        presence.wait_for(change);
    }
    presence.wait_for("carol sees:");
    presence.finish();
}

#[test]
fn questions_are_answered_over_each_transport() {
    let mut rpc =
        Example::start(env!("CARGO_BIN_EXE_rpc"), &["tcp://127.0.0.1:0", "quic://127.0.0.1:0"]);
    for scheme in ["tcp", "quic"] {
        assert!(rpc.wait_for("40 2 -> 42").starts_with(scheme));
        rpc.wait_for("one and one -> numbers, please: 1 2 3");
    }
    rpc.finish();
}

#[test]
fn a_service_of_three_nodes_runs_to_its_end() {
    let mut service = Example::start(env!("CARGO_BIN_EXE_service"), &[]);
    for _ in 0..2 {
        service.wait_for("at b\"2 coins\"");
    }
    service.wait_for("cheese hears b\"apples at half price\"");
    service.wait_for("bread has left");
    service.finish();
}

#[test]
fn the_service_of_the_tutorial_counts_hits() {
    let mut counter = Example::start(env!("CARGO_BIN_EXE_counter"), &[]);
    counter.wait_for("2 hits");
    counter.finish();
}

#[test]
fn wrong_command_lines_say_what_is_right() {
    let check = |program: &str, arguments: &[&str], expected: &str| {
        let output = Command::new(program).args(arguments).output().expect("it runs");
        let stdout = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(!output.status.success() && stdout.contains(expected), "{stdout}");
    };
    check(env!("CARGO_BIN_EXE_chat"), &[], "usage: chat NAME ADDR");
    check(env!("CARGO_BIN_EXE_chat"), &["bob"], "usage: chat NAME ADDR");
    check(env!("CARGO_BIN_EXE_chat"), &["bob", "tpc://127.0.0.1:0"], "did you mean 'tcp'");
    check(env!("CARGO_BIN_EXE_chat"), &["bob", "--jion"], "usage: chat NAME ADDR");
}

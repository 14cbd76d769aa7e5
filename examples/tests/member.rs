//! Tests of the example `member`: nodes join, leave and fail.
#![cfg(all(unix, feature = "tcp", feature = "udp"))]

use std::{
    io::{BufRead, BufReader},
    process::{Child, ChildStdout, Command, Stdio},
};

use rustix::process::{Pid, Signal, kill_process};

/// A child process, killed on drop.
struct Member {
    child: Child,
    stdout: BufReader<ChildStdout>,
}

impl Member {
    /// Starts a member; also returns its addresses.
    fn start(args: &[&str]) -> (Self, Vec<String>) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_member"));
        let mut child =
            command.args(args).stdout(Stdio::piped()).spawn().expect("the example starts");
        let stdout = BufReader::new(child.stdout.take().expect("it is piped"));
        let mut member = Self { child, stdout };
        let listening = member.line();
        let addrs = listening.strip_prefix("listening ").expect("where it listens");
        let addrs = addrs.split(' ').map(Into::into).collect();
        (member, addrs)
    }

    /// Returns the next line without its time.
    fn line(&mut self) -> String {
        let mut line = String::new();
        self.stdout.read_line(&mut line).expect("a line");
        let (time, line) = line.trim_end().split_once(' ').unwrap_or_else(|| panic!("{line:?}"));
        let form: String =
            time.chars().map(|it| if it.is_ascii_digit() { '0' } else { it }).collect();
        assert_eq!(form, "00:00:00.000Z", "{time}");
        line.into()
    }

    /// Skips lines until one begins with `prefix`.
    fn wait_for(&mut self, prefix: &str) -> String {
        loop {
            let line = self.line();
            if line.starts_with(prefix) {
                return line;
            }
        }
    }

    fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).expect("it runs");
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.child.kill().ok();
        self.child.wait().ok();
    }
}

#[test]
fn members_see_who_comes_and_goes() {
    let (mut alice, alice_addrs) =
        Member::start(&["tcp://127.0.0.1:0", "udp://127.0.0.1:0", "--name", "alice"]);
    assert!(
        alice_addrs[0].starts_with("tcp://127.0.0.1:")
            && alice_addrs[1].starts_with("udp://127.0.0.1:")
    );
    let (mut bob, bob_addrs) =
        Member::start(&["udp://127.0.0.1:0", "--name", "bob", "--join", &alice_addrs[1]]);
    assert!(alice.wait_for("joined bob node1").ends_with(&bob_addrs[0]));
    assert!(bob.wait_for("joined alice node1").ends_with(&alice_addrs.join(" ")));

    bob.signal(Signal::TERM);
    let report = "leaving: LeaveReport { asked: 1, confirmed: 1, live: 1 }";
    assert_eq!(bob.wait_for("leaving"), report);
    assert!(bob.child.wait().expect("it ends").success());
    alice.wait_for("left bob node1");

    let (mut carol, _) =
        Member::start(&["tcp://127.0.0.1:0", "--name", "carol", "--join", &alice_addrs[0]]);
    carol.wait_for("joined alice node1");
    carol.signal(Signal::KILL);
    alice.wait_for("failed carol node1");
    alice.signal(Signal::INT);
    assert!(alice.child.wait().expect("it ends").success());
}

#[test]
fn invalid_arguments_are_reported() {
    let check = |args: &[&str], expected: &str| {
        let output = Command::new(env!("CARGO_BIN_EXE_member")).args(args).output();
        let output = output.expect("the example starts");
        let err = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(1), "{args:?}");
        assert!(err.starts_with(expected), "{err}");
    };
    let addr = "tcp://127.0.0.1:0";
    check(&[], "give an address to listen at; usage: member ADDR...");
    check(&[addr, "--name"], "--name lacks a value");
    check(&[addr, "--preset", "fast"], "no preset 'fast': lan, local or wan");
    check(&[addr, "--jion", "tcp://127.0.0.1:1"], "there is no option --jion");
    check(&["tpc://127.0.0.1:0"], "no transport 'tpc'; linked: ");
    check(&[addr, "--join", "tcp://127.0.0.1:1"], "");
}

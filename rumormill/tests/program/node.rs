//! `rumormill node`, run as a service.

pub(crate) mod daemon;

mod admin_socket;
mod crash_restart;
mod credentials_reload;
mod emulation;
mod invalid_config;
mod narrow_path;
mod reload;
mod replacement;
mod sd_notify;
mod stalled_output;

use std::thread;

use rumormill::identity::SecretKey;
use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::program::process::{SIGNAL_INTERVAL, run};
use daemon::{Daemon, DaemonCommand};

/// Returns the command of a node of the cluster `c` on this machine.
fn command() -> DaemonCommand {
    let args = ["--cluster", "c", "--open", "--preset", "local"];
    DaemonCommand::new().args(&["--set", "admin.socket=off"]).args(&args)
}

/// Starts a node that listens at `addr`. Returns it with the address that it has bound.
fn listening(name: &str, addr: &str) -> (Daemon, String) {
    let node = command().args(&["--name", name, "--listen", addr]).start();
    let addr = node.address();
    (node, addr)
}

fn folder() -> TempDir {
    tempfile::tempdir().expect("a folder")
}

/// Returns an address of each transport. The Unix socket is in this folder.
fn addresses(folder: &TempDir) -> [String; 5] {
    let socket = format!("unix://{}/node.sock", folder.path().display());
    let ports = ["tcp", "udp", "tls", "quic"].map(|scheme| format!("{scheme}://127.0.0.1:0"));
    let [tcp, udp, tls, quic] = ports;
    [tcp, udp, tls, quic, socket]
}

#[test]
fn members_find_each_other_over_every_transport() {
    let folder = folder();
    for addr in addresses(&folder) {
        let (alice, addr) = listening("alice", &addr);
        let bob = command().args(&["--name", "bob", "--join", &addr, "--listen", &addr_for(&addr)]);
        let bob = bob.start();
        bob.wait_for_line("ready");
        alice
            .wait_for_stdout(|line| line.starts_with("joined node1") && line.ends_with(" \"bob\""));
        bob.wait_for_stdout(|line| {
            line.starts_with("joined node1") && line.ends_with(" \"alice\"")
        });
        bob.signal(Signal::TERM);
        alice.wait_for_stdout(|line| line.starts_with("left node1") && line.ends_with(" \"bob\""));
        let bob = bob.finish();
        assert_eq!(bob.code, Some(0), "{bob:?}");
        assert!(
            bob.stderr.contains("stopped; the leave was confirmed by 1 of 1 members"),
            "{bob:?}"
        );
        alice.signal(Signal::INT);
        assert_eq!(alice.finish().code, Some(0));
    }
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
}

/// Returns an address for a node that joins by `addr`.
fn addr_for(addr: &str) -> String {
    match addr.strip_suffix("node.sock") {
        Some(folder) => format!("{folder}other.sock"),
        None => "tcp://127.0.0.1:0".into(),
    }
}

#[test]
fn json_output_has_an_object_in_each_line() {
    let (_alice, addr) = listening("alice", "tcp://127.0.0.1:0");
    let bob = command().args(&["--name", "bob\u{1b}", "--json", "--join", &addr]).start();
    // The name is refused: exit 2, and nothing on standard output.
    let refused = bob.finish();
    assert_eq!((refused.code, refused.stdout.len()), (Some(2), 0), "{refused:?}");
    let bob = command().args(&["--name", "bob", "--json", "--join", &addr]).start();
    let line = bob.wait_for_stdout(|line| line.contains("\"joined\""));
    let joined: Value = serde_json::from_str(&line).unwrap();
    assert_eq!((&joined["name"], &joined["addresses"]), (&json!("alice"), &json!([addr])));
    bob.wait_for_stdout(|line| line.contains("\"ready\""));
    bob.signal(Signal::TERM);
    let bob = bob.finish();
    let parsed = bob.stdout.iter().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let events: Vec<_> = parsed.map(|it| it["event"].as_str().unwrap().to_owned()).collect();
    assert_eq!(events.first().map(String::as_str), Some("started"), "{bob:?}");
    assert!(events.iter().any(|event| event == "ready"), "{events:?}");
}

#[test]
fn requests_are_echoed_and_printed_in_one_line() {
    let (alice, addr) = listening("alice", "tcp://127.0.0.1:0");
    let ping = run(&["ping", &addr, "--cluster", "c", "-c", "2", "-i", "1ms"]);
    assert_eq!(ping.code, Some(0), "{ping:?}");
    let line = alice.wait_for_stdout(|line| line.starts_with("request from node1"));
    assert!(line.contains(": \"\\0") && line.chars().all(|c| !c.is_control()), "{line}");
}

#[test]
fn a_second_signal_ends_it_at_once() {
    let (alice, addr) = listening("alice", "tcp://127.0.0.1:0");
    let bob = command().args(&["--join", &addr, "--set", "leave.deadline=10m"]).start();
    bob.wait_for_stdout(|line| line.starts_with("joined "));
    // A stopped process cannot confirm that bob leaves.
    alice.signal(Signal::STOP);
    bob.signal(Signal::TERM);
    bob.wait_for_stderr(|line| line.starts_with("leaving the cluster within 600s; "));
    // Earlier, it would count as the same signal.
    thread::sleep(SIGNAL_INTERVAL);
    bob.signal(Signal::TERM);
    let bob = bob.finish();
    assert_eq!(bob.code, Some(1), "{bob:?}");
    assert!(bob.stderr.contains("error: ended by a second signal"), "{bob:?}");
    alice.signal(Signal::CONT);
}

#[test]
fn an_unconfirmed_leave_ends_at_its_deadline() {
    let (alice, addr) = listening("alice", "tcp://127.0.0.1:0");
    let bob = command().args(&["--join", &addr, "--set", "leave.deadline=50ms"]).start();
    bob.wait_for_stdout(|line| line.starts_with("joined "));
    alice.signal(Signal::STOP);
    bob.signal(Signal::TERM);
    let bob = bob.finish();
    assert_eq!(bob.code, Some(0), "{bob:?}");
    alice.signal(Signal::CONT);
}

#[test]
fn two_processes_with_one_key_are_detected() {
    let folder = folder();
    let key = folder.path().join("node.key");
    SecretKey::generate().save(&key).unwrap();
    let key = key.to_str().unwrap();
    let (carol, addr) = listening("carol", "tcp://127.0.0.1:0");
    let start = || {
        let args = ["--identity", key, "--listen", "tcp://127.0.0.1:0", "--join", &addr];
        command().args(&args).start()
    };
    let first = start();
    first.wait_for_line("ready");
    let second = start();
    carol.wait_for_stdout(|line| line.starts_with("conflict node1"));
    // They have been members for about as long, so either may be the one that ends.
    let (ended, running) =
        if second.ends_before(&first) { (second, first) } else { (first, second) };
    let ended = ended.finish();
    assert_eq!(ended.code, Some(2), "a service manager must not restart it: {ended:?}");
    let expected = "error: another process has started with the key of node1";
    assert!(ended.stderr.contains(expected) && ended.stderr.contains(") at tcp://127.0.0.1:"));
    running.signal(Signal::TERM);
    assert_eq!(running.finish().code, Some(0));
}

#[test]
fn a_closed_stdout_does_not_stop_the_node() {
    let (alice, addr) = listening("alice", "tcp://127.0.0.1:0");
    let bob = command().args(&["--name", "bob", "--join", &addr]).without_reader().start();
    alice.wait_for_stdout(|line| line.starts_with("joined "));
    bob.wait_for_stderr(|line| line.starts_with("standard output is closed"));
    bob.signal(Signal::TERM);
    alice.wait_for_stdout(|line| line.starts_with("left "));
    assert_eq!(bob.finish().code, Some(0));
}

//! Tests of the examples `connection`, `failover` and `ping-pong`.

use std::process::{Command, Output};

fn connection(args: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_connection")).args(args).output().expect("the example starts")
}

fn check(scheme: &str, addr: &str) {
    let output = connection(&[addr]);
    let (out, err) =
        (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success() && err.is_empty(), "{err}");
    let received = r#" received [b"hello", b"world"] from "#;
    let (local, remote) = out.trim_end().split_once(received).unwrap_or_else(|| panic!("{out}"));
    assert!(local.starts_with(scheme) && remote.starts_with(scheme), "{out}");
}

fn check_refused(args: &[&str], expected: &str) {
    let output = connection(args);
    let err = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{args:?}");
    assert!(output.stdout.is_empty() && err.starts_with(expected), "{err}");
}

#[cfg(feature = "mem")]
#[test]
fn a_connection_over_mem() {
    check("mem://", "mem://hello");
}

#[cfg(all(feature = "pipe", windows))]
#[test]
fn a_connection_over_pipe() {
    let addr = format!("pipe://rumormill-hello-{}", std::process::id());
    check("pipe://", &addr);
}

#[cfg(feature = "quic")]
#[test]
fn a_connection_over_quic() {
    check("quic://", "quic://127.0.0.1:0");
}

#[cfg(feature = "tcp")]
#[test]
fn a_connection_over_tcp() {
    check("tcp://", "tcp://127.0.0.1:0");
}

#[cfg(feature = "tls")]
#[test]
fn a_connection_over_tls() {
    check("tls://", "tls://127.0.0.1:0");
}

#[cfg(feature = "udp")]
#[test]
fn a_connection_over_udp() {
    check("udp://", "udp://127.0.0.1:0");
}

#[cfg(feature = "ws")]
#[test]
fn a_connection_over_ws() {
    check("ws://", "ws://127.0.0.1:0");
}

#[cfg(feature = "wt")]
#[test]
fn a_connection_over_wt() {
    check("wt://", "wt://127.0.0.1:0");
}

/// Checks that both sides had their replies, and that the counters of both add up.
fn check_ping_pong(first: &str, second: &str) {
    let output = ping_pong(&[first, second]);
    let (out, err) =
        (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success() && err.is_empty(), "{err}");
    let lines: Vec<_> = out.lines().collect();
    let [alice, bob, one, other, stats @ ..] = &lines[..] else { panic!("{out}") };
    assert!(alice.starts_with("alice is node1") && bob.starts_with("bob   is node1"), "{out}");
    let at = |line: &str| line.split_once(", at ").expect("an address").1.to_owned();
    assert!(one.contains(&format!("10 round trips over {}, the first ", at(bob))), "{out}");
    assert!(other.contains(&format!("10 round trips over {}, the first ", at(alice))), "{out}");
    assert_eq!(stats.len(), 2, "{out}");
    // The last reply before a peer is removed may have no ack.
    let expected = [(20, 0), (19, 1)].map(|(carried, uncertain)| {
        format!("20 sent = {carried} carried + {uncertain} uncertain + 0 dropped; 10 delivered")
    });
    let adds_up = |line: &&str| expected.iter().any(|expected| line.contains(expected));
    assert!(stats.iter().all(adds_up), "{out}");
}

fn ping_pong(args: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_ping-pong")).args(args).output().expect("the example starts")
}

#[cfg(all(feature = "mem", feature = "quic", feature = "tcp", feature = "tls"))]
#[test]
fn ping_pong_over_any_two() {
    check_ping_pong("tcp://127.0.0.1:0", "quic://127.0.0.1:0");
    check_ping_pong("tls://127.0.0.1:0", "tcp://127.0.0.1:0");
    check_ping_pong("mem://alice", "mem://bob");
}

#[test]
fn ping_pong_needs_two() {
    let output = ping_pong(&["tcp://127.0.0.1:0"]);
    let err = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1));
    assert!(err.starts_with("give two addresses, such as tcp://127.0.0.1:0 quic://"), "{err}");
}

#[test]
fn a_connection_over_something_unknown() {
    check_refused(&["carrier-pigeon://roof"], "no transport 'carrier-pigeon'; linked: ");
}

#[cfg(all(feature = "tcp", feature = "ws"))]
#[test]
fn requests_fail_over_to_the_second_route() {
    let output = Command::new(env!("CARGO_BIN_EXE_failover")).output().expect("the example starts");
    let (out, err) =
        (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success() && err.is_empty(), "{err}");
    let (before, after) = out.split_once("the proxy has stopped").expect("it stops the proxy");
    assert!(before.contains("a reply over tcp") && after.contains("a reply over ws"), "{out}");
}

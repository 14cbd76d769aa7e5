//! Transports that encrypt, and prove the identity of both sides.

use serde_json::Value;

use crate::program::{
    keys::Key,
    process::{Process, run},
};

/// Returns an address of each secure transport of this build.
fn addrs() -> Vec<&'static str> {
    let all = [
        (cfg!(feature = "dtls"), "dtls://127.0.0.1:0"),
        (cfg!(feature = "quic"), "quic://127.0.0.1:0"),
        (cfg!(feature = "tls"), "tls://127.0.0.1:0"),
        (cfg!(feature = "wss"), "wss://127.0.0.1:0"),
    ];
    all.iter().filter(|(on, _)| *on).map(|(_, addr)| *addr).collect()
}

/// Starts `rumormill serve` with a key, at each address of [`addrs`].
fn serve(key: &Key) -> (Process, Vec<String>) {
    Process::serve(&[&addrs()[..], &["--identity", &key.file]].concat())
}

#[test]
fn the_tested_transports_are_all_that_are_secure() {
    let registry = rumormill::registry().unwrap();
    let secure = registry.factories().filter(|factory| factory.caps.secure);
    let secure: Vec<_> =
        secure.map(|factory| format!("{}://127.0.0.1:0", factory.scheme)).collect();
    assert_eq!(secure, addrs());
}

#[test]
fn the_expected_node_replies_without_a_note() {
    let (alice, bob) = (Key::generate(), Key::generate());
    let (_server, addrs) = serve(&alice);
    for addr in addrs {
        let expect = ["--identity", &bob.file, "--expect", &alice.node];
        let ping = run(&[&["ping", &addr, "-c", "3", "-i", "1ms"], &expect[..]].concat());
        assert_eq!((ping.code, &*ping.stderr, ping.stdout.len()), (Some(0), "", 6), "{ping:?}");
        assert_eq!(ping.stdout[4], "3 sent, 3 received, 0.0% lost");

        let bench = ["bench", &addr, "--seconds", "0.2", "--json"];
        let bench = run(&[&bench[..], &expect].concat());
        assert_eq!((bench.code, &*bench.stderr, bench.stdout.len()), (Some(0), "", 1));
        let value: Value = serde_json::from_str(&bench.stdout[0]).unwrap();
        assert_eq!(value["addr"], addr);
    }
}

#[test]
fn an_unexpected_node_is_refused_and_named() {
    let (alice, bob) = (Key::generate(), Key::generate());
    let (_server, addrs) = serve(&alice);
    for addr in addrs {
        for command in ["ping", "bench"] {
            let refused = run(&[command, &addr, "--identity", &bob.file, "--expect", &bob.node]);
            assert_eq!((refused.code, refused.stdout.len()), (Some(1), 0), "{refused:?}");
            let expected = format!(
                "error: the peer at {addr} is not the one expected: it proved to be {}\n",
                alice.node
            );
            assert_eq!(refused.stderr, expected);
        }
    }
}

#[test]
fn without_expect_the_node_id_of_the_peer_is_printed() {
    let alice = Key::generate();
    let (_server, addrs) = serve(&alice);
    for addr in addrs {
        for args in [["ping", &addr, "-c", "1"], ["bench", &addr, "--seconds", "0.1"]] {
            let output = run(&args);
            assert_eq!(output.code, Some(0), "{output:?}");
            let lines: Vec<_> = output.stderr.lines().collect();
            let [fresh, proved] = lines[..] else { panic!("{lines:?}") };
            check_fresh(fresh);
            assert_eq!(proved, format!("{addr} proved to be {}", alice.node));
        }
    }
}

/// Checks the line about a key that was generated for one run, and returns its node id.
fn check_fresh(line: &str) -> String {
    let (node, remark) = line.strip_prefix("node ").and_then(|l| l.split_once(' ')).expect(line);
    assert!(node.parse::<rumormill::transport::NodeId>().is_ok(), "{line}");
    assert_eq!(remark, "(a fresh key, for this run only; `rumormill keygen` makes one to keep)");
    node.to_owned()
}

#[test]
fn each_run_without_a_key_has_a_new_node_id() {
    for addr in addrs() {
        let (server, bound) = Process::serve(&[addr]);
        let ping = || run(&["ping", &bound[0], "-c", "1"]).stderr;
        let (first, second) = (ping(), ping());
        let node = |stderr: &str| check_fresh(stderr.lines().next().expect("two lines"));
        assert_ne!(node(&first), node(&second));
        #[cfg(unix)]
        {
            server.signal(rustix::process::Signal::TERM);
            let stderr = server.finish().stderr;
            let node_id = check_fresh(stderr.lines().next().expect("its node"));
            assert!(first.ends_with(&format!("{addr} proved to be {node_id}\n", addr = bound[0])));
        }
        #[cfg(not(unix))]
        drop(server);
    }
}

#[cfg(unix)]
#[test]
fn serve_prints_its_node_id_once_and_stops_without_delay() {
    let alice = Key::generate();
    let (server, addrs) = serve(&alice);
    for addr in &addrs {
        assert_eq!(run(&["ping", addr, "-c", "1"]).code, Some(0));
    }
    server.signal(rustix::process::Signal::TERM);
    let (node, count, output) = (alice.node, addrs.len(), server.finish());
    let expected = format!("node {node}\nstopped; conns: {count}, messages echoed: {count}\n");
    assert_eq!((output.code, output.stderr), (Some(0), expected));
}

#[test]
fn log_trace_shows_what_transports_log() {
    let (_server, addrs) = Process::serve(&["quic://127.0.0.1:0"]);
    let ping = |log| run(&["ping", &addrs[0], "-c", "1", "--log", log]).stderr;
    assert!(ping("trace").contains(" TRACE from quinn"));
    assert!(!ping("warn").contains(" from "));
}

#[test]
fn a_key_that_cannot_be_read_is_named_before_anything_is_opened() {
    let alice = Key::generate();
    let missing = alice.beside("missing.key");
    for addr in addrs() {
        for command in ["serve", "ping", "bench"] {
            let refused = run(&[command, addr, "--identity", &missing]);
            assert_eq!((refused.code, refused.stdout.len()), (Some(1), 0), "{refused:?}");
            let expected = format!("error: reading {missing} failed: ");
            assert!(refused.stderr.starts_with(&expected), "{refused:?}");
        }
    }
}

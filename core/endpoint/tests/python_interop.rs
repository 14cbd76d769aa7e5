//! Tests that a second implementation, in Python, opens frames and agrees on session keys.

mod live;

use std::{
    fmt::Write as _,
    io::{ErrorKind, Write as _},
    path::Path,
    process::{Command, Stdio},
};

use bytes::Bytes;
use rumormill_endpoint::{
    Class,
    ack::Ack,
    frame::{Kind, Lane, Payload},
    seal::{Cluster, NodeSession, Sealer},
};
use rumormill_identity::SecretKey;

fn key(seed: u8) -> SecretKey {
    SecretKey::from_bytes(&[seed; 32])
}

fn session_of(seed: u8, session: u64) -> NodeSession {
    NodeSession { node: key(seed).node(), session }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").expect("strings take everything");
        text
    })
}

fn line(cluster: &str, session: u64, to: NodeSession, frame: &[u8]) -> String {
    format!("{cluster} {session} {} {} {}\n", hex(&to.node.0), to.session, hex(frame))
}

fn script(name: &str) -> Command {
    let mut command = Command::new("python3");
    command.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests").join(name));
    command.env("PYTHONDONTWRITEBYTECODE", "1").stdin(Stdio::piped()).stdout(Stdio::piped());
    command
}

/// Returns the output of a script for these lines, or `None` if there is no Python.
fn output(name: &str, lines: &str) -> Option<Vec<String>> {
    let mut python = match script(name).spawn() {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            rumormill_testkit::skip("there is no python3");
            return None;
        }
        python => python.expect("python3 starts"),
    };
    let (mut input, lines) = (python.stdin.take().expect("it is piped"), lines.to_owned());
    // The child and this test must not wait for each other to read.
    let writing = std::thread::spawn(move || input.write_all(lines.as_bytes()));
    let output = python.wait_with_output().expect("it ends");
    writing.join().expect("no panic").expect("it reads everything");
    assert!(output.status.success(), "{:?}", output.status);
    Some(String::from_utf8(output.stdout).expect("text").lines().map(String::from).collect())
}

#[test]
fn another_implementation_opens_sealed_frames() {
    let (from, to, cluster) = (session_of(1, 11), session_of(2, 22), Cluster::named("test"));
    let sealer = Sealer::new(&cluster, from, to);
    let urgent = vec![
        Payload::message(Class::Gossip, "rumor"),
        Payload { class: Class::Control, kind: Kind::Request(7), bytes: Bytes::new() },
        Payload { class: Class::Control, kind: Kind::Reply(u64::MAX), bytes: "yes".into() },
    ];
    let (mut lines, mut expected) = (String::new(), Vec::new());
    let mut add = |lane: Lane, payloads: &[Payload]| {
        let frame = sealer.seal(lane, payloads.iter(), Some(&key(1)));
        lines += &line("test", 11, to, &frame);
        let payloads = payloads.iter().map(|Payload { class, kind, bytes }| {
            let kind = match kind {
                Kind::Message => "message".into(),
                Kind::Request(id) => format!("request{id}"),
                Kind::Reply(id) => format!("reply{id}"),
                Kind::Confirm => "confirm".into(),
                Kind::Echo => "echo".into(),
                Kind::Probe => "probe".into(),
            };
            format!(" {kind}:{}:{}", *class as u8, hex(bytes))
        });
        expected.push(format!("opened{}", payloads.collect::<String>()));
    };
    add(Lane::Urgent, &urgent);
    add(Lane::Heavy, &urgent);
    let ack = Ack { lane: Lane::Bulk, highest: 5, seen: 3 }.encode();
    let internal = [(Kind::Echo, ack), (Kind::Probe, Bytes::new())];
    add(
        Lane::Urgent,
        &internal.map(|(kind, bytes)| Payload { class: Class::Control, kind, bytes }),
    );
    // Lengths at which the tree of BLAKE3 has different shapes.
    for len in [0, 1, 800, 960, 970, 1024, 2048, 3000, 5000, 20_000] {
        add(Lane::Bulk, &[Payload::message(Class::Bulk, vec![len as u8; len])]);
    }
    if let Some(opened) = output("open.py", &lines) {
        assert_eq!(opened, expected);
    }
}

#[test]
fn another_implementation_refuses_changed_frames() {
    let (from, to) = (session_of(1, 11), session_of(2, 22));
    let sealer = Sealer::new(&Cluster::named("test"), from, to);
    let payload = Payload::message(Class::Gossip, "rumor");
    let frame = sealer.seal(Lane::Urgent, [payload].iter(), Some(&key(1)));
    let mut lines = String::new();
    for bit in (0..8 * frame.len()).step_by(5) {
        let mut altered = frame.to_vec();
        altered[bit / 8] ^= 1 << (bit % 8);
        lines += &line("test", 11, to, &altered);
    }
    lines += &line("other", 11, to, &frame);
    lines += &line("test", 12, to, &frame);
    lines += &line("test", 11, session_of(2, 23), &frame);
    lines += &line("test", 11, session_of(3, 22), &frame);
    for len in [0, 50, frame.len() - 1] {
        lines += &line("test", 11, to, &[&frame[..len], &[][..]].concat()).replace(" \n", " 00\n");
    }
    if let Some(opened) = output("open.py", &lines) {
        assert_eq!(opened.len(), lines.lines().count());
        assert!(opened.iter().all(|line| line.starts_with("refused")), "{opened:?}");
    }
}

#[test]
fn another_implementation_makes_the_documented_handshakes_and_frames() {
    let page = include_str!("../../../docs/reference/wire.md");
    if let Some(differences) = output("vectors.py", page) {
        let rows = differences.join("\n");
        assert!(rows.is_empty(), "by the peer in Python, wire.md should say:\n{rows}");
    }
}

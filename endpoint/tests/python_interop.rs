//! Tests that a second implementation, in Python, opens frames and agrees on session keys.

use std::{
    fmt::Write as _,
    io::{BufRead, BufReader, ErrorKind, Write as _},
    path::Path,
    process::{Command, Stdio},
    time::Duration,
};

use bytes::Bytes;
use rumormill_endpoint::{
    Class,
    ack::Ack,
    frame::{Kind, Lane, Payload},
    handshake::message::{HandshakeMessage, PeerClaims},
    seal::{Cluster, NodeSession, Sealer},
    session::{Moment, exchange::ListenerExchange},
};
use rumormill_identity::{PublicKey, SecretKey};
use tokio::time::Instant;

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

fn unhex(text: &str) -> Bytes {
    let byte = |index| u8::from_str_radix(&text[index..index + 2], 16).expect("hexadecimal");
    (0..text.len()).step_by(2).map(byte).collect()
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
fn another_implementation_opens_the_documented_frames_of_both_ciphers() {
    let page = include_str!("../../docs/reference/wire.md");
    if let Some(opened) = output("vectors.py", page) {
        let payload = format!("0100000005{}", hex(b"rumor"));
        assert_eq!(opened, [&*payload; 4]);
    }
}

#[tokio::test]
async fn another_implementation_agrees_on_a_session_key() {
    for cipher in ["1", "2"] {
        agree_on_a_key(cipher);
    }
}

/// The script is the dialer, and chooses the cipher. The listener is this test, over pipes.
fn agree_on_a_key(cipher: &str) {
    let seed = hex(&[1; 32]);
    let mut command = script("session.py");
    let mut python = match command.args(["test", &seed, "11", cipher]).spawn() {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            rumormill_testkit::skip("there is no python3");
            return;
        }
        python => python.expect("python3 starts"),
    };
    let mut input = python.stdin.take().expect("it is piped");
    let mut output = BufReader::new(python.stdout.take().expect("it is piped")).lines();
    let mut receive = || unhex(&output.next().expect("a line").expect("text"));
    let mut send = |bytes: &[u8]| writeln!(input, "{}", hex(bytes)).expect("it reads");

    let cluster = Cluster::named("test");
    let now = Moment { monotonic: Instant::now(), unix: Duration::ZERO };
    let Ok(Some(HandshakeMessage::Hello(hello))) = HandshakeMessage::parse(&receive()) else {
        panic!("it begins with a Hello")
    };
    let party = session_of(2, 22);
    let claim = PeerClaims { cluster: cluster.mark(), party, max_frame: 9, ticket: Bytes::new() };
    let (mut exchange, answer) = ListenerExchange::answer(&cluster, &hello, claim, None);
    send(&answer);
    let dialer = PublicKey::of(hello.claim.party.node).expect("a key");
    let confirmed = exchange.on_message(&receive(), (&key(2), &dialer), |_| None, now);
    let confirmed = confirmed.expect("it is genuine").expect("a Confirm");
    send(&confirmed.reply);
    for (len, counter) in [0, 1, 63, 64, 65, 1000].into_iter().zip(1..) {
        let payloads = [Payload::message(Class::Control, vec![7; len])];
        send(&confirmed.key.seal(Lane::Urgent, counter, payloads.iter()));
        assert_eq!(confirmed.key.open(&receive()), Ok(payloads.into()));
    }
    send(&[]);
    assert!(python.wait().expect("it ends").success());
}

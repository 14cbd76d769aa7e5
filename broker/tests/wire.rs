//! Checks the wire format against docs/reference/wire.md, and that malformed bytes do no harm.

use std::{fs, path::Path};

use bytes::Bytes;
use rand::{Rng, RngExt, SeedableRng, rngs::StdRng};
use rumormill_broker::{
    Routing, Side, proof_digest,
    wire::{
        AckKind, Block, BrokerFrame, ClientFrame, Deliver, EndReason, GapReason, Hello, InProgress,
        MAGIC, Malformed, Matched, NONCE, Publish, Pull, PullStart, PullState, Recall, RefusedWhy,
        Resume, Subscribe, Subscribed, Welcome,
    },
};
use rumormill_identity::{Purpose, SIGNATURE_LEN, SecretKey};

/// A frame of either side.
#[derive(Debug, PartialEq)]
enum Frame<'a> {
    Client(ClientFrame<'a>),
    Broker(BrokerFrame<'a>),
    Matched(Matched<'a>),
    InProgress(InProgress<'a>),
    Pull(Pull<'a>),
    PullStart(PullStart<'a>),
    Recall(Recall<'a>),
}

impl<'a> Frame<'a> {
    fn encode(&self) -> Bytes {
        match self {
            Self::Client(frame) => frame.encode(),
            Self::Broker(frame) => frame.encode(),
            Self::InProgress(frame) => frame.encode(),
            Self::Pull(frame) => frame.encode(),
            Self::PullStart(frame) => frame.encode(),
            Self::Recall(frame) => frame.encode(),
            Self::Matched(frame) => frame.encode(),
        }
    }

    /// Decodes bytes as the receiver of this kind of frame.
    fn decode_as(&self, bytes: &'a Bytes) -> Result<Self, Malformed> {
        match self {
            Self::Client(_) => ClientFrame::decode(bytes).map(Self::Client),
            Self::Broker(_) => BrokerFrame::decode(bytes).map(Self::Broker),
            Self::InProgress(_) => InProgress::decode(bytes).map(Self::InProgress),
            Self::Pull(_) => Pull::decode(bytes).map(Self::Pull),
            Self::PullStart(_) => PullStart::decode(bytes).map(Self::PullStart),
            Self::Recall(_) => Recall::decode(bytes).map(Self::Recall),
            Self::Matched(_) => {
                let matched = Matched::decode(bytes)?;
                BrokerFrame::decode(&matched.frame).map(drop)?;
                Ok(Self::Matched(matched))
            }
        }
    }
}

/// Returns the frames of the document, with their names there.
fn frames() -> Vec<(&'static str, Frame<'static>)> {
    let client_frames =
        client_frames().into_iter().map(|(name, frame)| (name, Frame::Client(frame)));
    client_frames
        .chain(broker_frames().into_iter().map(|(name, it)| (name, Frame::Broker(it))))
        .chain([("Matched", Frame::Matched(matched()))])
        .chain(pull_frames())
        .collect()
}

fn client_frames() -> Vec<(&'static str, ClientFrame<'static>)> {
    let (client, nonce, topic) = (client().node(), [3; NONCE], "t");
    let resume = Some(Resume { epoch: 5, after: 6 });
    let runs = vec![(7, 2), (10, 1)];
    let (window, block) = (1 << 20, block());
    vec![
        ("Hello", ClientFrame::Hello(Hello { nonce, node: None })),
        ("Hello of a node", ClientFrame::Hello(Hello { nonce, node: Some(client) })),
        ("Hello for headers", ClientFrame::Hello(Hello { nonce, node: None }.with_headers())),
        ("Prove", ClientFrame::Prove { signature: signature(Side::Client) }),
        ("Publish", ClientFrame::Publish(Publish { topic, receipt: None, block: block.clone() })),
        ("Publish for a receipt", ClientFrame::Publish(Publish { topic, receipt: Some(8), block })),
        ("Subscribe", ClientFrame::Subscribe(Subscribe { topic, window, resume: None })),
        ("Subscribe again", ClientFrame::Subscribe(Subscribe { topic, window, resume })),
        (
            "Subscribe in a group",
            ClientFrame::Subscribe(Subscribe { topic: "t.* g", window, resume: None }),
        ),
        ("Unsubscribe", ClientFrame::Unsubscribe { topic }),
        ("Seen", ClientFrame::Seen { topic, through: 9 }),
        ("Settle", ClientFrame::Settle { topic, verdict: AckKind::Done, runs: runs.clone() }),
        ("Settle back", ClientFrame::Settle { topic, verdict: AckKind::GiveBack, runs }),
        ("Ping", ClientFrame::Ping { token: 11 }),
    ]
}

fn broker_frames() -> Vec<(&'static str, BrokerFrame<'static>)> {
    let (broker, topic, block) = (broker().node(), "t", block());
    let welcome = Welcome {
        nonce: [4; NONCE],
        max_frame: 10 << 20,
        publish_window: 1 << 20,
        idle_ms: 30_000,
        broker: None,
    };
    let proven = Welcome { broker: Some((broker, signature(Side::Broker))), ..welcome.clone() };
    let subscribed =
        Subscribed { topic, epoch: 5, next: 6, routing: Routing::Fanout, max_message: 1024 };
    let queue = Subscribed { routing: Routing::Queue, ..subscribed.clone() };
    let refused = |why, topic, receipt, messages, text: &str| {
        let text = text.into();
        BrokerFrame::Refused { why, topic, receipt, messages, text }
    };
    vec![
        ("Welcome", BrokerFrame::Welcome(welcome)),
        ("Welcome of a node", BrokerFrame::Welcome(proven)),
        (
            "Deliver",
            BrokerFrame::Deliver(Deliver { topic, first: 7, redelivered: 0, block: block.clone() }),
        ),
        ("Deliver again", BrokerFrame::Deliver(Deliver { topic, first: 7, redelivered: 2, block })),
        ("Receipt", BrokerFrame::Receipt { receipt: 8, first: 7, count: 3, subscribers: 2 }),
        ("Refused", refused(RefusedWhy::UnknownTopic, "t", Some(8), 3, "no topic 't'")),
        ("Refused conn", refused(RefusedWhy::TooManyConns, "", None, 0, "")),
        ("Gap", BrokerFrame::Gap { topic, from: 7, to: 9, reason: GapReason::Away }),
        ("Subscribed", BrokerFrame::Subscribed(subscribed)),
        ("Subscribed to a queue", BrokerFrame::Subscribed(queue)),
        ("Ended", BrokerFrame::Ended { topic, reason: EndReason::Stopping }),
        ("Credit", BrokerFrame::Credit { topic, through: 1 << 21 }),
        ("Pong", BrokerFrame::Pong { token: 11 }),
    ]
}

fn pull_frames() -> [(&'static str, Frame<'static>); 6] {
    let pull =
        Pull { topic: "t", state: PullState::Waiting, taken: 7, limit: 9, wants_spare: false };
    let hello = Hello { nonce: [3; NONCE], node: None }.with_headers().with_pulls();
    [
        ("Hello for pulls", Frame::Client(ClientFrame::Hello(hello))),
        ("Pull", Frame::Pull(pull)),
        ("Pull for spare messages", Frame::Pull(Pull { wants_spare: true, ..pull })),
        ("PullStart", Frame::PullStart(PullStart { topic: "t", hold_ms: 30_000 })),
        ("Recall", Frame::Recall(Recall { topic: "t" })),
        ("InProgress", Frame::InProgress(InProgress { topic: "t", runs: vec![(7, 2)] })),
    ]
}

fn matched() -> Matched<'static> {
    let gap = BrokerFrame::Gap { topic: "t.a", from: 7, to: 9, reason: GapReason::Dropped };
    Matched { subscription: "t.* g", frame: gap.encode() }
}

fn client() -> SecretKey {
    SecretKey::from_bytes(&[1; 32])
}

fn broker() -> SecretKey {
    SecretKey::from_bytes(&[2; 32])
}

fn signature(side: Side) -> [u8; SIGNATURE_LEN] {
    let (client, broker) = (client(), broker());
    let nodes = (Some(client.node()), Some(broker.node()));
    let digest = proof_digest(side, nodes.0, &[3; NONCE], nodes.1, &[4; NONCE]);
    let key = if side == Side::Client { client } else { broker };
    key.sign(Purpose::Broker, &digest)
}

/// Returns a block of the messages `a`, an empty one, and `rumor`.
fn block() -> Block {
    let bytes = b"\0\0\0\x01a\0\0\0\0\0\0\0\x05rumor";
    Block::parse(Bytes::from_static(bytes)).expect("three messages")
}

fn document() -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/wire.md");
    fs::read_to_string(path).expect("the document is there")
}

/// Returns the test vectors of the document's section about brokers.
fn vectors() -> Vec<(String, String)> {
    let document = document();
    let section = document.split("\n## Broker\n").nth(1).expect("there is such a section");
    let section = section.split("\n## ").next().unwrap_or(section);
    let blocks = section.split("```text\n").skip(1).filter_map(|rest| rest.split("```").next());
    let lines = blocks.flat_map(str::lines).map(|line| line.split_once(": "));
    let parts = lines.map(|parts| parts.expect("a name and bytes"));
    parts.map(|(name, hex)| (name.to_owned(), hex.to_owned())).collect()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[test]
fn frames_are_those_of_the_document() {
    let ours = frames().into_iter().map(|(name, frame)| (name.to_owned(), hex(&frame.encode())));
    let ours: Vec<(String, String)> = ours.collect();
    let show = |vectors: &[(String, String)]| -> String {
        vectors.iter().map(|(name, hex)| format!("{name}: {hex}\n")).collect()
    };
    let theirs = vectors();
    assert!(ours == theirs, "ours:\n{}\ndocs/reference/wire.md:\n{}", show(&ours), show(&theirs));
    for (name, frame) in frames() {
        assert_eq!(frame.decode_as(&frame.encode()).as_ref(), Ok(&frame), "{name}");
    }
}

#[test]
fn the_document_knows_every_reason() {
    let document = document();
    let row = |kind: &str| {
        let section = document.split("\n## Broker\n").nth(1).expect("there is such a section");
        let row = section.lines().find(|row| row.starts_with(&format!("| {kind} | 1 ")));
        row.expect("there is such a row").to_owned()
    };
    let check = |kind: &str, codes: &[u8]| {
        let row = row(kind);
        for code in codes {
            assert!(row.contains(&format!(" {code} ")), "{kind} {code}: {row}");
        }
    };
    check("Refused", &RefusedWhy::ALL.iter().map(|why| why.code()).collect::<Vec<_>>());
    check("Gap", &GapReason::ALL.iter().map(|why| why.code()).collect::<Vec<_>>());
    check("Ended", &EndReason::ALL.iter().map(|why| why.code()).collect::<Vec<_>>());
}

#[test]
fn the_magic_is_that_of_the_document() {
    let hello = ClientFrame::Hello(Hello { nonce: [3; NONCE], node: None }).encode();
    assert_eq!(hello.get(1..5), Some(&MAGIC[..]));
    assert!(document().contains("| Hello | `01` | `rmb1`, "));
}

/// A frame that is cut short is malformed, except between the messages of a block or the runs of a
/// Settle.
#[test]
fn a_frame_that_is_cut_is_malformed() {
    for (name, frame) in frames() {
        let whole = frame.encode();
        for end in 0..whole.len() {
            let cut = whole.slice(..end);
            if let Ok(less) = frame.decode_as(&cut) {
                let may_be_shorter = ["Publish", "Deliver", "Settle"];
                assert!(may_be_shorter.iter().any(|kind| name.starts_with(kind)), "{name} {end}");
                assert_eq!(less.encode(), cut, "{name} {end}");
            }
        }
        let longer: Bytes = [&*whole, &[0]].concat().into();
        assert!(frame.decode_as(&longer).is_err(), "{name}");
    }
}

/// Random bytes are refused, or decode to a frame with the same bytes.
#[test]
fn random_bytes_do_no_harm() {
    let mut rng = StdRng::seed_from_u64(5);
    let frames = frames();
    for round in 0..200_000 {
        let bytes: Bytes = match round % 2 {
            0 => {
                let mut bytes = vec![0; rng.random_range(0..80)];
                rng.fill_bytes(&mut bytes);
                if let Some(kind) = bytes.first_mut() {
                    *kind &= 0x8f;
                }
                bytes.into()
            }
            _ => {
                let (_, frame) = &frames[rng.random_range(0..frames.len())];
                let mut bytes = frame.encode().to_vec();
                for _ in 0..rng.random_range(1..4) {
                    let at = rng.random_range(0..bytes.len());
                    bytes[at] = rng.random();
                }
                bytes.into()
            }
        };
        if let Ok(frame) = ClientFrame::decode(&bytes) {
            assert_eq!(frame.encode(), bytes);
        }
        if let Ok(frame) = BrokerFrame::decode(&bytes) {
            // A receipt number without its flag is not kept, and long texts are cut.
            let again = frame.encode();
            assert_eq!(BrokerFrame::decode(&again).as_ref(), Ok(&frame));
        }
    }
}

#[test]
fn a_settle_has_a_bounded_number_of_runs() {
    let runs = vec![(1, 1); ClientFrame::MAX_RUNS];
    let most = ClientFrame::Settle { topic: "t", verdict: AckKind::Done, runs };
    let whole = most.encode();
    assert_eq!(ClientFrame::decode(&whole).as_ref(), Ok(&most));
    let longer: Bytes = [&*whole, &[0; 12]].concat().into();
    assert_eq!(ClientFrame::decode(&longer), Err(Malformed::Long));
}

//! Frames, handshakes, tickets and streams: what is encoded is decoded again.

use std::collections::BTreeSet;

use bytes::Bytes;
use rand::{RngExt, rngs::StdRng};
use rumormill_broker::{
    Routing,
    wire::{
        AckKind, Block, BlockBuilder, BrokerFrame, ClientFrame, Deliver, EndReason, GapReason,
        Hello as ClientHello, Publish, RefusedWhy, Resume, Subscribe, Subscribed, Welcome,
    },
};
use rumormill_endpoint::{
    MAX_NAME, Revocations, Ticket,
    ack::Ack,
    frame::{Frame, Kind, Lane, Payload},
    handshake::message::{
        Challenge, HandshakeMessage, Hello, HelloReply, MAX_TICKET, PeerClaims, StatelessReset,
    },
    seal::{Cluster, NodeSession, Opener, Require, Sealer},
};
use rumormill_identity::{PublicKey, SecretKey};
use rumormill_transport_api::NodeId;

use crate::random::{array, bytes, for_each_seed, number, one_of, text};

#[test]
fn handshake_messages_are_decoded_as_encoded() {
    for_each_seed(|rng| {
        let claim = PeerClaims {
            cluster: array(rng),
            party: NodeSession { node: NodeId(array(rng)), session: number(rng) },
            max_frame: number(rng) as u32,
            ticket: bytes(rng, MAX_TICKET),
        };
        let (nonce, cookie, challenge) = (array(rng), array(rng), array(rng));
        let shown = rng.random_bool(0.5).then_some(cookie);
        let message = match rng.random_range(0..4) {
            0 => HandshakeMessage::Hello(Hello { claim, nonce, cookie: shown }),
            1 => HandshakeMessage::Challenge(Challenge { nonce, cookie }),
            2 => HandshakeMessage::Answer(HelloReply { claim, nonce, challenge }),
            _ => HandshakeMessage::Stale(StatelessReset { tag: array(rng), echo: nonce }),
        };
        let whole = message.encode(rng.random_range(0..1000));
        assert_eq!(HandshakeMessage::parse(&whole), Ok(Some(message)));
    });
}

#[test]
fn frames_are_opened_as_sealed() {
    let cluster = Cluster::named("test");
    let keys = [1, 2].map(|seed| SecretKey::from_bytes(&[seed; 32]));
    let [from, to] = [0, 1].map(|at| NodeSession { node: keys[at].node(), session: 7 });
    let peer = PublicKey::of(from.node).expect("a key");
    let (sealer, opener) = (Sealer::new(&cluster, from, to), Opener::new(&cluster, from, peer, to));
    for_each_seed(|rng| {
        let lane = one_of(rng, &Lane::ALL);
        let payloads: Vec<_> = (0..rng.random_range(1..9)).map(|_| payload(lane, rng)).collect();
        // To verify a signature takes long, and each bit of it is tested elsewhere.
        let key = rng.random_bool(0.05).then_some(&keys[0]);
        let frame = Frame::parse(sealer.seal(lane, payloads.iter(), key)).expect("a frame");
        assert_eq!(opener.open(&frame, Require::Nothing), Ok(payloads));
        assert!(opener.open(&frame, Require::Nothing).is_err(), "it was opened before");
    });
}

fn payload(lane: Lane, rng: &mut StdRng) -> Payload {
    let ack = Ack { lane, highest: number(rng), seen: number(rng) };
    assert_eq!(Ack::parse(&ack.encode()), Ok(ack));
    let kind = match rng.random_range(0..6) {
        0 => Kind::Message,
        1 => Kind::Request(number(rng)),
        2 => Kind::Reply(number(rng)),
        3 => Kind::Confirm,
        4 => Kind::Echo,
        _ => Kind::Probe,
    };
    let bytes = if kind == Kind::Echo { ack.encode() } else { bytes(rng, 70_000) };
    Payload { class: one_of(rng, lane.classes()), kind, bytes }
}

#[test]
fn tickets_and_revocations_are_decoded_as_signed() {
    let (cluster, key) = (Cluster::named("test"), SecretKey::from_bytes(&[9; 32]));
    for_each_seed(|rng| {
        let name = text(rng, 2 * MAX_NAME);
        let (node, not_after, serial) = (NodeId(array(rng)), number(rng), number(rng));
        let ticket = Ticket { node, name: name.as_str().into(), not_after, serial };
        let signed = ticket.sign(&cluster, &key);
        assert!(signed.len() <= MAX_TICKET);
        let (decoded, issuer) = Ticket::unverified(&signed).expect("a ticket");
        assert!(name.starts_with(&*decoded.name), "{name:?} became {:?}", decoded.name);
        assert!(decoded.name.len() == name.len() || MAX_NAME - 4 < decoded.name.len());
        assert_eq!((Ticket { name: ticket.name.clone(), ..decoded }, issuer), (ticket, key.node()));
        let serials: BTreeSet<_> = (0..rng.random_range(0..50)).map(|_| number(rng)).collect();
        let list = Revocations { issuer, version: number(rng), serials };
        assert_eq!(Revocations::unverified(&list.sign(&cluster, &key)), Ok(list));
    });
}

#[test]
fn frames_of_clients_are_decoded_as_encoded() {
    for_each_seed(|rng| {
        let topic = &*text(rng, 128);
        let frame = match rng.random_range(0..8) {
            0 => ClientFrame::Hello(ClientHello { nonce: array(rng), node: maybe(rng, node) }),
            1 => ClientFrame::Prove { signature: array(rng) },
            2 => ClientFrame::Publish(Publish {
                topic,
                receipt: maybe(rng, number),
                block: block(rng),
            }),
            3 => {
                let resume = maybe(rng, |rng| Resume { epoch: number(rng), after: number(rng) });
                ClientFrame::Subscribe(Subscribe { topic, window: number(rng) as u32, resume })
            }
            4 => ClientFrame::Unsubscribe { topic },
            5 => ClientFrame::Seen { topic, through: number(rng) },
            6 => {
                let run = |_| (number(&mut *rng), 1 + (number(&mut *rng) as u32 >> 1));
                let runs = (0..5).map(run).collect();
                let verdict = one_of(rng, &[AckKind::Done, AckKind::GiveBack]);
                ClientFrame::Settle { topic, verdict, runs }
            }
            _ => ClientFrame::Ping { token: number(rng) },
        };
        assert_eq!(ClientFrame::decode(&frame.encode()), Ok(frame));
    });
}

#[test]
fn frames_of_brokers_are_decoded_as_encoded() {
    for_each_seed(|rng| {
        let (topic, first, count) = (&*text(rng, 128), number(rng), number(rng) as u32);
        let frame = match rng.random_range(0..9) {
            0 => BrokerFrame::Welcome(Welcome {
                nonce: array(rng),
                max_frame: count,
                publish_window: number(rng) as u32,
                idle_ms: number(rng) as u32,
                broker: maybe(rng, |rng| (node(rng), array(rng))),
            }),
            1 => {
                let (redelivered, block) = (rng.random(), block(rng));
                BrokerFrame::Deliver(Deliver { topic, first, redelivered, block })
            }
            2 => BrokerFrame::Receipt {
                receipt: number(rng),
                first,
                count,
                subscribers: rng.random(),
            },
            3 => BrokerFrame::Refused {
                why: one_of(rng, RefusedWhy::ALL),
                topic,
                receipt: maybe(rng, number),
                messages: count,
                text: text(rng, 256).into(),
            },
            4 => {
                let reason = one_of(rng, GapReason::ALL);
                BrokerFrame::Gap { topic, from: first, to: number(rng), reason }
            }
            5 => BrokerFrame::Subscribed(Subscribed {
                topic,
                epoch: number(rng),
                next: first,
                routing: one_of(rng, &[Routing::Fanout, Routing::Queue]),
                max_message: count,
            }),
            6 => BrokerFrame::Ended { topic, reason: one_of(rng, EndReason::ALL) },
            7 => BrokerFrame::Credit { topic, through: first },
            _ => BrokerFrame::Pong { token: first },
        };
        assert_eq!(BrokerFrame::decode(&frame.encode()), Ok(frame));
    });
}

/// A block is the same whether it is built, parsed, or split and joined.
#[test]
fn blocks_are_split_between_messages() {
    for_each_seed(|rng| {
        let mut rest = block(rng);
        let messages: Vec<Bytes> = rest.iter().collect();
        assert_eq!(Block::parse(rest.bytes().clone()).as_ref(), Ok(&rest));
        let mut taken = Vec::new();
        while 0 < rest.count() {
            let front = rest.split_front(rng.random_range(1..5));
            assert_eq!(front.payload(), front.iter().map(|message| message.len()).sum::<usize>());
            taken.extend(front.iter());
        }
        assert_eq!(taken, messages);
    });
}

fn node(rng: &mut StdRng) -> NodeId {
    NodeId(array(rng))
}

fn maybe<T>(rng: &mut StdRng, value: impl FnOnce(&mut StdRng) -> T) -> Option<T> {
    rng.random_bool(0.5).then(|| value(rng))
}

fn block(rng: &mut StdRng) -> Block {
    let mut blocks = BlockBuilder::default();
    for _ in 0..rng.random_range(1..20) {
        blocks.push(&bytes(rng, 5000));
    }
    blocks.take()
}

//! Tests of what peers offer: the required features, fewer, or limits that others exceed.

use std::{num::NonZeroU64, time::Duration};

use bytes::Bytes;
use rumormill_endpoint::{
    Class, Config, Dropped, Endpoint, Features, RefusalReason, Rejected, Signing,
    ack::Ack,
    frame::{Frame, Kind, Lane, Payload},
    handshake::refusal_message::RefusalMessage,
    seal::Sealer,
    session::exchange::mark,
};
use rumormill_testkit::Warnings;
use rumormill_transport_mem::{Link, Network};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, copy},
    net::{TcpListener, TcpStream},
    time::{MissedTickBehavior, interval},
};

use crate::hostile::{
    DATAGRAM, STREAM, Victim, addr, config, key,
    raw_peer::{RawConn, RawPeer},
    registry, until,
};

const LEN: usize = 1_000_000;
const ADVICE: &str = "it runs rumormill 0.13 or older; upgrade it to 0.14 first";

/// Returns the features of version 0.13.
fn outdated() -> Features {
    Features::from_bytes(&0x3_feef_efff_u64.to_le_bytes())
}

/// Starts an endpoint behind a link of 400 kbit/s, which a message of [`LEN`] takes 20 s to cross.
async fn behind_slow_link() -> Victim {
    let network = Network::new(7);
    network.set_default_link(Link { bandwidth: NonZeroU64::new(50_000), ..Link::default() });
    Victim::with(&registry(&network), config(), &[STREAM]).await
}

async fn connect(victim: &Victim, session: u64) -> RawPeer {
    let conn = RawConn::dial(&victim.registry, STREAM, 3, session).await;
    conn.handshake(Lane::Bulk).await.expect("an honest handshake")
}

/// Returns the first payload of this kind that arrives within a minute. All payloads have to be of known kinds.
async fn next_payload(peer: &mut RawPeer, kind: Kind) -> Option<Bytes> {
    for _ in 0..30 {
        let Some(whole) = peer.conn.recv().await else { continue };
        let mut payloads =
            Frame::parse(whole).expect("a frame").payloads().map(|it| it.expect("known"));
        if let Some(message) = payloads.find(|payload| payload.kind == kind) {
            return Some(message.bytes);
        }
    }
    None
}

/// Starts the nodes 1 and 2, each with its features. The second one listens at `at`.
async fn pair(at: &str, signing: Signing, features: [Features; 2]) -> [Endpoint; 2] {
    let registry = registry(&Network::new(7));
    let pair = [1, 2].map(|seed| {
        let config = Config { signing, ..config() };
        Endpoint::start(registry.clone(), key(seed), config).expect("a good config").0
    });
    pair.iter()
        .zip(features)
        .for_each(|(endpoint, features)| endpoint.internals().mask_features(features));
    pair[1].listen(&addr(at)).await.expect("listening");
    pair
}

const HANDSHAKES: [(&str, Signing); 4] = [
    (STREAM, Signing::UnlessSecure),
    (STREAM, Signing::Always),
    (DATAGRAM, Signing::UnlessSecure),
    (DATAGRAM, Signing::Always),
];

#[tokio::test(start_paused = true)]
async fn a_node_with_only_the_required_features_dials_and_is_dialled() {
    let [old, new] = [Features::REQUIRED, Features::SUPPORTED];
    for (at, signing) in HANDSHAKES {
        for features in [[old, new], [new, old]] {
            let [dialer, listener] = pair(at, signing, features).await;
            assert_eq!(dialer.connect(&addr(at)).await.unwrap(), listener.node());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_outdated_dialer_is_refused_with_one_warning() {
    for (at, signing) in HANDSHAKES {
        let warnings = Warnings::capture();
        let [old, new] = pair(at, signing, [outdated(), Features::SUPPORTED]).await;
        for _ in 0..3 {
            let error = old.connect(&addr(at)).await.unwrap_err();
            assert!(error.to_string().contains(ADVICE), "{at} {signing:?}: {error}");
        }
        until(|| !new.recent_refusals().is_empty(), || new.snapshot()).await;
        assert_eq!(new.snapshot().rejected(Rejected::Denied), 3);
        assert!(new.peers().is_empty());
        let logged = warnings.find(&["refused a node", &old.node().to_string(), ADVICE]);
        assert_eq!(logged.len(), 1, "{at} {signing:?}: {:?}", warnings.all());
    }
}

#[tokio::test(start_paused = true)]
async fn an_outdated_listener_is_refused_with_one_warning() {
    for (at, signing) in HANDSHAKES {
        let warnings = Warnings::capture();
        let [new, old] = pair(at, signing, [Features::SUPPORTED, outdated()]).await;
        for _ in 0..3 {
            let error = new.connect(&addr(at)).await.unwrap_err();
            assert!(error.to_string().contains(ADVICE), "{at} {signing:?}: {error}");
        }
        assert_eq!(new.snapshot().links.retries, 0);
        assert!(new.peers().is_empty());
        let logged = warnings.find(&["refused a node", &old.node().to_string(), ADVICE]);
        assert_eq!(logged.len(), 1, "{at} {signing:?}: {:?}", warnings.all());
        // With sealed frames, the offer ends the handshake, and no refusal can follow it.
        if signing == Signing::UnlessSecure {
            until(|| !old.recent_refusals().is_empty(), || old.snapshot()).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_test_of_a_route_names_an_outdated_listener() {
    for at in [STREAM, DATAGRAM] {
        let [new, _old] = pair(at, Signing::UnlessSecure, [Features::SUPPORTED, outdated()]).await;
        let report = new.internals().test_route(&addr(at), None).await;
        assert_eq!((report.node, report.problem.as_deref()), (None, Some(ADVICE)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_dialer_without_an_offer_is_refused() {
    let mut victim = Victim::at(&[STREAM]).await;
    let mut sealing = RawConn::dial(&victim.registry, STREAM, 3, 1).await;
    sealing.offer = None;
    let (_, reply) = sealing.exchange_hellos().await.expect("an answer");
    let sealer = Sealer::new(&sealing.cluster, sealing.us, reply.claim.party);
    sealing.send(sealing.confirm(&sealer, Lane::Urgent, &reply.challenge)).await;

    let mut exchanging = RawConn::dial(&victim.registry, STREAM, 4, 1).await;
    let mut nonce = [1; 16];
    mark(&mut nonce);
    exchanging.send_hello(&exchanging.hello(nonce, None)).await;

    for mut conn in [sealing, exchanging] {
        let refused = RefusalMessage::parse(&conn.recv().await.expect("a reason"));
        let Some(RefusalMessage::Refused { why, .. }) = refused else { panic!("{refused:?}") };
        assert_eq!(why, RefusalReason::Outdated);
    }
    assert!(victim.endpoint.peers().is_empty());
    victim.serve_honest_peer(STREAM).await;
}

#[tokio::test(start_paused = true)]
async fn frames_of_256_bytes_carry_long_messages_and_shorter_ones_are_refused() {
    for (max_frame, is_accepted) in [(0, false), (255, false), (256, true)] {
        for at in [STREAM, DATAGRAM] {
            let victim = Victim::at(&[at]).await;
            let mut conn = RawConn::dial(&victim.registry, at, 3, 1).await;
            conn.max_frame = max_frame;
            let peer = conn.handshake(Lane::Bulk).await;
            assert_eq!(peer.is_some(), is_accepted, "{at} {max_frame}");
            if let Some(mut peer) = peer {
                victim.endpoint.send(key(3).node(), Class::Bulk, vec![7; 5000]).unwrap();
                let piece = peer.conn.recv().await.expect("a piece");
                assert!(piece.len() <= 256 && piece.windows(16).any(|part| part == [7; 16]));
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn gossip_that_waits_for_a_peer_is_dropped_if_it_was_rolled_back() {
    let (victim, node) = (behind_slow_link().await, key(3).node());
    victim.endpoint.set_peer_addrs(node, vec![addr("mem://gone:1")]).expect("room");
    // Any bit that the offer lacks stands for a feature of a later version.
    let later = Features::SUPPORTED.union(Features::IS_DEGRADED);
    victim.endpoint.internals().set_advertised_features(node, 1, later);
    victim.endpoint.send(node, Class::Control, "a new kind").expect("room");
    let mut peer = connect(&victim, 2).await;
    let connected = || victim.endpoint.internals().peer_features(node) == Some(Features::REQUIRED);
    until(connected, || victim.endpoint.snapshot()).await;
    victim.endpoint.send(node, Class::Control, "an old kind").expect("room");
    assert_eq!(next_payload(&mut peer, Kind::Message).await.expect("a message"), "an old kind");
    let dropped = victim.endpoint.snapshot().class(Class::Control).dropped.clone();
    assert!(dropped.contains(&(Dropped::Forgotten, 1)), "{dropped:?}");
}

/// Passes one conn on, towards `to` at 10 kB/s at most.
async fn trickle(listener: TcpListener, to: String) -> std::io::Result<()> {
    let (mut near, mut far) = (listener.accept().await?.0, TcpStream::connect(to).await?);
    far.set_nodelay(true)?;
    let ((mut from_near, mut to_near), (mut from_far, mut to_far)) = (near.split(), far.split());
    let (mut tick, mut buffer) = (interval(Duration::from_millis(20)), [0; 200]);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let slowly = async {
        while let len @ 1.. = from_near.read(&mut buffer).await? {
            to_far.write_all(&buffer[..len]).await?;
            tick.tick().await;
        }
        Ok(())
    };
    tokio::try_join!(slowly, copy(&mut from_far, &mut to_near)).map(drop)
}

/// Without an ack, the peer would close the conn after five seconds.
#[tokio::test]
async fn a_peer_gets_acks_while_its_long_frame_arrives() {
    let victim = Victim::at(&[]).await;
    let at = victim.endpoint.listen(&addr("tcp://127.0.0.1:0")).await.unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let slow = format!("tcp://{}", listener.local_addr().unwrap());
    tokio::spawn(trickle(listener, at.rest().to_owned()));
    let conn = RawConn::dial(&victim.registry, &slow, 3, 1).await;
    let mut peer = conn.handshake(Lane::Bulk).await.expect("an honest handshake");
    let message = [Payload::message(Class::Bulk, vec![7; 300_000])];
    peer.send(peer.sealer.seal(Lane::Bulk, message.iter(), Some(&peer.conn.key))).await;
    let ack = next_payload(&mut peer, Kind::Echo).await.expect("an ack");
    assert_eq!(Ack::parse(&ack).map(|ack| ack.highest), Ok(0), "the frame is not complete");
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_is_rolled_back_in_the_middle_of_a_message_gets_it_whole() {
    let victim = behind_slow_link().await;
    let (newer, _inboxes) = Endpoint::start(victim.registry.clone(), key(3), config()).unwrap();
    let (endpoint, node) = (&victim.endpoint, newer.node());
    newer.set_peer_addrs(endpoint.node(), vec![addr(STREAM)]).unwrap();
    newer.send(endpoint.node(), Class::Bulk, "first").unwrap();
    until(|| endpoint.internals().peer_features(node).is_some(), || endpoint.snapshot()).await;
    endpoint.send(node, Class::Bulk, vec![7; LEN]).unwrap();
    let sent = || endpoint.snapshot().transport("mem").unwrap().bytes_out;
    until(|| sent() > 100_000, || endpoint.snapshot()).await;
    let (older, mut inboxes) = Endpoint::start(victim.registry.clone(), key(3), config()).unwrap();
    older.internals().mask_features(Features::REQUIRED);
    drop(newer);
    older.set_peer_addrs(endpoint.node(), vec![addr(STREAM)]).unwrap();
    older.send(endpoint.node(), Class::Bulk, "second").unwrap();
    let message = tokio::time::timeout(Duration::from_secs(60), inboxes.bulk.recv()).await;
    assert_eq!(message.unwrap().map(|message| message.bytes.len()), Some(LEN));
    assert_eq!(endpoint.internals().peer_features(node), Some(Features::REQUIRED));
}

#[tokio::test(start_paused = true)]
async fn advertised_features_stand_in_until_a_handshake_with_their_session() {
    let victim = Victim::at(&[STREAM]).await;
    let (endpoint, node) = (&victim.endpoint, key(3).node());
    endpoint.set_peer_addrs(node, vec![addr("mem://nowhere")]).unwrap();
    endpoint.internals().set_advertised_features(node, 1, Features::NONE);
    assert_eq!(endpoint.internals().peer_features(node), Some(Features::NONE));
    endpoint.internals().set_advertised_features(node, 1, Features::SUPPORTED);
    assert_eq!(endpoint.internals().peer_features(node), Some(Features::SUPPORTED));
    let peer = connect(&victim, 1).await;
    until(|| endpoint.internals().live_session(node).is_some(), || endpoint.snapshot()).await;
    endpoint.internals().set_advertised_features(node, 2, Features::CRASHES);
    assert_eq!(
        endpoint.internals().peer_features(node),
        Some(Features::REQUIRED),
        "the handshake owns the fact"
    );
    drop(peer);
    until(|| endpoint.internals().live_session(node).is_none(), || endpoint.snapshot()).await;
    assert_eq!(
        endpoint.internals().peer_features(node),
        Some(Features::CRASHES),
        "it has restarted"
    );
}

#[tokio::test(start_paused = true)]
async fn a_received_message_beyond_max_message_is_dropped_and_the_others_are_not() {
    let config = Config { max_message: 100, ..config() };
    let mut victim = Victim::with(&registry(&Network::new(7)), config, &[STREAM]).await;
    let (mut peer, longest) = (connect(&victim, 1).await, "x".repeat(100));
    let texts = ["before".into(), longest.clone() + "x", longest.clone()];
    let payloads = texts.map(|text: String| Payload::message(Class::Gossip, text));
    let frame = peer.sealer.seal(Lane::Urgent, payloads.iter(), Some(&peer.conn.key));
    peer.send(frame).await;
    victim.expect_message("before").await;
    victim.expect_message(&longest).await;
    assert_eq!(victim.endpoint.snapshot().class(Class::Gossip).overflowed, 1);
    victim.endpoint.close(Duration::ZERO).await;
}

//! Tests of peers without features, as those of the first releases are.

use std::{num::NonZeroU64, time::Duration};

use bytes::Bytes;
use rumormill_endpoint::{
    Class, Config, Dropped, Endpoint, Features, SendError,
    ack::Ack,
    frame::{Frame, Kind, Lane, Payload},
};
use rumormill_transport_mem::{Link, Network};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, copy},
    net::{TcpListener, TcpStream},
    time::{MissedTickBehavior, interval},
};

use crate::hostile::{
    STREAM, Victim, addr, config, key,
    raw_peer::{RawConn, RawPeer},
    registry, until,
};

const LEN: usize = 1_000_000;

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

#[tokio::test(start_paused = true)]
async fn an_older_peer_gets_a_long_message_whole_over_a_slow_link() {
    let victim = behind_slow_link().await;
    let (mut peer, node) = (connect(&victim, 1).await, key(3).node());
    victim.endpoint.send(node, Class::Bulk, vec![7; LEN]).expect("room");
    assert_eq!(next_payload(&mut peer, Kind::Message).await.map(|bytes| bytes.len()), Some(LEN));
    assert_eq!(victim.endpoint.snapshot().links.ended, 0);
}

#[tokio::test(start_paused = true)]
async fn gossip_that_waits_for_a_peer_is_dropped_if_it_was_rolled_back() {
    let (victim, node) = (behind_slow_link().await, key(3).node());
    victim.endpoint.set_peer_addrs(node, vec![addr("mem://gone:1")]).expect("room");
    victim.endpoint.set_advertised_features(node, 1, Features::SUPPORTED);
    victim.endpoint.send(node, Class::Control, "a new kind").expect("room");
    let mut peer = connect(&victim, 2).await;
    let connected = || victim.endpoint.peer_features(node) == Some(Features::NONE);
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

/// Without an ack, an older peer would close the conn after five seconds.
#[tokio::test]
async fn an_older_peer_gets_acks_while_its_long_frame_arrives() {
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
async fn a_peer_that_is_rolled_back_in_the_middle_of_a_message_gets_no_piece() {
    let victim = behind_slow_link().await;
    let (newer, _inboxes) = Endpoint::start(victim.registry.clone(), key(3), config()).unwrap();
    let (endpoint, node) = (&victim.endpoint, newer.node());
    newer.set_peer_addrs(endpoint.node(), vec![addr(STREAM)]).unwrap();
    newer.send(endpoint.node(), Class::Bulk, "first").unwrap();
    until(|| endpoint.peer_features(node).is_some(), || endpoint.snapshot()).await;
    assert_eq!(endpoint.require_features(node, Features::PIECES), Ok(()));
    endpoint.send(node, Class::Bulk, vec![7; LEN]).unwrap();
    let sent = || endpoint.snapshot().transport("mem").unwrap().bytes_out;
    until(|| sent() > 100_000, || endpoint.snapshot()).await;
    let mut older = connect(&victim, 1).await;
    drop(newer);
    assert_eq!(next_payload(&mut older, Kind::Message).await.map(|bytes| bytes.len()), Some(LEN));
    let error = endpoint.require_features(node, Features::PIECES).unwrap_err();
    assert_eq!((error.node, error.missing), (node, Features::PIECES));
}

#[tokio::test(start_paused = true)]
async fn advertised_features_stand_in_until_a_handshake_with_their_session() {
    let config = Config { max_message: 20 << 20, ..config() };
    let victim = Victim::with(&registry(&Network::new(7)), config, &[STREAM]).await;
    let (endpoint, node) = (&victim.endpoint, key(3).node());
    endpoint.set_peer_addrs(node, vec![addr("mem://nowhere")]).unwrap();
    endpoint.set_advertised_features(node, 1, Features::NONE);
    let refused = endpoint.send(node, Class::Bulk, vec![0; 11 << 20]);
    assert!(matches!(refused, Err(SendError::TooLarge { .. })), "it fits no frame: {refused:?}");
    endpoint.set_advertised_features(node, 1, Features::SUPPORTED);
    assert_eq!(endpoint.peer_features(node), Some(Features::SUPPORTED));
    let peer = connect(&victim, 1).await;
    until(|| endpoint.live_session(node).is_some(), || endpoint.snapshot()).await;
    endpoint.set_advertised_features(node, 2, Features::PIECES);
    assert_eq!(endpoint.peer_features(node), Some(Features::NONE), "the handshake owns the fact");
    drop(peer);
    until(|| endpoint.live_session(node).is_none(), || endpoint.snapshot()).await;
    assert_eq!(endpoint.peer_features(node), Some(Features::PIECES), "it has restarted");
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

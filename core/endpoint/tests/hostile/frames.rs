//! Tests of invalid, replayed and misdirected frames.

use std::sync::Arc;

use rumormill_endpoint::{
    Class, Config, Endpoint, Rejected, Signing,
    ack::Ack,
    frame::{Frame, Kind, Lane, Payload},
    seal::{Cluster, Opener, Require, Sealer},
};
use rumormill_identity::PublicKey;
use rumormill_registry::Registry;
use rumormill_transport_mem::Network;

use crate::hostile::{
    DATAGRAM, STREAM, Victim, addr, config, key,
    raw_peer::{RawConn, RawPeer, flip_bit},
    registry, timeout, until,
};

#[tokio::test(start_paused = true)]
async fn frames_with_a_changed_bit_are_refused_on_an_open_conn() {
    let mut victim = Victim::at(&[DATAGRAM]).await;
    let mut peer = RawPeer::connect(&victim.registry, DATAGRAM, 3, 1).await;
    let frame = peer.seal("rumor");
    let bits = 8 * frame.len();
    for bit in 0..bits {
        peer.send(flip_bit(&frame, bit)).await;
        until(|| (bit as u64) < victim.refused(), || victim.endpoint.snapshot()).await;
    }
    for why in [Rejected::Forged, Rejected::Malformed, Rejected::Elsewhere, Rejected::Unsigned] {
        assert!(0 < victim.rejected(why), "{why:?}");
    }
    peer.send(frame.clone()).await;
    // Many forged frames may have emptied the token bucket, which refills.
    tokio::time::advance(std::time::Duration::from_secs(1)).await;
    peer.send(frame).await;
    victim.expect_message("rumor").await;
    victim.serve_honest_peer(DATAGRAM).await;
}

#[tokio::test(start_paused = true)]
async fn truncated_frames_are_refused() {
    let mut victim = Victim::at(&[DATAGRAM]).await;
    let mut peer = RawPeer::connect(&victim.registry, DATAGRAM, 3, 1).await;
    let frame = peer.seal("rumor");
    for len in 0..frame.len() {
        peer.send(frame.slice(..len)).await;
        until(|| (len as u64) < victim.refused(), || victim.endpoint.snapshot()).await;
    }
    tokio::time::advance(std::time::Duration::from_secs(1)).await;
    peer.send(frame).await;
    victim.expect_message("rumor").await;
    victim.serve_honest_peer(DATAGRAM).await;
}

#[tokio::test(start_paused = true)]
async fn a_stream_with_too_many_invalid_frames_is_closed() {
    let mut victim = Victim::at(&[STREAM]).await;
    let mut peer = RawPeer::connect(&victim.registry, STREAM, 3, 1).await;
    let frame = flip_bit(&peer.seal("rumor"), 8 * 60);
    while peer.send(frame.clone()).await && victim.rejected(Rejected::Forged) < 100 {
        tokio::task::yield_now().await;
    }
    assert!(peer.conn.recv().await.is_none(), "it has ended");
    assert!((1..=20).contains(&victim.rejected(Rejected::Forged)));
    victim.serve_honest_peer(STREAM).await;
}

#[tokio::test(start_paused = true)]
async fn a_frame_is_opened_once_over_all_conns() {
    let mut victim = Victim::at(&[STREAM]).await;
    let mut peer = RawPeer::connect(&victim.registry, STREAM, 3, 1).await;
    let frame = peer.seal("rumor");
    peer.send(frame.clone()).await;
    victim.expect_message("rumor").await;
    peer.send(frame.clone()).await;
    victim.expect_rejected(Rejected::Replayed, 1).await;
    let mut second = RawPeer::connect(&victim.registry, STREAM, 3, 1).await;
    second.send(frame.clone()).await;
    victim.expect_rejected(Rejected::Replayed, 2).await;
    let bulk = RawConn::dial(&victim.registry, STREAM, 3, 1).await.handshake(Lane::Bulk).await;
    let mut bulk = bulk.expect("a conn of the other lane");
    bulk.send(frame.clone()).await;
    victim.expect_rejected(Rejected::Replayed, 3).await;
    victim.endpoint.remove_peer(key(3).node());
    let mut returned = RawPeer::connect(&victim.registry, STREAM, 3, 1).await;
    returned.send(frame).await;
    victim.expect_rejected(Rejected::Replayed, 4).await;
    victim.serve_honest_peer(STREAM).await;
}

#[tokio::test(start_paused = true)]
async fn old_frames_are_refused_after_a_restart_of_their_sender() {
    let mut victim = Victim::at(&[STREAM]).await;
    let mut peer = RawPeer::connect(&victim.registry, STREAM, 3, 1).await;
    let (received, withheld) = (peer.seal("rumor"), peer.seal("kept back"));
    peer.send(received.clone()).await;
    victim.expect_message("rumor").await;
    let mut restarted = RawPeer::connect(&victim.registry, STREAM, 3, 2).await;
    restarted.send(received).await;
    restarted.send(withheld).await;
    victim.expect_rejected(Rejected::Forged, 2).await;
    assert!(peer.conn.recv().await.is_none(), "the conn of the session before has ended");
    victim.serve_honest_peer(STREAM).await;
}

#[tokio::test(start_paused = true)]
async fn frames_for_other_nodes_sessions_and_clusters_are_refused() {
    let registry = registry(&Network::new(7));
    let first = Victim::with(&registry, config(), &["mem://first"]).await;
    let peer = RawPeer::connect(&registry, "mem://first", 3, 1).await;
    let to_first = peer.seal("rumor");
    // After a restart a node has another session, and another node has another id.
    let mut second = Victim::with(&registry, config(), &[STREAM]).await;
    let mut peer = RawPeer::connect(&registry, STREAM, 3, 1).await;
    peer.send(to_first).await;
    second.expect_rejected(Rejected::Elsewhere, 1).await;
    let seal = |cluster: &Cluster, from, to| {
        let payload = Payload::message(Class::Gossip, "rumor");
        Sealer::new(cluster, from, to).seal(Lane::Urgent, [payload].iter(), Some(&key(3)))
    };
    let (us, them, ours) = (peer.conn.us, peer.them, Cluster::named("test"));
    for (frame, why, count) in [
        (seal(&Cluster::named("other"), us, them), Rejected::Elsewhere, 2),
        (seal(&ours, RawPeer::other_node(us), them), Rejected::Elsewhere, 3),
        (seal(&ours, them, us), Rejected::Elsewhere, 4),
    ] {
        peer.send(frame).await;
        second.expect_rejected(why, count).await;
    }
    drop(first);
    second.serve_honest_peer(STREAM).await;
}

#[tokio::test(start_paused = true)]
async fn frames_before_a_handshake_are_refused() {
    for at in [STREAM, DATAGRAM] {
        let mut victim = Victim::at(&[at]).await;
        let mut conn = RawConn::dial(&victim.registry, at, 3, 1).await;
        let them = rumormill_endpoint::seal::NodeSession { node: key(2).node(), session: 5 };
        conn.send(conn.seal_by_hand(them, 1, "rumor")).await;
        victim.expect_rejected(Rejected::Elsewhere, 1).await;
        assert!(victim.endpoint.peers().is_empty());
        victim.serve_honest_peer(at).await;
    }
}

#[tokio::test(start_paused = true)]
async fn frames_may_overtake_each_other_within_the_window() {
    let mut victim = Victim::at(&[STREAM]).await;
    let mut peer = RawPeer::connect(&victim.registry, STREAM, 3, 1).await;
    let texts = ["a", "b", "c"];
    let frames = texts.map(|text| peer.seal(text));
    for (text, frame) in texts.iter().zip(&frames).rev().take(2) {
        peer.send(frame.clone()).await;
        victim.expect_message(text).await;
    }
    (0..1100).for_each(|_| drop(peer.seal("lost")));
    let last = peer.seal("last");
    peer.send(last).await;
    victim.expect_message("last").await;
    peer.send(frames[0].clone()).await;
    victim.expect_rejected(Rejected::Old, 1).await;
    victim.serve_honest_peer(STREAM).await;
}

#[tokio::test(start_paused = true)]
async fn extreme_counters_harm_only_their_sender() {
    let mut victim = Victim::at(&[STREAM]).await;
    let mut peer = RawPeer::connect(&victim.registry, STREAM, 3, 1).await;
    let seal = |peer: &RawPeer, counter| peer.conn.seal_by_hand(peer.them, counter, "x");
    peer.send(seal(&peer, 0)).await;
    victim.expect_rejected(Rejected::Old, 1).await;
    peer.send(seal(&peer, u64::MAX)).await;
    victim.expect_message("x").await;
    peer.send(seal(&peer, u64::MAX)).await;
    victim.expect_rejected(Rejected::Replayed, 1).await;
    peer.send(seal(&peer, 7)).await;
    victim.expect_rejected(Rejected::Old, 2).await;
    let mut restarted = RawPeer::connect(&victim.registry, STREAM, 3, 2).await;
    let frame = restarted.seal("begun again");
    restarted.send(frame).await;
    victim.expect_message("begun again").await;
    victim.serve_honest_peer(STREAM).await;
}

#[tokio::test(start_paused = true)]
async fn a_removed_peer_is_disconnected_and_its_frames_are_dropped() {
    let mut victim = Victim::at(&[STREAM]).await;
    let mut peer = RawPeer::connect(&victim.registry, STREAM, 3, 1).await;
    let (before, after) = (peer.seal("before"), peer.seal("after"));
    peer.send(before).await;
    victim.expect_message("before").await;
    victim.endpoint.remove_peer(key(3).node());
    peer.send(after).await;
    assert!(peer.conn.recv().await.is_none(), "it was cut at once");
    assert!(timeout(victim.inboxes.gossip.recv()).await.is_none(), "nothing is delivered");
    victim.serve_honest_peer(STREAM).await;
}

#[tokio::test(start_paused = true)]
async fn a_frame_with_more_acks_than_lanes_is_refused() {
    let mut victim = Victim::at(&[STREAM]).await;
    let mut peer = RawPeer::connect(&victim.registry, STREAM, 3, 1).await;
    let ack = Ack { lane: Lane::Urgent, highest: u64::MAX, seen: 0 };
    let (class, kind, bytes) = (Class::Control, Kind::Echo, ack.encode());
    let many = vec![Payload { class, kind, bytes }; 4];
    let frame = peer.sealer.seal(Lane::Urgent, many.iter(), Some(&peer.conn.key));
    peer.send(frame).await;
    victim.expect_rejected(Rejected::Malformed, 1).await;
    victim.serve_honest_peer(STREAM).await;
}

/// The first conn is of TLS, which proves the peer, so its frames are plain. The second one is not.
#[tokio::test]
async fn a_plain_frame_is_not_sent_again_over_an_unproven_conn() {
    let of = |seed: u8| {
        let tls = rumormill_transport_tcp::tls::FACTORY;
        let registry = Registry::of([rumormill_transport_tcp::FACTORY, tls]).expect("two schemes");
        Arc::new(registry.with_credentials(key(seed).credentials().into()))
    };
    let config = Config { signing: Signing::UnlessSecure, ..config() };
    let (endpoint, _inboxes) = Endpoint::start(of(2), key(2), config).expect("a good config");
    let (tls, tcp) = (addr("tls://127.0.0.1:0"), addr("tcp://127.0.0.1:0"));
    let proven = endpoint.listen(&tls).await.expect("listening").to_string();
    let unproven = endpoint.listen(&tcp).await.expect("listening").to_string();
    let dial = async |at: &str| {
        let conn = RawConn::dial(&of(3), at, 3, 1).await;
        conn.handshake(Lane::Bulk).await.expect("an honest peer")
    };
    let mut first = dial(&proven).await;
    endpoint.send(key(3).node(), Class::Bulk, "a secret").expect("room");
    let sent = Frame::parse(first.conn.recv().await.expect("a frame")).expect("a frame");
    // The frame is not acked, so it is sent again over the next conn.
    drop(first);
    let mut second = dial(&unproven).await;
    let again = Frame::parse(second.conn.recv().await.expect("the same frame")).expect("a frame");
    assert_eq!((again.lane, again.counter), (sent.lane, sent.counter));
    let peer = PublicKey::of(second.them.node).expect("a key");
    let opener = Opener::new(&second.conn.cluster, second.them, peer, second.conn.us);
    let payloads = opener.open(&again, Require::Signature).expect("it is signed");
    assert!(payloads.iter().any(|payload| *payload.bytes == *b"a secret"), "{payloads:?}");
}

//! Tests of invalid, replayed and spoofed handshakes.

use std::{sync::Arc, time::Duration};

use rumormill_endpoint::{
    Class, Config, Endpoint, Error, Rejected, Snapshot,
    frame::{Frame, Lane},
    handshake::message::{HandshakeMessage, StatelessReset},
    seal::NodeSession,
};
use rumormill_registry::Registry;
use rumormill_transport_api::NodeId;
use rumormill_transport_mem::{Link, Network};

use crate::hostile::{
    DATAGRAM, STREAM, Victim, addr, config, key,
    raw_peer::{RawConn, RawPeer, flip_bit},
    registry, timeout, until,
};

#[tokio::test(start_paused = true)]
async fn a_node_cannot_claim_the_id_of_another() {
    let mut victim = Victim::at(&[STREAM]).await;
    let mut conn = RawConn::dial(&victim.registry, STREAM, 3, 1).await;
    conn.us.node = key(1).node();
    assert!(conn.handshake(Lane::Urgent).await.is_none());
    victim.expect_rejected(Rejected::Forged, 1).await;
    assert!(victim.endpoint.peers().is_empty(), "a claim changes nothing");
    victim.serve_honest_peer(STREAM).await;
}

#[tokio::test(start_paused = true)]
async fn keys_of_small_order_are_refused() {
    let mut victim = Victim::at(&[STREAM]).await;
    // The neutral element, an element of order eight, and bytes that are no point.
    let mut neutral = [0; 32];
    neutral[0] = 1;
    let eight = "c7176a703d4dd84fba3c0b760d10670f2a2053fa2c39ccc64ec7fd7792ac037a";
    let eight = std::array::from_fn(|index| {
        u8::from_str_radix(&eight[2 * index..2 * index + 2], 16).expect("hexadecimal")
    });
    for (node, count) in [neutral, eight, [2; 32]].into_iter().zip(1..) {
        let mut conn = RawConn::dial(&victim.registry, STREAM, 3, 1).await;
        conn.us.node = NodeId(node);
        assert!(conn.exchange_hellos().await.is_none());
        victim.expect_rejected(Rejected::Forged, count).await;
    }
    victim.serve_honest_peer(STREAM).await;
}

#[tokio::test(start_paused = true)]
async fn a_recorded_proof_proves_nothing() {
    for at in [STREAM, DATAGRAM] {
        let mut victim = Victim::at(&[at]).await;
        let peer = RawPeer::connect(&victim.registry, at, 3, 1).await;
        let mut replayer = RawConn::dial(&victim.registry, at, 3, 1).await;
        assert!(replayer.exchange_hellos().await.is_some(), "any node may send a Hello");
        replayer.send(peer.confirm.clone()).await;
        victim.expect_rejected(Rejected::Unexpected, 1).await;
        assert!(victim.endpoint.peers().iter().all(|known| known.node == key(3).node()));
        victim.serve_honest_peer(at).await;
    }
}

#[tokio::test(start_paused = true)]
async fn unexpected_handshake_messages_close_a_stream() {
    let victim = Victim::at(&[STREAM]).await;
    let reset = HandshakeMessage::Stale(StatelessReset { tag: [1; 8], echo: [2; 16] });
    let mut conn = RawConn::dial(&victim.registry, STREAM, 3, 1).await;
    conn.send(reset.encode(0)).await;
    assert!(conn.recv().await.is_none());
    let mut twice = RawConn::dial(&victim.registry, STREAM, 3, 1).await;
    let (hello, _) = twice.exchange_hellos().await.expect("an answer");
    twice.send_hello(&hello).await;
    assert!(twice.recv().await.is_none());
    victim.expect_rejected(Rejected::Unexpected, 2).await;
    let mut noise = RawConn::dial(&victim.registry, STREAM, 3, 1).await;
    noise.send("GET / HTTP/1.1").await;
    assert!(noise.recv().await.is_none());
    victim.expect_rejected(Rejected::Malformed, 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_refuses_to_be_its_own_peer() {
    for at in [STREAM, DATAGRAM] {
        let victim = Victim::at(&[at]).await;
        let error = victim.endpoint.connect(&addr(at)).await.expect_err("it is this node");
        assert!(matches!(error, Error::NoPeer { .. } | Error::Timeout { .. }), "{error:?}");
        assert!(victim.endpoint.peers().is_empty());
        assert!(0 < victim.rejected(Rejected::Myself));
    }
}

#[tokio::test(start_paused = true)]
async fn spoofed_datagrams_do_not_end_a_handshake() {
    let mut victim = Victim::at(&[DATAGRAM]).await;
    let mut conn = RawConn::dial(&victim.registry, DATAGRAM, 3, 1).await;
    let (hello, _) = conn.exchange_hellos().await.expect("an answer");
    let other = NodeSession { node: key(2).node(), session: 9 };
    conn.send("noise").await;
    conn.send(conn.seal_by_hand(other, 1, "forged")).await;
    conn.send_hello(&conn.hello([7; 16], None)).await;
    // The handshake continues: its Hello gets the same reply.
    conn.send_hello(&hello).await;
    let mut last = None;
    while let Some(message) = conn.recv_handshake().await {
        last = Some(message);
    }
    assert!(matches!(last, Some(HandshakeMessage::Answer(_))), "{last:?}");
    victim.expect_rejected(Rejected::Malformed, 1).await;
    victim.serve_honest_peer(DATAGRAM).await;
}

#[tokio::test(start_paused = true)]
async fn a_lost_confirmation_is_sent_again() {
    let mut victim = Victim::at(&[DATAGRAM]).await;
    let mut peer = RawPeer::connect(&victim.registry, DATAGRAM, 3, 1).await;
    peer.send(peer.confirm.clone()).await;
    let reply = peer.conn.recv().await.expect("the same once more");
    assert_eq!(Frame::parse(reply).map(|frame| frame.counter), Ok(1));
    assert_eq!(victim.refused(), 0, "nothing is wrong with it");
    victim.serve_honest_peer(DATAGRAM).await;
}

#[tokio::test(start_paused = true)]
async fn a_conn_survives_duplicate_hellos_and_forged_resets() {
    let mut victim = Victim::at(&[DATAGRAM]).await;
    let mut peer = RawPeer::connect(&victim.registry, DATAGRAM, 3, 1).await;
    tokio::time::advance(Duration::from_secs(1)).await;
    peer.conn.send_hello(&peer.hello.clone()).await;
    victim.expect_rejected(Rejected::Replayed, 1).await;
    // An attacker that knows both sessions, but has not seen a frame.
    let tag = peer.conn.cluster.tag(peer.conn.us);
    peer.send(HandshakeMessage::Stale(StatelessReset { tag, echo: [0; 16] }).encode(0)).await;
    victim.expect_rejected(Rejected::Unexpected, 1).await;
    let frame = peer.seal("still here");
    peer.send(frame).await;
    victim.expect_message("still here").await;
    // A reset from a node that has received the frame is accepted.
    let before = victim.endpoint.snapshot().links.ended;
    victim.endpoint.send(key(3).node(), Class::Gossip, "who are you").expect("room");
    let frame = Frame::parse(peer.conn.recv().await.expect("a frame")).expect("a frame");
    peer.send(HandshakeMessage::Stale(StatelessReset::to(&frame).expect("long enough")).encode(0))
        .await;
    let has_ended = || 0 < victim.endpoint.snapshot().links.ended - before;
    until(has_ended, || victim.endpoint.snapshot()).await;
    let frame = peer.seal("too late");
    peer.send(frame).await;
    let reset = peer.conn.recv_handshake().await;
    assert!(matches!(reset, Some(HandshakeMessage::Stale(_))), "the conn has ended: {reset:?}");
}

#[tokio::test(start_paused = true)]
async fn a_peer_restarted_at_the_same_address_is_accepted() {
    let mut victim = Victim::at(&[DATAGRAM]).await;
    let mut peer = RawPeer::connect(&victim.registry, DATAGRAM, 3, 1).await;
    let conn = &mut peer.conn;
    conn.us.session = 2;
    tokio::time::advance(Duration::from_secs(1)).await;
    let mut hello = conn.hello([5; 16], None);
    let mut has_reply = false;
    for _ in 0..4 {
        conn.send_hello(&hello).await;
        match conn.recv_handshake().await {
            Some(HandshakeMessage::Challenge(challenge)) => hello.cookie = Some(challenge.cookie),
            Some(HandshakeMessage::Answer(_)) => has_reply = true,
            _ => (),
        }
    }
    assert!(has_reply);
    victim.serve_honest_peer(DATAGRAM).await;
}

/// Two endpoints dial each other at the same time, and both have a message to send.
async fn handshake_from_both_sides(addrs: [&str; 2]) -> [Snapshot; 2] {
    let network = Network::new(7);
    // With a delay both exchanges overlap, and each side ends with another newest key.
    network.set_default_link(Link { latency: Duration::from_millis(10), ..Link::default() });
    let start = |seed| Endpoint::start(registry(&network), key(seed), config()).expect("fine");
    let ((a, mut ia), (b, mut ib)) = (start(4), start(5));
    let at_a = a.listen(&addr(addrs[0])).await.expect("listening");
    let at_b = b.listen(&addr(addrs[1])).await.expect("listening");
    a.set_peer_addrs(b.node(), vec![at_b]).expect("room");
    b.set_peer_addrs(a.node(), vec![at_a]).expect("room");
    // The first messages leave before either side has both keys.
    for _ in 0..2 {
        a.send(b.node(), Class::Gossip, "from a").expect("room");
        b.send(a.node(), Class::Gossip, "from b").expect("room");
        let received = timeout(async { (ia.gossip.recv().await, ib.gossip.recv().await) }).await;
        let Some((from_b, from_a)) = received else {
            panic!("{:?} {:?}", a.snapshot(), b.snapshot())
        };
        assert_eq!(from_b.map(|message| message.from), Some(b.node()));
        assert_eq!(from_a.map(|message| message.from), Some(a.node()));
    }
    [a.snapshot(), b.snapshot()]
}

#[tokio::test(start_paused = true)]
async fn simultaneous_handshakes_over_datagrams_succeed() {
    for snapshot in handshake_from_both_sides(["mem://a?delivery=datagram", DATAGRAM]).await {
        assert_eq!(snapshot.links.verified, 2, "there were two exchanges");
        assert_eq!(snapshot.rejected(Rejected::Elsewhere), 0, "both keys open frames");
    }
}

/// Both nodes dial from the socket on which they listen, so there is only one conn.
#[tokio::test]
async fn simultaneous_handshakes_over_the_same_datagrams_succeed() {
    handshake_from_both_sides(["udp://127.0.0.1:0"; 2]).await;
}

#[tokio::test]
async fn who_claims_another_id_than_tls_has_proved_is_refused() {
    let of = |seed: u8| -> Arc<Registry> {
        let registry = Registry::of([rumormill_transport_tcp::tls::FACTORY]).expect("one scheme");
        Arc::new(registry.with_credentials(key(seed).credentials().into()))
    };
    let (endpoint, inboxes) = Endpoint::start(of(2), key(2), config()).expect("a good config");
    let at = endpoint.listen(&addr("tls://127.0.0.1:0")).await.expect("listening").to_string();
    let mut victim = Victim { registry: of(1), endpoint, inboxes };
    // The impostor has both keys, so only the identity proved by the transport is wrong.
    let impostor = RawConn::dial(&of(4), &at, 3, 1).await;
    assert!(impostor.handshake(Lane::Urgent).await.is_none());
    victim.expect_rejected(Rejected::Unproven, 1).await;
    assert!(RawConn::dial(&of(3), &at, 3, 1).await.handshake(Lane::Urgent).await.is_some());
    victim.serve_honest_peer(&at).await;
}

#[tokio::test(start_paused = true)]
async fn a_confirmation_with_a_changed_bit_is_refused() {
    let mut victim = Victim::at(&[DATAGRAM]).await;
    let peer = RawPeer::connect(&victim.registry, DATAGRAM, 3, 1).await;
    for bit in (0..8 * peer.confirm.len()).step_by(37) {
        let mut conn = RawConn::dial(&victim.registry, DATAGRAM, 3, 1).await;
        conn.exchange_hellos().await.expect("an answer");
        conn.send(flip_bit(&peer.confirm, bit)).await;
        assert!(conn.recv().await.is_none(), "bit {bit}");
    }
    victim.serve_honest_peer(DATAGRAM).await;
}

#[tokio::test(start_paused = true)]
async fn inbound_peers_fill_at_most_half_of_the_peer_table() {
    let config = Config { max_peers: 8, ..config() };
    let victim = Victim::with(&registry(&Network::new(7)), config, &[STREAM]).await;
    let mut peers_held = Vec::new();
    for seed in 10..20 {
        peers_held.push(
            RawConn::dial(&victim.registry, STREAM, seed, 1).await.handshake(Lane::Urgent).await,
        );
    }
    assert_eq!(peers_held.iter().flatten().count(), 4);
    victim.expect_rejected(Rejected::Crowded, 6).await;
    for seed in 100..104 {
        victim.endpoint.set_peer_addrs(key(seed).node(), Vec::new()).expect("room for the wanted");
    }
    peers_held.clear();
    let peers = victim.endpoint.peers().len();
    assert!(peers <= 8, "{peers}");
}

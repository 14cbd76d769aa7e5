//! Tests of floods: too many conns, frames and resets.

use std::{net::TcpStream, time::Duration};

use bytes::Bytes;
use rumormill_endpoint::{
    Class, Config, Endpoint, Rejected,
    frame::Frame,
    handshake::message::{HandshakeMessage, StatelessReset},
};
use rumormill_registry::Registry;
use rumormill_testkit::quick_or_full;
use rumormill_transport_api::{AnyConn, Batch, Listener, Reader, Target, Transport, Writer};
use rumormill_transport_mem::{Link, Network};
use tokio::time::Instant;

use crate::hostile::{
    DATAGRAM, STREAM, Victim, addr, config, key,
    raw_peer::{RawConn, RawPeer, flip_bit},
    registry, until,
};

#[tokio::test(start_paused = true)]
async fn a_spoofed_source_causes_no_amplification() {
    let mut victim = Victim::at(&[DATAGRAM]).await;
    let mut conn = RawConn::dial(&victim.registry, DATAGRAM, 3, 1).await;
    let them = rumormill_endpoint::seal::NodeSession { node: key(2).node(), session: 5 };
    let hello =
        |conn: &RawConn, padded| HandshakeMessage::Hello(conn.hello([1; 16], None)).encode(padded);
    let frame = conn.seal_by_hand(them, 1, "");
    let cookie = HandshakeMessage::Hello(conn.hello([1; 16], Some([9; 16]))).encode(640);
    let (mut sent, mut received, mut replies) = (0, 0, 0);
    for _ in 0..1000 {
        for message in [hello(&conn, 0), hello(&conn, 640), frame.clone(), cookie.clone()] {
            sent += message.len();
            conn.send(message).await;
            let reply = conn.recv().await.expect("each is answered once");
            received += reply.len();
            replies += 1;
        }
    }
    assert!(received < sent && replies == 4000, "{received} bytes for {sent}");
    assert!(victim.endpoint.peers().is_empty());
    victim.serve_honest_peer(DATAGRAM).await;
}

#[tokio::test(start_paused = true)]
async fn many_senders_cost_no_memory() {
    let config = Config { max_accepted: 64, ..config() };
    let mut victim = Victim::with(&registry(&Network::new(7)), config, &[DATAGRAM]).await;
    for number in 0..quick_or_full(1000, 10_000_u64) {
        let mut conn = RawConn::dial(&victim.registry, DATAGRAM, 3, number).await;
        let hello = conn.hello([1; 16], None);
        conn.send_hello(&hello).await;
        assert!(conn.recv().await.is_some(), "the {number}th is answered too");
    }
    until(
        || {
            let links = victim.endpoint.snapshot().links;
            links.accepted == links.ended
        },
        || victim.endpoint.snapshot(),
    )
    .await;
    assert!(victim.endpoint.peers().is_empty());
    victim.serve_honest_peer(DATAGRAM).await;
}

#[tokio::test(start_paused = true)]
async fn the_verification_of_forged_frames_is_rate_limited() {
    let mut victim = Victim::at(&[DATAGRAM]).await;
    let mut peer = RawPeer::connect(&victim.registry, DATAGRAM, 3, 1).await;
    let forged = flip_bit(&peer.seal("rumor"), 8 * 60);
    for number in 0..1000 {
        peer.send(forged.clone()).await;
        until(|| number < victim.refused(), || victim.endpoint.snapshot()).await;
    }
    let verified = victim.rejected(Rejected::Forged);
    assert!((64..=200).contains(&verified), "{:?}", victim.endpoint.snapshot());
    assert_eq!(victim.rejected(Rejected::Crowded) + verified, 1000);
    victim.serve_honest_peer(DATAGRAM).await;
}

/// Three datagram conns send forged frames without a pause. Requests of an honest peer must still
/// get their replies soon.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn honest_peers_are_served_under_a_flood_of_forged_frames() {
    let network = Network::new(7);
    let victim = Victim::with(&registry(&network), config(), &[]).await;
    let at = victim.endpoint.listen(&addr("udp://127.0.0.1:0")).await.expect("listening");
    let tcp = victim.endpoint.listen(&addr("tcp://127.0.0.1:0")).await.expect("listening");
    let mut floods = tokio::task::JoinSet::new();
    let mut peers = Vec::new();
    for seed in 3..6 {
        peers.push(RawPeer::connect(&registry(&network), &at.to_string(), seed, 1).await);
    }
    for mut peer in peers {
        floods.spawn(async move {
            let forged: Bytes = flip_bit(&peer.seal("rumor"), 8 * 60);
            while peer.send(forged.clone()).await {
                tokio::task::yield_now().await;
            }
        });
    }
    let Victim { endpoint, mut inboxes, registry } = victim;
    until(|| 0 < endpoint.snapshot().rejected(Rejected::Crowded), || endpoint.snapshot()).await;
    let (honest, _inboxes) = Endpoint::start(registry, key(1), config()).expect("a good config");
    honest.set_peer_addrs(endpoint.node(), vec![tcp]).expect("room");
    for _ in 0..50 {
        let request = honest.request(endpoint.node(), "?", Duration::from_secs(30));
        let reply_to_request = async {
            let request = inboxes.bulk.recv().await.expect("open");
            endpoint.reply(&request, "!").expect("room");
        };
        let (reply, ()) = tokio::join!(request, reply_to_request);
        assert_eq!(reply, Ok("!".into()));
    }
    floods.shutdown().await;
}

#[tokio::test]
async fn a_source_cannot_take_all_accepted_conns() {
    let config = Config { max_accepted: 32, ..config() };
    let mut victim = Victim::with(&registry(&Network::new(7)), config, &[STREAM]).await;
    let at = victim.endpoint.listen(&addr("tcp://127.0.0.1:0")).await.expect("listening");
    let conns: Vec<TcpStream> =
        (0..100).map(|_| TcpStream::connect(at.rest()).expect("accepted")).collect();
    until(|| 92 <= victim.rejected(Rejected::Crowded), || victim.endpoint.snapshot()).await;
    victim.serve_honest_peer(STREAM).await;
    drop(conns);
}

#[tokio::test(start_paused = true)]
async fn a_peer_cannot_hold_unlimited_conns() {
    let mut victim = Victim::at(&[STREAM]).await;
    let mut conns = Vec::new();
    for _ in 0..40 {
        conns.push(RawPeer::connect(&victim.registry, STREAM, 3, 1).await);
    }
    // No time has passed, so no conn has ended by a timeout.
    victim.expect_rejected(Rejected::Crowded, 40 - 16).await;
    victim.serve_honest_peer(STREAM).await;
}

#[tokio::test(start_paused = true)]
async fn replays_do_not_keep_a_conn_alive() {
    let config = Config { idle: Duration::from_secs(2), ..config() };
    let victim = Victim::with(&registry(&Network::new(7)), config, &[DATAGRAM]).await;
    let mut peer = RawPeer::connect(&victim.registry, DATAGRAM, 3, 1).await;
    let (frame, before) = (peer.seal("rumor"), victim.endpoint.snapshot().links.ended);
    for _ in 0..200 {
        peer.send(frame.clone()).await;
        tokio::time::sleep_until(Instant::now() + Duration::from_millis(100)).await;
        if before < victim.endpoint.snapshot().links.ended {
            return;
        }
    }
    panic!("{:?}", victim.endpoint.snapshot());
}

/// An attacker between two nodes sees all frames, and replies to each with a stateless reset.
async fn intercept(registry: &Registry, interceptor: &str, target: &str) -> usize {
    let transport = registry.transport("mem").expect("linked");
    let mut listener = transport.listen(&addr(interceptor)).await.expect("listening");
    let mut conn_count = 0;
    loop {
        let Ok(conn) = listener.accept().await else { return conn_count };
        conn_count += 1;
        let target_conn = transport.dial(&Target::new(addr(target))).await.expect("it listens");
        tokio::spawn(forge_resets(conn, target_conn));
        if conn_count == TOO_MANY_CONNS {
            return conn_count;
        }
    }
}

async fn forge_resets(mut near: AnyConn, mut far: AnyConn) {
    let (mut sent, mut replies_raw, mut has_confirmed) = (Vec::new(), Vec::new(), false);
    loop {
        tokio::select! {
            received = near.reader.recv(&mut sent) => if received.is_err() { return },
            received = far.reader.recv(&mut replies_raw) => if received.is_err() { return },
        }
        for whole in sent.drain(..) {
            let reset =
                Frame::parse(whole.clone()).ok().and_then(|frame| StatelessReset::to(&frame));
            let (message, writer) = match reset.filter(|_| has_confirmed) {
                Some(reset) => (HandshakeMessage::Stale(reset).encode(0), &mut near.writer),
                None => (whole.clone(), &mut far.writer),
            };
            has_confirmed |= Frame::parse(whole).is_ok();
            writer.send(&mut Batch::from_iter([message])).await.ok();
        }
        let mut replies: Batch = replies_raw.drain(..).collect();
        near.writer.send(&mut replies).await.ok();
    }
}

#[tokio::test(start_paused = true)]
async fn forged_stateless_resets_cause_no_reconnect_storm() {
    let network = Network::new(7);
    let latency = Duration::from_millis(1);
    network.set_default_link(Link { latency, ..Link::default() });
    let registry = registry(&network);
    let victim = Victim::with(&registry, config(), &[DATAGRAM]).await;
    let (honest, _inboxes) =
        Endpoint::start(registry.clone(), key(1), config()).expect("a good config");
    let interceptor = "mem://between?delivery=datagram";
    honest.set_peer_addrs(victim.endpoint.node(), vec![addr(interceptor)]).expect("room");
    let since = Instant::now();
    let interception = intercept(&registry, interceptor, DATAGRAM);
    let sending = async {
        for _ in 0..100 {
            honest.send(victim.endpoint.node(), Class::Gossip, "rumor").expect("room");
            tokio::time::sleep_until(Instant::now() + Duration::from_millis(100)).await;
        }
    };
    tokio::select! {
        conn_count = interception => panic!("{conn_count} conns in {:?}", since.elapsed()),
        () = sending => (),
    }
    drop(honest);
}

/// More conns than are possible in the ten seconds of the test if there is a pause before each.
const TOO_MANY_CONNS: usize = 110;

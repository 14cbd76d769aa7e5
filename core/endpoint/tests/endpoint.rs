//! Tests of endpoints that exchange messages over several transports.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_endpoint::{
    Admission, Class, Clock, Config, DialFailure, Dropped, Endpoint, Error, Event, Inboxes,
    Rejected, RequestError, Revocations, SendError, Ticket, Tickets, seal::Cluster,
};
use rumormill_identity::{PublicKey, SecretKey};
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, Context};
use rumormill_transport_mem::{Link, Network};
use tokio::{
    runtime::{Builder, Runtime},
    time::{Instant, timeout},
};

const SECOND: Duration = Duration::from_secs(1);

fn key(seed: u8) -> SecretKey {
    SecretKey::from_bytes(&[seed; 32])
}

fn registry(network: &Network) -> Arc<Registry> {
    let registry = Registry::of([
        rumormill_transport_mem::FACTORY,
        rumormill_transport_tcp::FACTORY,
        rumormill_transport_udp::FACTORY,
    ])
    .expect("three schemes");
    let mut context = Context::default();
    context.extensions.insert(network.clone());
    registry.configure("mem", context).expect("mem is there");
    Arc::new(registry)
}

fn config() -> Config {
    Config::new("test", Admission::Open)
}

fn start(network: &Network, seed: u8, config: Config) -> (Endpoint, Inboxes) {
    Endpoint::start(registry(network), key(seed), config).expect("a good config")
}

fn addr(text: &str) -> Addr {
    text.parse().expect("an address")
}

/// Replies to each request with its contents, until the endpoint is closed.
async fn echo(endpoint: Arc<Endpoint>, mut inboxes: Inboxes) {
    while let Some(message) = inboxes.bulk.recv().await {
        let bytes = message.bytes.clone();
        endpoint.reply(&message, bytes).ok();
    }
}

async fn round_trips(at: &str) {
    let network = Network::new(7);
    let (a, _inboxes) = start(&network, 1, config());
    let (b, inboxes) = start(&network, 2, config());
    let bound = b.listen(&addr(at)).await.expect("listening");
    let b = Arc::new(b);
    let replying = tokio::spawn(echo(b.clone(), inboxes));
    a.set_peer_addrs(b.node(), vec![bound]).expect("room");
    for number in 0..100_u32 {
        let request = Bytes::copy_from_slice(&number.to_be_bytes());
        let reply = a.request(b.node(), request.clone(), 5 * SECOND).await;
        assert_eq!(reply, Ok(request));
    }
    let report = a.close(5 * SECOND).await;
    assert_eq!(report.unsent, 0);
    assert_eq!(report.snapshot.class(Class::Bulk).in_flight(), 0, "{report:?}");
    assert_eq!(report.snapshot.class(Class::Bulk).carried, 100, "{report:?}");
    replying.abort();
}

#[tokio::test(start_paused = true)]
async fn requests_get_replies_in_memory() {
    round_trips("mem://b").await;
}

#[tokio::test(start_paused = true)]
async fn requests_get_replies_over_lossless_datagrams() {
    round_trips("mem://b?delivery=datagram").await;
}

#[tokio::test]
async fn requests_get_replies_over_tcp() {
    round_trips("tcp://127.0.0.1:0").await;
}

#[tokio::test]
async fn requests_get_replies_over_udp() {
    round_trips("udp://127.0.0.1:0").await;
}

#[test]
fn conns_in_event_loops_go_on_while_the_endpoints_runtime_stands_still() {
    // A runtime with one thread stands still outside of `block_on`.
    let own = Builder::new_current_thread().enable_all().build().unwrap();
    let other = Runtime::new().unwrap();
    let network = Network::new(7);
    let (a, inboxes) = own.block_on(async { start(&network, 1, config()) });
    let bound = own.block_on(a.listen(&addr("tcp://127.0.0.1:0?loops=2"))).expect("listening");
    let (a, node) = (Arc::new(a), key(1).node());
    let replying = other.spawn(echo(a.clone(), inboxes));
    let (b, _inboxes) = other.block_on(async { start(&network, 2, config()) });
    b.set_peer_addrs(node, vec![bound]).expect("room");
    let connecting = other
        .spawn(async move { b.request(node, "one", 20 * SECOND).await.map(|reply| (b, reply)) });
    let (b, reply) = own.block_on(connecting).unwrap().expect("a reply");
    assert_eq!(reply, "one");
    assert_eq!(other.block_on(b.request(node, "two", 20 * SECOND)), Ok("two".into()));
    replying.abort();
}

#[tokio::test(start_paused = true)]
async fn a_request_to_an_absent_peer_is_unreachable_and_counted() {
    let network = Network::new(7);
    let (a, _inboxes) = start(&network, 1, config());
    a.set_peer_addrs(key(2).node(), vec![addr("mem://absent")]).unwrap();
    let reply = a.request(key(2).node(), "x", 60 * SECOND).await;
    assert_eq!(reply, Err(RequestError::Unreachable));
    assert_eq!(a.snapshot().class(Class::Bulk).dropped(Dropped::Unreachable), 1);
    assert_eq!(a.snapshot().links.retries, 2);
    assert_eq!(a.send(key(3).node(), Class::Gossip, "x"), Err(SendError::UnknownPeer));
}

#[tokio::test(start_paused = true)]
async fn a_node_of_another_cluster_is_refused() {
    let network = Network::new(7);
    let (a, _ia) = start(&network, 1, config());
    let (b, _ib) = start(&network, 2, Config::new("other", Admission::Open));
    b.listen(&addr("mem://b")).await.unwrap();
    let error = a.connect(&addr("mem://b")).await.unwrap_err();
    assert!(matches!(error, Error::Timeout { .. } | Error::NoPeer { .. }), "{error:?}");
    assert_eq!(b.snapshot().rejected(Rejected::Cluster), 1);
}

#[tokio::test(start_paused = true)]
async fn both_nodes_may_dial_at_once() {
    let network = Network::new(7);
    let (a, mut ia) = start(&network, 1, config());
    let (b, mut ib) = start(&network, 2, config());
    a.listen(&addr("mem://a")).await.unwrap();
    b.listen(&addr("mem://b")).await.unwrap();
    a.set_peer_addrs(b.node(), vec![addr("mem://b")]).unwrap();
    b.set_peer_addrs(a.node(), vec![addr("mem://a")]).unwrap();
    for number in 0..10_u8 {
        a.send(b.node(), Class::Gossip, vec![number]).unwrap();
        b.send(a.node(), Class::Gossip, vec![number]).unwrap();
    }
    for number in 0..10_u8 {
        assert_eq!(ib.gossip.recv().await.unwrap().bytes, [number][..]);
        assert_eq!(ia.gossip.recv().await.unwrap().bytes, [number][..]);
    }
    let (ra, rb) = (a.close(SECOND).await, b.close(SECOND).await);
    for report in [ra, rb] {
        assert_eq!(report.snapshot.class(Class::Gossip).carried, 10, "{report:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_restarted_peer_is_reconnected() {
    for at in ["mem://b", "mem://b?delivery=datagram"] {
        let network = Network::new(7);
        let (a, _inboxes) = start(&network, 1, config());
        a.set_peer_addrs(key(2).node(), vec![addr(at)]).unwrap();
        for _ in 0..5 {
            let (b, inboxes) = start(&network, 2, config());
            b.listen(&addr(at)).await.expect("listening");
            let b = Arc::new(b);
            let replying = tokio::spawn(echo(b.clone(), inboxes));
            let mut reply = Err(RequestError::Timeout);
            for _ in 0..3 {
                reply = a.request(key(2).node(), "x", SECOND).await;
                if reply.is_ok() {
                    break;
                }
            }
            assert_eq!(reply, Ok("x".into()), "{at}");
            replying.abort();
            drop(replying.await);
            let Ok(b) = Arc::try_unwrap(b) else { panic!("it is held elsewhere") };
            b.close(Duration::ZERO).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn urgent_and_bulk_messages_have_separate_streams() {
    for is_bulk_first in [true, false] {
        let network = Network::new(7);
        let (a, _ia) = start(&network, 1, config());
        let (b, mut ib) = start(&network, 2, config());
        let at = b.listen(&addr("mem://b")).await.unwrap();
        a.set_peer_addrs(b.node(), vec![at]).unwrap();
        let mut vias = Vec::new();
        for is_bulk in [is_bulk_first, !is_bulk_first, is_bulk_first] {
            let class = if is_bulk { Class::Bulk } else { Class::Control };
            a.send(b.node(), class, "x").unwrap();
            let inbox = if is_bulk { &mut ib.bulk } else { &mut ib.control };
            vias.push(inbox.recv().await.unwrap().via.to_string());
        }
        assert!(vias[0] != vias[1] && vias[0] == vias[2], "{vias:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn inboxes_end_when_the_endpoint_is_closed() {
    for timeout_after in [5 * SECOND, Duration::ZERO] {
        let network = Network::new(7);
        let (a, _ia) = start(&network, 1, config());
        let (b, mut ib) = start(&network, 2, config());
        a.set_peer_addrs(b.node(), vec![b.listen(&addr("mem://b")).await.unwrap()]).unwrap();
        a.send(b.node(), Class::Gossip, "first").unwrap();
        assert!(ib.gossip.recv().await.is_some());
        // With a timeout of zero, the future of `close` is dropped.
        drop(timeout(timeout_after, b.close(5 * SECOND)).await);
        let end = timeout(SECOND, ib.gossip.recv()).await;
        assert!(matches!(end, Ok(None)), "{timeout_after:?}: {end:?}");
        drop(b);
    }
}

#[tokio::test(start_paused = true)]
async fn close_sends_pending_replies_first() {
    for at in ["mem://b", "mem://b?delivery=datagram"] {
        let network = Network::new(7);
        let (a, _ia) = start(&network, 1, config());
        let (b, mut ib) = start(&network, 2, config());
        a.set_peer_addrs(b.node(), vec![b.listen(&addr(at)).await.unwrap()]).unwrap();
        let request = a.request(key(2).node(), "last words?", 5 * SECOND);
        let reply_and_close = async {
            let request = ib.bulk.recv().await.unwrap();
            b.reply(&request, "goodbye").unwrap();
            b.close(SECOND).await
        };
        let (reply, report) = tokio::join!(request, reply_and_close);
        assert_eq!(reply, Ok("goodbye".into()), "{report:?}");
    }
}

#[tokio::test]
async fn a_short_message_can_be_sent_over_a_stream() {
    let network = Network::new(7);
    let (a, _ia) = start(&network, 1, config());
    let (b, mut ib) = start(&network, 2, config());
    let mut routes = Vec::new();
    for at in ["udp://127.0.0.1:0", "tcp://127.0.0.1:0"] {
        routes.push(b.listen(&addr(at)).await.unwrap());
    }
    a.set_peer_addrs(b.node(), routes).unwrap();
    a.send(b.node(), Class::Control, "by packet").unwrap();
    assert_eq!(ib.control.recv().await.unwrap().via.scheme(), "udp");
    a.internals().send_over_stream(b.node(), Class::Control, "by stream").unwrap();
    assert_eq!(ib.control.recv().await.unwrap().via.scheme(), "tcp");
    let refused = a.internals().send_over_stream(b.node(), Class::Control, vec![0; 11 << 20]);
    assert!(matches!(refused, Err(SendError::TooLarge { .. })));
}

#[tokio::test(start_paused = true)]
async fn few_conns_serve_many_peers_in_turn() {
    let network = Network::new(7);
    let (a, _ia) = start(&network, 1, Config { max_conns: 4, ..config() });
    let mut replying = tokio::task::JoinSet::new();
    let mut peers = Vec::new();
    for seed in 2..12 {
        let (peer, inboxes) = start(&network, seed, config());
        let at = peer.listen(&addr(&format!("mem://{seed}"))).await.unwrap();
        a.set_peer_addrs(peer.node(), vec![at]).unwrap();
        peers.push(peer.node());
        replying.spawn(echo(Arc::new(peer), inboxes));
    }
    for round in 0..3 {
        for peer in &peers {
            let reply = a.request(*peer, vec![round], 5 * SECOND).await;
            assert_eq!(reply, Ok(vec![round].into()));
            let active = a.snapshot().transport("mem").unwrap().active;
            assert!(active <= 4, "{active}");
        }
    }
    let links = a.snapshot().links;
    assert_eq!((links.dialled, links.failed_dials), (30, 0), "who was unused longest gave way");
    replying.shutdown().await;
}

/// Starts node 2 with a ticket that is signed by the key of the cluster.
fn ticket(network: &Network, not_after: u64) -> (Endpoint, Inboxes) {
    let cluster = Cluster::named("test");
    let ticket = Ticket { node: key(2).node(), name: "two".into(), not_after, serial: 5 };
    let ticket = ticket.sign(&cluster, &key(9));
    start(network, 2, Config { ticket, clock: Clock::at(0), ..config() })
}

fn by_ticket(revoked: &[u64]) -> Admission {
    let mut tickets = Tickets::by([PublicKey::of(key(9).node()).expect("a key")]);
    let serials = revoked.iter().copied().collect();
    let list = Revocations { issuer: key(9).node(), version: 1, serials };
    let cluster = Cluster::named("test");
    tickets.revoke(&cluster, &list.sign(&cluster, &key(9))).expect("it is signed");
    Admission::Tickets(Arc::new(tickets))
}

#[tokio::test(start_paused = true)]
async fn a_ticket_that_is_over_ends_what_it_opened() {
    let network = Network::new(7);
    let config = || Config { clock: Clock::at(0), admission: by_ticket(&[]), ..config() };
    for is_revoked in [true, false] {
        let (a, _ia) = start(&network, 1, config());
        let at = a.listen(&addr("mem://a")).await.unwrap();
        let (b, mut ib) = ticket(&network, 60);
        b.set_peer_addrs(a.node(), vec![at]).unwrap();
        b.send(a.node(), Class::Gossip, "still a member").unwrap();
        let mut events = a.events();
        let since = Instant::now();
        while events.recv().await.unwrap() != Event::Connected(b.node()) {}
        a.send(b.node(), Class::Gossip, "welcome").unwrap();
        assert!(ib.gossip.recv().await.is_some());
        if is_revoked {
            assert_eq!(a.set_admission(by_ticket(&[4])), [], "another's");
            assert_eq!(a.set_admission(by_ticket(&[5])), [b.node()]);
            assert!(a.peers().is_empty());
        }
        while events.recv().await.unwrap() != Event::Disconnected(b.node()) {}
        let lifetime = since.elapsed().as_secs();
        assert_eq!(lifetime, if is_revoked { 0 } else { 61 });
        b.send(a.node(), Class::Gossip, "let me in").unwrap();
        let mut tick = tokio::time::interval(Duration::from_millis(1));
        while a.snapshot().rejected(Rejected::Denied) == 0 {
            tick.tick().await;
        }
        a.close(SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn each_transport_has_its_own_counters() {
    let network = Network::new(7);
    let late = Duration::from_millis(10);
    network.set_default_link(Link { latency: late, ..Link::default() });
    let (a, _inboxes) = start(&network, 1, config());
    let (b, inboxes) = start(&network, 2, config());
    let b = Arc::new(b);
    b.listen(&addr("mem://b")).await.unwrap();
    let replying = tokio::spawn(echo(b.clone(), inboxes));
    a.set_peer_addrs(b.node(), vec![addr("mem://absent"), addr("mem://b")]).unwrap();
    a.request(b.node(), "x", SECOND).await.unwrap();
    let snapshot = a.snapshot();
    let mem = snapshot.transport("mem").unwrap();
    assert_eq!((mem.dialled, mem.accepted, mem.active), (1, 0, 1), "{mem:?}");
    assert_eq!((mem.frames_in, mem.frames_out), (1, 1), "{mem:?}");
    assert!(0 < mem.bytes_in && 0 < mem.bytes_out, "{mem:?}");
    assert_eq!(mem.failed_dials(DialFailure::Unreachable), 1, "{mem:?}");
    assert_eq!((mem.dial.count(), mem.handshake.count(), mem.round_trip.count()), (1, 1, 1));
    assert!(2 * late <= mem.handshake.min() && 2 * late <= mem.round_trip.min(), "{mem:?}");
    let theirs = b.snapshot();
    assert_eq!(theirs.transport("mem").unwrap().accepted, 1, "{theirs:?}");
    let report = a.close(SECOND).await;
    assert_eq!(report.snapshot.transport("mem").unwrap().active, 0, "{report:?}");
    replying.abort();
}

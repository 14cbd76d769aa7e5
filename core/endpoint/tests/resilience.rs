//! Tests that endpoints lose no messages with slow applications, restarted peers, silent conns and
//! infinite timeouts.

use std::{sync::Arc, time::Duration};

use rumormill_endpoint::{
    Admission, Class, Config, ConnFailure, Dropped, Endpoint, Inboxes, QueueLimits, RequestError,
    Snapshot,
};
use rumormill_identity::SecretKey;
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, Context, NodeId, Target, Transport};
use rumormill_transport_mem::{Link, Network};
use tokio::time::{Instant, sleep_until, timeout};

const SECOND: Duration = Duration::from_secs(1);

fn registry(network: &Network) -> Arc<Registry> {
    let registry = Registry::of([rumormill_transport_mem::FACTORY]).expect("one scheme");
    let mut context = Context::default();
    context.extensions.insert(network.clone());
    registry.configure("mem", context).expect("mem is there");
    Arc::new(registry)
}

fn config(seed: u8) -> Config {
    Config { seed: Some(u64::from(seed)), ..Config::new("enduring", Admission::Open) }
}

fn start(network: &Network, seed: u8, config: Config) -> (Endpoint, Inboxes) {
    let key = SecretKey::from_bytes(&[seed; 32]);
    Endpoint::start(registry(network), key, config).expect("a good config")
}

fn addr(text: &str) -> Addr {
    text.parse().expect("an address")
}

async fn sleep(time: Duration) {
    sleep_until(Instant::now() + time).await;
}

fn a_slow_network() -> Network {
    let network = Network::new(7);
    network.set_default_link(Link { latency: Duration::from_millis(50), ..Link::default() });
    network
}

fn broken(snapshot: &Snapshot) -> u64 {
    let transport = snapshot.transport("mem").expect("it is linked");
    [ConnFailure::Cut, ConnFailure::Misbehaved, ConnFailure::Silent]
        .map(|why| transport.failed_conns(why))
        .iter()
        .sum()
}

/// One application reads no bulk messages for minutes. The same conn has to carry messages in the
/// other direction, whose acks wait behind the unread messages.
#[tokio::test(start_paused = true)]
async fn a_slow_application_loses_no_conn_and_no_message() {
    let network = a_slow_network();
    let (a, mut arriving) = start(&network, 1, config(1));
    let few = QueueLimits { messages: 1, bytes: 1 << 20 };
    let (b, mut slow) = start(&network, 2, Config { inbox: few, ..config(2) });
    let at = b.listen(&addr("mem://b")).await.expect("listening");
    a.set_peer_addrs(b.node(), vec![at]).expect("room");
    for number in 0..6_u8 {
        a.send(b.node(), Class::Bulk, vec![number]).expect("room");
    }
    sleep(2 * SECOND).await;
    b.send(a.node(), Class::Bulk, "back").expect("room");
    sleep(300 * SECOND).await;
    assert_eq!(broken(&a.snapshot()) + broken(&b.snapshot()), 0);
    assert_eq!(&*arriving.bulk.recv().await.expect("it is open").bytes, b"back");
    for number in 0..6_u8 {
        let message = timeout(SECOND, slow.bulk.recv()).await.expect("it is there");
        assert_eq!(&*message.expect("it is open").bytes, [number]);
    }
    assert_eq!(b.snapshot().class(Class::Bulk).overflowed, 0);
}

/// Three frames are in flight when the restarted peer reports that it could not open the first.
#[tokio::test(start_paused = true)]
async fn frames_unopened_after_a_restart_are_sent_again_in_order() {
    let (network, at) = (a_slow_network(), addr("mem://b?delivery=datagram"));
    let (a, _arriving) = start(&network, 1, config(1));
    let (b, mut first) = start(&network, 2, config(2));
    b.listen(&at).await.expect("listening");
    a.set_peer_addrs(b.node(), vec![at.clone()]).expect("room");
    a.send(b.node(), Class::Gossip, "zero").expect("room");
    first.gossip.recv().await.expect("it arrives");
    sleep(3 * SECOND).await;
    drop((b, first));
    sleep(SECOND / 10).await;
    let (b, mut second) = start(&network, 2, config(3));
    b.listen(&at).await.expect("listening");
    for text in ["one", "two", "three"] {
        a.send(b.node(), Class::Gossip, text).expect("room");
        sleep(SECOND / 100).await;
    }
    for text in ["one", "two", "three"] {
        let message = timeout(10 * SECOND, second.gossip.recv()).await.expect("it arrives");
        assert_eq!(message.expect("it is open").bytes, text);
    }
    let gossip = a.close(SECOND).await.snapshot.class(Class::Gossip).clone();
    assert_eq!((gossip.carried, gossip.uncertain, gossip.in_flight()), (4, 0, 0));
}

#[tokio::test(start_paused = true)]
async fn good_requests_refill_the_retry_budget() {
    let network = a_slow_network();
    let (a, _arriving) = start(&network, 1, config(1));
    let (b, mut inboxes) = start(&network, 2, config(2));
    let at = b.listen(&addr("mem://b")).await.expect("listening");
    let node = a.connect(&at).await.expect("it answers");
    tokio::spawn(async move {
        for number in 1..u32::MAX {
            let request = inboxes.bulk.recv().await.expect("it is open");
            if number % 20 != 0 {
                b.reply(&request, "!").expect("room");
            }
        }
    });
    for _ in 0..400 {
        a.request_idempotent(node, "?", 10 * SECOND).await.expect("it is sent again");
    }
}

#[tokio::test(start_paused = true)]
async fn a_time_without_failures_refills_the_retries_of_dials() {
    let (a, _arriving) = start(&a_slow_network(), 1, config(1));
    let node = SecretKey::from_bytes(&[2; 32]).node();
    a.set_peer_addrs(node, vec![addr("mem://b")]).expect("room");
    let retries_of_request = async || {
        let before = a.snapshot().links.retries;
        a.request(node, "?", 10 * SECOND).await.expect_err("nothing listens");
        a.snapshot().links.retries - before
    };
    while retries_of_request().await > 0 {}
    sleep(60 * SECOND).await;
    assert_eq!(retries_of_request().await, 2);
}

/// The retry budget suffices for ten of thirty requests. The others wait until their deadline.
#[tokio::test(start_paused = true)]
async fn a_request_without_retry_budget_waits_for_a_late_reply() {
    let network = a_slow_network();
    let (a, _arriving) = start(&network, 1, config(1));
    let (b, mut slow) = start(&network, 2, config(2));
    let at = b.listen(&addr("mem://b")).await.expect("listening");
    a.set_peer_addrs(b.node(), vec![at]).expect("room");
    let (a, node) = (Arc::new(a), b.node());
    let mut requests = tokio::task::JoinSet::new();
    for _ in 0..30 {
        let a = a.clone();
        requests.spawn(async move { a.request_idempotent(node, "?", 20 * SECOND).await });
    }
    sleep(5 * SECOND).await;
    let mut received = Vec::new();
    slow.bulk.recv_many(&mut received).await.expect("it is open");
    assert!((31..=40).contains(&received.len()), "{}", received.len());
    for request in received {
        b.reply(&request, "!").expect("room");
    }
    let replies = requests.join_all().await;
    assert!(replies.iter().all(|reply| *reply == Ok("!".into())), "{replies:?}");
}

#[tokio::test(start_paused = true)]
async fn advertised_routes_do_not_replace_configured_ones() {
    let network = Network::new(7);
    let (a, _arriving) = start(&network, 1, config(1));
    let (b, mut arriving) = start(&network, 2, config(2));
    let at = b.listen(&addr("mem://b")).await.expect("listening");
    a.set_peer_addrs(b.node(), vec![at.clone()]).expect("room");
    let refused =
        a.internals().set_advertised_addrs(b.node(), vec![addr("mem://elsewhere")]).expect("room");
    assert_eq!(refused.len(), 1, "names within this process are not allowed");
    assert_eq!(a.peers()[0].routes, [at]);
    a.send(b.node(), Class::Gossip, "still there").expect("room");
    assert_eq!(arriving.gossip.recv().await.expect("it arrives").bytes, "still there");
}

#[tokio::test(start_paused = true)]
async fn infinite_timeouts_do_not_panic() {
    let network = Network::new(7);
    let eternal = |seed| Config { idle: Duration::MAX, ..config(seed) };
    let (a, _arriving) = start(&network, 1, eternal(1));
    let (b, mut inboxes) = start(&network, 2, eternal(2));
    let at = b.listen(&addr("mem://b")).await.expect("listening");
    a.set_peer_addrs(b.node(), vec![at]).expect("room");
    let replying = async {
        let request = inboxes.bulk.recv().await.expect("it is open");
        b.reply(&request, "yes").expect("room");
    };
    let (reply, ()) = tokio::join!(a.request(b.node(), "?", Duration::MAX), replying);
    assert_eq!(reply.expect("an answer"), "yes");
    let (a, b) = tokio::join!(a.close(Duration::MAX), b.close(Duration::MAX));
    assert_eq!((broken(&a.snapshot), broken(&b.snapshot)), (0, 0));
}

/// A better route is searched for all the time, and a silent conn was accepted.
#[tokio::test(start_paused = true)]
async fn an_endpoint_that_has_nothing_to_send_closes_at_once() {
    let network = a_slow_network();
    let (a, _arriving) = start(&network, 1, config(1));
    let (b, mut inboxes) = start(&network, 2, config(2));
    let at = b.listen(&addr("mem://b")).await.expect("listening");
    a.set_peer_addrs(b.node(), vec![addr("mem://absent"), at.clone()]).expect("room");
    a.send(b.node(), Class::Bulk, "hello").expect("room");
    inboxes.bulk.recv().await.expect("it arrives");
    let transport = registry(&network).transport("mem").expect("it is linked");
    let _silent = transport.dial(&Target::new(at)).await.expect("it listens");
    sleep(SECOND).await;
    let since = Instant::now();
    tokio::join!(a.close(10 * SECOND), b.close(10 * SECOND));
    assert!(since.elapsed() < SECOND, "{:?}", since.elapsed());
}

/// Peers without addresses are retried for a while, since they may connect by themselves. That must
/// not use up the retries of other peers.
#[tokio::test(start_paused = true)]
async fn peers_without_addresses_use_up_no_retry_budget() {
    let network = Network::new(7);
    let (a, _arriving) = start(&network, 1, config(1));
    for seed in 10..40 {
        let node: NodeId = SecretKey::from_bytes(&[seed; 32]).node();
        a.set_peer_addrs(node, Vec::new()).expect("room");
        a.send(node, Class::Gossip, "hello").expect("room");
    }
    sleep(5 * SECOND).await;
    let mut late: Vec<_> = (2..8).map(|seed| start(&network, seed, config(seed))).collect();
    let at = |peer: &Endpoint| addr(&format!("mem://{}", peer.node()));
    for (peer, _) in &late {
        a.set_peer_addrs(peer.node(), vec![at(peer)]).expect("room");
        a.send(peer.node(), Class::Gossip, "late").expect("room");
    }
    sleep(SECOND / 20).await;
    for (peer, _) in &late {
        peer.listen(&at(peer)).await.expect("listening");
    }
    for (_, inboxes) in &mut late {
        let message = timeout(SECOND, inboxes.gossip.recv()).await.expect("it arrives");
        assert_eq!(message.expect("it is open").bytes, "late");
    }
    let gossip = a.snapshot().class(Class::Gossip).clone();
    assert_eq!((gossip.dropped(Dropped::Unreachable), gossip.in_flight()), (30, 0));
}

/// A retry that finds the queue full does not mean that the request was never sent.
#[tokio::test(start_paused = true)]
async fn a_request_that_cannot_be_retried_is_not_reported_unsent() {
    let network = a_slow_network();
    let few = QueueLimits { messages: 2, bytes: 1 << 20 };
    let (a, _arriving) = start(&network, 1, Config { outbox: few, ..config(1) });
    let (b, mut inboxes) = start(&network, 2, Config { inbox: few, ..config(2) });
    let at = b.listen(&addr("mem://b")).await.expect("listening");
    a.set_peer_addrs(b.node(), vec![at]).expect("room");
    let request = a.request_idempotent(b.node(), "?", 20 * SECOND);
    let filling = async {
        inboxes.bulk.recv().await.expect("it arrives");
        // The application takes no more messages, until all buffers on the way are full.
        for _ in 0..100 {
            while a.send(b.node(), Class::Bulk, vec![0; 100_000]).is_ok() {}
            sleep(SECOND / 100).await;
        }
    };
    let (reply, ()) = tokio::join!(request, filling);
    assert!(!matches!(reply, Err(RequestError::NotSent(_))), "{reply:?}");
}

/// A stream transfers many more frames than are kept. They are not read, and then the peer is gone.
#[tokio::test(start_paused = true)]
async fn unacked_frames_of_a_dead_stream_are_not_counted_as_carried() {
    let network = Network::new(7);
    let few = QueueLimits { messages: 1, bytes: 1 << 20 };
    let (a, _arriving) = start(&network, 1, config(1));
    let (b, inboxes) = start(&network, 2, Config { inbox: few, ..config(2) });
    let at = addr("mem://b?window=16MiB");
    b.listen(&at).await.expect("listening");
    a.set_peer_addrs(b.node(), vec![at]).expect("room");
    for _ in 0..3000 {
        a.send(b.node(), Class::Bulk, "rumor").expect("room");
        sleep(SECOND / 1000).await;
    }
    sleep(SECOND).await;
    drop((b, inboxes));
    sleep(10 * SECOND).await;
    let bulk = a.close(SECOND).await.snapshot.class(Class::Bulk).clone();
    assert!(bulk.carried < 10 && bulk.in_flight() == 0, "{bulk:?}");
}

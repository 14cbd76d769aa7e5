//! Tests of the builder, and of messages to addresses.

mod healthy;
mod ids;
mod links;
mod many_transfers;
#[cfg(target_os = "linux")]
mod names;
mod random;
mod scenarios;
mod transfers;

use std::{collections::BTreeSet, time::Duration};

use rumormill_endpoint::{
    AddressedInbox, AddressedMessage, Admission, Class, Dropped, Endpoint, EndpointBuilder, Error,
    QueueLimits, Secret, SendError, SendToError,
};
use rumormill_identity::{SecretKey, SignedMessage};
use rumormill_registry::Registry;
use rumormill_testkit::{soon, until};
use rumormill_transport_api::{Addr, Context};
use rumormill_transport_mem::Network;
use tokio::time::{Instant, sleep_until, timeout};

#[tokio::test]
async fn replies_reach_their_senders_over_the_same_conn() {
    let folder = Folder::new();
    for listen in folder.listen_addrs() {
        let network = Network::new(1);
        let (server, mut requests) = start(builder(&network).listen(&listen)).await;
        let mut clients = [start(builder(&network)).await, start(builder(&network)).await];
        for (client, _) in &clients {
            for number in 0..10_u8 {
                client.send_to(&server.addresses()[0], vec![number]).unwrap();
            }
        }
        for _ in 0..20 {
            let request = recv(&mut requests).await;
            let reply = [&request.from.0[..], &request.bytes].concat();
            server.send_to(&request.reply_to, reply).unwrap();
        }
        for (client, replies) in &mut clients {
            for number in 0..10 {
                let reply = recv(replies).await;
                assert_eq!(reply.bytes, [&client.node().0[..], &[number]].concat(), "{listen}");
                assert_eq!((reply.from, &reply.reply_to), (server.node(), &server.addresses()[0]));
            }
            assert_eq!(client.snapshot().links.dialled, 1, "{listen}");
        }
        assert_eq!(server.snapshot().links.dialled, 0, "{listen}");
    }
}

#[tokio::test]
async fn nodes_that_dial_each_other_at_once_lose_nothing() {
    let (first, second) = (Folder::new(), Folder::new());
    for (one, other) in first.listen_addrs().into_iter().zip(second.listen_addrs()) {
        let network = Network::new(1);
        let (alice, mut alice_inbox) = start(builder(&network).listen(&one)).await;
        let (bob, mut bob_inbox) = start(builder(&network).listen(&other)).await;
        for number in 0..50_u8 {
            alice.send_to(&bob.addresses()[0], vec![number]).unwrap();
            bob.send_to(&alice.addresses()[0], vec![number]).unwrap();
            assert_eq!(recv(&mut alice_inbox).await.bytes, vec![number], "{one}");
            assert_eq!(recv(&mut bob_inbox).await.bytes, vec![number], "{one}");
        }
        let dials = alice.snapshot().links.dialled + bob.snapshot().links.dialled;
        assert!(dials <= 4, "{one}: {dials} dials");
    }
}

#[tokio::test]
async fn a_peer_that_returns_with_a_new_key_is_reached() {
    let folder = Folder::new();
    for listen in folder.listen_addrs() {
        let network = Network::new(1);
        let (client, _inbox) = start(builder(&network)).await;
        let mut addr: Addr = listen.parse().unwrap();
        for _ in 0..3 {
            let (server, mut inbox) = start_when_free(&network, &addr).await;
            addr = server.addresses().remove(0);
            send_until_received(&client, &addr, &mut inbox).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_address_does_not_follow_a_peer_that_has_moved() {
    let network = Network::new(1);
    let key = SecretKey::generate();
    let (client, _inbox) = start(builder(&network)).await;
    let (before, mut inbox) = start(builder(&network).key(key.clone()).listen("mem://old")).await;
    send_until_received(&client, &addr("mem://old"), &mut inbox).await;
    drop(before);

    let (moved, mut moved_inbox) = start(builder(&network).key(key).listen("mem://new")).await;
    let (_other, mut other_inbox) = start_when_free(&network, &addr("mem://old")).await;
    client.send_to(&addr("mem://new"), "moved").unwrap();
    assert_eq!(recv(&mut moved_inbox).await.bytes, "moved");
    client.send_to(&addr("mem://old"), "other").unwrap();
    assert_eq!(recv(&mut other_inbox).await.bytes, "other");
    let peer = client.peers().into_iter().find(|peer| peer.node == moved.node()).unwrap();
    assert_eq!(peer.routes, [addr("mem://new")]);
}

#[tokio::test(start_paused = true)]
async fn a_message_that_is_read_late_does_not_tie_a_moved_peer_to_its_old_address() {
    let network = Network::new(1);
    let key = SecretKey::generate();
    let (client, mut replies) = start(builder(&network)).await;
    let (before, mut inbox) = start(builder(&network).key(key.clone()).listen("mem://old")).await;
    client.send_to(&addr("mem://old"), "ping").unwrap();
    before.send_to(&recv(&mut inbox).await.reply_to, "read late").unwrap();
    before.close(Duration::from_secs(1)).await;

    let (_moved, mut moved_inbox) = start(builder(&network).key(key).listen("mem://new")).await;
    let (_other, mut other_inbox) = start_when_free(&network, &addr("mem://old")).await;
    send_until_received(&client, &addr("mem://new"), &mut moved_inbox).await;
    let late = recv(&mut replies).await;
    client.send_to(&addr("mem://old"), "other").unwrap();
    assert_eq!(recv(&mut other_inbox).await.bytes, "other");
    client.send_to(&late.reply_to, "reply").unwrap();
    assert_eq!(recv(&mut moved_inbox).await.bytes, "reply");
}

#[tokio::test(start_paused = true)]
async fn dead_keys_give_way_to_new_ones() {
    let network = Network::new(1);
    let (client, _inbox) = start(builder(&network).config(|config| config.max_peers = 4)).await;
    for _ in 0..20 {
        let (_server, mut inbox) = start_when_free(&network, &addr("mem://server")).await;
        send_until_received(&client, &addr("mem://server"), &mut inbox).await;
    }
    assert!(client.peers().len() <= 4);
}

#[tokio::test(start_paused = true)]
async fn a_failed_dial_is_retried_with_jitter() {
    let mut delays = BTreeSet::new();
    for _ in 0..20 {
        let network = Network::new(1);
        let (client, _inbox) = start(builder(&network)).await;
        let since = Instant::now();
        client.send_to(&addr("mem://late"), "early").unwrap();
        sleep_until(since + Duration::from_millis(50)).await;
        let (_server, mut inbox) = start(builder(&network).listen("mem://late")).await;
        assert_eq!(recv(&mut inbox).await.bytes, "early");
        assert!((100..160).contains(&since.elapsed().as_millis()), "{:?}", since.elapsed());
        delays.insert(since.elapsed());
        let links = client.snapshot().links;
        assert_eq!((links.failed_dials, links.retries, links.dialled), (1, 1, 1));
    }
    assert!(delays.len() > 5, "{delays:?}");
}

#[tokio::test]
async fn a_connect_is_retried_over_each_transport_while_nothing_listens() {
    let folder = Folder::new();
    for listen in folder.listen_addrs() {
        let network = Network::new(1);
        let (server, _inbox) = start(builder(&network).listen(&listen)).await;
        let closed = server.addresses().remove(0);
        let (client, _inbox) = start(builder(&network)).await;
        server.close(Duration::from_secs(5)).await;
        let error = client.connect(&closed).await.unwrap_err();
        assert_eq!(client.snapshot().links.retries, 2, "{listen}: {error}");
    }
}

#[tokio::test]
async fn messages_share_the_conn_of_a_connect() {
    let folder = Folder::new();
    for listen in folder.listen_addrs() {
        let network = Network::new(1);
        let (server, mut inbox) = start(builder(&network).listen(&listen)).await;
        let (client, _inbox) = start(builder(&network)).await;
        client.connect(&server.addresses()[0]).await.unwrap();
        client.send_to(&server.addresses()[0], "hello").unwrap();
        assert_eq!(recv(&mut inbox).await.bytes, "hello");
        assert_eq!(client.snapshot().links.dialled, 1, "{listen}");
    }
}

/// On several threads, a message would otherwise overtake the task of the conn, and cause a second dial.
#[tokio::test(start_paused = true)]
async fn the_conn_of_a_connect_is_in_use_when_that_returns() {
    let network = Network::new(1);
    let (server, _server_inbox) = start(builder(&network).listen("mem://server")).await;
    let (client, _inbox) = start(builder(&network)).await;
    let node = client.connect(&server.addresses()[0]).await.unwrap();
    assert!(client.peer_status(node).unwrap().route.is_some());
}

#[tokio::test(start_paused = true)]
async fn a_living_address_is_reached_among_more_silent_ones_than_conns() {
    let network = Network::new(1);
    let (client, _inbox) = start(builder(&network).config(|config| config.max_conns = 6)).await;
    let (_server, mut inbox) = start(builder(&network).listen("mem://live")).await;
    let silent: Vec<Addr> = (0..10).map(|number| addr(&format!("mem://silent-{number}"))).collect();
    let mut listeners = Vec::new();
    for addr in &silent {
        listeners.push(registry(&network).listen(addr).await.unwrap());
    }
    for round in 0..200 {
        for addr in &silent {
            client.send_to(addr, "unanswered").unwrap();
        }
        if round == 50 {
            client.send_to(&addr("mem://live"), "hello").unwrap();
        }
        sleep_until(Instant::now() + Duration::from_millis(100)).await;
    }
    assert_eq!(timeout(Duration::ZERO, recv(&mut inbox)).await.unwrap().bytes, "hello");
}

#[tokio::test(start_paused = true)]
async fn frequent_sends_to_a_dead_address_cause_few_dials_and_are_counted() {
    let (client, _inbox) = start(builder(&Network::new(1))).await;
    for _ in 0..6000 {
        client.send_to(&addr("mem://dead"), "lost").unwrap();
        sleep_until(Instant::now() + Duration::from_millis(10)).await;
    }
    until(|| client.snapshot().class(Class::Gossip).in_flight() == 0).await;
    let snapshot = client.snapshot();
    assert_eq!(snapshot.class(Class::Gossip).dropped(Dropped::Unreachable), 6000);
    assert!(snapshot.links.failed_dials < 120, "{:?}", snapshot.links);
}

#[tokio::test(start_paused = true)]
async fn waiting_messages_are_bounded_and_a_dead_address_gives_way() {
    let network = Network::new(1);
    let limited = builder(&network).config(|config| {
        config.outbox = QueueLimits { messages: 8, bytes: 10_000 };
        config.max_peers = 3;
    });
    let (client, _inbox) = start(limited).await;
    let (_server, mut inbox) = start(builder(&network).listen("mem://live")).await;
    let displaced = || client.snapshot().class(Class::Gossip).dropped(Dropped::Displaced);
    (0..10).for_each(|_| client.send_to(&addr("mem://dead-1"), "short").unwrap());
    assert_eq!(displaced(), 2);
    client.send_to(&addr("mem://live"), "first").unwrap();
    (0..10).for_each(|_| client.send_to(&addr("mem://dead-2"), vec![0; 4000]).unwrap());
    assert_eq!(displaced(), 10);
    let refused = client.send_to(&addr("mem://dead-3"), "a fourth address");
    assert!(matches!(refused, Err(SendToError::TooManyAddresses { limit: 3 })), "{refused:?}");
    assert_eq!(recv(&mut inbox).await.bytes, "first");
    until(|| client.send_to(&addr("mem://dead-3"), "there is room again").is_ok()).await;
}

#[tokio::test(start_paused = true)]
async fn a_close_sends_what_waits_for_a_dial_and_counts_the_rest() {
    let network = Network::new(1);
    let (client, mut own_inbox) = start(builder(&network)).await;
    let (_server, mut inbox) = start(builder(&network).listen("mem://live")).await;
    client.send_to(&addr("mem://live"), "last words").unwrap();
    client.send_to(&addr("mem://dead"), "unsent").unwrap();
    let report = client.close(Duration::from_millis(50)).await;
    assert_eq!(recv(&mut inbox).await.bytes, "last words");
    assert_eq!((report.unsent, report.snapshot.class(Class::Gossip).in_flight()), (1, 0));
    assert!(own_inbox.recv().await.is_none());
    let refused = client.send_to(&addr("mem://live"), "too late");
    assert!(matches!(refused, Err(SendToError::NotSent(SendError::Closed))), "{refused:?}");
}

#[tokio::test(start_paused = true)]
async fn only_nodes_with_the_secret_are_peers() {
    let network = Network::new(1);
    let secret = Secret::generate();
    let with = |secret| Endpoint::builder("test", secret).registry(registry(&network));
    let (_server, mut inbox) = start(with(secret.clone()).listen("mem://server")).await;
    for stranger in [with(Secret::generate()), builder(&network)] {
        let (stranger, _inbox) = start(stranger).await;
        stranger.send_to(&addr("mem://server"), "let me in").unwrap();
        until(|| stranger.snapshot().class(Class::Gossip).dropped(Dropped::Unreachable) == 1).await;
        assert_eq!(stranger.snapshot().links.retries, 0);
    }
    let (member, _inbox) = start(with(secret)).await;
    member.send_to(&addr("mem://server"), "hello").unwrap();
    assert_eq!(recv(&mut inbox).await.from, member.node());
}

#[tokio::test(start_paused = true)]
async fn a_signed_message_keeps_its_signer_through_a_third_node() {
    let network = Network::new(1);
    let (origin, _inbox) = start(builder(&network)).await;
    let (forwarder, mut forwarded) = start(builder(&network).listen("mem://forwarder")).await;
    let (_last, mut inbox) = start(builder(&network).listen("mem://last")).await;
    origin.send_to(&addr("mem://forwarder"), origin.sign_message("test/1", b"a rumor")).unwrap();
    forwarder.send_to(&addr("mem://last"), recv(&mut forwarded).await.bytes).unwrap();
    let message = recv(&mut inbox).await;
    let signed = SignedMessage::verify("test/1", &message.bytes).unwrap();
    assert_eq!((message.from, signed.signer), (forwarder.node(), origin.node()));
    assert_eq!(signed.bytes, b"a rumor");
}

#[tokio::test]
async fn the_longest_message_arrives_and_a_longer_one_is_refused() {
    for (listen, at_least) in [("tcp://127.0.0.1:0", 1 << 20), ("udp://127.0.0.1:0", 65_000)] {
        let limited = || builder(&Network::new(1)).config(|config| config.max_message = 1 << 20);
        let (client, _inbox) = start(limited()).await;
        let (server, mut inbox) = start(limited().listen(listen)).await;
        let to = server.addresses().remove(0);
        let refused = client.send_to(&to, vec![0; 2 << 20]);
        let Err(SendToError::NotSent(SendError::TooLarge { max, .. })) = refused else {
            panic!("{refused:?}");
        };
        assert!(max >= at_least, "{listen}: {max}");
        // The first message waits for the dial, and the second one finds the conn.
        for _ in 0..2 {
            client.send_to(&to, vec![0; max]).unwrap();
            assert_eq!(recv(&mut inbox).await.bytes.len(), max, "{listen}");
        }
    }
}

#[tokio::test]
async fn bad_addresses_are_refused_at_once() {
    let network = Network::new(1);
    let (client, _inbox) = start(builder(&network)).await;
    for bad in ["pigeon://roof", "tcp://127.0.0.1:0", "tcp://no-port", "node://no-id"] {
        let refused = client.send_to(&addr(bad), "unsent");
        assert!(matches!(refused, Err(SendToError::Address(_))), "{bad}: {refused:?}");
    }
    assert_eq!(client.snapshot().class(Class::Gossip).sent, 0);
    for bad in ["127.0.0.1:0", "pigeon://roof"] {
        let refused = builder(&network).listen(bad).start().await.err();
        assert!(matches!(refused, Some(Error::Registry(_))), "{bad}: {refused:?}");
    }
}

/// A folder for a Unix socket.
struct Folder(tempfile::TempDir);

impl Folder {
    fn new() -> Self {
        Self(tempfile::tempdir().expect("a folder can be created"))
    }

    fn listen_addrs(&self) -> Vec<String> {
        let mut addrs =
            ["tcp", "tls", "udp"].map(|scheme| format!("{scheme}://127.0.0.1:0")).to_vec();
        addrs.extend(cfg!(unix).then(|| format!("unix://{}/socket", self.0.path().display())));
        addrs
    }
}

fn registry(network: &Network) -> Registry {
    let registry = Registry::linked().expect("the schemes differ");
    let mut context = Context::default();
    context.extensions.insert(network.clone());
    registry.configure("mem", context).expect("mem is linked");
    registry
}

fn builder(network: &Network) -> EndpointBuilder {
    Endpoint::builder("test", Admission::Open).registry(registry(network))
}

async fn start(builder: EndpointBuilder) -> (Endpoint, AddressedInbox) {
    builder.start().await.expect("the endpoint starts")
}

/// Starts an endpoint at an address whose last listener may not be closed yet.
async fn start_when_free(network: &Network, addr: &Addr) -> (Endpoint, AddressedInbox) {
    soon(async {
        loop {
            if let Ok(started) = builder(network).listen(addr).start().await {
                return started;
            }
            sleep_until(Instant::now() + Duration::from_millis(1)).await;
        }
    })
    .await
}

/// Sends as a gossip protocol does: messages are lost until the endpoint notices that a conn is dead.
async fn send_until_received(from: &Endpoint, to: &Addr, inbox: &mut AddressedInbox) {
    soon(async {
        loop {
            from.send_to(to, "probe").expect("there is room");
            if let Ok(message) = timeout(Duration::from_millis(100), inbox.recv()).await {
                return assert_eq!(message.map(|message| message.from), Some(from.node()));
            }
        }
    })
    .await;
}

async fn recv(inbox: &mut AddressedInbox) -> AddressedMessage {
    soon(inbox.recv()).await.expect("the endpoint is open")
}

fn addr(text: &str) -> Addr {
    text.parse().expect("an address")
}

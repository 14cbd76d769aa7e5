//! Tests of messages that leave in pieces although they would fit a datagram.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::{net::SocketAddr, sync::Arc, time::Duration};

use rumormill_endpoint::{Admission, Class, Config, Endpoint, Inbox, Inboxes};
use rumormill_identity::SecretKey;
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, Context};
use rumormill_transport_mem::Network;
use tokio::{
    net::UdpSocket,
    task::JoinSet,
    time::{Instant, sleep_until, timeout},
};

const DATAGRAMS: &str = "mem://b?delivery=datagram";
const LONG: Duration = Duration::from_secs(60);

fn start(network: &Network, key: u8) -> (Endpoint, Inboxes) {
    let registry =
        Registry::of([rumormill_transport_mem::FACTORY, rumormill_transport_udp::FACTORY]).unwrap();
    let mut context = Context::default();
    context.extensions.insert(network.clone());
    registry.configure("mem", context).unwrap();
    let config = Config::new("pieces", Admission::Open);
    Endpoint::start(Arc::new(registry), SecretKey::from_bytes(&[key; 32]), config).unwrap()
}

/// Replies to each request with its contents.
async fn echo(endpoint: Endpoint, mut inbox: Inbox) {
    while let Some(message) = inbox.recv().await {
        _ = endpoint.reply(&message, message.bytes.clone());
    }
}

async fn pause(millis: u64) {
    sleep_until(Instant::now() + Duration::from_millis(millis)).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_does_not_read_its_full_inbox_still_sends_long_messages() {
    for at in [DATAGRAMS, "mem://b"] {
        let network = Network::new(7);
        let (a, _unread) = start(&network, 1);
        let (b, mut inboxes) = start(&network, 2);
        a.set_peer_addrs(b.node(), vec![b.listen(&at.parse().unwrap()).await.unwrap()]).unwrap();
        a.send(b.node(), Class::Bulk, "first").unwrap();
        inboxes.bulk.recv().await.unwrap();
        for _ in 0..20 {
            (0..500).for_each(|_| _ = b.send(a.node(), Class::Bulk, "unread"));
            pause(20).await;
        }
        pause(2000).await;
        for number in 0..200 {
            a.send(b.node(), Class::Bulk, vec![number; 20_000]).unwrap();
            let message = timeout(Duration::from_secs(1), inboxes.bulk.recv()).await;
            assert!(
                message.is_ok_and(|message| message.unwrap().bytes[0] == number),
                "{at}: {number}"
            );
        }
    }
}

#[tokio::test]
async fn a_request_in_pieces_reaches_a_peer_that_has_restarted() {
    let network = Network::new(7);
    let (a, _inboxes) = start(&network, 1);
    let mut at: Addr = "udp://127.0.0.1:0".parse().unwrap();
    for len in [1, 10_000] {
        let (b, inboxes) = start(&network, 2);
        // The old listener may not be closed yet.
        let listening = async {
            loop {
                match b.listen(&at).await {
                    Ok(bound) => break bound,
                    Err(_) => tokio::task::yield_now().await,
                }
            }
        };
        at = timeout(LONG, listening).await.unwrap();
        let to = b.node();
        a.set_peer_addrs(to, vec![at.clone()]).unwrap();
        let mut tasks = JoinSet::new();
        tasks.spawn(echo(b, inboxes.bulk));
        assert_eq!(a.request(to, vec![7; len], LONG).await.unwrap().len(), len);
        tasks.shutdown().await;
    }
}

#[tokio::test]
async fn a_path_that_drops_full_packets_still_carries_short_messages() {
    let network = Network::new(7);
    let (a, _inboxes) = start(&network, 1);
    let (b, inboxes) = start(&network, 2);
    let bound = b.listen(&"udp://127.0.0.1:0".parse().unwrap()).await.unwrap();
    let server: SocketAddr = bound.rest().parse().unwrap();
    let proxy = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let to = b.node();
    a.set_peer_addrs(to, vec![format!("udp://{}", proxy.local_addr().unwrap()).parse().unwrap()])
        .unwrap();
    let mut tasks = JoinSet::new();
    tasks.spawn(echo(b, inboxes.bulk));
    tasks.spawn(async move {
        let mut packet = vec![0; 1 << 16];
        let mut client = server;
        loop {
            let Ok((len @ ..1000, from)) = proxy.recv_from(&mut packet).await else { continue };
            if from != server {
                client = from;
            }
            _ = proxy.send_to(&packet[..len], if from == server { client } else { server }).await;
        }
    });
    a.request(to, "before", LONG).await.unwrap();
    let start = Instant::now();
    a.request(to, vec![0; 30_000], 2 * LONG).await.unwrap_err();
    assert!(start.elapsed() < 2 * LONG, "the request was not given up");
    a.request(to, "after", LONG).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn replies_do_not_wait_behind_a_backlog_that_has_room() {
    let network = Network::new(7);
    let (a, _unread) = start(&network, 1);
    let (b, mut inboxes) = start(&network, 2);
    a.set_peer_addrs(b.node(), vec![b.listen(&"mem://b".parse().unwrap()).await.unwrap()]).unwrap();
    a.send(b.node(), Class::Bulk, "first").unwrap();
    inboxes.bulk.recv().await.unwrap();
    for _ in 0..20 {
        (0..500).for_each(|_| _ = b.send(a.node(), Class::Bulk, "unread"));
        pause(20).await;
    }
    let since = Instant::now();
    for _ in 0..50 {
        b.send(a.node(), Class::Bulk, "unread").unwrap();
        pause(2).await;
        let reply = async { b.reply(&inboxes.bulk.recv().await.unwrap(), "reply").unwrap() };
        tokio::join!(a.request(b.node(), "request", LONG), reply).0.unwrap();
    }
    assert!(since.elapsed() < Duration::from_millis(500), "{:?}", since.elapsed());
}

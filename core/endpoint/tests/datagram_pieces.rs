//! Tests of messages that leave in pieces over datagrams.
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
    let to = b.node();
    let mut tasks = JoinSet::new();
    a.set_peer_addrs(to, vec![narrow_path(&bound, 999, &mut tasks).await]).unwrap();
    tasks.spawn(echo(b, inboxes.bulk));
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

#[tokio::test]
async fn no_message_needs_more_than_a_packet() {
    let network = Network::new(7);
    let (a, _inboxes) = start(&network, 1);
    let (b, mut inboxes) = start(&network, 2);
    let at = "udp://127.0.0.1:0?packet=900".parse().unwrap();
    a.listen(&at).await.unwrap();
    let bound = b.listen(&at).await.unwrap();
    let to = b.node();
    let mut tasks = JoinSet::new();
    a.set_peer_addrs(to, vec![narrow_path(&bound, 900, &mut tasks).await]).unwrap();
    tasks.spawn(echo(b, inboxes.bulk));
    for len in (750..910).chain([4000, 60_000, 300_000]) {
        assert_eq!(a.request(to, vec![7; len], LONG).await.unwrap().len(), len);
        a.send(to, Class::Control, vec![7; len]).unwrap();
        assert_eq!(timeout(LONG, inboxes.control.recv()).await.unwrap().unwrap().bytes.len(), len);
    }
}

#[tokio::test]
async fn the_frames_of_a_dead_stream_hold_nothing_up_on_a_path_without_fragments() {
    let network = Network::new(7);
    let (a, _inboxes) = start(&network, 1);
    let (b, inboxes) = start(&network, 2);
    let at = "udp://127.0.0.1:0?packet=1200".parse().unwrap();
    a.listen(&at).await.unwrap();
    let mut tasks = JoinSet::new();
    let datagrams = narrow_path(&b.listen(&at).await.unwrap(), 1200, &mut tasks).await;
    let stream = b.listen(&"mem://b".parse().unwrap()).await.unwrap();
    let to = b.node();
    tasks.spawn(echo(b, inboxes.bulk));
    a.set_peer_addrs(to, vec![stream, datagrams]).unwrap();
    a.request(to, vec![7; 1_000_000], LONG).await.unwrap();
    network.partition_both(&rumormill_transport_mem::Settings::default().host, "b");
    for _ in 0..100 {
        a.send(to, Class::Bulk, vec![7; 3000]).unwrap();
        pause(2).await;
    }
    a.request(to, vec![7; 100_000], LONG).await.unwrap();
    assert_eq!(a.snapshot().class(Class::Bulk).uncertain, 0);
}

#[tokio::test(start_paused = true)]
async fn senders_of_large_messages_wait_for_a_stalled_reader() {
    const LEN: usize = 8 << 20;
    let network = Network::new(7);
    let (receiver, mut inboxes) = start(&network, 0);
    let at = receiver.listen(&DATAGRAMS.parse().unwrap()).await.unwrap();
    let mut senders = Vec::new();
    for key in 1..=10 {
        let (sender, _inboxes) = start(&network, key);
        sender.set_peer_addrs(receiver.node(), vec![at.clone()]).unwrap();
        sender.send(receiver.node(), Class::Bulk, vec![key; LEN]).unwrap();
        senders.push(sender);
        pause(5000).await;
    }
    let acked: u64 = senders.iter().map(|it| it.snapshot().class(Class::Bulk).carried).sum();
    let inbox = Config::new("pieces", Admission::Open).inbox.bytes;
    assert!(acked as usize * LEN <= inbox + (16 << 20), "{acked}");
    for _ in &senders {
        assert_eq!(timeout(LONG, inboxes.bulk.recv()).await.unwrap().unwrap().bytes.len(), LEN);
    }
}

/// Returns an address that leads one client to `server`, and drops datagrams of over `max_len` bytes.
async fn narrow_path(server: &Addr, max_len: usize, tasks: &mut JoinSet<()>) -> Addr {
    let server: SocketAddr = server.rest().parse().unwrap();
    let proxy = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let addr = format!("udp://{}", proxy.local_addr().unwrap()).parse().unwrap();
    tasks.spawn(async move {
        let mut packet = vec![0; 1 << 16];
        let mut client = server;
        loop {
            let Ok((len, from)) = proxy.recv_from(&mut packet).await else { continue };
            if from != server {
                client = from;
            }
            if len <= max_len {
                _ = proxy
                    .send_to(&packet[..len], if from == server { client } else { server })
                    .await;
            }
        }
    });
    addr
}

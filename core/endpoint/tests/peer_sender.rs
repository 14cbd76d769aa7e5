//! Tests of the sender of messages to one peer, and of messages that are received together.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_endpoint::{
    Admission, Class, Config, Endpoint, Inboxes, PeerSender, QueueLimits, SendError,
};
use rumormill_identity::SecretKey;
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, Batch, Context, NodeId};
use rumormill_transport_mem::Network;
use tokio::time::timeout;

const SECOND: Duration = Duration::from_secs(1);

/// Starts a node with queues for 64 messages of together 64 KiB.
fn start(network: &Network, seed: u8) -> (Endpoint, Inboxes) {
    let registry =
        Registry::of([rumormill_transport_mem::FACTORY, rumormill_transport_tcp::FACTORY]);
    let registry = registry.expect("two schemes");
    let mut context = Context::default();
    context.extensions.insert(network.clone());
    registry.configure("mem", context).expect("mem is there");
    let mut config = Config::new("test", Admission::Open);
    config.outbox = QueueLimits { messages: 64, bytes: 64 << 10 };
    let key = SecretKey::from_bytes(&[seed; 32]);
    Endpoint::start(Arc::new(registry), key, config).expect("a good config")
}

fn addr(text: &str) -> Addr {
    text.parse().expect("an address")
}

/// Returns message `number`, whose length differs from that of the one before and the one after.
fn message(number: u32) -> Vec<u8> {
    let len = [4, 60, 4, 1000, 9000][number as usize % 5];
    let mut message = vec![number as u8; len];
    message[..4].copy_from_slice(&number.to_be_bytes());
    message
}

/// Sends messages in all ways, as fast as there is room.
async fn send_all(sender: PeerSender, count: u32) {
    let mut number = 0;
    while number < count {
        sender.send(message(number)).await.expect("the peer is there");
        while let Err(error) = sender.try_send_slice(&message(number + 1)) {
            assert_eq!(error, SendError::Full);
            sender.ready().await.expect("the peer is there");
        }
        let mut batch = Batch::default();
        (2..100).for_each(|more| _ = batch.push_slice(&message(number + more)));
        sender.send_batch(&mut batch).await.expect("the peer is there");
        assert!(batch.is_empty());
        number += 100;
    }
}

async fn messages_arrive_in_order(at: &str) {
    let network = Network::new(7);
    let ((a, _inboxes), (b, mut inboxes)) = (start(&network, 1), start(&network, 2));
    let bound = b.listen(&addr(at)).await.expect("listening");
    a.set_peer_addrs(b.node(), vec![bound]).expect("room");
    let sending = tokio::spawn(send_all(a.sender(b.node()).expect("a peer"), 2000));
    let mut received = 0;
    while received < 2000 {
        let batch = timeout(20 * SECOND, inboxes.bulk.recv_batch()).await.expect("in time");
        let batch = batch.expect("the endpoint is open");
        assert_eq!((batch.from(), batch.is_empty()), (a.node(), false));
        let lens = batch.iter().map(|message| message.bytes.len());
        assert_eq!((lens.clone().count(), lens.sum()), (batch.len(), batch.bytes()));
        for of in batch {
            assert_eq!(of.bytes, message(received));
            received += 1;
        }
    }
    sending.await.expect("no panic");
    let bulk = a.close(5 * SECOND).await.snapshot.class(Class::Bulk).clone();
    assert_eq!((bulk.sent, bulk.carried, bulk.in_flight()), (2000, 2000, 0));
}

#[tokio::test(start_paused = true)]
async fn messages_of_a_sender_arrive_in_order_in_memory() {
    messages_arrive_in_order("mem://b").await;
}

#[tokio::test]
async fn messages_of_a_sender_arrive_in_order_over_tcp() {
    messages_arrive_in_order("tcp://127.0.0.1:0").await;
}

#[tokio::test(start_paused = true)]
async fn what_does_not_fit_is_given_back() {
    let network = Network::new(7);
    let (a, _inboxes) = start(&network, 1);
    let absent = SecretKey::from_bytes(&[2; 32]).node();
    assert_eq!(a.sender(absent).expect_err("it is not known"), SendError::UnknownPeer);
    a.set_peer_addrs(absent, vec![addr("mem://absent")]).expect("room");
    let sender = a.sender(absent).expect("a peer");
    let mut batch: Batch = (0..100_u8).map(|number| vec![number]).collect();
    assert_eq!(sender.try_send_batch(&mut batch), Err(SendError::Full));
    assert_eq!((batch.len(), batch.get(0).expect("36 are left").to_bytes()), (36, vec![64].into()));
    let refused = sender.try_send("one more").expect_err("the queue is full");
    assert_eq!((refused.reason, refused.message), (SendError::Full, Bytes::from("one more")));
    let too_large = sender.send(vec![0; 64 << 10]).await.expect_err("it never fits").reason;
    assert!(matches!(too_large, SendError::TooLarge { .. }), "{too_large:?}");
    // The peer cannot be reached, so its messages are dropped after a while.
    timeout(60 * SECOND, sender.ready()).await.expect("in time").expect("the peer is known");
}

#[tokio::test(start_paused = true)]
async fn a_wait_for_room_ends_with_the_peer_and_the_endpoint() {
    let network = Network::new(7);
    let (a, _inboxes) = start(&network, 1);
    let full = |seed: u8| {
        let node: NodeId = SecretKey::from_bytes(&[seed; 32]).node();
        a.set_peer_addrs(node, vec![addr("mem://absent")]).expect("room");
        let sender = a.sender(node).expect("a peer");
        while sender.try_send_slice(b"x").is_ok() {}
        sender
    };
    let (removed, closed) = (full(2), full(3));
    let ready = |sender: &PeerSender| {
        let sender = sender.clone();
        tokio::spawn(async move { sender.ready().await })
    };
    let (removed_ready, closed_ready) = (ready(&removed), ready(&closed));
    tokio::task::yield_now().await;
    a.remove_peer(removed.node());
    assert_eq!(removed_ready.await.expect("no panic"), Err(SendError::UnknownPeer));
    a.close(Duration::ZERO).await;
    assert_eq!(closed_ready.await.expect("no panic"), Err(SendError::Closed));
    assert_eq!(closed.try_send_slice(b"x"), Err(SendError::Closed));
}

//! Nodes that are known by `send_to`: messages to their ids, and what follows a restart.

use rumormill_endpoint::{
    AddressedInbox, AddressedMessage, Class, Endpoint, RequestError, SendError, Signing,
};
use rumormill_identity::SecretKey;
use rumormill_testkit::until;
use rumormill_transport_api::Addr;
use rumormill_transport_mem::Network;

use super::{
    addr, builder,
    links::{DELIVERIES, RECEIVER, SECOND, on, pass},
    recv, start,
};

#[tokio::test(start_paused = true)]
async fn a_sender_follows_a_client_that_restarts_until_it_is_removed() {
    let network = Network::new(1);
    let key = SecretKey::generate();
    let mut server = start(on(&network, "receiver", "stream")).await;
    let mut sender = None;
    for _ in 0..3 {
        let mut client = start(builder(&network).key(key.clone())).await;
        greet(&client, &addr(RECEIVER), &mut server).await;
        let sender = sender.get_or_insert_with(|| server.0.sender(key.node()).unwrap());
        sender.send("to the id").await.unwrap();
        assert_eq!(recv(&mut client.1).await.bytes, "to the id");
    }
    server.0.remove_peer(key.node());
    greet(&start(builder(&network).key(key)).await, &addr(RECEIVER), &mut server).await;
    assert_eq!(sender.unwrap().try_send_slice(b"late"), Err(SendError::UnknownPeer));
}

#[tokio::test(start_paused = true)]
async fn a_message_waits_for_a_client_that_restarts() {
    let network = Network::new(1);
    let key = SecretKey::generate();
    let mut server = start(on(&network, "receiver", "stream")).await;
    greet(&start(builder(&network).key(key.clone())).await, &addr(RECEIVER), &mut server).await;
    pass(SECOND).await;
    server.0.send(key.node(), Class::Bulk, "early").unwrap();
    let mut client = start(builder(&network).key(key)).await;
    greet(&client, &addr(RECEIVER), &mut server).await;
    assert_eq!(recv(&mut client.1).await.bytes, "early");
}

#[tokio::test(start_paused = true)]
async fn a_client_whose_addresses_fail_is_reached_over_its_own_conn() {
    for routes in [vec![], vec![addr("mem://closed:1")], vec![addr("mem://silent:1")]] {
        let network = Network::new(1);
        let _silent = super::registry(&network).listen(&addr("mem://silent:1")).await.unwrap();
        let mut server = start(on(&network, "receiver", "stream")).await;
        let mut client = start(builder(&network)).await;
        greet(&client, &addr(RECEIVER), &mut server).await;
        server.0.set_peer_addrs(client.0.node(), routes).unwrap();
        for class in [Class::Bulk, Class::Control, Class::Gossip] {
            server.0.send(client.0.node(), class, "to the id").unwrap();
            assert_eq!(recv(&mut client.1).await.bytes, "to the id");
        }
        assert!(server.0.peers()[0].is_connected);
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_node_is_dialled_at_its_latest_address() {
    let network = Network::new(1);
    let key = SecretKey::generate();
    let client = start(builder(&network)).await;
    for number in 0..8 {
        let mut server =
            start(on(&network, &format!("host{number}"), "stream").key(key.clone())).await;
        greet(&client, &server.0.addresses()[0], &mut server).await;
        pass(200 * SECOND).await;
        client.0.send(key.node(), Class::Gossip, "to the id").unwrap();
        assert_eq!(recv(&mut server.1).await.bytes, "to the id");
        server.0.close(SECOND).await;
    }
    assert_eq!(client.0.snapshot().links.failed_dials, 0);
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_address_was_taken_is_unreachable_and_stays_known() {
    let network = Network::new(1);
    let client = start(builder(&network)).await;
    let mut former = start(on(&network, "receiver", "stream")).await;
    greet(&client, &addr(RECEIVER), &mut former).await;
    former.0.close(SECOND).await;
    let mut next = start(on(&network, "receiver", "stream")).await;
    for _ in 0..2 {
        let reply = client.0.request(former.0.node(), "private", 30 * SECOND).await;
        assert_eq!(reply, Err(RequestError::Unreachable));
    }
    greet(&client, &addr(RECEIVER), &mut next).await;
}

#[tokio::test]
async fn a_long_message_dials_the_stream_beside_open_datagrams() {
    let network = Network::new(1);
    let client = start(builder(&network)).await;
    let listening = builder(&network).listen("tcp://127.0.0.1:0").listen("udp://127.0.0.1:0");
    let mut server = start(listening.config(|config| config.idle = SECOND)).await;
    let addrs = server.0.addresses();
    greet(&client, &addrs[0], &mut server).await;
    until(|| !client.0.peers()[0].is_connected).await;
    greet(&client, &addrs[1], &mut server).await;
    client.0.send(server.0.node(), Class::Bulk, vec![0; 100_000]).unwrap();
    assert_eq!(recv(&mut server.1).await.bytes.len(), 100_000);
}

/// A node that signs all frames has no channels, like one of version 0.5.
#[tokio::test(start_paused = true)]
async fn the_first_datagram_after_a_rollback_arrives() {
    for (len, class) in
        [(10, None), (5000, None), (10, Some(Class::Gossip)), (10, Some(Class::Bulk))]
    {
        let network = Network::new(1);
        let key = SecretKey::generate();
        let receiver = || on(&network, "receiver", "datagram").key(key.clone());
        let client = start(on(&network, "client", "datagram")).await;
        let mut server = start(receiver()).await;
        greet(&client, &addr(RECEIVER), &mut server).await;
        server.0.close(SECOND).await;
        let mut server = start(receiver().config(|config| config.signing = Signing::Always)).await;
        match class {
            Some(class) => client.0.send(key.node(), class, vec![0; len]).unwrap(),
            None => client.0.send_to(&addr(RECEIVER), vec![0; len]).unwrap(),
        }
        assert_eq!(recv(&mut server.1).await.bytes.len(), len);
        greet(&client, &addr(RECEIVER), &mut server).await;
    }
}

#[tokio::test(start_paused = true)]
async fn of_two_processes_with_one_key_the_latest_dialer_has_the_id() {
    for delivery in DELIVERIES {
        let network = Network::new(1);
        let key = SecretKey::generate();
        let mut server = start(on(&network, "receiver", delivery)).await;
        let twin = |host| start(on(&network, host, delivery).key(key.clone()));
        let mut twins = [twin("one").await, twin("other").await];
        for turn in 0..8 {
            let twin = &mut twins[turn % 2];
            let hello = greet(twin, &addr(RECEIVER), &mut server).await;
            server.0.send(hello.from, Class::Gossip, "to the id").unwrap();
            assert_eq!(recv(&mut twin.1).await.bytes, "to the id");
            server.0.send_to(&hello.reply_to, "reply").unwrap();
            assert_eq!(recv(&mut twin.1).await.bytes, "reply");
            pass(2 * SECOND).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn two_processes_with_one_key_get_the_messages_for_their_addresses() {
    for delivery in DELIVERIES {
        let network = Network::new(1);
        let key = SecretKey::generate();
        let client = start(on(&network, "client", delivery)).await;
        let twin = |host| start(on(&network, host, delivery).key(key.clone()));
        let mut twins = [twin("one").await, twin("other").await];
        for round in 0..8 {
            for (twin, number) in twins.iter().zip(0..) {
                client.0.send_to(&twin.0.addresses()[0], vec![round, number]).unwrap();
            }
            for (twin, number) in twins.iter_mut().zip(0..) {
                assert_eq!(recv(&mut twin.1).await.bytes, vec![round, number]);
            }
        }
    }
}

async fn greet(
    from: &(Endpoint, AddressedInbox),
    addr: &Addr,
    to: &mut (Endpoint, AddressedInbox),
) -> AddressedMessage {
    from.0.send_to(addr, "hello").expect("it is queued");
    let message = recv(&mut to.1).await;
    assert_eq!(message.bytes, "hello");
    message
}

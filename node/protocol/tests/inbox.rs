//! Calls, requests and replies beside an inbox that is full.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_endpoint::{Class, Dropped, Endpoint, Inbox, RequestError, SendError};
use rumormill_transport_api::NodeId;
use tokio::{
    task::{JoinHandle, JoinSet},
    time::{Instant, timeout},
};

use crate::peer::{MS, Peer, SECOND, echo, network, pair, pause};

#[tokio::test(start_paused = true)]
async fn calls_and_replies_pass_an_inbox_that_is_never_read_and_no_message_is_lost() {
    let (mut a, mut b) = pair(&network(), "stream").await;
    a.serve(echo("echo/1", Duration::ZERO));
    reply_to_all(b.endpoint.clone(), b.inbox.take().unwrap(), Duration::ZERO);
    let flood = flood(&b, a.id, 60_000);
    for _ in 0..20 {
        pause(3 * SECOND).await;
        b.protocols.call_bytes(a.id, "echo/1", "").timeout(20 * MS).await.unwrap();
        a.endpoint.request(b.id, "", 20 * MS).await.unwrap();
    }
    assert!(!flood.is_finished(), "the sender waits");
    let mut inbox = a.inbox.take().unwrap();
    for number in 0..60_000_u32 {
        let message = timeout(SECOND, inbox.recv()).await.unwrap().unwrap();
        assert_eq!(message.bytes[..4], number.to_be_bytes());
    }
}

#[tokio::test(start_paused = true)]
async fn a_sender_that_never_waits_is_refused_and_its_calls_go_on() {
    let (a, b) = pair(&network(), "stream").await;
    a.serve(echo("echo/1", Duration::ZERO));
    let mut accepted = [0; 10];
    for second in &mut accepted {
        for _ in 0..100 {
            let send = |_| b.endpoint.send(a.id, Class::Bulk, vec![0; 100]);
            *second += (0..100).map(send).filter(Result::is_ok).count();
            pause(10 * MS).await;
        }
    }
    assert!(accepted[0] > 8192 && accepted[2..] == [0; 8], "{accepted:?}");
    assert_eq!(b.endpoint.send(a.id, Class::Bulk, ""), Err(SendError::Full));
    b.protocols.call_bytes(a.id, "echo/1", "").timeout(20 * MS).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_pause_whose_end_is_lost_expires() {
    let network = network();
    let (a, b) = pair(&network, "stream").await;
    let _flood = flood(&b, a.id, 60_000);
    pause(SECOND).await;
    let sender = b.endpoint.sender(a.id).unwrap();
    assert!(timeout(20 * SECOND, sender.ready()).await.is_err());
    network.partition_both("h1", "h2");
    timeout(5 * SECOND, sender.ready()).await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn requests_succeed_again_soon_after_an_overload() {
    let (mut server, client) = pair(&network(), "stream").await;
    reply_to_all(server.endpoint.clone(), server.inbox.take().unwrap(), MS);
    let mut later = JoinSet::new();
    // The server manages 1,000 a second. It gets 2,000 for 5 s, and then 500.
    for tick in 0..800 {
        for _ in 0..if tick < 500 { 20 } else { 5 } {
            let (client, to) = (client.endpoint.clone(), server.id);
            let request = async move { client.request(to, vec![0; 100], SECOND).await.is_ok() };
            if tick < 600 { drop(tokio::spawn(request)) } else { drop(later.spawn(request)) }
        }
        pause(10 * MS).await;
    }
    assert_eq!(later.join_all().await, [true; 1000]);
}

#[tokio::test(start_paused = true)]
async fn a_request_that_is_given_up_in_the_queue_is_not_sent() {
    let (a, mut b) = pair(&network(), "stream").await;
    // The handshake takes longer than this.
    a.endpoint.request(b.id, "given up", MS).await.unwrap_err();
    a.endpoint.send(b.id, Class::Bulk, "later").unwrap();
    assert_eq!(b.inbox.take().unwrap().recv().await.unwrap().bytes, "later");
    let dropped = a.endpoint.snapshot().class(Class::Bulk).dropped.clone();
    assert!(dropped.contains(&(Dropped::Displaced, 1)), "{dropped:?}");
}

#[tokio::test(start_paused = true)]
async fn a_refused_reply_ends_its_request_unless_it_is_tried_again() {
    for is_tried_again in [false, true] {
        let (a, mut b) = pair(&network(), "stream").await;
        let (mut requests, start) = (JoinSet::new(), Instant::now());
        for _ in 0..64 {
            let (endpoint, to) = (a.endpoint.clone(), b.id);
            requests.spawn(async move { endpoint.request(to, "", 600 * SECOND).await });
        }
        let (reply, mut refused) = (Bytes::from(vec![0; 1_000_000]), Vec::new());
        for _ in 0..64 {
            let request = b.inbox.as_mut().unwrap().recv().await.unwrap();
            refused.extend(b.endpoint.reply(&request, reply.clone()).is_err().then_some(request));
        }
        for request in refused.iter().filter(|_| is_tried_again) {
            pause(SECOND).await;
            b.endpoint.reply(request, "shorter").unwrap();
        }
        let failures: Vec<_> =
            requests.join_all().await.into_iter().filter_map(Result::err).collect();
        let expected = if is_tried_again { 0 } else { refused.len() };
        assert_eq!(failures, vec![RequestError::ReplyDropped; expected]);
        assert!(refused.len() > 8 && (is_tried_again || start.elapsed() < 5 * SECOND));
    }
}

#[tokio::test(start_paused = true)]
async fn a_backlog_of_one_peer_does_not_delay_the_message_of_another() {
    let network = network();
    let (mut a, b) = pair(&network, "stream").await;
    let c = Peer::start(&network, 3, "stream").await;
    c.add(&a);
    let _flood = flood(&b, a.id, 60_000);
    pause(SECOND).await;
    c.endpoint.send(a.id, Class::Bulk, "other").unwrap();
    let (mut inbox, start) = (a.inbox.take().unwrap(), Instant::now());
    while inbox.recv().await.unwrap().from != c.id {
        pause(MS).await;
    }
    assert!(start.elapsed() < 6 * SECOND, "it waits for one filling: {:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_request_to_a_node_without_an_inbox_fails_at_once() {
    let (a, mut b) = pair(&network(), "stream").await;
    b.inbox = None;
    let result = a.endpoint.request(b.id, "", 100 * MS).await;
    assert_eq!(result, Err(RequestError::NoInbox));
}

/// Sends numbered messages, and waits for room.
fn flood(from: &Peer, to: NodeId, count: u32) -> JoinHandle<()> {
    let sender = from.endpoint.sender(to).unwrap();
    tokio::spawn(async move {
        for number in 0..count {
            if sender.send([&number.to_be_bytes()[..], &[0; 1000]].concat()).await.is_err() {
                break;
            }
        }
    })
}

fn reply_to_all(endpoint: Arc<Endpoint>, mut inbox: Inbox, work: Duration) {
    tokio::spawn(async move {
        while let Some(request) = inbox.recv().await {
            pause(work).await;
            endpoint.reply(&request, "").unwrap();
        }
    });
}

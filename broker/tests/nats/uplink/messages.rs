//! Messages, groups and requests between brokers at one hub.

use std::{sync::Arc, time::Duration};

use rumormill_broker::{Broker, Limits, Message, RequestError, StartAt};
use rumormill_identity::SecretKey;
use rumormill_testkit::{soon, until};

use super::hub::{Hub, sync};
use crate::{
    client::{scripted_broker::message, test_broker::name},
    nats::raw_client::{RawClient, any_topic, publish, request},
};

#[tokio::test(flavor = "multi_thread")]
async fn messages_cross_once_and_in_the_order_of_their_publisher() {
    const MESSAGES: usize = 600;
    let Some(hub) = Hub::start().await else { return };
    let (a, b) = (hub.leaf().await, hub.leaf().await);
    let (mut near, mut far) = (a.nats("SUB m.* 1\r\n").await, b.nats("SUB m.> 1\r\n").await);
    let (mut by_name, mut at_hub) =
        (b.test.subscribe("m.0").await, RawClient::with(&hub.clients, "SUB m.* 1\r\n").await);
    sync(&a.addr, &b.addr).await;
    // Runs of one subject, single messages, requests and long ones each take another path.
    let subject = |number: usize| format!("m.{}", number / 7 % 3);
    let payload = |number: usize| format!("{number:0>len$}", len = [1, 3_000][number / 50 % 2]);
    let send = |number: usize| {
        [publish, publish, request][number / 5 % 3](&subject(number), &payload(number))
    };
    a.nats(&(0..MESSAGES).map(send).collect::<String>()).await;
    for number in 0..MESSAGES {
        for client in [&mut near, &mut far, &mut at_hub] {
            assert_eq!(client.message().await, (subject(number), "1".into(), payload(number)));
        }
        if subject(number) == "m.0" {
            assert_eq!(message(&mut by_name).await.payload, payload(number));
        }
    }
    sync(&a.addr, &b.addr).await;
    sync(&b.addr, &a.addr).await;
    assert_eq!([near.exchange("").await, far.exchange("").await], ["", ""]);
    assert!(by_name.try_next().is_none());
}

#[tokio::test(flavor = "multi_thread")]
async fn headers_cross_and_a_receipt_counts_the_hub_while_it_has_subscribers() {
    let Some(hub) = Hub::start().await else { return };
    let (a, b) = (hub.leaf().await, hub.leaf().await);
    let (client, mut nats) = (a.test.client().await, b.nats("SUB news 7\r\n").await);
    let mut ours = b.test.subscribe("news").await;
    sync(&a.addr, &b.addr).await;
    let news = Message::new(name("news"), "hi").with_reply_to(name("back"));
    let news = news.with_header("Trace", "8").expect("a header");
    let receipt = soon(client.publish(&news).expect("room")).await.expect("accepted");
    assert_eq!(receipt.subscribers, 1);
    let got = message(&mut ours).await;
    assert_eq!((got.headers().get("Trace"), got.reply_to()), (Some("8"), Some(name("back"))));
    let wanted = "HMSG news 7 back 22 24\r\nNATS/1.0\r\nTrace: 8\r\n\r\nhi\r\n";
    assert_eq!(nats.exchange("").await, wanted);
    drop((ours, nats));
    soon(async { while client.publish_to("news", "").await.expect("accepted").subscribers > 0 {} })
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_spans_brokers_and_prefers_its_own_members() {
    const MESSAGES: usize = 200;
    let Some(hub) = Hub::start().await else { return };
    let (a, b) = (hub.leaf().await, hub.leaf().await);
    let client = b.test.client().await;
    let mut far = soon(client.subscribe_to("jobs").group("workers")).await.expect("a group");
    let mut far_nats = b.nats("SUB j.* workers 1\r\nSUB jobs audit 2\r\n").await;
    let mut near = a.nats("SUB jobs workers 1\r\nSUB j.* workers 2\r\n").await;
    let mut plain = b.nats("SUB j.* 1\r\n").await;
    sync(&a.addr, &b.addr).await;
    let job = |number: usize| publish("jobs", &number.to_string()) + &publish("j.a", "");
    let mut publisher = a.nats(&(0..MESSAGES).map(job).collect::<String>()).await;
    for number in 0..MESSAGES {
        assert_eq!(near.message().await.2, number.to_string());
        assert_eq!(near.message().await.0, "j.a");
        // These messages have reached the other broker, but not its members of the same group.
        assert_eq!(far_nats.message().await, ("jobs".into(), "2".into(), number.to_string()));
        assert_eq!(plain.message().await.0, "j.a");
    }
    near.exchange("UNSUB 1\r\nUNSUB 2\r\n").await;
    publisher.exchange(&job(MESSAGES)).await;
    assert_eq!(message(&mut far).await.payload, MESSAGES.to_string());
    assert_eq!([far_nats.message().await.1, far_nats.message().await.1], ["2", "1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_find_responders_anywhere_and_learn_when_there_are_none() {
    let Some(hub) = Hub::start().await else { return };
    let (a, b) = (hub.leaf().await, hub.leaf().await);
    let mut requester = a.test.client().await.requester().await.expect("covered");
    let (question, deadline) = (Message::new(name("time"), "now?"), Duration::from_secs(60));
    let none = requester.request(question.clone(), deadline).await;
    assert!(matches!(none, Err(RequestError::NoResponders)), "{none:?}");
    let mut nats = a.nats("SUB back 1\r\n").await;
    assert!(nats.exchange(&request("time", "")).await.contains("NATS/1.0 503"));

    let mut clock = b.nats("SUB time clocks 1\r\n").await;
    sync(&a.addr, &b.addr).await;
    let mut respond = async || {
        let (line, _payload) = (clock.line().await, clock.line().await);
        clock.send(&publish(line.split(' ').nth(3).expect("a subject for replies"), "noon")).await;
    };
    let (reply, ()) = tokio::join!(requester.request(question, deadline), respond());
    assert_eq!(reply.expect("a reply").payload, "noon");
    // The subscription for the reply is as new as the request.
    nats.send("SUB fresh 2\r\nPUB time fresh 0\r\n\r\n").await;
    respond().await;
    assert_eq!(nats.message().await, ("fresh".into(), "2".into(), "noon".into()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_keeps_messages_gets_them_without_subscribers() {
    let Some(hub) = Hub::start().await else { return };
    let a = hub.leaf().await;
    let mut config = a.test.broker.config();
    config.topics.entry(name("price")).or_default().retention.messages = 1;
    a.test.broker.reload(config).expect("a new topic");
    sync(&hub.clients, &a.addr).await;
    RawClient::with(&hub.clients, &publish("price", "7")).await;
    sync(&hub.clients, &a.addr).await;
    let client = a.test.client().await;
    let mut late = soon(client.subscribe_to("price").start(StartAt::Last)).await.expect("a topic");
    assert_eq!(message(&mut late).await.payload, "7");
}

#[tokio::test(flavor = "multi_thread")]
async fn brokers_that_share_all_subjects_know_each_other() {
    let Some(hub) = Hub::start().await else { return };
    let start = async |options: &str| {
        let (key, registry) = (SecretKey::generate(), rumormill_registry::Registry::of([]));
        let (registry, config) = (Arc::new(registry.expect("empty")), any_topic(Limits::default()));
        let broker = Broker::start(registry, Some(key.clone()), config).expect("valid");
        let hub = format!("{}{options}", hub.leaves).parse().expect("an address");
        broker.attach(&[hub]).await.expect("valid options");
        until(|| broker.uplink().is_some_and(|it| it.hub.is_some())).await;
        (broker, key.node())
    };
    let ((partial, _), (a, _), (b, id)) =
        (start("?export=a").await, start("").await, start("").await);
    let peers = a.uplink_peers();
    until(|| *peers.borrow() == [id].into()).await;
    assert!(partial.uplink_peers().borrow().is_empty());
    assert_eq!(b.stop(Duration::from_secs(60)).await.aborted, 0);
    until(|| peers.borrow().is_empty()).await;
}

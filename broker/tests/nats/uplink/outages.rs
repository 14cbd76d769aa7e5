//! Hubs that are away, slow or broken.

use rumormill_broker::{Limits, Subscription, SubscriptionEvent};
use rumormill_testkit::{soon, until};

use super::{
    hub::{Hub, Leaf, Port, sync},
    scripted_hub::ScriptedHub,
};
use crate::{
    client::scripted_broker::message,
    nats::raw_client::{any_topic, publish, request},
};

async fn gap(subscription: &mut Subscription) {
    let event = soon(subscription.next()).await;
    assert!(
        matches!(event, Some(SubscriptionEvent::Gap(gap)) if gap.missing().is_none()),
        "{event:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn local_traffic_goes_on_while_the_hub_is_away() {
    let Some(mut hub) = Hub::start().await else { return };
    let (a, b) = (hub.leaf().await, hub.leaf().await);
    let mut local = [a.test.subscribe("n.a").await, a.test.subscribe("n.*").await];
    let mut far = b.nats("SUB n.a 1\r\nSUB service 2\r\n").await;
    sync(&a.addr, &b.addr).await;
    let before = a.stats().dropped.away;
    hub.kill();
    for subscription in &mut local {
        gap(subscription).await;
    }
    let mut publisher = a.nats(&(publish("n.a", "local") + "SUB back 1\r\n")).await;
    assert!(publisher.exchange(&request("service", "")).await.contains("NATS/1.0 503"));
    assert!(a.stats().dropped.away >= before + 2 && a.stats().hub.is_none());

    hub.restart().await;
    sync(&a.addr, &b.addr).await;
    sync(&b.addr, &a.addr).await;
    far.send(&publish("n.a", "far")).await;
    for subscription in &mut local {
        assert_eq!(message(subscription).await.payload, "local");
        gap(subscription).await;
        assert_eq!(message(subscription).await.payload, "far");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_goes_on_to_a_server_that_its_hub_has_named() {
    let Some(second) = Hub::start().await else { return };
    let (first, unused) = (ScriptedHub::listen().await, Port::reserve());
    let urls = format!("\"{}\",\"{}\",\"no address\"", unused.socket(), second.leaves.rest());
    let (leaf, conn) = first.leaf(any_topic(Limits::default()), &urls, "").await;
    // From now on the first hub closes each conn at once.
    let refuse = async {
        drop(conn);
        while first.0.accept().await.is_ok() {}
    };
    tokio::select! {
        () = refuse => panic!("the listener has failed"),
        () = until(|| leaf.stats().hub.as_ref() == Some(&second.leaves)) => (),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hub_that_does_not_read_holds_up_no_local_subscriber() {
    const MESSAGES: u64 = 256;
    let (hub, limits) =
        (ScriptedHub::listen().await, Limits { memory: 16 << 20, ..Limits::default() });
    let (leaf, conn) = hub.leaf(any_topic(limits), "", "LS+ big\r\n").await;
    let (mut local, mut publisher) = (leaf.nats("SUB big 1\r\n").await, leaf.nats("").await);
    let big = publish("big", &"x".repeat(128 << 10));
    for _ in 0..MESSAGES {
        tokio::join!(publisher.send(&big), local.message());
        assert!(leaf.stats().waiting <= limits.memory / 8);
    }
    assert!(leaf.stats().dropped.slow > 0);
    drop(conn);
    until(|| {
        let stats = leaf.stats();
        stats.sent + stats.dropped.slow + stats.dropped.away == MESSAGES
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_bytes_end_only_the_conn_to_the_hub() {
    let hub = ScriptedHub::listen().await;
    let (leaf, mut conn) = hub.leaf(any_topic(Limits::default()), "", "").await;
    let mut local = leaf.nats("SUB a 1\r\n").await;
    for bad in ["LMSG a 999999999\r\n", "HMSG a 9 1\r\n", "INFO [\r\n", "\0\r\n"] {
        // Neither an error of the hub nor a subject that no topic can have ends anything.
        conn.send(&format!("-ERR 'No'\r\nLMSG a.* 0\r\n\r\nLMSG a 4\r\ngood\r\n{bad}")).await;
        assert_eq!(local.message().await.2, "good");
        conn.rest().await;
        conn = hub.accept("", "").await;
    }
    until(|| leaf.stats().dropped.refused == 4).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_silent_hub_is_left() {
    let hub = ScriptedHub::listen().await;
    let (config, addr) = (any_topic(Limits::default()), hub.addr());
    let start = Leaf::start(config, &addr, "?ping_interval=10ms");
    let silent = async {
        let mut conn = hub.open(r#"{"leafnode_urls":[]}"#).await;
        conn.send("PONG\r\n").await;
        conn.rest().await
    };
    let (leaf, received) = tokio::join!(start, silent);
    assert!(received.starts_with("CONNECT {"), "{received}");
    until(|| leaf.stats().failures > 0).await;
}

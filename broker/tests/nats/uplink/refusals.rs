//! What a hub refuses, and what clients do that it would refuse.

use rumormill_broker::{Access, Limits, TopicConfig};
use rumormill_testkit::until;
use serde_json::Value;

use super::{
    hub::{Hub, Leaf, sync},
    scripted_hub::ScriptedHub,
};
use crate::nats::raw_client::{RawClient, any_topic, config, publish, request};

#[tokio::test(flavor = "multi_thread")]
async fn a_subscription_beyond_the_limit_of_the_hub_ends_no_conn() {
    let Some(hub) = Hub::with("max_subscriptions: 10", "").await else { return };
    let leaf = hub.leaf().await;
    let mut early = leaf.nats("SUB early 1\r\n").await;
    let mut at_hub = RawClient::with(&hub.clients, "SUB up 1\r\n").await;
    sync(&hub.clients, &leaf.addr).await;
    let many: String = (0..20).map(|number| format!("SUB many.{number} {number}\r\n")).collect();
    let _greedy = leaf.nats(&(many + &publish("up", ""))).await;
    // The hub has refused the subscriptions before it gets the message.
    at_hub.message().await;
    at_hub.send(&publish("early", "still")).await;
    assert_eq!(early.message().await.2, "still");
    assert_eq!(leaf.stats().failures, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refusal_that_has_ended_a_conn_ends_no_further_one() {
    let hub = ScriptedHub::listen().await;
    let (leaf, mut conn) = hub.leaf(any_topic(Limits::default()), "", "LS+ >\r\n").await;
    let mut client = leaf.nats("SUB hidden 1\r\n").await;
    for (ops, error) in [
        (publish("a", "long"), "Maximum Payload Violation"),
        (publish("secret", ""), "Permissions Violation for Publish to \"secret\""),
        (publish("a", ""), "Permissions Violation for Subscription to \"hidden\""),
    ] {
        client.exchange(&ops).await;
        while !conn.line().await.starts_with("LMSG") {}
        conn.send(&format!("-ERR '{error}'\r\n")).await;
        let attachments = leaf.stats().attachments;
        drop(conn);
        conn = hub.accept("", "LS+ >\r\n").await;
        until(|| leaf.stats().attachments > attachments).await;
    }
    let again = [publish("a", "long"), publish("secret", ""), publish("a", "ok")].concat();
    client.exchange(&format!("UNSUB 1\r\n{again}")).await;
    // Without an announcement there is no `LS-`.
    assert_eq!(conn.line().await, "LMSG a 2\r\n");
    let dropped = leaf.stats().dropped;
    assert_eq!((dropped.too_large, dropped.denied), (1, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_that_is_evicted_for_its_name_goes_on_with_another() {
    let Some(hub) = Hub::start().await else { return };
    let start = || Leaf::start(any_topic(Limits::default()), &hub.leaves, "?name=twin");
    let first = start().await.attached().await;
    let second = start().await.attached().await;
    until(|| first.stats().attachments == 2).await;
    sync(&first.addr, &second.addr).await;
    sync(&second.addr, &first.addr).await;
    assert_eq!([first.stats().failures, second.stats().failures], [1, 0]);
}

/// A cluster notices no duplicate at another of its servers, and passes no message between leaves that
/// name the same cluster.
#[tokio::test(flavor = "multi_thread")]
async fn brokers_with_one_name_are_distinct_leaves_of_a_cluster() {
    let mut clusters = Vec::new();
    for _ in 0..2 {
        let hub = ScriptedHub::listen().await;
        let addr = hub.addr();
        let start = Leaf::start(any_topic(Limits::default()), &addr, "?name=twin");
        let connect =
            async { hub.open(r#"{"leafnode_urls":[],"cluster":"hub"}"#).await.line().await };
        let (_leaf, connect) = tokio::join!(start, connect);
        let connect: Value = serde_json::from_str(&connect["CONNECT ".len()..]).expect("JSON");
        assert_eq!(connect["name"], "twin");
        clusters.push(connect["cluster"].as_str().expect("a name").to_owned());
    }
    assert_ne!(clusters[0], clusters[1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn replies_to_other_clusters_and_accounts_need_only_the_rights_of_an_inbox() {
    let hub = ScriptedHub::listen().await;
    let script = "INFO {\"export\":{\"allow\":[\"_INBOX.>\"]}}\r\nLS+ >\r\n";
    for topic in [">", "_INBOX.>"] {
        let topics = config([(topic, TopicConfig::default())]);
        let (leaf, mut conn) = hub.leaf(topics, "", script).await;
        let mut client = leaf.nats("").await;
        client.exchange(&request("_GR_.abcdef.ghijkl.other", "")).await;
        for subject in ["_GR_.abcdef.ghijkl._INBOX.a", "_R_.a.b", "_GR_.abcdef.ghijkl._R_.a"] {
            assert_eq!(client.exchange(&publish(subject, "")).await, "");
            assert_eq!(conn.line().await, format!("LMSG {subject} 0\r\n"));
            conn.line().await;
        }
        leaf.test.broker.stop(std::time::Duration::ZERO).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reply_to_another_account_crosses_in_the_middle_of_a_run() {
    let hub = ScriptedHub::listen().await;
    let local = TopicConfig { subscribe: Access::Only(Vec::new()), ..TopicConfig::default() };
    let topics = config([(">", local), ("_INBOX.>", TopicConfig::default())]);
    let (leaf, mut conn) = hub.leaf(topics, "", "LS+ >\r\n").await;
    let subjects = ["_INBOX.a", "_R_.a.b", "_INBOX.b"];
    leaf.nats(&subjects.map(|subject| publish(subject, "")).concat()).await;
    for subject in subjects {
        assert_eq!(conn.line().await, format!("LMSG {subject} 0\r\n"));
        conn.line().await;
    }
}

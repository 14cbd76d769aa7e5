//! JetStream of the hub, through a broker. `dev/compat/nats/durability.py` does the same with a real client.

use rumormill_broker::Limits;
use rumormill_testkit::soon;

use super::{
    hub::{Hub, Leaf},
    scripted_hub::ScriptedHub,
};
use crate::{
    client::scripted_broker::message,
    nats::{
        accounts::write_as,
        raw_client::{RawClient, any_topic, request},
    },
};

/// Returns the reply to a request.
async fn call(client: &mut RawClient, subject: &str, payload: &str) -> String {
    client.send(&request(subject, payload)).await;
    let (_, _, reply) = client.message().await;
    assert!(!reply.contains("\"error\""), "{subject}: {reply}");
    reply
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_stores_messages_and_delivers_them_with_their_subjects() {
    let Some(hub) = Hub::start().await else { return };
    let leaf = hub.leaf().await;
    let mut nats = leaf.nats("SUB back 1\r\n").await;
    assert!(nats.info.contains(&format!("\"{}\"", leaf.stats().hub_version.expect("known"))));
    call(&mut nats, "$JS.API.STREAM.CREATE.S", r#"{"name":"S","subjects":["orders.>"]}"#).await;
    assert!(call(&mut nats, "orders.a@b", "one").await.contains("\"seq\":1"));
    let client = leaf.test.client().await;
    let ack = soon(client.request("orders.ours", "two")).await.expect("an ack");
    assert!(String::from_utf8_lossy(&ack.payload).contains("\"seq\":2"));

    let config = r#"{"durable_name":"C","ack_policy":"explicit","filter_subject":"orders.>"}"#;
    let consumer = format!(r#"{{"stream_name":"S","config":{config}}}"#);
    // Clients put the filter into the subject, with its wildcards.
    call(&mut nats, "$JS.API.CONSUMER.CREATE.S.C.orders.>", &consumer).await;
    nats.send(&request("$JS.API.CONSUMER.MSG.NEXT.S.C", "1")).await;
    let (line, payload) = (nats.line().await, nats.line().await);
    let words: Vec<_> = line.split(' ').collect();
    assert_eq!((&words[..3], &*payload), (&["MSG", "orders.a@b", "1"][..], "one\r\n"));
    assert!(words[3].starts_with("$JS.ACK.S.C.") && !words[3].contains('@'), "{line}");
    call(&mut nats, words[3], "+ACK").await;

    let mut inbox = leaf.test.subscribe("inbox").await;
    nats.send("PUB $JS.API.CONSUMER.MSG.NEXT.S.C inbox 1\r\n1\r\n").await;
    let second = message(&mut inbox).await;
    assert_eq!(second.payload, "two");
    soon(client.request(second.reply_to().expect("for the ack").as_str(), "+ACK"))
        .await
        .expect("acked");
    let info = call(&mut nats, "$JS.API.CONSUMER.INFO.S.C", "").await;
    assert!(info.contains("\"num_ack_pending\":0"), "{info}");
    let without_consumer = nats.exchange(&request("$JS.ACK.S.gone.1.1.1.1.0", "+ACK")).await;
    assert!(without_consumer.contains("NATS/1.0 503"), "{without_consumer:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_with_a_filter_reaches_the_local_subscribers_that_cover_it() {
    let hub = ScriptedHub::listen().await;
    let (leaf, mut conn) = hub.leaf(any_topic(Limits::default()), "", "LS+ api.>\r\n").await;
    let mut nats = leaf.nats("SUB api.> 1\r\nSUB api.a 2\r\n").await;
    assert_eq!(nats.exchange(&request("api.*", "")).await, "MSG api.* 1 back 0\r\n\r\n");
    while conn.line().await != "LMSG api.* back 0\r\n" {}
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bucket_gets_messages_although_the_hub_does_not_announce_it() {
    let Some(hub) = Hub::start().await else { return };
    let leaf = hub.leaf().await;
    let mut nats = leaf.nats("SUB back 1\r\n").await;
    for (stream, subject) in [("KV_b", "$KV.b"), ("OBJ_b", "$O.b")] {
        let config = format!(r#"{{"name":"{stream}","subjects":["{subject}.>"]}}"#);
        call(&mut nats, &format!("$JS.API.STREAM.CREATE.{stream}"), &config).await;
        assert!(call(&mut nats, &format!("{subject}.key"), "value").await.contains("\"seq\":1"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stored_message_of_any_length_is_read_directly_and_in_base64() {
    let Some(hub) = Hub::start().await else { return };
    let leaf = hub.leaf().await;
    let mut nats = leaf.nats("SUB back 1\r\n").await;
    let config = r#"{"name":"KV_b","subjects":["$KV.b.>"],"allow_direct":true}"#;
    call(&mut nats, "$JS.API.STREAM.CREATE.KV_b", config).await;
    // Such a subscription makes the broker publish all replies to their topic.
    let _all = leaf.test.subscribe("*").await;
    for len in [4, 1 << 20] {
        let value = "x".repeat(len);
        call(&mut nats, "$KV.b.key", &value).await;
        let stored =
            call(&mut nats, "$JS.API.STREAM.MSG.GET.KV_b", r#"{"last_by_subj":"$KV.b.key"}"#);
        assert!(stored.await.len() > len / 3 * 4);
        nats.send(&request("$JS.API.DIRECT.GET.KV_b.$KV.b.key", "")).await;
        assert!(nats.line().await.starts_with("HMSG back "));
        while nats.line().await != "\r\n" {}
        assert!(nats.line().await.trim_end() == value);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_with_a_wildcard_is_created_under_an_imported_prefix() {
    let accounts = r#"accounts {
        A { jetstream: enabled, exports [{ service: "$JS.API.>", response_type: stream }] }
        B { users [{ user: b, password: p }],
            imports [{ service: { account: A, subject: "$JS.API.>" }, to: "OF_A.>" }] } }"#;
    let Some(hub) = Hub::with(accounts, "").await else { return };
    let auth = format!("?{}", write_as(hub.folder.path(), "auth", "user b p", 0o600));
    let leaf = Leaf::start(any_topic(Limits::default()), &hub.leaves, &auth).await.attached().await;
    let mut nats = leaf.nats("SUB back 1\r\n").await;
    call(&mut nats, "OF_A.STREAM.CREATE.S", r#"{"name":"S","subjects":["orders.>"]}"#).await;
    let consumer = r#"{"stream_name":"S","config":{"name":"C","filter_subject":"orders.>"}}"#;
    call(&mut nats, "OF_A.CONSUMER.CREATE.S.C.orders.>", consumer).await;
}

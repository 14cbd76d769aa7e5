//! What a broker at a hub tells its clients about itself.

use rumormill_broker::Limits;
use serde_json::Value;

use super::hub::Leaf;
use super::scripted_hub::ScriptedHub;
use crate::nats::raw_client::{any_topic, http, listen, publish};

const DRY_RUN: &str = "NATS/1.0\r\nNats-Trace-Dest: traces\r\nNats-Trace-Only: true\r\n\r\n";

#[tokio::test(flavor = "multi_thread")]
async fn info_and_varz_have_the_version_and_the_limit_of_the_hub() {
    let hub = ScriptedHub::listen().await;
    let info = r#"INFO {"version":"2.14.1","api_lvl":4,"max_payload":5000}"#;
    let (leaf, _conn) = hub.leaf(any_topic(Limits::default()), "", &format!("{info}\r\n")).await;
    let info: Value = serde_json::from_str(&leaf.nats("").await.info[5..]).expect("JSON");
    let monitor = listen(&leaf.test, "nats+http", "").await;
    let varz = http(&monitor, "GET /varz HTTP/1.1\r\nHost: a").await.1;
    let varz: Value = serde_json::from_str(&varz).expect("JSON");
    for claims in [&info, &varz] {
        assert_eq!(claims["version"], "2.14.1");
        assert_eq!(claims["max_payload"], 5_000);
    }
    assert_eq!(info["api_lvl"], 4);
    assert_eq!(varz["leafnodes"], 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_that_is_only_traced_goes_to_a_hub_with_tracing_alone() {
    for (version, delivered) in [("2.10.29", 2), ("2.11.0", 0)] {
        let hub = ScriptedHub::listen().await;
        let script = format!("INFO {{\"version\":\"{version}\"}}\r\nLS+ a\r\n");
        let (leaf, mut conn) = hub.leaf(any_topic(Limits::default()), "", &script).await;
        let mut client = leaf.nats("SUB * 1\r\n").await;
        let dry_run = format!("HPUB a {len} {len}\r\n{DRY_RUN}\r\n", len = DRY_RUN.len());
        // The second one comes in the middle of a run.
        let received = client.exchange(&[&*dry_run, &publish("b", ""), &dry_run].concat()).await;
        assert_eq!(received.matches("HMSG a").count(), delivered, "{received}");
        assert!(received.contains("MSG b"), "{received}");
        for _ in 0..2 {
            while !conn.line().await.starts_with("HMSG a ") {}
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_attaches_to_a_hub_that_advertises_no_address_and_names_a_cluster() {
    let hub = ScriptedHub::listen().await;
    let addr = hub.addr();
    let accept = async {
        let mut conn = hub.open(r#"{"client_id":7,"info_on_connect":true}"#).await;
        let connect = conn.line().await;
        conn.send("PONG\r\nPONG\r\n").await;
        (conn, connect)
    };
    let start = Leaf::start(any_topic(Limits::default()), &addr, "?name=edge");
    let (leaf, (_conn, connect)) = tokio::join!(start, accept);
    assert!(connect.contains(r#""cluster":"leaf-edge""#), "{connect}");
    leaf.attached().await;
}

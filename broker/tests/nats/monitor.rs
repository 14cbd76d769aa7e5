//! The monitoring routes.

use std::time::Duration;

use rumormill_broker::Limits;
use rumormill_testkit::until;
use rumormill_transport_api::Addr;
use serde_json::{Value, json};

use super::raw_client::{RawClient, any_topic, http, listen, publish, request, start};

async fn get(addr: &Addr, target: &str) -> Value {
    let (status, body) = http(addr, &format!("GET {target} HTTP/1.1\r\nHost: a")).await;
    assert_eq!(status, 200, "{body}");
    serde_json::from_str(&body).expect("JSON")
}

fn fields(value: &Value, keys: &str) -> Value {
    keys.split(' ').map(|key| value[key].clone()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_routes_count_what_clients_have_done() {
    const TRAFFIC: &str = "in_msgs in_bytes out_msgs out_bytes subscriptions";
    let (test, addr) = start(any_topic(Limits::default()), "").await;
    let monitor = listen(&test, "nats+http", "").await;
    let mut subscriber = RawClient::open(&addr).await;
    let connect = r#"CONNECT {"verbose":false,"headers":true,"name":"a \"b\"","lang":"go"}"#;
    subscriber.exchange(&format!("{connect}\r\nSUB a g 7\r\nUNSUB 7 100\r\n")).await;
    // A block, a run, and a single message.
    let with_headers = "HPUB a 12 14\r\nNATS/1.0\r\n\r\nhi\r\n";
    let ops =
        publish("a", "hi").repeat(3) + &request("a", "hi").repeat(3) + "SUB b 1\r\nSUB c 2\r\n";
    let publisher = RawClient::with(&addr, &(ops + with_headers)).await;

    let connz = get(&monitor, "/connz?subs=detail").await;
    let [first, second] = [0, 1].map(|index| &connz["connections"][index]);
    assert_eq!(fields(first, TRAFFIC), json!([0, 0, 7, 26, 1]));
    assert_eq!(fields(second, TRAFFIC), json!([7, 26, 0, 0, 2]));
    assert_eq!(fields(first, "name lang type"), json!(["a \"b\"", "go", "nats"]));
    let detail = &first["subscriptions_list_detail"][0];
    assert_eq!(fields(detail, "subject qgroup sid msgs max"), json!(["a", "g", "7", 7, 100]));
    for query in [&format!("cid={}", second["cid"]), "offset=1", "sort=subs&limit=1"] {
        let page = get(&monitor, &format!("/connz?{query}")).await;
        assert_eq!(
            (&page["num_connections"], &page["connections"][0]["cid"]),
            (&json!(1), &second["cid"])
        );
    }

    drop(publisher);
    until(|| test.broker.stats().conns == 1).await;
    let varz = get(&monitor, "/varz").await;
    assert_eq!(fields(&varz, TRAFFIC), json!([7, 26, 7, 26, 1]));
    assert_eq!(
        fields(&varz, "connections total_connections max_connections"),
        json!([1, 2, 65_536])
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_broker_is_healthy_and_a_lame_duck_is_not() {
    let (test, addr) = start(any_topic(Limits { max_conns: 1, ..Limits::default() }), "").await;
    let (monitor, _client) =
        (listen(&test, "nats+http", "").await, RawClient::with(&addr, "").await);
    assert_eq!(get(&monitor, "/healthz?js-enabled-only=true").await, json!({ "status": "ok" }));
    assert_eq!(http(&monitor, "HEAD /healthz HTTP/1.0").await, (200, String::new()));
    test.broker.lame_duck(Duration::ZERO).await;
    assert_eq!(http(&monitor, "GET /healthz HTTP/1.1").await.0, 503);
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_requests_get_their_status() {
    let (test, _) = start(any_topic(Limits::default()), "").await;
    let monitor = listen(&test, "nats+http", "").await;
    for (line, status) in [
        ("GET /jsz", 404),
        ("POST /varz", 405),
        ("GET /connz?limit=-1", 400),
        ("GET /connz?sort=colour", 400),
        ("GET /connz?state=closed", 400),
    ] {
        assert_eq!(http(&monitor, &format!("{line} HTTP/1.1")).await.0, status, "{line}");
    }
}

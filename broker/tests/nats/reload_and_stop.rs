//! What NATS clients notice of a reload and of a stop.

use std::time::Duration;

use rumormill_broker::{Access, Limits, Routing, TopicConfig};
use rumormill_testkit::soon;

use super::raw_client::{RawClient, any_topic, config, publish, start};
use crate::client::test_broker::name;

#[tokio::test(flavor = "multi_thread")]
async fn a_reload_ends_the_subscriptions_that_have_lost_their_access() {
    for routing in [Routing::Fanout, Routing::Queue] {
        let open = TopicConfig { routing, allow_unacked: true, ..TopicConfig::default() };
        let (test, addr) =
            start(config([("a", open.clone()), ("b", TopicConfig::default())]), "").await;
        let mut client = RawClient::with(&addr, "SUB a 1\r\nSUB b 2\r\n").await;
        let before = test.broker.config();
        let mut closed = before.clone();
        closed.topics.insert(name("a"), TopicConfig { subscribe: Access::Only(vec![]), ..open });
        test.broker.reload(closed).expect("valid");
        let denied = "-ERR 'Permissions Violation for Subscription to \"a\"'\r\n";
        assert_eq!(client.line().await, denied);
        let both = publish("a", "x") + &publish("b", "y");
        assert_eq!(client.exchange(&both).await, "MSG b 2 1\r\ny\r\n");
        assert_eq!(client.exchange("SUB a 1\r\n").await, denied);
        test.broker.reload(before).expect("valid");
        client.send(&format!("SUB a 1\r\n{}", publish("a", "x"))).await;
        assert_eq!(client.message().await, ("a".into(), "1".into(), "x".into()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_get_another_info_when_it_changes() {
    let (test, addr) = start(any_topic(Limits::default()), "").await;
    let mut client = RawClient::with(&addr, "").await;
    let addrs = ["nats://10.0.0.1:4222", "tcp://10.0.0.1:4322", "nats://[2001:db8::1]:4222"];
    test.broker.set_connect_urls(&addrs.map(|addr| addr.parse().expect("an address")));
    let urls = r#""connect_urls":["10.0.0.1:4222","[2001:db8::1]:4222"]"#;
    assert!(client.line().await.contains(urls));
    let short = TopicConfig { max_message_size: 77, ..TopicConfig::default() };
    test.broker.reload(config([(">", short)])).expect("valid");
    assert!(client.line().await.contains("\"max_payload\":77"));
    assert!(RawClient::open(&addr).await.info.contains(urls));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lame_duck_serves_its_clients_until_they_have_left() {
    let (test, addr) = start(any_topic(Limits::default()), "").await;
    let mut client = RawClient::with(&addr, "SUB a 1\r\n").await;
    let _silent = RawClient::open(&addr).await;
    let drain = async {
        assert!(client.line().await.contains("\"ldm\":true"));
        assert_eq!(client.exchange(&publish("a", "x")).await, "MSG a 1 1\r\nx\r\n");
        drop(client);
    };
    let (report, ()) = tokio::join!(soon(test.broker.stop(Duration::from_secs(3_600))), drain);
    assert_eq!((report.left, report.aborted), (vec![], 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_that_were_not_written_are_in_the_report() {
    const MESSAGES: u64 = 48;
    let (test, addr) = start(any_topic(Limits::default()), "").await;
    let stuck = RawClient::with(&addr, "SUB a 1\r\n").await;
    let publisher = test.client().await.publisher(name("a"));
    for _ in 0..MESSAGES {
        soon(publisher.publish_acknowledged(vec![b'x'; 512 << 10])).await.expect("room");
    }
    let report = test.broker.stop(Duration::from_millis(200)).await;
    let [left] = &*report.left else { panic!("{report:?}") };
    assert!(left.conn.as_ref().is_some_and(|conn| conn.starts_with("nats://")), "{left:?}");
    assert_eq!(left.left.to, MESSAGES);
    let received = stuck.rest().await.matches("x\r\n").count() as u64;
    assert!(left.left.from <= received + 1, "{received} {left:?}");
}

//! A client logs the messages that it loses, since a program that asks for no receipts gets no error.

use std::time::Duration;

use rumormill_broker::{Config, TopicConfig};
use rumormill_testkit::{Warnings, soon, until};

use crate::client::test_broker::{TestBroker, name};

#[tokio::test(start_paused = true)]
async fn a_refusal_is_logged_unless_the_program_reads_the_events() {
    for reads_events in [false, true] {
        let warnings = Warnings::capture();
        let test = TestBroker::new("mem").await;
        let client = test.client().await;
        let _events = reads_events.then(|| client.events());
        client.publisher(name("unknown")).publish("x").expect("the buffer has room");
        let _ = client.close(Duration::from_secs(5)).await;
        let logged = warnings.find(&["the broker has refused messages", "topic=unknown"]);
        assert_eq!(logged.len(), usize::from(!reads_events), "{warnings:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn messages_on_a_lost_conn_are_logged() {
    let warnings = Warnings::capture();
    let topics = [(name("jobs"), TopicConfig { max_messages: 1, ..TopicConfig::queue() })].into();
    let test = TestBroker::with("mem", Config { topics, ..Config::default() }).await;
    let client = test.client().await;
    soon(client.publish_to("jobs", "fills it")).await.expect("a receipt");
    drop(client.publisher(name("jobs")).submit("x").expect("the buffer has room"));
    until(|| test.broker.stats().topics["jobs"].blocked).await;
    drop(test);
    until(|| !client.stats().is_connected).await;
    assert_eq!(warnings.find(&["the broker is lost", "messages=1"]).len(), 1, "{warnings:?}");
}

#[tokio::test(start_paused = true)]
async fn a_client_that_is_dropped_with_messages_logs_them() {
    let warnings = Warnings::capture();
    let test = TestBroker::new("mem").await;
    let with_receipt = test.client().await;
    soon(with_receipt.publish_to("fan", "x")).await.expect("a receipt");
    drop(with_receipt);
    let closed = test.client().await;
    closed.publisher(name("fan")).publish("x").expect("the buffer has room");
    let _ = closed.close(Duration::from_secs(5)).await;
    drop(closed);
    assert_eq!(warnings.all(), [""; 0]);

    test.client().await.publisher(name("fan")).publish("x").expect("the buffer has room");
    assert_eq!(warnings.find(&["call Client::close", "messages=1"]).len(), 1, "{warnings:?}");
}

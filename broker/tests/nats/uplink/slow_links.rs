//! Hubs that read all the time, but slowly.

use std::time::Duration;

use rumormill_broker::Limits;
use rumormill_testkit::until;

use super::{hub::Leaf, scripted_hub::ScriptedHub};
use crate::nats::raw_client::{any_topic, publish};

/// The hub answers a `PING` once it has read all that is before it, and the buffers of the system hide its
/// progress from the broker. So the bytes between two `PING`s decide how slow a link may be.
#[tokio::test(flavor = "multi_thread")]
async fn pings_and_pongs_do_not_wait_behind_all_messages() {
    const MESSAGES: usize = 1_200;
    const LEN: usize = 20_000;
    let hub = ScriptedHub::listen().await;
    let (leaf, mut conn) = hub.leaf(any_topic(Limits::default()), "", "LS+ bulk\r\n").await;
    let mut client = leaf.nats("SUB after 1\r\n").await;
    client.exchange(&publish("bulk", &"x".repeat(LEN)).repeat(MESSAGES)).await;
    let mut received = 0;
    let mut since_ping = 0;
    let mut before_pong = None;
    while received < MESSAGES {
        match &*conn.line().await {
            "PING\r\n" => since_ping = 0,
            "PONG\r\n" => before_pong = Some(received),
            line if line.starts_with('x') => {
                received += 1;
                since_ping += LEN;
                assert!(since_ping < 200_000, "no PING after message {received}");
                // The broker has taken all messages for one write by now.
                if received == MESSAGES / 2 {
                    conn.send("PING\r\nLMSG after 0\r\n\r\n").await;
                    client.message().await;
                }
            }
            line => assert!(line.starts_with('L'), "{line:?}"),
        }
    }
    assert!(before_pong.is_some(), "the PONG has waited for all messages");
    assert_eq!(leaf.stats().failures, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hub_that_answers_nothing_is_left_although_short_messages_can_be_written() {
    let hub = ScriptedHub::listen().await;
    let addr = hub.addr();
    let start = Leaf::start(any_topic(Limits::default()), &addr, "?ping_interval=100ms");
    let silent = async {
        let mut conn = hub.open(r#"{"leafnode_urls":[]}"#).await;
        conn.send("LS+ a\r\nPONG\r\nPONG\r\n").await;
        conn
    };
    let (leaf, _conn) = tokio::join!(start, silent);
    let mut client = leaf.nats("").await;
    let mut pace = tokio::time::interval(Duration::from_millis(5));
    let trickle = async {
        loop {
            pace.tick().await;
            client.exchange(&publish("a", "")).await;
        }
    };
    tokio::select! {
        () = trickle => (),
        () = until(|| leaf.stats().failures > 0) => (),
    }
}

//! Groups, refusals and subjects, as nats-server has them.

use rumormill_broker::{Access, Limits, TopicConfig};

use super::raw_client::{RawClient, any_topic, config, publish, request, start};
use crate::client::scripted_broker::message;

#[tokio::test(flavor = "multi_thread")]
async fn a_group_shares_by_subscription() {
    // Single messages, and blocks.
    for message in [request("job", "x"), publish("job", "x")] {
        let (_test, addr) = start(any_topic(Limits::default()), "").await;
        let nine: String = (0..9).map(|sid| format!("SUB job g {sid}\r\n")).collect();
        let mut big = RawClient::with(&addr, &nine).await;
        let mut small = RawClient::with(&addr, "SUB job g 9\r\n").await;
        RawClient::with(&addr, &message.repeat(2_000)).await;
        let got = big.exchange("").await + &small.exchange("").await;
        let shares: Vec<_> =
            (0..10).map(|sid| got.matches(&format!("job {sid} ")).count()).collect();
        assert_eq!(shares.iter().sum::<usize>(), 2_000);
        assert!(shares.iter().all(|share| (140..260).contains(share)), "{shares:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_denied_subscription_is_named_with_its_group() {
    let (test, addr) = start(config([("a", TopicConfig::default())]), "").await;
    let mut client = RawClient::with(&addr, "SUB a workers 1\r\n").await;
    let closed = TopicConfig { subscribe: Access::Only(vec![]), ..TopicConfig::default() };
    test.broker.reload(config([("a", closed)])).expect("valid");
    let denied =
        "-ERR 'Permissions Violation for Subscription to \"a\" using queue \"workers\"'\r\n";
    assert_eq!(client.line().await, denied);
    assert_eq!(client.exchange("SUB a workers 1\r\n").await, denied);
}

#[tokio::test(flavor = "multi_thread")]
async fn subjects_with_other_white_space_reach_only_nats_clients() {
    let (test, addr) = start(any_topic(Limits::default()), "").await;
    let mut ours = test.subscribe("a.*").await;
    for subject in ["a.b\u{a0}c", "a.\u{3000}", "a.\u{85}\u{2028}"] {
        let mut nats = RawClient::with(&addr, &format!("SUB {subject} 1\r\n")).await;
        let got = nats.exchange(&publish(subject, "x").repeat(2)).await;
        assert_eq!(got, format!("MSG {subject} 1 1\r\nx\r\n").repeat(2));
    }
    RawClient::with(&addr, &publish("a.plain", "y")).await;
    assert_eq!(message(&mut ours).await.payload, "y");
}

//! What arrives, as `Stream`s: dropping one loses nothing, and it ends with its source.
#![cfg(all(feature = "stream", feature = "node", feature = "broker", feature = "tcp"))]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::{sync::Arc, time::Duration};

use futures_util::StreamExt;
use rumormill::{
    Admission, Node, Preset,
    broker::{Broker, Client, ClientConfig, SubscriptionEvent, TopicConfig},
    endpoint::Inbox,
    gossip::{Event, RumorEvent},
};
use tokio::time::timeout;

const TEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Starts two nodes that know each other.
async fn pair() -> [(Node, Inbox); 2] {
    let builder = || {
        Node::builder("streams", Admission::Open).preset(Preset::Local).listen("tcp://127.0.0.1:0")
    };
    let first = builder().start_with_inbox().await.unwrap();
    let second = builder().join_all(first.0.addresses()).start_with_inbox().await.unwrap();
    for (node, _) in [&first, &second] {
        let is_enough = |members: &Vec<_>| !members.is_empty();
        timeout(TEST_TIMEOUT, node.wait_for_members(is_enough)).await.unwrap();
    }
    [first, second]
}

#[tokio::test]
async fn a_dropped_stream_of_an_inbox_takes_no_message_along() {
    let [(alice, _a), (bob, mut inbox)] = pair().await;
    (0..4).for_each(|number| alice.send(bob.id(), vec![number]).unwrap());
    let first = inbox.by_ref().take(2).map(|message| message.bytes[0]).collect::<Vec<_>>();
    assert_eq!(timeout(TEST_TIMEOUT, first).await.unwrap(), [0, 1]);
    assert_eq!(timeout(TEST_TIMEOUT, inbox.recv()).await.unwrap().unwrap().bytes[0], 2);
    bob.leave().await;
    let rest = inbox.map(|message| message.bytes[0]).collect::<Vec<_>>();
    let rest = timeout(TEST_TIMEOUT, rest).await.expect("it ends with the node");
    assert!(rest.is_empty() || rest == [3], "{rest:?}");
}

#[tokio::test]
async fn rumors_and_events_end_when_the_node_leaves() {
    let [(alice, _a), (bob, _b)] = pair().await;
    let (mut rumors, events) = (bob.rumors(), bob.gossip().event_stream());
    for text in ["one", "two"] {
        alice.broadcast(text).await.unwrap();
        let rumor = timeout(TEST_TIMEOUT, rumors.by_ref().take(1).next()).await.unwrap();
        let Some(RumorEvent::Rumor(rumor)) = rumor else { panic!("{rumor:?}") };
        assert_eq!(rumor.bytes, text);
    }
    alice.leave().await;
    let is_left = |members: &Vec<rumormill::gossip::MemberInfo>| {
        members.iter().all(|member| !member.standing.is_live())
    };
    timeout(TEST_TIMEOUT, bob.wait_for_members(is_left)).await.unwrap();
    assert!(bob.gossip().live_members().is_empty() && bob.gossip().members().len() == 1);

    bob.leave().await;
    let (rumors, events) = (rumors.collect::<Vec<_>>(), events.collect::<Vec<_>>());
    assert_eq!(timeout(TEST_TIMEOUT, rumors).await.expect("the rumors end"), []);
    let events = timeout(TEST_TIMEOUT, events).await.expect("the events end");
    assert!(events.contains(&Ok(Event::Left(alice.id()))), "{events:?}");
}

#[tokio::test]
async fn a_subscription_is_a_stream_that_ends_with_its_client() {
    let registry = Arc::new(rumormill::registry().unwrap());
    let topics = [("news".parse().unwrap(), TopicConfig::default())].into();
    let config = rumormill::broker::Config { topics, ..Default::default() };
    let broker = Broker::start(registry.clone(), None, config).unwrap();
    let addr = broker.listen(&"tcp://127.0.0.1:0".parse().unwrap()).await.unwrap();
    let client = Client::connect(registry, [addr], ClientConfig::default()).await.unwrap();
    let topic = || "news".parse().unwrap();
    let mut news = client.subscribe_to(topic()).await.unwrap();
    for number in 0..4_u8 {
        client.publisher(topic()).publish_acknowledged([number]).await.unwrap();
    }

    let number = async |event: SubscriptionEvent| match event {
        SubscriptionEvent::Message(message) => Some(message.payload[0]),
        SubscriptionEvent::Gap(_) => None,
    };
    let first = news.by_ref().take(2).filter_map(number).collect::<Vec<_>>();
    assert_eq!(timeout(TEST_TIMEOUT, first).await.unwrap(), [0, 1]);
    assert_eq!(client.close(TEST_TIMEOUT).await.unsent, 0);
    let rest = timeout(TEST_TIMEOUT, news.filter_map(number).collect::<Vec<_>>()).await;
    assert_eq!(rest.expect("it ends with its client"), [2, 3]);
}

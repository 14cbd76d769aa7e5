//! NATS clients and our own ones get each other's messages.

use std::{collections::BTreeMap, time::Duration};

use rumormill_broker::{
    Limits, Message, OverflowPolicy, RequestError, SubscriptionEvent, TopicConfig,
};
use rumormill_testkit::{soon, until};

use super::raw_client::{RawClient, any_topic, config, publish, request, start, unacked_queue};
use crate::client::{scripted_broker::message, test_broker::name};

#[tokio::test(flavor = "multi_thread")]
async fn headers_and_the_topic_for_replies_pass_both_ways() {
    let (test, addr) = start(any_topic(Limits::default()), "").await;
    let (mut pattern, mut plain) = (test.subscribe("up.*").await, test.subscribe("up.a").await);
    let mut nats = RawClient::with(&addr, "SUB down 7\r\n").await;
    nats.send("HPUB up.a back 26 28\r\nNATS/1.0 200\r\nTrace: 7\r\n\r\nhi\r\n").await;
    let got = message(&mut pattern).await;
    assert_eq!(got.headers().iter().collect::<Vec<_>>(), [("Trace", "7")]);
    assert_eq!((got.reply_to(), &*got.payload), (Some(name("back")), &b"hi"[..]));
    assert_eq!(message(&mut plain).await, got);

    let down = Message::new(name("down"), "ho").with_reply_to(name("back"));
    let client = test.client().await;
    for message in [down.clone().with_header("Trace", "8").expect("a header"), down] {
        let receipt = soon(client.publish(&message).expect("room")).await.expect("accepted");
        assert_eq!(receipt.subscribers, 1);
    }
    let wanted =
        "HMSG down 7 back 22 24\r\nNATS/1.0\r\nTrace: 8\r\n\r\nho\r\nMSG down 7 back 2\r\nho\r\n";
    assert_eq!(nats.exchange("").await, wanted);
}

#[tokio::test(flavor = "multi_thread")]
async fn our_request_is_answered_by_a_nats_client() {
    let (test, addr) = start(any_topic(Limits::default()), "").await;
    let mut nats = RawClient::with(&addr, "SUB time 1\r\nUNSUB 1 1\r\n").await;
    let mut requester = test.client().await.requester().await.expect("covered");
    let (request, deadline) = (Message::new(name("time"), "now?"), Duration::from_secs(60));
    let respond = async {
        let line = nats.line().await;
        nats.exchange(&publish(line.split(' ').nth(3).expect("a subject for replies"), "noon"))
            .await
    };
    let (reply, _) = tokio::join!(requester.request(request.clone(), deadline), respond);
    assert_eq!(reply.expect("a reply").payload, "noon");
    // The subscription has had its only message.
    let again = requester.request(request, deadline).await;
    assert!(matches!(again, Err(RequestError::NoResponders)), "{again:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_has_members_of_both_protocols() {
    const MESSAGES: usize = 500;
    let (test, addr) = start(any_topic(Limits::default()), "").await;
    let client = test.client().await;
    let joined = client.subscribe_to("jobs").group("workers");
    let mut ours = soon(joined).await.expect("covered");
    let mut nats = RawClient::with(&addr, "SUB jobs workers 1\r\n").await;
    let (mut publisher, mut counts) = (RawClient::with(&addr, "").await, [0, 0]);
    for number in 0..MESSAGES {
        publisher.send(&publish("jobs", &number.to_string())).await;
        let (member, payload) = tokio::select! {
            event = ours.next() => match event {
                Some(SubscriptionEvent::Message(message)) => (0, message.payload.to_vec()),
                other => panic!("{other:?}"),
            },
            _ = tokio::io::AsyncBufReadExt::fill_buf(&mut nats.stream) => (1, nats.message().await.2.into()),
        };
        assert_eq!(payload, number.to_string().as_bytes());
        counts[member] += 1;
    }
    assert!(counts.iter().all(|count| MESSAGES / 10 < *count), "{counts:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_of_one_name_on_different_patterns_share_their_messages() {
    const MESSAGES: usize = 2_000;
    // With `block`, taking a message admits further ones.
    let small =
        TopicConfig { policy: OverflowPolicy::Block, max_messages: 7, ..TopicConfig::default() };
    let large = TopicConfig::default;
    for (topic, has_reply_to) in [(large(), false), (small, false), (large(), true)] {
        let encode = if has_reply_to { request } else { publish };
        let (test, addr) = start(config([("a.b", topic), (">", TopicConfig::default())]), "").await;
        let subs = "SUB a.b q 1\r\nSUB a.* other 2\r\nSUB a.* q 3\r\nSUB > 4\r\nSUB a.> q 5\r\nUNSUB 5 3\r\n";
        let mut nats = RawClient::with(&addr, subs).await;
        let messages: String = (0..MESSAGES).map(|it| encode("a.b", &it.to_string())).collect();
        nats.send(&messages).await;
        let mut by_sid = BTreeMap::<_, Vec<usize>>::new();
        for _ in 0..3 * MESSAGES {
            let (_, sid, number) = nats.message().await;
            by_sid.entry(sid).or_default().push(number.parse().expect("a number"));
        }
        assert_eq!(nats.exchange("").await, "");
        let mut shared = [&*by_sid["1"], &by_sid["3"], &by_sid["5"]].concat();
        shared.sort_unstable();
        let all: Vec<_> = (0..MESSAGES).collect();
        assert!(shared == all && by_sid["2"] == all && by_sid["4"] == all);
        assert_eq!(by_sid["5"].len(), 3);
        assert_eq!(
            test.broker.stats().topics[&name("a.b")].delivered.messages,
            3 * MESSAGES as u64
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_with_one_of_our_clients_is_not_joined_to_others_of_its_name() {
    let (test, addr) = start(any_topic(Limits::default()), "").await;
    let client = test.client().await;
    let joined = client.subscribe_to("a.*").group("q");
    let mut ours = soon(joined).await.expect("covered");
    // The receipt comes after the client has become a member.
    soon(client.publish(&Message::new(name("b"), "")).expect("room")).await.expect("accepted");
    let mut nats = RawClient::with(&addr, "SUB a.b q 1\r\nSUB a.> q 2\r\n").await;
    let got = nats.exchange(&request("a.b", "x").repeat(20)).await;
    assert_eq!(got.matches("MSG a.b ").count(), 20);
    for _ in 0..20 {
        assert_eq!(message(&mut ours).await.payload, "x");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_whose_conn_gets_other_messages_has_its_share_of_a_burst() {
    for encode in [publish, request] {
        let (_test, addr) = start(any_topic(Limits::default()), "").await;
        let mut busy = RawClient::with(&addr, "SUB jobs 1\r\nSUB jobs workers 2\r\n").await;
        let mut other = RawClient::with(&addr, "SUB jobs workers 2\r\n").await;
        RawClient::with(&addr, &encode("jobs", "x").repeat(300)).await;
        let shares = [busy.exchange("").await, other.exchange("").await];
        let shares = shares.map(|got| got.matches("MSG jobs 2 ").count());
        assert!(shares[0] + shares[1] == 300 && shares.iter().all(|it| 100 < *it), "{shares:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_that_is_not_echoed_is_not_counted_as_delivered() {
    let (test, addr) = start(config([("a", TopicConfig::default())]), "").await;
    let messages = publish("a", "x").repeat(2) + &request("a", "x");
    let _nats =
        RawClient::with(&addr, &format!("CONNECT {{\"echo\":false}}\r\nSUB a 1\r\n{messages}"))
            .await;
    let stats = &test.broker.stats().topics[&name("a")];
    assert_eq!((stats.published.messages, stats.delivered.messages, stats.confirmed), (3, 0, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_gives_a_nats_client_no_more_than_it_wants() {
    let (test, addr) = start(config([("tasks", unacked_queue())]), "").await;
    let tasks: String = ["a", "b", "c"].map(|task| publish("tasks", task)).concat();
    let mut nats = RawClient::with(&addr, &tasks).await;
    nats.send("SUB tasks any 1\r\n").await;
    for task in ["a", "b", "c"] {
        assert_eq!(nats.message().await.2, task);
    }
    nats.send(&format!("UNSUB 1 4\r\n{tasks}")).await;
    assert_eq!(nats.message().await.2, "a");
    let stats = || test.broker.stats().topics[&name("tasks")].clone();
    until(|| stats().subscribers == 0).await;
    assert_eq!((stats().confirmed, stats().queued.messages), (4, 2));
    let mut ours = test.subscribe("tasks").await;
    assert_eq!(message(&mut ours).await.payload, "b");
    assert_eq!(nats.exchange("").await, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn names_that_our_frames_cannot_carry_do_not_disturb_our_clients() {
    let (test, addr) = start(any_topic(Limits::default()), "").await;
    let mut ours = test.subscribe(">").await;
    let (long, longest) = ("a".repeat(256), "b".repeat(255));
    let mut nats = RawClient::with(&addr, "SUB > 1\r\n").await;
    let requests = [(&*long, "r"), (&*longest, "r"), ("c", &*longest), ("d", "r.*")];
    for (subject, reply_to) in requests {
        let echo = nats.exchange(&format!("PUB {subject} {reply_to} 1\r\nx\r\n")).await;
        assert_eq!(echo, format!("MSG {subject} 1 {reply_to} 1\r\nx\r\n"));
        if subject != long {
            let got = message(&mut ours).await;
            assert_eq!((ours.last_topic().as_str(), got.reply_to()), (subject, None));
            assert_eq!(got.payload, "x");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subject_without_a_topic_is_refused_and_has_no_responders() {
    let (_test, addr) = start(config([("_INBOX.>", TopicConfig::default())]), "").await;
    let mut nats = RawClient::with(&addr, "SUB _INBOX.a.* 1\r\n").await;
    let refused = nats.exchange("SUB b 2\r\nPUB b 0\r\n\r\n").await;
    let wanted = "-ERR 'Permissions Violation for Subscription to \"b\"'\r\n\
                  -ERR 'Permissions Violation for Publish to \"b\"'\r\n";
    assert_eq!(refused, wanted);
    let status = nats.exchange("PUB $JS.API.INFO _INBOX.a.1 0\r\n\r\n").await;
    assert_eq!(status, "HMSG _INBOX.a.1 1 16 16\r\nNATS/1.0 503\r\n\r\n\r\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_nats_consumer_of_a_queue_gets_headers_and_the_topic_for_replies() {
    let (_test, addr) = start(config([("tasks", unacked_queue())]), "").await;
    let mut nats = RawClient::with(&addr, "SUB tasks 1\r\n").await;
    nats.send("HPUB tasks back 22 24\r\nNATS/1.0\r\nTrace: 8\r\n\r\nho\r\n").await;
    for line in ["HMSG tasks 1 back 22 24", "NATS/1.0", "Trace: 8", "", "ho"] {
        assert_eq!(nats.line().await.trim_end(), line);
    }
}

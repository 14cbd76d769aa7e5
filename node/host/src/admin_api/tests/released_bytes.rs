//! The responses of the admin API, byte for byte as version 0.2 sends them.
//!
//! A new field changes a line of the files beside this one. No field may go, or change its meaning.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use rumormill_endpoint::{Dropped, Message, RecentRefusal, Rejected};
use rumormill_gossip::{Event, Gap, MemberStatus, RumorEvent, Version};
use rumormill_identity::SecretKey;
use rumormill_primitives::{Histogram, json_line};
use rumormill_transport_api::NodeId;

use super::{DEADLINE, Fixture, builder, event, member, members_line, next_event, reach};
use crate::{
    Node,
    admin::response::line,
    admin_api::{
        event_log::{LoggedEvent, LoggedKind, Source},
        members_json::count_unreachable,
        node_json,
    },
    config::{Difference, Value},
    json,
    node::{JoinAttempt, Metrics},
};

#[tokio::test]
async fn responses_have_the_released_bytes() {
    let mut failed = member(3);
    (failed.standing, failed.metadata) = (MemberStatus::Failed, Some(Bytes::from_static(b"\xff")));
    let made_up = [member(0), member(1), member(2), failed];
    let fixture = Fixture::with(0).await;
    let Fixture { node, client, admin, .. } = &fixture;
    node.ready().await;
    node.operator().reload_failed();
    let change = || Difference::new("a", None, Some(Value::Number("7".into())));
    let mut reloads = admin.hooks().reloads();
    tokio::spawn(async move { reloads.recv().await.unwrap().answer.send(Ok(vec![change()])) });

    let status = json::Status {
        unreachable: count_unreachable(&made_up, reach) as u64,
        refusals: vec![node_json::refusal(&refusal().await)],
        join_attempts: join_attempts().iter().map(node_json::join_attempt).collect(),
        // A busy machine may have stalled the node.
        incidents: Vec::new(),
        ..node_json::status(node, &with_counts(node.operator().metrics()))
    };
    // The made-up members have low ids, so the node itself is the last one.
    let members = members_line(node, &made_up);
    let mut lines = vec![client.get("/node").await.unwrap(), members.into(), line(&status).into()];
    for result in [Ok(vec![change()]), Err("wrong".into())] {
        admin.hooks().record_reload(result);
        lines.push(client.get("/process").await.unwrap());
    }
    lines.push(client.post("/broadcast", "hello").await.unwrap());
    lines.push(send_and_forget().await.into());
    for path in ["/reload", "/leave"] {
        lines.push(client.post(path, "").await.unwrap());
    }
    let text = String::from_utf8(lines.concat()).unwrap().replace(&node.id().to_string(), "OWN");
    assert_lines(&masked(&text), include_str!("responses.jsonl"));
}

#[tokio::test]
async fn events_have_the_released_bytes() {
    let mut fixture = Fixture::with(0).await;
    let own = fixture.node.clone();
    own.ready().await;
    let mut stream = fixture.client.follow("/events?max_payload=4").await.unwrap();
    let mut head = event(next_event(&mut stream).await.unwrap());
    assert_eq!(head["members"], event(members_line(&own, &[]).into()));
    head["members"] = event(members_line(&own, &[member(0)]).into());
    let mut lines = vec![Bytes::from(json_line(&head))];
    for event in member_events() {
        fixture.events.send(event).unwrap();
        lines.push(next_event(&mut stream).await.unwrap());
    }
    for (bytes, request_id) in [("café".as_bytes(), None), (b"\xff\0\0\0\0", Some(1))] {
        let via = Arc::new("tcp://10.0.0.1:1".parse().unwrap());
        let message = Message::new(member(0).node, via, bytes.into(), request_id);
        fixture.admin.hooks().mirror(&message);
        lines.push(next_event(&mut stream).await.unwrap());
    }
    let other = Node::builder("admin", crate::Admission::Open).listen("tcp://127.0.0.1:0");
    let other = other.start().await.unwrap();
    own.operator().join(&other.addresses()[0]).await.unwrap();
    other.wait_for_members(|members| !members.is_empty()).await;
    other.broadcast("a rumor").await.unwrap();
    lines.push(next_event(&mut stream).await.unwrap());
    fixture.admin.stop();
    lines.push(next_event(&mut stream).await.unwrap());

    let mut text = masked(&(String::from_utf8(lines.join(&b'\n')).unwrap() + "\n"));
    text = text.replace(&own.id().to_string(), "OWN").replace(&other.id().to_string(), "OTHER");
    for what in [
        LoggedKind::Rumor(RumorEvent::Gap(Gap { origin: FIRST, epoch: 1, from: 2, to: 3 })),
        LoggedKind::Rumor(RumorEvent::Missed(4)),
        LoggedKind::Missed { source: Source::Members, count: 5 },
    ] {
        let event = serde_json::to_value(LoggedEvent { at: time(), what }.json(0));
        text += &(json_line(&event.unwrap()) + "\n");
    }
    assert_lines(&text, include_str!("events.jsonl"));
}

#[cfg(feature = "broker")]
#[tokio::test]
async fn responses_of_brokers_have_the_released_bytes() {
    use rumormill_broker::{RefusedWhy, Stats, TopicStats, Traffic, UndeliveredState};
    use serde_json::to_value;

    use crate::admin_api::broker_json;

    let traffic = |messages| Traffic { messages, bytes: 100 + messages };
    let mut topic = TopicStats::default();
    topic.subscribers = 1;
    topic.next = 2;
    topic.published = traffic(3);
    topic.delivered = traffic(4);
    topic.confirmed = 5;
    topic.redelivered = 6;
    topic.given_up = 7;
    topic.dead_lettered = 8;
    topic.dropped.oldest = 9;
    topic.dropped.newest = 10;
    topic.dropped.ended = 11;
    topic.dropped.abandoned = 12;
    topic.refused = [(RefusedWhy::TooLarge, 13), (RefusedWhy::Full, 0)].into();
    topic.queued = traffic(14);
    topic.deepest = traffic(15);
    topic.parked = traffic(16);
    topic.blocked = true;
    topic.gaps = 17;
    topic.parked_jobs = traffic(18);
    topic.purged = 19;
    let mut stats = Stats::default();
    stats.topics.insert("t".parse().unwrap(), topic);
    let (mut conn, mut report) = conn_and_stop_report().await;
    conn.label = "c".into();
    conn.age = Duration::from_millis(1000);
    conn.silent = Duration::from_millis(2500);
    conn.subscriptions = 3;
    conn.waiting = 4;
    report.aborted = 2;
    let undelivered = &mut report.left[0];
    undelivered.conn = Some("c".into());
    undelivered.left.to = 5;
    undelivered.left.messages = 3;
    undelivered.left.state = UndeliveredState::Unconfirmed;
    let values = [
        to_value(broker_json::topics(&stats)),
        to_value(broker_json::conns(&[conn])),
        to_value(broker_json::brokers(&[(FIRST, "tcp://10.0.0.1:1".parse().unwrap())])),
        to_value(json::StopReport::from(&report)),
    ];
    let text = values.map(|value| json_line(&value.unwrap()) + "\n").concat();
    assert_lines(&text, include_str!("broker.jsonl"));
}

/// Returns a conn, and the report of a stop with one job left in the queue `t`. Only a broker can make these.
#[cfg(feature = "broker")]
async fn conn_and_stop_report() -> (rumormill_broker::ConnStats, rumormill_broker::StopReport) {
    use rumormill_broker::{Broker, Config, TopicConfig, connect};

    let topics = [("t".parse().unwrap(), TopicConfig::queue())].into();
    let registry = rumormill::registry().unwrap().into();
    let broker = Broker::start(registry, None, Config { topics, ..Config::default() }).unwrap();
    let addr = broker.listen(&"tcp://127.0.0.1:0".parse().unwrap()).await.unwrap();
    let client = connect(addr.to_string()).await.unwrap();
    client.publish_to("t", "job").await.unwrap();
    (broker.conns().remove(0), broker.stop(Duration::ZERO).await)
}

/// Returns the responses to `/send` and `/forget`, with the ids of made-up members for those of the peers.
async fn send_and_forget() -> String {
    let mut fixture = Fixture::with(0).await;
    fixture.add_peer("member 1").await;
    fixture.add_peer("member 3").await;
    let sent = fixture.client.post("/send?to=member%201", "hello").await.unwrap();
    fixture.let_leave(1).await;
    let forgotten = fixture.client.post("/forget?node=member%203", "").await.unwrap();
    let text = String::from_utf8([sent, forgotten].concat()).unwrap();
    fixture.peers.iter().zip([1, 3]).fold(text, |text, (peer, number)| {
        text.replace(&peer.id().to_string(), &member(number).node.to_string())
    })
}

/// Returns the metrics with a different count in each field that `/status` shows.
fn with_counts(mut metrics: Metrics) -> Metrics {
    metrics.members.iter_mut().zip(0..).for_each(|((_, count), number)| *count = number);
    metrics.gossip.rumors_lost = 4;
    metrics.endpoint.rejected = vec![(Rejected::Forged, 5), (Rejected::Replayed, 0)];
    metrics.endpoint.classes.iter_mut().for_each(|class| *class = Default::default());
    let bulk = &mut metrics.endpoint.classes[2];
    (bulk.sent, bulk.carried, bulk.uncertain) = (100, 6, 7);
    (bulk.delivered, bulk.overflowed, bulk.dropped) = (8, 9, vec![(Dropped::TooLarge, 10)]);
    let mut round_trip = Histogram::default();
    [1, 1, 1, 500].map(Duration::from_millis).into_iter().for_each(|time| round_trip.record(time));
    let tcp = metrics.endpoint.transports.drain(..).find(|transport| &*transport.scheme == "tcp");
    metrics.endpoint.transports.extend(tcp.map(|mut tcp| {
        (tcp.active, tcp.dialled, tcp.accepted) = (11, 12, 13);
        (tcp.bytes_in, tcp.bytes_out) = (14, 15);
        tcp.failed_dials = vec![(tcp.failed_dials[0].0, 16)];
        tcp.round_trip = round_trip;
        tcp
    }));
    metrics
}

/// Returns a refusal with fixed values. Only an endpoint can make one.
async fn refusal() -> RecentRefusal {
    let key = SecretKey::generate();
    let stranger = Node::builder("admin", crate::Admission::nodes([key.node()])).identity(key);
    let stranger = stranger.listen("tcp://127.0.0.1:0").start().await.unwrap();
    let node = builder().join_all(stranger.addresses()).start().await.unwrap();
    let recorded = async {
        loop {
            let refusal = stranger.endpoint().recent_refusals().pop();
            match refusal.filter(|_| !node.operator().join_attempts().is_empty()) {
                Some(refusal) => break refusal,
                None => tokio::task::yield_now().await,
            }
        }
    };
    let mut refusal = tokio::time::timeout(DEADLINE, recorded).await.unwrap();
    let status = |node: &Node| node_json::status(node, &node.operator().metrics());
    assert!(!status(&stranger).refusals.is_empty() && !status(&node).join_attempts.is_empty());
    (refusal.addr, refusal.node) = ("tcp://10.0.0.1:1".parse().unwrap(), Some(FIRST));
    (refusal.is_by_peer, refusal.reason) = (true, "no ticket".into());
    (refusal.count, refusal.age) = (2, Duration::from_secs(3));
    refusal
}

fn join_attempts() -> Vec<JoinAttempt> {
    let address = || "tcp://10.0.0.1:1".parse().unwrap();
    let outcomes = [Ok(FIRST), Err("refused".into())];
    outcomes.map(|outcome| JoinAttempt::new(address(), time(), outcome)).into()
}

fn member_events() -> Vec<Event> {
    let (node, by) = (member(0).node, FIRST);
    vec![
        Event::Joined(node),
        Event::Suspected { node, by },
        Event::Cleared(node),
        Event::Failed { node, by },
        Event::Returned(node),
        Event::Updated(node),
        Event::Described(node),
        Event::Left(FIRST),
        Event::NameConflict { name: "a".into(), holder: node, rival: node },
        Event::NameConflict { name: "a".into(), holder: node, rival: by },
        Event::IdentityConflict { version: Version { epoch: 1, n: 2 }, session: u64::MAX },
    ]
}

fn time() -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_millis(86_400_007)
}

/// Replaces the values that differ from run to run by `_`.
fn masked(text: &str) -> String {
    let text = text.replace(concat!('"', env!("CARGO_PKG_VERSION"), '"'), "_");
    VARYING.iter().fold(text, |text, key| {
        let key = format!("\"{key}\":");
        let mut parts = text.split(&key);
        let start = parts.next().unwrap().to_owned();
        parts.fold(start, |text, part| text + &key + "_" + &part[part.find([',', '}']).unwrap()..])
    })
}

fn assert_lines(found: &str, expected: &str) {
    assert!(found.lines().eq(expected.lines()), "found:\n{found}expected:\n{expected}");
}

const FIRST: NodeId = NodeId([1; 32]);
const VARYING: [&str; 10] = [
    "at_ms",
    "cpu_seconds",
    "epoch",
    "max_descriptors",
    "open_descriptors",
    "pid",
    "resident_memory_bytes",
    "threads",
    "time",
    "uptime_seconds",
];

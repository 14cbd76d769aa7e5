//! The admin API of a node, over real sockets.

mod calls;
mod conns;
mod cut_off;
#[cfg(target_os = "linux")]
mod firewalls;
mod limits;
#[cfg(target_os = "linux")]
mod outages;
mod readiness;
mod released_bytes;
mod services;
mod serving;
mod tokens;

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use rumormill_endpoint::PeerStatus;
use rumormill_gossip::{Event, MemberInfo, MemberStatus, Version};
use rumormill_transport_api::NodeId;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::{sync::broadcast, task::JoinSet, time::timeout};

use super::{
    ListeningServer,
    members_json::{self, MemberReach},
};
use crate::{
    Node, NodeBuilder,
    admin::{AdminAddr, Client, ClientError, Lines, response::line, server::AdminServer},
    config,
    node::StartError,
};

/// A node with its members, its admin server, and a client.
pub(super) struct Fixture {
    node: Node,
    /// They are called `member 0` and so on.
    peers: Vec<Node>,
    /// The membership events that the server records. It takes `member(0)` for the only member there.
    events: broadcast::Sender<Event>,
    admin: AdminServer,
    client: Client,
    socket: PathBuf,
    _directory: TempDir,
}

impl Fixture {
    pub(super) async fn with(peers: usize) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let socket = directory.path().join("admin.sock");
        let node = builder().start().await.unwrap();
        let mut config = config::Admin::default();
        config.socket = Some(socket.clone());
        let admin = ListeningServer::listen(&config).await.unwrap().unwrap();
        let events = broadcast::Sender::new(64);
        let log =
            admin.record(&node, events.subscribe(), tokio::sync::watch::channel(vec![member(0)]).1);
        let target = node.clone();
        let admin = admin.serve_with_log(move || Some(target.clone().into()), log);
        let client = Client::new(AdminAddr::Socket(socket.clone())).with_deadline(DEADLINE);
        let mut fixture =
            Self { node, peers: Vec::new(), events, admin, client, socket, _directory: directory };
        for number in 0..peers {
            fixture.add_peer(&format!("member {number}")).await;
        }
        fixture
    }

    /// Joins a new node, which replies to each request with its bytes, unless they are `wait`.
    async fn add_peer(&mut self, name: &str) {
        let builder = builder().name(name).listen("tcp://127.0.0.1:0");
        let (peer, mut inbox) = builder.start_with_inbox().await.unwrap();
        let weak = peer.downgrade();
        tokio::spawn(async move {
            while let Some(message) = inbox.recv().await {
                if let Some(peer) = weak.upgrade().filter(|_| message.bytes != "wait") {
                    peer.reply(&message, message.bytes.clone()).unwrap();
                }
            }
        });
        let addr = peer.addresses()[0].to_string().replace(':', "%3A").replace('/', "%2F");
        let joined = self.client.post_json(&format!("/join?addr={addr}"), "").await.unwrap();
        assert_eq!(joined["node"], peer.id().to_string());
        wait_for_status(&self.node, peer.id(), MemberStatus::Alive).await;
        wait_for_status(&peer, self.node.id(), MemberStatus::Alive).await;
        self.peers.push(peer);
    }

    async fn let_leave(&self, peer: usize) {
        self.peers[peer].leave().await;
        wait_for_status(&self.node, self.peers[peer].id(), MemberStatus::Left).await;
    }

    pub(super) async fn refused(&self, method: &str, path: &str, body: &str) -> (u16, String) {
        let body = body.to_owned();
        let response = match method {
            "GET" => self.client.get(path).await,
            _ => self.client.post(path, body).await,
        };
        match response {
            Err(ClientError::Refused { status, text }) => (status, text),
            other => panic!("{method} {path}: {other:?}"),
        }
    }
}

fn builder() -> NodeBuilder {
    Node::builder("admin", crate::Admission::Open).set("endpoint.max_message", "64KiB")
}

async fn wait_for_status(node: &Node, member: NodeId, status: MemberStatus) {
    let has_status = |other: &MemberInfo| other.node == member && other.standing == status;
    timeout(DEADLINE, node.wait_for_members(|members| members.iter().any(has_status)))
        .await
        .unwrap();
}

#[tokio::test]
async fn the_routes_are_listed_without_starting_an_exchange_of_states() {
    let fixture = Fixture::with(1).await;
    for (path, readiness) in [("/routes", None), ("/members", Some("ready"))] {
        let members: Vec<crate::json::Member> = fixture.client.get_as(path).await.unwrap();
        let other = members.iter().find(|member| !member.is_self).unwrap();
        assert!(other.routes.is_some(), "{other:?}");
        assert_eq!(other.readiness.as_deref(), readiness, "{path}");
    }
}

#[tokio::test]
async fn looking_at_the_members_makes_none_of_them_send_a_state() {
    let fixture = Fixture::with(3).await;
    let mut stream = fixture.client.follow("/events").await.unwrap();
    let snapshot = event(next_event(&mut stream).await.unwrap());
    for members in [&snapshot["members"], &fixture.client.get_json("/members").await.unwrap()] {
        let members = members.as_array().unwrap();
        assert!(members.len() == 4 && members.iter().all(|it| it["readiness"] == "ready"));
    }
    for path in ["/status", "/metrics"] {
        fixture.client.get(path).await.unwrap();
    }
    for node in fixture.peers.iter().chain([&fixture.node]) {
        assert_eq!(node.state().stats().signed, 0, "{}", node.name());
    }
}

/// Returns how a made-up member is reached: directly, through a relay, not at all, or perhaps.
fn reach(id: NodeId) -> MemberReach {
    let mut peer = PeerStatus::default();
    let addr = |text: &str| text.parse().unwrap();
    match (0..3).position(|number| member(number).node == id) {
        Some(0) => {
            peer.route = Some(addr("tcp://10.0.0.1:7946"));
            peer.round_trip = Some(Duration::from_micros(1500));
        }
        Some(1) => {
            peer.route = Some(addr(&format!("relay://{}", member(0).node)));
            peer.is_relayed = true;
        }
        Some(2) => {
            let failures = ["tcp://10.0.0.1:7946", "udp://10.0.0.1:7946"];
            peer.failures = failures.map(|it| (addr(it), "\u{1b}[2J".into())).into();
        }
        _ => peer.failures = vec![(addr("tcp://10.0.0.1:7946"), "refused".into())],
    }
    MemberReach {
        peer: Some(peer),
        status_age: Some(Duration::from_secs(60)),
        ..MemberReach::default()
    }
}

/// Returns the response to `/members` of a node that has these made-up members.
fn members_line(node: &Node, others: &[MemberInfo]) -> String {
    line(&members_json::members(node, others, reach))
}

/// Returns a made-up member.
fn member(number: usize) -> MemberInfo {
    let mut id = [7; 32];
    id[..8].copy_from_slice(&(number as u64).to_be_bytes());
    MemberInfo::new(
        NodeId(id),
        format!("member {number}").into(),
        ["tcp://10.0.0.1:7946", "udp://10.0.0.1:7946"].map(|addr| addr.parse().unwrap()).into(),
        MemberStatus::Alive,
        Some(Bytes::from_static(b"\x1b[2J")),
        Version { epoch: 1_700_000_000_000, n: 1 },
    )
}

/// Waits for the next line of an event stream. A busy machine can stall a node at any time, so stalls are skipped.
async fn next_event(lines: &mut Lines) -> Option<Bytes> {
    loop {
        let line = lines.next().await?;
        if event(line.clone())["what"] != "stalled" {
            return Some(line);
        }
    }
}

fn event(lines: Bytes) -> Value {
    serde_json::from_slice(&lines).unwrap()
}

#[tokio::test]
async fn every_route_answers() {
    let fixture = Fixture::with(2).await;
    let Fixture { client, peers, .. } = &fixture;
    fixture.node.ready().await;
    assert_eq!(client.get("/healthz").await.unwrap(), "ok\n");
    assert_eq!(client.get("/readyz").await.unwrap(), "ready\n");
    let node = client.get_json("/node").await.unwrap();
    assert_eq!(
        (&node["node"], &node["cluster"]),
        (&json!(fixture.node.id().to_string()), &json!("admin"))
    );
    assert_eq!(client.get_json("/status").await.unwrap()["members"]["alive"], 2);
    let page = client.get("/metrics").await.unwrap();
    let page = std::str::from_utf8(&page).unwrap();
    assert!(page.contains("\nrumormill_ready ") && page.contains("\nrumormill_admin_conns 1\n"));
    let rumor = client.post_json("/broadcast", "hello").await.unwrap();
    assert_eq!((&rumor["number"], &rumor["origin"]), (&json!(1), &node["node"]));
    let sent = client.post_json("/send?to=member%201", "hello").await.unwrap();
    assert_eq!((&sent["to"], &sent["bytes"]), (&json!(peers[1].id().to_string()), &json!(5)));
    let bytes: &[u8] = b"\0\xff\x1b";
    assert_eq!(client.post("/request?to=member%200&deadline=1m", bytes).await.unwrap(), bytes);
    let members = client.get_json("/members").await.unwrap();
    let first = members.as_array().unwrap().iter().find(|member| member["name"] == "member 0");
    let reach = ["reachable", "transport"].map(|key| first.unwrap()[key].clone());
    assert_eq!(reach, [json!(true), json!("tcp")]);
}

#[tokio::test]
async fn members_are_listed_by_id_including_the_node_itself() {
    let node = builder().start().await.unwrap();
    let raw = members_line(&node, &Vec::from_iter((0..1000).map(member))).into_bytes();
    assert!(!raw[..raw.len() - 1].iter().any(u8::is_ascii_control), "it steers no terminal");
    let members: Value = serde_json::from_slice(&raw).unwrap();
    let ids: Vec<NodeId> = members
        .as_array()
        .unwrap()
        .iter()
        .map(|member| member["node"].as_str().unwrap().parse().unwrap())
        .collect();
    assert!(ids.len() == 1001 && ids.is_sorted());
    let own: Vec<_> = members.as_array().unwrap().iter().filter(|it| it["self"] == true).collect();
    assert_eq!(own.len(), 1);
    assert_eq!(own[0]["node"], node.id().to_string());
    let fields = |member: &Value| member.as_object().unwrap().keys().cloned().collect::<Vec<_>>();
    assert!(members.as_array().unwrap().iter().all(|member| fields(member) == fields(own[0])));
    assert_eq!(members[0]["metadata"], json!({ "text": "\u{1b}[2J", "base64": null }));
}

#[tokio::test]
async fn forget_prefers_the_one_that_is_gone_of_two_members_with_a_name() {
    let mut fixture = Fixture::with(1).await;
    fixture.let_leave(0).await;
    fixture.add_peer("member 0").await;
    let forgotten = fixture.client.post_json("/forget?node=member%200", "").await.unwrap();
    assert_eq!(forgotten, json!({ "node": fixture.peers[0].id().to_string(), "name": "member 0" }));
}

#[tokio::test]
async fn members_tell_how_they_are_reached_or_why_not() {
    let node = builder().start().await.unwrap();
    let made_up = [0, 1, 2, 3].map(member);
    let members: Value = serde_json::from_str(&members_line(&node, &made_up)).unwrap();
    let others: Vec<_> =
        members.as_array().unwrap().iter().filter(|member| member["self"] == false).collect();
    let fields =
        |index: usize| ["reachable", "transport", "through"].map(|key| others[index][key].clone());
    let first = member(0).node.to_string();
    assert_eq!(fields(0), [json!(true), json!("tcp"), Value::Null]);
    assert_eq!(others[0]["round_trip_seconds"], 0.0015);
    assert_eq!(others[0]["status_seconds"], 60.0);
    assert_eq!(fields(1), [json!(true), json!("relay"), json!(first)]);
    assert_eq!(fields(2), [json!(false), Value::Null, Value::Null]);
    let failure = json!({ "address": "tcp://10.0.0.1:7946", "reason": "\u{1b}[2J" });
    assert_eq!(others[2]["failures"][0], failure);
    assert_eq!(fields(3)[0], Value::Null, "another address may lead to it");
    assert_eq!(members_json::count_unreachable(&made_up, reach), 1);
}

#[tokio::test]
async fn errors_have_an_http_status_and_a_hint() {
    let fixture = Fixture::with(2).await;
    let unknown = NodeId([9; 32]);
    let long = "x".repeat((64 << 10) + 1);
    let huge = "x".repeat(8 << 20);
    for (method, path, body, status, expected) in [
        ("GET", "/nothing", "", 404, "there are GET /healthz, "),
        ("POST", "/members", "", 405, "takes GET"),
        ("GET", "/leave", "", 405, "takes POST"),
        ("POST", "/send", "", 400, "to is missing"),
        ("POST", "/send?to=", "", 400, "to is missing"),
        ("POST", "/send?to=a&to=b", "", 400, "twice"),
        ("POST", "/send?to=%FF", "", 400, "not UTF-8"),
        ("POST", "/send?to=a&%1b[2J=x", "", 400, "'\\u{1b}[2J' is not known here"),
        ("POST", "/request?to=a&deadline=0s", "", 400, "such as"),
        ("POST", "/request?to=a&deadline=1000000h", "", 400, "such as"),
        ("POST", "/request?to=a&deadline=5", "", 400, "such as"),
        ("POST", "/forget", "", 400, "node is missing"),
        ("POST", "/reload?dry_run=maybe", "", 400, "true or false"),
        ("POST", "/join?addr=nowhere", "", 400, "addr: "),
        ("POST", "/invite?seconds=0", "", 400, "1 second to 30 days"),
        ("GET", "/events?history=", "", 400, "a whole number"),
        ("GET", "/events?history=-1", "", 400, "a whole number"),
        ("POST", "/send?to=nobody", "", 404, "no member is called 'nobody'"),
        ("POST", &*format!("/send?to={unknown}"), "", 404, "no such member is known"),
        ("POST", "/request?to=member%200&deadline=200ms", "wait", 504, "no reply came in time"),
        ("POST", "/broadcast?topic=a%20b", "", 400, "is no name of a topic"),
        ("GET", "/events?topic=", "", 400, "is no name of a topic"),
        ("GET", "/events?topic=a&history=1", "", 400, "keeps no history"),
        ("POST", "/broadcast", &long, 413, "65536 bytes, which is the limit"),
        ("POST", "/broadcast", &huge, 413, "65536 bytes, which is the limit"),
        ("POST", "/members", &huge, 405, "takes GET"),
        ("POST", "/join?addr=carrier-pigeon://roof", "", 400, "carrier-pigeon"),
        ("POST", "/join?addr=stdio:///bin/sh", "", 400, "stdio"),
        ("POST", "/forget?node=member%201", "", 409, "the member is alive; only members that"),
        ("POST", "/tags", "role=db", 400, "the body is no object of strings"),
        ("POST", "/tags", r#"{"a b":"c"}"#, 400, "'a b=c' is no tag"),
        ("POST", "/forget?node=nobody", "", 404, "no member is called 'nobody'"),
        ("POST", &*format!("/forget?node={unknown}"), "", 404, "no member has this id"),
        ("POST", "/reload", "", 501, "does not read its configuration again"),
    ] {
        let (found, text) = fixture.refused(method, path, body).await;
        assert_eq!(found, status, "{method} {path}: {text}");
        assert!(text.contains(expected), "{method} {path}: {text}");
    }
}

#[tokio::test]
async fn reload_is_forwarded_to_the_program() {
    let fixture = Fixture::with(0).await;
    let mut reloads = fixture.admin.hooks().reloads();
    let program = async {
        let reload = reloads.recv().await.unwrap();
        assert!(reload.is_dry_run);
        reload
            .answer
            .send(Ok(vec![config::Difference::new(
                "join",
                None,
                Some(config::Value::Number("7".into())),
            )]))
            .unwrap();
        let reload = reloads.recv().await.unwrap();
        assert!(!reload.is_dry_run);
        reload.answer.send(Err("node.toml:3: gossip.packet is 9\nand more".into())).unwrap();
    };
    let client = async {
        let response = fixture.client.post_json("/reload?dry_run=true", "").await.unwrap();
        let changed = json!([{ "key": "join", "from": null, "to": "7" }]);
        assert_eq!(response, json!({ "dry_run": true, "changed": changed }));
        let (status, text) = fixture.refused("POST", "/reload", "").await;
        assert_eq!((status, &*text), (409, "node.toml:3: gossip.packet is 9\nand more"));
    };
    tokio::join!(program, client);
    drop(reloads);
    assert_eq!(fixture.refused("POST", "/reload", "").await.0, 501);
}

#[tokio::test]
async fn event_stream_starts_with_the_node_and_finishes_with_end() {
    let mut fixture = Fixture::with(1).await;
    let mut lines = fixture.client.follow("/events").await.unwrap();
    let head = event(next_event(&mut lines).await.unwrap());
    assert_eq!((&head["event"], &head["cluster"]), (&json!("node"), &json!("admin")));
    assert!(head["at_ms"].is_u64());
    assert_eq!(head["members"].as_array().map(Vec::len), Some(2), "one other, and itself");
    fixture.events.send(Event::Joined(member(0).node)).unwrap();
    let joined = event(next_event(&mut lines).await.unwrap());
    assert_eq!((&joined["event"], &joined["name"]), (&json!("joined"), &json!("member 0")));
    assert_eq!(joined["addresses"], json!(["tcp://10.0.0.1:7946", "udp://10.0.0.1:7946"]));
    // The next event is about a node that is no member.
    fixture.events.send(Event::Left(member(1).node)).unwrap();
    let left = event(next_event(&mut lines).await.unwrap());
    let fields = ["event", "name", "addresses"].map(|key| left.get(key).cloned());
    assert_eq!(fields, [json!("left"), Value::Null, Value::Null].map(Some));
    fixture.admin.hooks().mirror(&rumormill_endpoint::Message::new(
        member(0).node,
        Arc::new("tcp://10.0.0.1:1".parse().unwrap()),
        Bytes::from(vec![b'x'; 100_000]),
        Some(1),
    ));
    let message = event(next_event(&mut lines).await.unwrap());
    assert_eq!((&message["event"], &message["bytes"]), (&json!("message"), &json!(100_000)));
    assert_eq!(message["payload"]["text"].as_str().map(str::len), Some(64 << 10));
    fixture.admin.stop();
    assert_eq!(event(next_event(&mut lines).await.unwrap())["event"], "end");
    assert_eq!(next_event(&mut lines).await, None);
    fixture.admin.stopped().await;
}

#[tokio::test]
async fn changes_of_tags_and_readiness_are_events() {
    let fixture = Fixture::with(1).await;
    let mut lines = fixture.client.follow("/events").await.unwrap();
    assert_eq!(event(next_event(&mut lines).await.unwrap())["event"], "node");
    let mut next = async || {
        let event = event(timeout(DEADLINE, next_event(&mut lines)).await.unwrap().unwrap());
        json!(["event", "node", "tags", "readiness"].map(|key| &event[key]))
    };
    for node in [&fixture.peers[0], &fixture.node] {
        let id = node.id().to_string();
        node.state().set_tag("role", "db").unwrap();
        assert_eq!(next().await, json!(["state", id, { "role": "db" }, "ready"]));
        node.state().set("no tag", vec![0; 100_000]).unwrap();
        fixture
            .node
            .state()
            .wait_for(|view| {
                view.get(node.id()).and_then(|it| it.state()).is_some_and(|it| it.len() == 2)
            })
            .await;
        node.state().set_readiness(rumormill_state::Readiness::Draining).unwrap();
        assert_eq!(next().await, json!(["state", id, { "role": "db" }, "draining"]));
        node.state().remove_prefix("tag/").unwrap();
        assert_eq!(next().await, json!(["state", id, {}, "draining"]));
    }
}

#[tokio::test]
async fn the_event_of_a_member_that_has_left_has_its_tags() {
    let fixture = Fixture::with(1).await;
    let mut lines = fixture.client.follow("/events").await.unwrap();
    let mut next =
        async || event(timeout(DEADLINE, next_event(&mut lines)).await.unwrap().unwrap());
    fixture.peers[0].state().set_tag("role", "db").unwrap();
    while next().await["event"] != "state" {}
    fixture.let_leave(0).await;
    fixture.node.state().wait_for(|view| view.len() == 1).await;
    fixture.events.send(Event::Left(fixture.peers[0].id())).unwrap();
    let left = next().await;
    assert_eq!((&left["event"], &left["tags"]), (&json!("left"), &json!({ "role": "db" })));
}

#[tokio::test]
async fn a_node_without_its_admin_socket_opens_nothing_else() {
    let fixture = Fixture::with(0).await;
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = format!("tcp://{}", taken.local_addr().unwrap());
    let start =
        |socket: &Path| builder().listen(&addr).set("admin.socket", socket.display()).start();
    // If it had begun with its own address, that one would be the problem.
    let refused = start(&fixture.socket).await.map(drop);
    assert!(matches!(refused, Err(StartError::Admin(_))), "{refused:?}");
    let free = fixture.socket.with_file_name("free.sock");
    let refused = start(&free).await.map(drop);
    assert!(matches!(refused, Err(StartError::Listen { .. })), "{refused:?}");
    assert!(!free.exists(), "nothing is left behind");
}

#[tokio::test]
async fn history_begins_with_the_last_events_and_their_times() {
    let fixture = Fixture::with(0).await;
    // A stream that has read an event proves that it was recorded.
    let mut all = fixture.client.follow("/events").await.unwrap();
    assert_eq!(event(next_event(&mut all).await.unwrap())["event"], "node");
    let node = member(0).node;
    let mut times = Vec::new();
    for sent in [Event::Joined(node), Event::Updated(node), Event::Left(node)] {
        fixture.events.send(sent).unwrap();
        let received = event(next_event(&mut all).await.unwrap());
        times.push((
            received["event"].clone(),
            received["time"].clone(),
            received["at_ms"].clone(),
        ));
    }
    let mut late = fixture.client.follow("/events?history=2").await.unwrap();
    assert_eq!(event(next_event(&mut late).await.unwrap())["event"], "node");
    fixture.events.send(Event::Returned(node)).unwrap();
    for expected in &times[1..] {
        let received = event(next_event(&mut late).await.unwrap());
        let received =
            (received["event"].clone(), received["time"].clone(), received["at_ms"].clone());
        assert_eq!(received, *expected);
    }
    assert_eq!(event(next_event(&mut late).await.unwrap())["event"], "returned");
    let (status, text) = fixture.refused("GET", "/events?history=all", "").await;
    assert_eq!((status, &*text), (400, "history is a whole number, such as 100"));
}

#[tokio::test]
async fn a_slow_client_misses_the_oldest_events_and_learns_how_many() {
    let fixture = Fixture::with(0).await;
    let mut lines = fixture.client.follow("/events").await.unwrap();
    assert_eq!(event(next_event(&mut lines).await.unwrap())["event"], "node");
    let all = 100_000;
    for _ in 0..all / 50 {
        (0..50).for_each(|_| _ = fixture.events.send(Event::Joined(member(0).node)));
        tokio::task::yield_now().await;
    }
    fixture.assert_healthy_call().await;
    let (mut received, mut missed) = (0, 0);
    while received + missed < all {
        let value = event(timeout(DEADLINE, next_event(&mut lines)).await.unwrap().unwrap());
        match value["event"].as_str().unwrap() {
            "joined" => received += 1,
            "missed" => missed += value["count"].as_u64().unwrap(),
            other => panic!("{other}"),
        }
    }
    assert!(missed > 0 && received > 0 && received + missed == all, "{received} and {missed}");
    let page = fixture.client.get("/metrics").await.unwrap();
    let counted = format!("\nrumormill_admin_missed_total {missed}\n");
    assert!(std::str::from_utf8(&page).unwrap().contains(&counted));
}

#[tokio::test]
async fn event_streams_are_limited_and_permits_are_returned() {
    let fixture = Fixture::with(0).await;
    let mut streams = Vec::new();
    for _ in 0..super::limit::MAX_STREAMS {
        streams.push(fixture.client.follow("/events").await.unwrap());
    }
    let (status, text) = fixture.refused("GET", "/events", "").await;
    assert_eq!((status, &*text), (503, "256 streams are open; end one of them"));
    fixture.assert_healthy_call().await;
    streams.pop();
    let reopened = async {
        while fixture.client.follow("/events").await.is_err() {
            tokio::task::yield_now().await;
        }
    };
    timeout(DEADLINE, reopened).await.unwrap();
}

#[tokio::test]
async fn a_thousand_requests_at_once_are_all_answered() {
    let fixture = Fixture::with(2).await;
    let mut requests = JoinSet::new();
    for number in 0..1000 {
        let client = fixture.client.clone();
        requests.spawn(async move {
            match number % 4 {
                0 => client.get("/members").await,
                1 => client.get("/metrics").await,
                2 => client.post("/send?to=member%201", "flood").await,
                _ => client.get("/readyz").await,
            }
        });
    }
    fixture.assert_healthy_call().await;
    while let Some(response) = requests.join_next().await {
        match response.unwrap() {
            Ok(_) | Err(ClientError::Refused { status: 503, .. }) => (),
            Err(error) => panic!("{error}: {error:?}"),
        }
    }
}

#[tokio::test]
async fn no_socket_file_is_left_after_stop() {
    let fixture = Fixture::with(0).await;
    let Fixture { client, admin, socket, .. } = &fixture;
    assert!(client.get("/healthz").await.is_ok() && socket.exists());
    assert_eq!(admin.socket(), Some(&**socket));
    let Fixture { client, admin, socket, _directory, .. } = fixture;
    drop(admin);
    assert!(!socket.exists() && std::fs::read_dir(_directory.path()).unwrap().next().is_none());
    let refused = async {
        while !matches!(client.get("/healthz").await, Err(ClientError::Nobody { .. })) {
            tokio::task::yield_now().await;
        }
    };
    timeout(DEADLINE, refused).await.unwrap();
    assert!(!Path::new(&socket).exists());
}

/// Long enough for a busy machine.
const DEADLINE: Duration = Duration::from_secs(60);

//! What tokens allow, and what clients without one cannot do.

use std::{fs, io, sync::Arc};

use rumormill_identity::SecretKey;
use tempfile::TempDir;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex},
    sync::{mpsc, watch},
    time::{Duration, timeout},
};

use super::{DEADLINE, event, next_event};
use crate::{
    Admission, Node, NodeBuilder,
    admin::{
        AdminAddr, Client, ClientError,
        conns::{AdminListener, Ingress, serve},
        server::AdminServer,
    },
    admin_api::{event_log::EventLog, handler::Handler},
    config,
};

/// The files of tokens.
pub(super) struct TokenFiles(TempDir);

impl TokenFiles {
    pub(super) fn new() -> Self {
        let files = Self(tempfile::tempdir().unwrap());
        for (name, token) in [("token", FULL), ("read_token", READ), ("service_token", SERVICE)] {
            // The file of a key has the permissions that a token needs, too.
            SecretKey::generate().save(files.0.path().join(name)).unwrap();
            files.write(name, token);
        }
        files
    }

    fn write(&self, name: &str, token: &str) {
        fs::write(self.0.path().join(name), token).unwrap();
    }

    pub(super) fn builder(&self) -> NodeBuilder {
        Node::builder("tokens", Admission::Open)
            .set("admin.tcp", "127.0.0.1:0")
            .set("admin.token", self.0.path().join("token").display())
            .set("admin.read_token", self.0.path().join("read_token").display())
            .set("admin.service_token", self.0.path().join("service_token").display())
    }

    async fn replace(&self, node: &Node, name: &str) {
        self.write(name, "another-token-0123456789");
        node.operator().reload(&self.builder().load().unwrap()).await.unwrap();
    }
}

/// A listener in memory that counts as TCP.
struct MemoryListener(mpsc::Receiver<DuplexStream>);

impl AdminListener for MemoryListener {
    type Stream = DuplexStream;
    const INGRESS: Ingress = Ingress::Tcp;

    async fn accept(&mut self) -> io::Result<DuplexStream> {
        match self.0.recv().await {
            Some(stream) => Ok(stream),
            None => std::future::pending().await,
        }
    }
}

/// The admin API of a node at a [`MemoryListener`].
pub(super) struct MemoryServer {
    pub(super) node: Node,
    conns: mpsc::Sender<DuplexStream>,
    handler: Arc<Handler>,
    server: AdminServer,
    _log: watch::Sender<EventLog>,
}

impl MemoryServer {
    pub(super) async fn of(node: Node) -> Self {
        let (server, _) = AdminServer::listen(&config::Admin::default()).await.unwrap();
        let log = watch::Sender::new(EventLog::default());
        let target = node.clone();
        let handler =
            Handler::new(move || Some(target.clone().into()), server.hooks(), log.subscribe());
        let (conns, accepted) = mpsc::channel(1024);
        let server = Self { node, conns, handler: Arc::new(handler), server, _log: log };
        server.listen(MemoryListener(accepted));
        server
    }

    fn listen(&self, listener: impl AdminListener) {
        tokio::spawn(serve(listener, self.handler.clone(), self.server.shutdown()));
    }

    /// Opens a conn that has no room for a whole response, and sends a request.
    pub(super) async fn send(&self, request: &str) -> DuplexStream {
        let (mut client, server) = duplex(request.len());
        client.write_all(request.as_bytes()).await.unwrap();
        self.conns.send(server).await.unwrap();
        client
    }
}

pub(super) async fn status(conn: &mut DuplexStream) -> String {
    let mut start = [0; 12];
    conn.read_exact(&mut start).await.unwrap();
    String::from_utf8_lossy(&start[9..]).into()
}

pub(super) fn client(node: &Node, token: &str) -> Client {
    let addr = AdminAddr::Tcp(node.operator().admin_tcp().unwrap().to_string().into());
    Client::new(addr).with_deadline(DEADLINE).with_token(token).unwrap()
}

#[tokio::test]
async fn the_broadcasts_of_the_node_are_events_with_payloads_for_those_who_may_read_them() {
    let files = TokenFiles::new();
    let node = files.builder().start().await.unwrap();
    node.broadcast("from the program").await.unwrap();
    client(&node, FULL).post("/broadcast", "from a client").await.unwrap();
    for (token, payloads) in [(READ, ["", ""]), (FULL, ["from the program", "from a client"])] {
        let mut lines = client(&node, token).follow("/events?history=100").await.unwrap();
        let mut shown = Vec::new();
        while shown.len() < payloads.len() {
            let line = event(timeout(DEADLINE, lines.next()).await.unwrap().unwrap());
            assert_ne!(line["event"], "rumor", "a program that passes rumors on would loop");
            if line["event"] == "broadcast" {
                assert_eq!(line["origin"], node.id().to_string());
                shown.push(line["payload"]["text"].clone());
            }
        }
        assert_eq!(shown, payloads);
    }
}

#[tokio::test]
async fn the_read_token_changes_nothing_and_sees_no_payloads() {
    let files = TokenFiles::new();
    let node = files.builder().start().await.unwrap();
    let reader = client(&node, READ);
    for path in ["/metrics", "/members", "/status", "/process"] {
        reader.get(path).await.unwrap();
    }
    assert_eq!(reader.get_json("/process").await.unwrap()["read_only"], true);
    assert_eq!(client(&node, FULL).get_json("/process").await.unwrap().get("read_only"), None);
    for path in [
        "/leave",
        "/reload",
        "/broadcast",
        "/forget?node=a",
        "/call?to=a&protocol=b",
        "/ping?to=a",
        "/ping-transports?to=a",
        "/route-findings?of=a",
        "/ready",
    ] {
        let refused = reader.post(path, "").await.unwrap_err();
        assert!(matches!(refused, ClientError::Refused { status: 403, .. }), "{path}: {refused}");
    }
    for (token, expected) in [(READ, ""), (FULL, "secret")] {
        let mut lines = client(&node, token).follow("/events").await.unwrap();
        next_event(&mut lines).await.unwrap();
        let (via, bytes) = (Arc::new("tcp://10.0.0.1:1".parse().unwrap()), "secret".into());
        let message = rumormill_endpoint::Message::new(node.id(), via, bytes, None);
        node.operator().hooks().unwrap().mirror(&message);
        let shown = event(next_event(&mut lines).await.unwrap());
        assert_eq!((&shown["payload"]["text"], &shown["bytes"]), (&expected.into(), &6.into()));
    }
}

#[cfg(feature = "broker")]
#[tokio::test]
async fn only_the_full_token_sees_or_changes_jobs() {
    let files = TokenFiles::new();
    let builder = files.builder().set("broker.listen", "tcp://127.0.0.1:0");
    let node = builder.set("topics", "jobs:queue").start().await.unwrap();
    for token in [READ, SERVICE, FULL] {
        let client = client(&node, token);
        client.get("/queues").await.unwrap();
        for response in [
            client.get("/parked?queue=jobs").await,
            client.post("/retry-parked?queue=jobs&jobs=all", "").await,
            client.post("/remove-parked?queue=jobs&jobs=all", "").await,
            client.post("/purge?queue=jobs", "").await,
        ] {
            match response {
                Ok(_) => assert_eq!(token, FULL),
                Err(ClientError::Refused { status: 403, .. }) => assert_ne!(token, FULL),
                Err(error) => panic!("{error}"),
            }
        }
    }
}

#[tokio::test]
async fn a_refusal_names_the_least_token_that_would_do() {
    let node = TokenFiles::new().builder().start().await.unwrap();
    let wrong = client(&node, "wrong");
    for (response, key) in [
        (wrong.get("/metrics").await, "that admin.read_token"),
        (wrong.post("/health", "").await, "that admin.service_token"),
        (client(&node, READ).post("/health", "").await, "that admin.service_token"),
        (wrong.post("/leave", "").await, "that admin.token"),
    ] {
        let text = response.unwrap_err().to_string();
        assert!(text.contains(key), "{text}");
    }
}

#[test]
fn the_two_tokens_have_to_differ() {
    let files = TokenFiles::new();
    files.write("read_token", FULL);
    let error = rumormill_transport_api::with_causes(&files.builder().load().unwrap_err());
    assert!(error.contains("holds the same token as admin.token"), "{error}");
}

#[tokio::test]
async fn a_replaced_token_ends_its_streams_and_no_others() {
    let files = TokenFiles::new();
    let node = files.builder().start().await.unwrap();
    let mut old = client(&node, FULL).follow("/events").await.unwrap();
    let mut other = client(&node, READ).follow("/events").await.unwrap();
    for lines in [&mut old, &mut other] {
        assert_eq!(event(next_event(lines).await.unwrap())["event"], "node");
    }
    files.replace(&node, "token").await;
    let end = event(timeout(DEADLINE, next_event(&mut old)).await.unwrap().unwrap());
    assert_eq!(end["reason"], "the token was replaced");
    assert_eq!(next_event(&mut old).await, None);
    node.leave().await;
    assert_eq!(event(next_event(&mut other).await.unwrap())["reason"], "the node has left");
}

#[tokio::test(start_paused = true)]
async fn streams_of_a_replaced_token_are_cut_off_if_they_are_not_read() {
    let files = TokenFiles::new();
    let node = files.builder().start().await.unwrap();
    let server = MemoryServer::of(node.clone()).await;
    let follow = |token| format!("GET /events HTTP/1.1\r\nAuthorization: Bearer {token}\r\n\r\n");
    let mut stalled = Vec::new();
    while let mut conn = server.send(&follow(READ)).await
        && status(&mut conn).await == "200"
    {
        stalled.push(conn);
    }
    server.assert_healthy_call().await;
    files.replace(&node, "read_token").await;
    let reopened = async {
        let mut ticks = tokio::time::interval(Duration::from_secs(1));
        while status(&mut server.send(&follow(FULL)).await).await != "200" {
            ticks.tick().await;
        }
    };
    timeout(DEADLINE, reopened).await.unwrap();
    assert_eq!(stalled.len(), crate::admin_api::limit::MAX_STREAMS);
    for mut conn in stalled {
        // Unlike a read, a write shows that the conn is closed without letting the stream go on.
        let written = timeout(DEADLINE, conn.write_all(&vec![0; 64 << 10])).await.unwrap();
        assert_eq!(written.unwrap_err().kind(), io::ErrorKind::BrokenPipe);
    }
}

#[tokio::test(start_paused = true)]
async fn requests_without_a_token_make_room_for_a_health_check() {
    let node = TokenFiles::new().builder().start().await.unwrap();
    let server = MemoryServer::of(node).await;
    let mut slow = Vec::new();
    for _ in 0..Ingress::Tcp.max_conns() {
        slow.push(server.send("POST /leave HTTP/1.1\r\nContent-Length: 1\r\n\r\n").await);
    }
    assert_eq!(status(&mut server.send("GET /healthz HTTP/1.1\r\n\r\n").await).await, "200");
    server.assert_healthy_call().await;
    // The last one is still served, so the health check has not waited for their timeout.
    let last = slow.last_mut().unwrap();
    last.write_all(b"x").await.unwrap();
    assert_eq!(status(last).await, "401");
}

pub(super) const FULL: &str = "full-token-0123456789";
const SERVICE: &str = "service-token-0123456789";
const READ: &str = "read-token-0123456789";

#[tokio::test]
async fn the_token_that_only_reads_sees_no_values_and_changes_nothing() {
    let files = TokenFiles::new();
    let node = files.builder().start().await.unwrap();
    node.state().set("key", "value").unwrap();
    let addr = AdminAddr::Tcp(node.operator().admin_tcp().unwrap().to_string().into());
    let client = |token| Client::new(addr.clone()).with_token(token).unwrap();
    for (token, value) in [(FULL, "value"), (SERVICE, "value"), (READ, "")] {
        let states = client(token).get_json("/state").await.unwrap();
        assert_eq!(states[0]["keys"]["key"]["text"], value);
    }
    for path in
        ["/drain", "/serve?protocol=a", "/reply?id=1", "/query?protocol=a", "/health", "/state"]
    {
        let posted = client(READ).post(path, "").await;
        assert!(matches!(posted, Err(ClientError::Refused { status: 403, .. })), "{posted:?}");
    }
}

#[tokio::test]
async fn the_token_of_services_does_their_work_and_none_of_operators() {
    let files = TokenFiles::new();
    let node = files.builder().start().await.unwrap();
    let service = client(&node, SERVICE);
    let _calls = service.post_and_follow("/serve?protocol=a", "").await.unwrap();
    for path in ["/health?ttl=1h", "/state", "/tags", "/broadcast", "/stop-serving?protocol=a"] {
        service.post(path, "{}").await.unwrap();
    }
    for route in
        ["invite", "cancel", "remove", "reload", "leave", "join", "forget", "drain", "ready"]
    {
        let posted = service.post(&format!("/{route}"), "").await;
        assert!(matches!(posted, Err(ClientError::Refused { status: 403, .. })), "{posted:?}");
    }
    files.write("read_token", SERVICE);
    assert!(files.builder().load().is_err(), "a reader could serve");
}

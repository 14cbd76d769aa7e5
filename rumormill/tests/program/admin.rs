//! Commands that talk to a running node over its admin interface.

use std::{fs, path::PathBuf, process::Command};

use rumormill::{
    Admission, Node, NodeBuilder, NodeId, Placement, Preset,
    config::Loaded,
    endpoint::Inbox,
    gossip::{MemberInfo, RumorEvent},
    state::{Edit, View},
};
use serde_json::Value;
use tempfile::TempDir;
use tokio::{
    task::{JoinHandle, spawn_blocking},
    time::timeout,
};

use crate::program::process::{DEADLINE, Process, ProcessOutput, run};

/// A node with an admin socket.
pub(crate) struct AdminNode {
    pub(crate) node: Node,
    pub(crate) inbox: Inbox,
    pub(crate) socket: PathBuf,
    pub(crate) directory: TempDir,
}

impl AdminNode {
    /// Starts a node with this name, which joins another one if there is one.
    pub(crate) async fn start(name: &str, join: Option<&Node>) -> Self {
        Self::start_with(name, join, |builder, _| builder).await
    }

    pub(crate) async fn start_with(
        name: &str,
        join: Option<&Node>,
        configure: impl FnOnce(NodeBuilder, &TempDir) -> NodeBuilder,
    ) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let socket = directory.path().join("admin.sock");
        let builder = Node::builder("administered", Admission::Open)
            .name(name)
            .preset(Preset::Local)
            .listen("tcp://127.0.0.1:0")
            .join_all(join.map(Node::addresses).unwrap_or_default())
            .set("admin.socket", socket.display())
            // On a busy machine, the timings of `local` would get members suspected.
            .settings(|settings| settings.gossip = rumormill::gossip::Config::lan());
        let (node, inbox) =
            configure(builder, &directory).start_with_inbox().await.expect("a node");
        timeout(DEADLINE, node.ready()).await.expect("in time");
        if let Some(other) = join {
            let joined = other.wait_for_members(|members| !members.is_empty());
            timeout(DEADLINE, joined).await.expect("in time");
        }
        Self { node, inbox, socket, directory }
    }

    /// Runs a command for this node.
    async fn run(&self, args: &[&str]) -> ProcessOutput {
        run_at(args, self.socket.to_str().expect("a path in ASCII")).await
    }
}

/// Runs a command for the node with this admin address.
async fn run_at(args: &[&str], addr: &str) -> ProcessOutput {
    let args: Vec<String> =
        args.iter().chain(&["--admin", addr]).map(|arg| (*arg).into()).collect();
    let run = spawn_blocking(move || run(&args.iter().map(String::as_str).collect::<Vec<_>>()));
    run.await.expect("a run to its end")
}

async fn pair() -> (AdminNode, AdminNode) {
    let first = AdminNode::start("first", None).await;
    let second = AdminNode::start("second", Some(&first.node)).await;
    (first, second)
}

/// Replies to requests with their own bytes.
fn echo(node: Node, mut inbox: Inbox) -> JoinHandle<()> {
    tokio::spawn(async move {
        while let Some(message) = inbox.recv().await {
            node.reply(&message, message.bytes.clone()).expect("room for an answer");
        }
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn members_and_status_print_text_or_json() {
    let (first, second) = pair().await;
    let table = first.run(&["members"]).await;
    assert_eq!((table.code, table.stdout.len()), (Some(0), 3), "{table:?}");
    let addr = second.node.addresses()[0].to_string();
    let whole =
        |line: &String| line.contains(&second.node.id().to_string()) && line.contains(&addr);
    assert!(table.stdout.iter().any(whole), "a pipe gets whole values: {table:?}");
    assert!(table.stdout.iter().any(|line| line.contains("alive*") && line.contains("first")));
    let json = first.run(&["members", "--json"]).await;
    let members: Value = serde_json::from_str(&json.stdout.concat()).unwrap();
    let ids = [&members[0], &members[1]].map(|member| member["node"].as_str().unwrap().to_owned());
    assert!(
        ids.contains(&first.node.id().to_string()) && ids.contains(&second.node.id().to_string())
    );
    let status = first.run(&["status"]).await;
    assert_eq!(status.code, Some(0), "{status:?}");
    assert!(status.stdout.iter().any(|line| line.contains("1 alive, 0 suspected")), "{status:?}");
    let metrics = first.run(&["status", "--metrics"]).await;
    assert!(metrics.stdout.contains(&"rumormill_members{standing=\"alive\"} 1".into()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broadcast_arrives_as_rumor_and_as_event() {
    let (first, second) = pair().await;
    let socket = second.socket.to_str().unwrap().to_owned();
    let events = spawn_blocking(move || {
        let events = Process::start(&["events", "--json", "--admin", &socket]);
        let head: Value = serde_json::from_str(&events.line()).unwrap();
        assert_eq!(head["event"], "node");
        events
    });
    let events = events.await.unwrap();
    let mut rumors = second.node.rumors();
    let sent = first.run(&["broadcast", "caf\u{e9} \u{1b}[2J"]).await;
    assert_eq!(
        (sent.code, &*sent.stdout),
        (Some(0), &[format!("broadcast rumor 1 from {}", first.node.id())][..])
    );
    let received = timeout(DEADLINE, rumors.recv()).await.unwrap();
    assert!(
        matches!(received, Some(RumorEvent::Rumor(rumor)) if rumor.bytes == "caf\u{e9} \u{1b}[2J")
    );
    let rumor = spawn_blocking(move || {
        loop {
            let line = events.line();
            assert!(!line.contains('\u{1b}'));
            let value: Value = serde_json::from_str(&line).unwrap();
            if value["event"] == "rumor" {
                return value;
            }
        }
    });
    let rumor = rumor.await.unwrap();
    assert_eq!(rumor["payload"]["text"], "caf\u{e9} \u{1b}[2J");
    assert_eq!(rumor["origin"], first.node.id().to_string());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_on_a_topic_is_printed_by_those_who_follow_it() {
    let (first, second) = pair().await;
    let socket = second.socket.to_str().unwrap().to_owned();
    let events = spawn_blocking(move || {
        let events = Process::start(&["events", "--topic", "a&b/1", "--admin", &socket]);
        assert!(events.line().contains("of cluster"));
        events
    });
    let events = events.await.unwrap();
    let refused = first.run(&["broadcast", "--topic", "a b", "text"]).await;
    assert!(refused.stderr.contains("is no name of a topic"), "{refused:?}");
    let sent = first.run(&["broadcast", "--topic", "a&b/1", "\u{1b}[2J"]).await;
    assert_eq!((sent.code, sent.stdout.concat()), (Some(0), "published 4 bytes on a&b/1".into()));
    let line = spawn_blocking(move || events.line()).await.unwrap();
    let origin = first.node.id().to_string();
    assert!(line.contains(&origin) && line.ends_with(r#": "\u{1b}[2J""#), "{line}");
}

#[tokio::test(flavor = "multi_thread")]
async fn members_are_filtered_and_say_how_they_are_reached() {
    let (first, second) = pair().await;
    let list = async |args: &[&str]| {
        let listed = first.run(&[&["members", "--json"], args].concat()).await;
        assert_eq!(listed.code, Some(0), "{listed:?}");
        let members: Value = serde_json::from_str(&listed.stdout.concat()).unwrap();
        (members.as_array().unwrap().clone(), listed.stderr)
    };
    // The conn of the join may be replaced by another one, which takes a moment.
    let reached = async {
        loop {
            let filters = ["--status", "alive,failed", "--name", "sec*", "--transport", "tcp"];
            match &*list(&filters).await.0 {
                [member] if member["route"].is_string() && member["silent_seconds"].is_f64() => {
                    return member.clone();
                }
                _ => {}
            }
        }
    };
    let member = timeout(DEADLINE, reached).await.expect("the member is reached over tcp");
    assert_eq!(member["node"], second.node.id().to_string());
    assert_eq!((&member["reachable"], &member["transport"]), (&true.into(), &"tcp".into()));
    assert!(member["status_seconds"].is_f64() && member["silent_seconds"].is_f64(), "{member}");
    let (members, problem) = list(&["--status", "failed", "--name", "sec*"]).await;
    assert_eq!((members.len(), &*problem), (0, "no member is failed\n"));
    let refused = first.run(&["members", "--status", "dead"]).await;
    assert_eq!(refused.code, Some(2), "{refused:?}");
    assert!(refused.stderr.contains("alive, suspected, failed, left"), "{refused:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn forget_removes_members_that_have_left_and_refuses_live_ones() {
    let (first, second) = pair().await;
    let refused = first.run(&["forget", "second"]).await;
    assert_eq!((refused.code, refused.stdout.len()), (Some(1), 0), "{refused:?}");
    assert!(refused.stderr.starts_with("error: the member is alive; only members"), "{refused:?}");
    second.node.leave().await;
    let is_gone = |members: &Vec<MemberInfo>| members.iter().all(|it| !it.standing.is_live());
    timeout(DEADLINE, first.node.wait_for_members(is_gone)).await.unwrap();
    let id = second.node.id().to_string();
    let forgotten = first.run(&["forget", "second"]).await;
    let expected = format!("forgot {id} \"second\"");
    assert_eq!((forgotten.code, &*forgotten.stdout), (Some(0), &[expected][..]), "{forgotten:?}");
    timeout(DEADLINE, first.node.wait_for_members(Vec::is_empty)).await.unwrap();
    let unknown = first.run(&["forget", "second"]).await;
    assert_eq!(unknown.code, Some(1), "{unknown:?}");
    assert!(unknown.stderr.contains("no member is called 'second'"), "{unknown:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn events_print_history_with_times() {
    let (first, second) = pair().await;
    let socket = first.socket.to_str().unwrap().to_owned();
    let lines = spawn_blocking(move || {
        let events = Process::start(&["events", "--history", "9", "--admin", &socket]);
        let head = events.line();
        // On a busy machine, the node may have stalled before.
        let mut lines = std::iter::repeat_with(|| events.line());
        [head, lines.find(|line| !line.contains("Z stalled: ")).expect("endless lines")]
    });
    let lines = lines.await.unwrap();
    let id = second.node.id().to_string();
    assert!(lines[0].contains(" node ") && lines[0].ends_with("of cluster \"administered\""));
    let (time, event) = lines[1].split_once(' ').unwrap();
    assert!(event.starts_with("joined") && event.contains(&id[..13]), "{lines:?}");
    assert!(time.len() == 24 && time.as_bytes()[10] == b'T' && time.ends_with('Z'), "{lines:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn send_and_request_take_an_id_a_prefix_or_a_name() {
    let (first, mut second) = pair().await;
    let id = second.node.id().to_string();
    for to in [&id, &id[..13], "second"] {
        let sent = first.run(&["send", to, "hello"]).await;
        assert_eq!((sent.code, sent.stdout.len()), (Some(0), 0), "{sent:?}");
        assert!(sent.stderr.contains(&id), "{sent:?}");
        let message = timeout(DEADLINE, second.inbox.recv()).await.unwrap().unwrap();
        assert_eq!((message.from, &*message.bytes), (first.node.id(), &b"hello"[..]));
    }
    let echo = echo(second.node.clone(), second.inbox);
    let reply = first.run(&["request", "second", "are you there?"]).await;
    assert_eq!((reply.code, &*reply.stdout), (Some(0), &["are you there?".to_owned()][..]));
    echo.abort();
    for (to, code, expected) in [
        (&id[..12], 2, "write at least 8 characters"),
        ("first", 2, "this very node"),
        ("third", 1, "no member is called 'third'"),
        (&*id.replace("node1", "node1q"), 1, "no member is called"),
    ] {
        let refused = first.run(&["send", to, "hello"]).await;
        assert_eq!(refused.code, Some(code), "{to}: {refused:?}");
        assert!(refused.stderr.contains(expected), "{to}: {refused:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn call_prints_the_reply_of_a_protocol_or_the_reason() {
    let (first, second) = pair().await;
    let length =
        rumormill::protocol::Protocol::bytes("length/1", (), |(), _, request| async move {
            Ok(request.len().to_string().into())
        });
    second.node.serve(length).unwrap();
    for (data, expected) in [(&["four"][..], "4"), (&[], "0")] {
        let args = [&["call", "second", "length/1", "--deadline", "25s"], data].concat();
        let reply = first.run(&args).await;
        assert_eq!(
            (reply.code, &*reply.stdout),
            (Some(0), &[expected.to_owned()][..]),
            "{reply:?}"
        );
    }
    let refused = first.run(&["call", "first", "length/1", "--deadline", "25s"]).await;
    let expected = "error: the call of 'length/1' at first failed: the node does not serve this";
    assert!(refused.code == Some(1) && refused.stderr.starts_with(expected), "{refused:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn join_prints_the_node_or_the_reason() {
    let first = AdminNode::start("first", None).await;
    let second = AdminNode::start("second", None).await;
    let other =
        AdminNode::start_with("other", None, |builder, _| builder.set("node.cluster", "another"));
    let other = other.await;
    let addr = |node: &AdminNode| node.node.addresses()[0].to_string();
    let joined = first.run(&["join", &addr(&second)]).await;
    let expected = format!("joined {} \"second\" at {}", second.node.id(), addr(&second));
    assert_eq!((joined.code, &*joined.stdout), (Some(0), &[expected][..]), "{joined:?}");
    let members = second.node.wait_for_members(|members| !members.is_empty());
    assert_eq!(timeout(DEADLINE, members).await.unwrap()[0].node, first.node.id());
    let json = first.run(&["join", addr(&second).strip_prefix("tcp://").unwrap(), "--json"]).await;
    let json: Value = serde_json::from_str(&json.stdout.concat()).unwrap();
    assert_eq!(
        (&json["node"], &json["name"]),
        (&second.node.id().to_string().into(), &"second".into())
    );

    // The port of a conn's client: it is taken, and nothing listens there.
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let silent = format!("tcp://{}", client.local_addr().unwrap());
    for (addr, code, expected) in [
        (&*silent, 1, &*format!("no peer answers at {silent}")),
        (&*addr(&other), 1, "it is of another cluster"),
        (&*addr(&first), 2, "is an address of this very node"),
        ("127.0.0.1:0", 2, "write the port that the peer listens on"),
        ("tcp://10.0.0.7", 2, "has no port; write tcp://10.0.0.7:PORT"),
        ("tcp://10.0.0.7:0", 2, "write the port that the peer listens on"),
        ("http://10.0.0.7:7946", 2, "no transport 'http'; linked: "),
    ] {
        let refused = first.run(&["join", addr]).await;
        assert_eq!((refused.code, refused.stdout.len()), (Some(code), 0), "{addr}: {refused:?}");
        assert!(
            refused.stderr.starts_with("error: ") && refused.stderr.contains(expected),
            "{refused:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn leave_prints_the_confirmations_and_ends_the_node() {
    let (first, second) = pair().await;
    let socket = second.socket.to_str().unwrap().to_owned();
    let events = spawn_blocking(move || {
        let events = Process::start(&["events", "--admin", &socket]);
        assert!(events.line().contains("of cluster \"administered\""));
        events
    });
    let events = events.await.unwrap();
    let left = second.run(&["leave"]).await;
    let expected = "the node has left; 1 of 1 members have confirmed it";
    assert_eq!((left.code, &*left.stdout), (Some(0), &[expected.to_owned()][..]), "{left:?}");
    timeout(DEADLINE, second.node.operator().left()).await.unwrap();
    assert!(!second.socket.exists());
    let events = spawn_blocking(|| events.finish()).await.unwrap();
    assert_eq!(events.code, Some(0), "{events:?}");
    assert!(events.stdout.last().unwrap().ends_with("the node has left"), "{events:?}");
    let gone = second.run(&["members"]).await;
    assert_eq!((gone.code, gone.stdout.len()), (Some(1), 0));
    assert!(gone.stderr.contains(" (is `rumormill node` running there?): "), "{gone:?}");
    assert_eq!(fs::read_dir(second.directory.path()).unwrap().count(), 0);
    drop(first);
}

#[tokio::test(flavor = "multi_thread")]
async fn admin_over_tcp_needs_the_token() {
    let node = AdminNode::start_with("tcp", None, by_tcp).await;
    let addr = format!("tcp://{}", node.node.operator().admin_tcp().unwrap());
    let without = run_at(&["members"], &addr).await;
    assert_eq!(without.code, Some(2), "{without:?}");
    assert!(without.stderr.contains("needs a token; name its file with --token"), "{without:?}");
    let path = node.directory.path().join("token");
    let good = run_at(&["members", "--token", path.to_str().unwrap()], &addr).await;
    assert_eq!((good.code, good.stdout.len()), (Some(0), 2), "{good:?}");
    let other = node.directory.path().join("other");
    write_private(&other, "0123456789abcdef-tokem");
    let wrong = run_at(&["members", "--token", other.to_str().unwrap()], &addr).await;
    assert_eq!(wrong.code, Some(1), "{wrong:?}");
    assert!(wrong.stderr.contains("the token is missing or wrong"), "{wrong:?}");

    // Another token takes the place of the first without a restart.
    write_private(&path, "0123456789abcdef-tokem");
    let loaded =
        Loaded::of(node.node.operator().settings(), &rumormill::registry().unwrap()).unwrap();
    node.node.operator().reload(&loaded).await.unwrap();
    let good = run_at(&["members", "--token", other.to_str().unwrap()], &addr).await;
    assert_eq!(good.code, Some(0), "{good:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn variables_of_the_configuration_lead_to_the_node() {
    let node = AdminNode::start_with("tcp", None, by_tcp).await;
    let mut command = Command::new(env!("CARGO_BIN_EXE_rumormill"));
    command
        .arg("members")
        .env("RUMORMILL__ADMIN__TCP", node.node.operator().admin_tcp().unwrap().to_string());
    command.env("RUMORMILL__ADMIN__TOKEN", node.directory.path().join("token"));
    let output = spawn_blocking(move || command.output()).await.unwrap().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stdout).contains(&node.node.id().to_string()));
}

/// Configures a TCP address for admin, with a token.
pub(crate) fn by_tcp(builder: NodeBuilder, directory: &TempDir) -> NodeBuilder {
    let path = directory.path().join("token");
    write_private(&path, TOKEN);
    builder.set("admin.tcp", "127.0.0.1:0").set("admin.token", path.display())
}

fn write_private(path: &std::path::Path, text: &str) {
    use std::os::unix::fs::PermissionsExt;

    fs::write(path, text).expect("a file");
    let own = fs::Permissions::from_mode(0o600);
    fs::set_permissions(path, own).expect("its owner's file");
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_find_the_node_by_its_configuration() {
    let node = AdminNode::start("configured", None).await;
    let file = node.directory.path().join("node.toml");
    let text = format!(
        "admission = \"open\"\n[node]\ncluster = \"administered\"\n[admin]\nsocket = {:?}\n",
        node.socket
    );
    fs::write(&file, text).unwrap();
    let file = file.to_str().unwrap().to_owned();
    let found = spawn_blocking(move || run(&["members", "--config", &file])).await.unwrap();
    assert_eq!((found.code, found.stdout.len()), (Some(0), 2), "{found:?}");
    let reload = node.run(&["reload"]).await;
    assert_eq!(reload.code, Some(1), "{reload:?}");
    assert!(reload.stderr.contains("does not read its configuration again"), "{reload:?}");
}

#[test]
fn an_invalid_admin_address_exits_with_2_and_an_unreachable_one_with_1() {
    for addr in ["", "http://localhost:1", "tcp://localhost", "tcp://localhost:70000"] {
        let refused = run(&["members", "--admin", addr]);
        assert_eq!((refused.code, refused.stdout.len()), (Some(2), 0), "{addr}: {refused:?}");
        assert!(refused.stderr.contains("tcp://HOST:PORT"), "{refused:?}");
    }
    let directory = tempfile::tempdir().unwrap();
    let missing = directory.path().join("nowhere.sock");
    for args in [
        &["members"][..],
        &["status"],
        &["events"],
        &["leave"],
        &["reload"],
        &["join", "x://y"],
        &["forget", "x"],
    ] {
        let refused = run(&[args, &["--admin", missing.to_str().unwrap()]].concat());
        assert_eq!((refused.code, refused.stdout.len()), (Some(1), 0), "{args:?}: {refused:?}");
        assert!(refused.stderr.contains("no node answers at "), "{refused:?}");
    }
}

#[test]
fn help_has_an_example() {
    let commands = [
        "members",
        "events",
        "broadcast",
        "send",
        "request",
        "call",
        "join",
        "forget",
        "leave",
        "status",
        "reload",
    ];
    for command in commands {
        let help = run(&[command, "--help"]);
        let example = format!("Example: rumormill {command}");
        assert!(help.stdout.iter().any(|line| line.starts_with(&example)), "{help:?}");
    }
    let page = run(&["status", "--reference"]);
    assert!(page.stdout.iter().eq(include_str!("../../../docs/reference/metrics.md").lines()));
}

pub(crate) const TOKEN: &str = "0123456789abcdef-token";

#[tokio::test(flavor = "multi_thread")]
async fn tags_are_changed_by_a_command_and_select_members() {
    let (first, second) = pair().await;
    second.node.state().set_tag("old", "1").unwrap();
    let changed = second.run(&["tags", "role=search", "zone=b", "--remove", "old"]).await;
    assert_eq!(changed.stdout, ["role=search", "zone=b"], "{changed:?}");
    assert_eq!(second.run(&["tags", "--json"]).await.stdout, [r#"{"role":"search","zone":"b"}"#]);

    let has_tag = |view: &View| view.iter().any(|member| member.tag("role").is_some());
    timeout(DEADLINE, first.node.state().wait_for(has_tag)).await.unwrap();
    let json = first.run(&["members", "--tag", "role=search,zone!=a", "--json"]).await;
    let members: Vec<Value> = serde_json::from_str(&json.stdout.concat()).unwrap();
    assert!(members.iter().map(|member| &member["name"]).eq(["second"]), "{members:?}");
    let table = first.run(&["members", "--tag", "role", "--show-tags"]).await.stdout;
    assert!(
        table[1].split_whitespace().skip(2).eq(["second", "ready", "role=search,zone=b"]),
        "{table:?}"
    );
    for args in [&["tags", "role"][..], &["members", "--tag", "role~search"]] {
        assert_eq!(first.run(args).await.code, Some(2));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn ping_tests_the_routes_to_a_member_or_an_address() {
    let (first, second) = pair().await;
    let addr = second.node.addresses()[0].to_string();
    for target in ["second", &addr] {
        let ping = first.run(&["ping", target]).await;
        assert_eq!((ping.code, ping.stdout.len()), (Some(0), 2), "{ping:?}");
        let cells: Vec<_> = ping.stdout[1].split_whitespace().collect();
        assert_eq!([cells[0], cells[1], cells[2], cells[4]], [&addr, "yes", "yes", "yes"]);
    }
    let ping = first.run(&["ping", "second", "-c", "3", "-i", "1ms"]).await;
    assert_eq!((ping.code, ping.stdout.len()), (Some(0), 4), "{ping:?}");
    let stranger =
        AdminNode::start_with("stranger", None, |builder, _| builder.set("node.cluster", "other"))
            .await;
    let ping = first.run(&["ping", &stranger.node.addresses()[0].to_string()]).await;
    assert!(ping.code == Some(1) && ping.stdout[2].contains("another cluster"), "{ping:?}");
    let ping = first.run(&["ping", "stdio://true"]).await;
    assert_eq!((ping.code, ping.stdout.len()), (Some(2), 0), "it starts no program: {ping:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drained_node_owns_no_key_until_it_is_ready_again() {
    let (first, second) = pair().await;
    let owners = first.node.owners(Placement::new("carts").replicas(2).partitions(7));
    let settle = async |count| {
        let settled = owners.wait_for(|it| it.members().len() == count);
        timeout(DEADLINE, settled).await.expect("in time").expect("the node runs")
    };
    let ids = |printed: ProcessOutput| -> Vec<NodeId> {
        printed.stdout.iter().map(|line| line.split(' ').next().unwrap().parse().unwrap()).collect()
    };
    let expected = settle(2).await.owners("cart 42").to_vec();
    assert_eq!(ids(first.run(&["owners", "carts", "cart 42"]).await), expected);
    let by_rules = ["owners", "carts", "cart 42", "--replicas", "2", "--partitions", "7"];
    assert_eq!(ids(second.run(&by_rules).await), expected);
    assert!(second.run(&by_rules[..3]).await.stderr.contains("follows no placement"));
    assert_eq!(second.run(&["owners", "carts", "a", "--among", "role=none"]).await.code, Some(1));

    assert_eq!(second.run(&["drain"]).await.stdout, ["the node is draining"]);
    assert!(second.run(&["status"]).await.stdout.contains(&"ready      no, it is draining".into()));
    settle(1).await;
    assert_eq!(ids(first.run(&by_rules[..3]).await), [first.node.id()]);
    assert_eq!(second.run(&["ready"]).await.stdout, ["the node is ready"]);
    settle(2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn state_prints_the_keys_of_members_as_text() {
    let (first, second) = pair().await;
    let edit =
        |edit: &mut Edit| _ = edit.set("shard/1", "a\n\u{1b}").set("shard/2", [0xff]).set("x", "");
    second.node.state().update(edit).unwrap();
    let has_arrived =
        |view: &View| view.iter().any(|it| it.state().is_some_and(|it| it.len() == 3));
    timeout(DEADLINE, first.node.state().wait_for(has_arrived)).await.unwrap();
    let state = first.run(&["state", "--prefix", "shard/"]).await;
    let expected =
        ["MEMBER  KEY      VALUE", r"second  shard/1  a\n\u{1b}", "second  shard/2  base64:/w=="];
    assert_eq!(state.stdout, expected, "{state:?}");
    assert_eq!(first.run(&["state", "first"]).await.stdout, [""; 0]);
    assert_eq!(first.run(&["state", "third"]).await.code, Some(1));
}

#[cfg(target_os = "linux")]
#[test]
fn a_node_that_no_other_can_find_warns() {
    use crate::program::node::daemon::DaemonCommand;

    let directory = tempfile::tempdir().unwrap();
    let state_dir = directory.path().join("new").display().to_string();
    for further in [&[][..], &["--state-dir", &state_dir]] {
        let args = [&["--cluster", "c", "--open", "--admin", "off"], further].concat();
        let node = DaemonCommand::new().args(&args).start();
        let warning = node.wait_for_stderr(|line| line.contains("listens nowhere"));
        assert!(warning.contains("--listen"), "{warning}");
    }
}

#[cfg(target_os = "linux")]
#[tokio::test(flavor = "multi_thread")]
async fn ready_fails_with_the_reason_while_the_node_has_not_joined() {
    use crate::program::node::daemon::DaemonCommand;

    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("admin.sock").display().to_string();
    let absent = format!("unix://{}/absent.sock", directory.path().display());
    let args = ["--cluster", "c", "--open", "--listen", "tcp://127.0.0.1:0", "--join", &absent];
    let node = DaemonCommand::new().args(&args).args(&["--admin", &socket]).start();
    node.address();
    assert_eq!(run_at(&["drain"], &socket).await.code, Some(0));
    let ready = run_at(&["ready"], &socket).await;
    assert_eq!(ready.stdout, ["the node is not ready: it has not joined yet"]);
    assert_eq!(ready.code, Some(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_test_of_routes_refuses_the_options_that_it_would_ignore() {
    let (first, second) = pair().await;
    let id = first.node.id().to_string();
    let addr = second.node.addresses()[0].to_string();
    for args in [["--all", "-s", "9000"], ["second", "-s", "9000"], [&addr, "--expect", &id]] {
        let ping = first.run(&[&["ping"], &args[..]].concat()).await;
        assert!(ping.code == Some(2) && ping.stderr.contains("tests each route once"), "{ping:?}");
    }
}

//! `rumormill broker`, `pub`, `sub` and `topics`, run as processes.

mod access;
mod certificates;
mod clients;
mod hosted;
mod nats;
mod pipes;
mod plain_credentials;
mod queues;
mod shutdown;
mod topics;
mod verification;

use std::{fs, path::Path};

use rumormill::admin::{AdminAddr, Client};
use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;

use crate::program::{
    node::daemon::{Daemon, DaemonCommand},
    process::{ProcessOutput, run},
};

/// A configuration that users have.
const EXAMPLE: &str = include_str!("../../../node/config/src/broker/tests/given.toml");
/// Invalid configurations, with the expected errors.
const INVALID: &str = include_str!("../../../node/config/src/broker/tests/wrong.txt");

/// A folder for the files of one broker.
pub(super) struct Folder(TempDir);

impl Folder {
    pub(super) fn new() -> Self {
        Self(tempfile::tempdir().expect("a folder"))
    }

    pub(super) fn path(&self, name: &str) -> String {
        self.0.path().join(name).to_str().expect("a path in UTF-8").into()
    }

    fn write(&self, name: &str, text: &str) -> String {
        // In one step, so that a reload never reads half of it.
        let (path, temporary) = (self.path(name), self.path("beside"));
        fs::write(&temporary, text).expect("a file");
        fs::rename(temporary, &path).expect("a file in its place");
        path
    }

    /// Starts a broker with its admin socket in this folder. Returns it with its address.
    pub(super) fn broker(&self, args: &[&str]) -> (Daemon, String) {
        let admin = self.path("admin.sock");
        let broker = DaemonCommand::command("broker").args(&["--admin", &admin]).args(args).start();
        broker.wait_for_line("ready");
        let addr = broker.address();
        (broker, addr)
    }

    async fn get(&self, path: &str) -> Value {
        let client = Client::new(AdminAddr::Socket(self.path("admin.sock").into()));
        client.get_json(path).await.expect("an answer")
    }
}

/// Starts `rumormill sub`, and waits until it has subscribed.
fn subscriber(from: &str, args: &[&str]) -> Daemon {
    let sub = DaemonCommand::command("sub").args(args).args(&["--broker", from]).start();
    sub.wait_for_stderr(|line| line.starts_with("subscribed to "));
    sub
}

fn publish(to: &str, args: &[&str]) -> ProcessOutput {
    run(&[&["pub"], args, &["--broker", to]].concat())
}

fn stop(broker: Daemon) -> ProcessOutput {
    broker.signal(Signal::TERM);
    broker.finish()
}

#[test]
fn the_example_configuration_runs_unchanged() {
    let folder = Folder::new();
    let file = folder.write("broker.toml", EXAMPLE);
    let checked = run(&["config", "check", &file]);
    assert_eq!((checked.code, &*checked.stderr), (Some(0), "the configuration is valid\n"));
    // The output of `config print` has the same meaning as the file.
    let printed = run(&["config", "print", &file]).stdout.join("\n");
    let again = folder.write("again.toml", &printed);
    let same = run(&["config", "check", &again, "--against", &file]);
    assert_eq!(same.stderr, "nothing is different\n", "{printed}");

    // The addresses of the example may be taken on this machine.
    let socket = format!("server.socket_path={}", folder.path("broker.sock"));
    let set = ["--set", "server.bind_address=127.0.0.1:0", "--set", &socket];
    let broker = DaemonCommand::command("broker").args(&["--config", &file, "--admin", "off"]);
    let broker = broker.args(&set).start();
    let (tcp, unix) = (broker.address(), broker.address());
    assert!(tcp.starts_with("tcp://127.0.0.1:") && unix.starts_with("unix:///"), "{tcp} {unix}");
    broker.wait_for_line("ready");
    assert_eq!(publish(&unix, &["tasks", "one", "--ack"]).code, Some(0));
    let sub = subscriber(&tcp, &["tasks", "--count", "1"]).finish();
    assert_eq!((sub.code, sub.stdout), (Some(0), vec!["one".into()]));
    let stopped = stop(broker);
    assert_eq!(stopped.code, Some(0), "{stopped:?}");
}

#[test]
fn messages_of_pub_arrive_at_sub() {
    let folder = Folder::new();
    let unix = format!("unix://{}", folder.path("broker.sock"));
    let args = ["--listen", "tcp://127.0.0.1:0", "--listen", &unix, "--topic", "events"];
    let broker = DaemonCommand::command("broker").args(&["--admin", "off"]).args(&args).start();
    let addrs = [broker.address(), broker.address()];
    for (to, from) in [(0, 1), (1, 0)].map(|(to, from)| (&addrs[to], &addrs[from])) {
        let json = subscriber(from, &["events", "--json", "--count", "3"]);
        let plain = subscriber(from, &["events", "-n", "3"]);
        let published = publish(to, &["events", "it's\u{7}", "--count", "3", "--ack"]);
        assert_eq!(published.code, Some(0), "{published:?}");
        assert!(published.stderr.contains("of which queued: 3, the last for 2 subscribers"));
        assert_eq!(plain.finish().stdout, ["it's\u{7}"; 3]);
        let lines = json.finish().stdout;
        let messages: Vec<Value> =
            lines.iter().map(|line| serde_json::from_str(line).expect("JSON")).collect();
        assert_eq!(messages.len(), 3);
        assert!(messages.iter().all(|it| it["topic"] == "events" && it["text"] == "it's\u{7}"));
    }
    let refused = publish(&addrs[0], &["evnts", "x", "--ack"]);
    assert_eq!(refused.code, Some(1));
    assert!(
        refused.stderr.contains("evnts: 1 message refused: there is no such topic"),
        "{refused:?}"
    );
    let refused = publish(&addrs[0], &["evnts", "x", "--ack", "-n", "500"]);
    assert!(refused.stderr.matches("1 message refused").count() < 20, "{refused:?}");
    let refused = run(&["sub", "evnts", "--broker", &addrs[0]]);
    assert_eq!(refused.code, Some(1));
    let expected = "error: cannot subscribe to evnts: the broker refused: there is no such topic\n";
    assert_eq!(refused.stderr, expected);
    let sub = subscriber(&addrs[0], &["events"]);
    assert_eq!(stop(broker).code, Some(0));
    // The subscriber waits for the broker to come back.
    sub.wait_for_stderr(|line| line.starts_with("the broker is lost: "));
    sub.signal(Signal::TERM);
    assert_eq!(sub.finish().code, Some(0));
}

#[test]
fn a_reload_changes_topics_while_messages_go_on() {
    let folder = Folder::new();
    let topics = |more: &str| {
        format!("server.listen = [\"tcp://127.0.0.1:0\"]\n[[topics]]\nname = \"a\"\n{more}")
    };
    let file = folder.write("broker.toml", &topics("[[topics]]\nname = \"gone\"\n"));
    let (broker, addr) = folder.broker(&["--config", &file]);
    let addr = &addr;
    let (stays, goes) = (subscriber(addr, &["a"]), subscriber(addr, &["gone"]));
    assert_eq!(publish(addr, &["a", "before", "--ack"]).code, Some(0));
    stays.wait_for_line("before");

    folder.write("broker.toml", &topics("buffer_size = 7\n[[topics]]\nname = \"new\"\n"));
    broker.signal(Signal::HUP);
    for line in [
        "reloaded: topics.a.buffer_size: 65536 -> 7",
        "reloaded: topics.gone: \"fanout\" -> none",
        "reloaded: topics.new: none -> \"fanout\"",
    ] {
        broker.wait_for_stderr(|it| it == line);
    }
    goes.wait_for_stderr(|line| line == "gone has ended: the topic was removed");
    assert_eq!(goes.finish().code, Some(1));
    assert_eq!(publish(addr, &["new", "x", "--ack"]).code, Some(0));
    assert_eq!(publish(addr, &["a", "after", "--ack"]).code, Some(0));
    stays.wait_for_line("after");

    // An invalid file, which the broker finds without a signal.
    folder.write("broker.toml", &topics("bufer_size = 7\n"));
    broker.wait_for_stderr(|line| {
        line.ends_with(
            "broker.toml:4: topics[0].bufer_size is not known; did you mean buffer_size?",
        )
    });
    broker.wait_for_stderr(|line| line == "error: nothing was changed");
    folder.write("broker.toml", &topics("routing = \"queue\"\n[[topics]]\nname = \"new\"\n"));
    broker.signal(Signal::HUP);
    let needs = "nothing was changed: topics.a.routing can change only with a restart";
    broker.wait_for_stderr(|line| line.ends_with(needs));
    assert_eq!(publish(addr, &["a", "still", "--ack"]).code, Some(0));
    stays.wait_for_line("still");
    drop(stays);
    stop(broker);
}

#[test]
fn each_invalid_topic_is_reported_with_line_and_key() {
    let folder = Folder::new();
    for case in INVALID.split("\n---\n") {
        let text: Vec<_> = case.lines().filter(|line| !line.starts_with("! ")).collect();
        let file = folder.write("broker.toml", &text.join("\n"));
        let refused = run(&["broker", "--config", &file, "--admin", "off"]);
        assert_eq!(refused.code, Some(2), "{case}\n{refused:?}");
        assert!(refused.stdout.is_empty(), "{refused:?}");
        let errors = refused.stderr.replace(&format!("{file}:"), "");
        let expected = case.lines().filter_map(|line| line.strip_prefix("! "));
        let expected: Vec<_> = expected.map(|line| format!("error: {line}")).collect();
        assert!(errors.lines().eq(expected.iter().map(String::as_str)), "{errors}\n{expected:#?}");
    }
}

#[test]
fn a_buffer_size_that_may_be_capped_passes_the_check_with_a_warning() {
    let folder = Folder::new();
    let file = folder.write("broker.toml", "[[topics]]\nname = 'a'\nbuffer_size = 1000000\n");
    let checked = run(&["config", "check", &file]);
    assert_eq!(checked.code, Some(0), "{checked:?}");
    assert!(checked.stderr.contains("set buffer_bytes too"), "{checked:?}");
}

#[test]
fn start_errors_name_the_cause() {
    let folder = Folder::new();
    let refused = run(&["broker", "--admin", "off"]);
    assert_eq!(refused.code, Some(2));
    assert!(refused.stderr.contains("topics is not set; add a table [[topics]]"), "{refused:?}");
    assert!(refused.stderr.contains("try `rumormill broker --topic events`"), "{refused:?}");
    let refused = run(&["broker", "--topic", "a", "--topic", "b:quue", "--admin", "off"]);
    assert_eq!(refused.code, Some(2));
    let expected =
        "error: --topic: topics[1].routing is \"quue\"; write one of \"fanout\", \"queue\"\n";
    assert_eq!(refused.stderr, expected);

    let set = "topics.a.buffer_size=0";
    let refused = run(&["broker", "--topic", "a", "--set", set, "--admin", "off"]);
    let expected = "error: --set: topics[0].buffer_size is \"0\", which is out of range; ";
    assert!(refused.stderr.starts_with(expected), "{refused:?}");
    let refused = run(&["topics", "--broker", "tcp://127.0.0.1:1"]);
    assert_eq!(refused.code, Some(2));
    assert!(
        refused.stderr.contains("by the broker's admin API, which --admin names"),
        "{refused:?}"
    );

    use std::os::unix::fs::PermissionsExt;
    let shared = folder.path("open");
    fs::create_dir(&shared).expect("a folder");
    fs::set_permissions(&shared, fs::Permissions::from_mode(0o777)).expect("its mode");
    let set = format!("server.socket_path={shared}/a.sock");
    let refused = run(&["broker", "--topic", "a", "--set", &set, "--admin", "off"]);
    assert_eq!(refused.code, Some(2), "{refused:?}");
    assert!(refused.stderr.contains("where others can write (mode 0777)"), "{refused:?}");
    fs::set_permissions(&shared, fs::Permissions::from_mode(0o1777)).expect("its mode");
    let broker = DaemonCommand::command("broker").args(&["--topic", "a", "--set", &set]);
    let broker = broker.args(&["--admin", "off"]).start();
    broker.wait_for_line("ready");
    assert!(Path::new(&format!("{shared}/a.sock")).exists());
    assert_eq!(stop(broker).code, Some(0));
    assert!(!Path::new(&format!("{shared}/a.sock")).exists());
}

#[tokio::test]
async fn admin_reports_topics_conns_and_metrics() {
    let folder = Folder::new();
    let args = ["--listen", "tcp://127.0.0.1:0", "--topic", "events", "--topic", "tasks:queue"];
    let (broker, addr) = folder.broker(&args);
    let sub = subscriber(&addr, &["events"]);
    assert_eq!(publish(&addr, &["events", "x", "--count", "5", "--ack"]).code, Some(0));
    assert_eq!(publish(&addr, &["tasks", "y", "--ack"]).code, Some(0));

    let topics = folder.get("/topics").await;
    assert_eq!((&topics[0]["topic"], &topics[1]["topic"]), (&"events".into(), &"tasks".into()));
    assert_eq!(topics[0]["published"]["messages"], 5, "{topics}");
    assert_eq!((&topics[0]["subscribers"], &topics[1]["routing"]), (&1.into(), &"queue".into()));
    assert_eq!(topics[1]["queued"]["messages"], 1);
    let conns = folder.get("/conns").await;
    assert_eq!(conns[0]["subscriptions"], 1, "{conns}");
    let client = Client::new(AdminAddr::Socket(folder.path("admin.sock").into()));
    assert_eq!(client.get("/healthz").await.expect("it is there"), "ok\n");
    assert_eq!(client.get("/readyz").await.expect("it is ready"), "ready\n");
    let page = client.get("/metrics").await.expect("a page");
    let page = String::from_utf8_lossy(&page);
    for series in [
        "rumormill_topic_published_messages_total{topic=\"events\"} 5",
        "rumormill_topic_queued_messages{topic=\"tasks\"} 1",
        "rumormill_topic_subscribers{topic=\"events\"} 1",
        "rumormill_broker_routing_seconds_count ",
        "rumormill_ready 1",
    ] {
        assert!(page.contains(series), "{series}\n{page}");
    }
    let missing = client.get("/members").await.expect_err("it is no node").to_string();
    assert!(missing.starts_with("this is a broker, and no node of a cluster"), "{missing}");

    let socket = folder.path("admin.sock");
    let shown = run(&["topics", "--admin", &socket, "--once"]);
    assert_eq!(shown.stdout.len(), 3, "{shown:?}");
    assert!(shown.stdout[1].starts_with("events  fanout      1          5 "), "{shown:?}");
    let dry = client.post_json("/reload?dry_run=true", "").await.expect("an answer");
    assert_eq!(dry["changed"], serde_json::json!([]));
    // `leave` is for nodes; the broker would lose the message of its queue.
    let refused = run(&["leave", "--admin", &socket]);
    assert_eq!((refused.code, refused.stdout.len()), (Some(1), 0), "{refused:?}");
    assert!(refused.stderr.contains("is the socket of a broker"), "{refused:?}");
    assert_eq!(folder.get("/topics").await[1]["queued"]["messages"], 1);
    // The queue has no subscriber, so its message is left.
    let left = client.post_json("/leave", "").await.expect("it stops");
    assert_eq!(left["left"][0]["state"], "held", "{left}");
    drop(sub);
    let stopped = broker.finish();
    assert_eq!(stopped.code, Some(1), "{stopped:?}");
    let expected = "left in tasks: 1 message, numbers ";
    assert!(stopped.stderr.contains(expected), "{stopped:?}");
}

#[test]
fn bench_measures_a_topic() {
    let folder = Folder::new();
    let (broker, addr) = folder.broker(&["--listen", "tcp://127.0.0.1:0", "--topic", "a"]);
    let bench = ["bench", "--broker", &*addr, "--topic", "a", "--subscribers", "2"];
    let measured = run(&[&bench[..], &["--seconds", "0.5", "--size", "64", "--json"]].concat());
    assert_eq!(measured.code, Some(0), "{measured:?}");
    let report: Value = serde_json::from_str(&measured.stdout.concat()).expect("JSON");
    assert!(report["deliveries_per_second"].as_f64() > Some(0.0), "{report}");
    assert!(report["latency"]["count"].as_u64() > Some(0), "{report}");
    assert_eq!(run(&["bench", "--broker", &addr]).code, Some(2));
    assert_eq!(stop(broker).code, Some(0));
}

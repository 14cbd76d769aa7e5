//! The program as an agent for scripts and for services in other languages.

mod first_node;
mod handle;
mod nginx;
mod python;
mod services;
mod watch;

use std::{
    fs, os::unix::fs::PermissionsExt, path::PathBuf, process::Command, thread, time::Duration,
};

use rumormill::admin::{AdminAddr, Client};
use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;
use tokio::time::timeout;

use super::{
    keys::Key,
    node::daemon::{Daemon, DaemonCommand},
    process::{DEADLINE, ProcessOutput, run},
};

/// A process of `rumormill node`, with a folder for its socket and for the files of its handlers.
struct Agent {
    process: Daemon,
    addr: String,
    args: Vec<String>,
    folder: TempDir,
}

impl Agent {
    /// Starts a node, and waits until it has joined.
    fn start(name: &str, join: Option<&Self>, more: &[&str]) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let socket = folder.path().join("admin.sock").display().to_string();
        let mut args = vec!["--cluster", "agents", "--open", "--name", name, "--admin", &socket];
        args.extend(
            join.iter().flat_map(|seed| ["--join", &seed.addr]).chain(more.iter().copied()),
        );
        let args: Vec<_> = args.into_iter().map(String::from).collect();
        let (process, addr) = start_node(&args);
        Self { process, addr, args, folder }
    }

    /// Ends the node with a signal, and starts it with a new port, and with a new key unless it has a file for that.
    fn restart(self, signal: Signal) -> Self {
        self.process.signal(signal);
        self.start_again()
    }

    /// Waits for the end of the node, and starts it.
    fn start_again(self) -> Self {
        self.process.finish();
        let (process, addr) = start_node(&self.args);
        Self { process, addr, ..self }
    }

    fn path(&self, name: &str) -> String {
        self.folder.path().join(name).display().to_string()
    }

    /// Runs a command for this node to its end.
    fn run(&self, args: &[&str]) -> ProcessOutput {
        run(&[&args[..1], &["--admin", &self.path("admin.sock")], &args[1..]].concat())
    }

    /// Prepares a command that goes on. Its handlers find the folder in `$DIR`.
    fn command(&self, args: &[&str]) -> DaemonCommand {
        let command = DaemonCommand::command(args[0]).args(&["--admin", &self.path("admin.sock")]);
        command.args(&args[1..]).env("DIR", &self.path(""))
    }

    /// Serves a protocol with a shell script.
    fn handle(&self, options: &[&str], script: &str) -> Daemon {
        let handle = self.command(&[&["handle"], options, &["--", "sh", "-c", script]].concat());
        let handle = handle.start();
        handle.wait_for_stderr(|line| line.starts_with("serving "));
        handle
    }

    fn id(&self) -> String {
        let status: Value =
            serde_json::from_str(&self.run(&["status", "--json"]).stdout[0]).expect("JSON");
        status["node"].as_str().expect("an id").into()
    }

    /// Waits until this node lists so many ready members.
    fn wait_for_ready(&self, count: usize) {
        wait_until(|| self.run(&["members", "--status", "ready"]).stdout.len() == count + 1);
    }

    /// Waits until a handler has written a line to a file, and returns that.
    fn wait_for_file(&self, name: &str) -> String {
        let read = || fs::read_to_string(self.path(name)).unwrap_or_default();
        wait_until(|| read().ends_with('\n'));
        read().trim().into()
    }
}

fn start_node(args: &[String]) -> (Daemon, String) {
    let args: Vec<_> = args.iter().map(String::as_str).collect();
    let listen =
        if args.contains(&"--listen") { &[][..] } else { &["--listen", "tcp://127.0.0.1:0"] };
    let process = DaemonCommand::new().args(&args).args(listen).start();
    let addr = process.address();
    process.wait_for_line("ready");
    (process, addr)
}

#[track_caller]
fn wait_until(mut condition: impl FnMut() -> bool) {
    let pause = Duration::from_millis(20);
    for _ in 0..DEADLINE.as_millis() / pause.as_millis() {
        if condition() {
            return;
        }
        thread::sleep(pause);
    }
    panic!("the condition does not hold in time");
}

/// Whether a process has ended, even if its parent has not waited for it.
fn has_ended(pid: &str) -> bool {
    !fs::read_to_string(format!("/proc/{pid}/stat")).is_ok_and(|stat| !stat.contains(") Z "))
}

/// Whether a tool is installed. Otherwise the test is reported as skipped.
fn has_tool(name: &str, option: &str) -> bool {
    let is_there = Command::new(name).arg(option).output().is_ok();
    if !is_there {
        rumormill_testkit::skip(format_args!("{name} is not installed"));
    }
    is_there
}

fn python_example(name: &str) -> String {
    let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../examples/python");
    folder.join(name).display().to_string()
}

#[test]
fn members_and_status_show_a_drain_and_what_has_arrived() {
    let first = Agent::start("first", None, &[]);
    let second = Agent::start("second", Some(&first), &["--tag", "role=web"]);
    first.wait_for_ready(2);
    assert_eq!(second.run(&["drain"]).code, Some(0));
    first.wait_for_ready(1);
    let drained = first.run(&["members", "--status", "draining"]).stdout;
    assert!(drained.len() == 2 && drained[1].starts_with("draining  node1"), "{drained:?}");
    let status = first.run(&["status"]).stdout;
    let messages = status.iter().find(|line| line.starts_with("messages")).unwrap();
    assert!(messages.contains(" received for messages") && !messages.contains(" 0 received"));
}

#[test]
fn mistakes_on_the_command_line_are_reported_at_once() {
    let agent = Agent::start("a", None, &[]);
    for (args, expected) in [
        (&["handle", "a/1", "--", "true"][..], "--from <NODEID>"),
        (&["handle", "a/1", "--from", "a", "--", "true"], "since a member can choose its name"),
        (&["handle", "a/1", "--from", "any", "--", "echo a"], "echo a is no executable file"),
        (&["handle", "rumormill/a", "--from", "any", "--", "true"], "is no name of a protocol"),
        (&["watch", "--topic", "a", "--", "true"], "--from <NODEID>"),
        (&["watch", "--topic", "a b", "--from", "any", "--", "true"], "is no name of a topic"),
    ] {
        let refused = agent.run(args);
        assert!(refused.code == Some(2) && refused.stderr.contains(expected), "{refused:?}");
    }
}

#[test]
fn a_script_that_cannot_start_is_refused_with_the_cause() {
    let folder = tempfile::tempdir().unwrap();
    let script = folder.path().join("script").display().to_string();
    for (text, cause) in
        [("#!/bin/sh\r\n", "CRLF"), ("\u{feff}#!/bin/sh\n", "BOM"), ("true\n", "#!")]
    {
        fs::write(&script, text).unwrap();
        fs::set_permissions(&script, fs::Permissions::from_mode(0o700)).unwrap();
        for command in [&["watch"][..], &["check"], &["handle", "a/1", "--from", "any"]] {
            let refused = run(&[command, &["--", &script]].concat());
            assert!(refused.code == Some(2) && refused.stderr.contains(cause), "{refused:?}");
        }
    }
}

#[test]
fn a_node_is_ready_while_its_check_runs_and_succeeds() {
    let agent = Agent::start("a", None, &["--health-ttl", "1h"]);
    let file = agent.path("healthy");
    let check =
        agent.command(&["check", "--interval=50ms", "--timeout=1h", "--", "cat", &file]).start();
    let wait_for = |agent: &Agent, status| {
        wait_until(|| agent.run(&["members", "--status", status]).stdout.len() == 2)
    };
    check.wait_for_stderr(|line| line.contains("unhealthy: exit status: 1: cat"));
    fs::write(&file, "").unwrap();
    wait_for(&agent, "ready");
    fs::remove_file(&file).unwrap();
    wait_for(&agent, "starting");
    fs::write(&file, "").unwrap();
    let agent = agent.restart(Signal::KILL);
    wait_for(&agent, "ready");
    check.signal(Signal::TERM);
    assert_eq!(check.finish().code, Some(0));
    wait_for(&agent, "starting");
}

#[test]
fn a_check_runs_again_for_a_restarted_node() {
    let mut agent = Agent::start("a", None, &["--health-ttl", "1h"]);
    let file = agent.path("healthy");
    fs::write(&file, "").unwrap();
    let check =
        agent.command(&["check", "--interval=1h", "--timeout=1h", "--", "cat", &file]).start();
    agent.wait_for_ready(1);
    for signal in [Signal::KILL, Signal::TERM] {
        agent = agent.restart(signal);
        agent.wait_for_ready(1);
    }
    fs::remove_file(&file).unwrap();
    let agent = agent.restart(Signal::KILL);
    check.wait_for_stderr(|line| line.contains("the service is unhealthy"));
    assert_eq!(agent.run(&["members", "--status", "starting"]).stdout.len(), 2);
}

#[tokio::test]
async fn a_healthy_node_does_not_warn_that_no_member_matches() {
    let agent = Agent::start("a", None, &["--health-ttl", "1h"]);
    let _check = agent.command(&["check", "--", "true"]).start();
    let _watch = agent.command(&["watch", "--tag", "role=web", "--", "true"]).start();
    let client = Client::new(AdminAddr::Socket(agent.path("admin.sock").into()));
    let mut lists = client.with_deadline(DEADLINE).follow("/watch").await.unwrap();
    let is_provisional =
        |list: &[u8]| serde_json::from_slice::<Value>(list).unwrap()["alone"] == true;
    while is_provisional(&timeout(2 * DEADLINE, lists.next()).await.unwrap().unwrap()) {}
    agent.process.signal(Signal::TERM);
    let log = agent.process.finish().stderr;
    assert!(!log.lines().any(|line| line.contains("WARN") && line.contains("matches")), "{log}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_check_uses_the_service_token_of_its_configuration() {
    // The file of a key has the permissions that a token needs, too.
    let [service, full] = [Key::generate(), Key::generate()];
    fs::write(&service.file, "service-0123456789").unwrap();
    fs::write(&full.file, "not-in-force-0123456789").unwrap();
    let builder = rumormill::Node::builder("a", rumormill::Admission::Open);
    let builder = builder.set("admin.tcp", "127.0.0.1:0").set("admin.service_token", &service.file);
    let node = builder.set("node.health_ttl", "1h").start().await.unwrap();
    let config = format!(
        "admission = 'open'\nnode.cluster = 'a'\n[admin]\ntcp = '{}'\nservice_token = '{}'\ntoken = '{}'",
        node.operator().admin_tcp().unwrap(),
        service.file,
        full.file
    );
    let file = service.beside("node.toml");
    fs::write(&file, config).unwrap();
    let _check = DaemonCommand::command("check").args(&["--config", &file, "--", "true"]).start();
    wait_until(|| node.operator().is_ready());
}

#[test]
fn no_error_repeats_a_token_that_was_given_in_place_of_its_path() {
    for command in [
        "status --admin unused.sock --token",
        "node --cluster a --open --admin-token",
        "node --cluster a --open --admin-tcp 127.0.0.1:0 --admin-read-token",
        "node --cluster a --open --admin-tcp 127.0.0.1:0 --admin-service-token",
    ] {
        let error = |value| run(&Vec::from_iter(command.split(' ').chain([value]))).stderr;
        for path in [
            "/etc/no-such-folder/token",
            "/no-such-folder/admin-token",
            "./no-such-file-0123456789",
            "no-such-service.token",
            "no-such-file",
        ] {
            let text = error(path);
            assert!(text.contains(path.trim_start_matches("./")), "{text}");
        }
        for token in [
            "/hush/0123456789hush",
            "hush-0123456789-token",
            "hush.0123456789.hush",
            "token-hush/0123456789",
            "my.hush.secret.token",
            "hush0123456789abcdef.token",
        ] {
            let text = error(token);
            assert!(text.contains("token") && !text.contains("hush"), "{text}");
        }
    }
}

#[test]
fn a_leave_fails_if_no_member_has_got_a_broadcast() {
    let seed = Agent::start("seed", None, &[]);
    let agent = Agent::start("agent", Some(&seed), &[]);
    seed.process.kill();
    wait_until(|| agent.run(&["members", "--status", "failed"]).stdout.len() == 2);
    assert_eq!(agent.run(&["broadcast", "--topic", "deploy", "v2"]).code, Some(0));
    let left = agent.run(&["leave"]);
    assert!(left.code == Some(1) && left.stderr.contains("has lost 1 broadcast"), "{left:?}");
    assert_eq!(agent.process.finish().code, Some(1));
}

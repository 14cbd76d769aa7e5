//! What the program shows of a pod that is replaced, and what its log and its events pass on.

use std::{
    io::{BufRead, BufReader, Write},
    os::unix::net::UnixStream,
};

use rumormill_testkit::until;
use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;

use super::daemon::{Daemon, DaemonCommand};
use crate::program::{keys::path, process::run};

fn start(name: &str, args: &[&str]) -> Daemon {
    let common = "--cluster c --open --preset local --listen tcp://127.0.0.1:0 --name";
    let common: Vec<_> = common.split(' ').chain([name]).collect();
    let node = DaemonCommand::new().args(&common).args(args).start();
    node.wait_for_line("ready");
    node
}

fn folder() -> TempDir {
    tempfile::tempdir().expect("a folder")
}

#[tokio::test]
async fn a_failed_member_keeps_its_tags_and_is_replaced_by_its_namesake() {
    let folder = folder();
    let socket = path(&folder, "admin.sock");
    let first = start("pod-0", &["--admin", &socket]);
    let addr = first.address();
    let output = |args: &[&str]| run(&[args, &["--admin", &socket]].concat()).stdout.join("\n");
    let lost = start("pod-1", &["--admin", "off", "--join", &addr, "--tag", "role=db"]);
    until(|| output(&["members", "--show-tags"]).contains("role=db")).await;
    lost.kill();
    first.wait_for_stdout(|line| line.starts_with("failed "));
    let failed = || -> Value {
        let members = output(&["members", "--json", "--status", "failed"]);
        serde_json::from_str::<Value>(&members).unwrap()[0].take()
    };
    assert_eq!(failed()["tags"]["role"], "db");
    assert_eq!(failed()["replaced_by"], Value::Null);

    let _new = start("pod-1", &["--admin", "off", "--join", &addr]);
    until(|| failed()["replaced_by"].is_string()).await;
    assert!(output(&["members"]).contains("\nreplaced "));
    assert!(output(&["status"]).contains("0 failed, 0 left, 1 replaced"));
}

#[test]
fn no_messages_keeps_payloads_out_of_the_output_and_in_the_events() {
    let folder = folder();
    let [quiet_socket, socket] = ["quiet.sock", "other.sock"].map(|name| path(&folder, name));
    let quiet = start("quiet", &["--admin", &quiet_socket, "--no-messages"]);
    let other = start("other", &["--admin", &socket, "--join", &quiet.address()]);
    other.wait_for_stdout(|line| line.starts_with("joined "));
    let mut events = UnixStream::connect(&quiet_socket).unwrap();
    events.set_read_timeout(Some(crate::program::process::DEADLINE)).unwrap();
    events.write_all(b"GET /events?history=9 HTTP/1.1\r\nHost: a\r\n\r\n").unwrap();
    let mut lines = BufReader::new(events).lines().map(Result::unwrap);
    let head: Vec<_> = lines.by_ref().take_while(|line| !line.is_empty()).collect();
    assert!(head.contains(&"x-accel-buffering: no".into()), "nginx would hold events back");

    for command in [&["broadcast", "private"][..], &["request", "quiet", "private"]] {
        let sent = run(&[command, &["--admin", &socket]].concat());
        assert_eq!(sent.code, Some(0), "{sent:?}");
        assert!(lines.any(|line| line.contains("private")));
    }
    quiet.signal(Signal::TERM);
    let output = quiet.finish();
    assert!(!format!("{output:?}").contains("private"), "{output:?}");
}

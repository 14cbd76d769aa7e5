//! What the program says about its topics: in the log, and wherever it writes their names.

use std::{
    io::Write,
    process::{Command, Stdio},
};

use rumormill::admin::{AdminAddr, Client};

use super::{Folder, publish, stop, subscriber};
use crate::program::process::run;

const LISTEN: [&str; 2] = ["--listen", "tcp://127.0.0.1:0"];

#[test]
fn a_full_queue_keeps_its_jobs_and_the_first_drop_is_logged() {
    let folder = Folder::new();
    let queue = |name: &str, more: &str| {
        format!("[[topics]]\nname = '{name}'\nrouting = 'queue'\nbuffer_size = 1\n{more}\n")
    };
    let text = queue("tasks", "") + &queue("lossy.>", "policy = 'drop-oldest'");
    let file = folder.write("broker.toml", &text);
    let (broker, addr) = folder.broker(&[&LISTEN[..], &["--config", &file]].concat());
    for topic in ["lossy.a", "lossy.b"] {
        assert_eq!(publish(&addr, &[topic, "x", "-n", "3", "--ack"]).code, Some(0));
    }
    assert_eq!(publish(&addr, &["tasks", "first", "--ack"]).code, Some(0));
    std::thread::scope(|scope| {
        let second =
            scope.spawn(|| publish(&addr, &["tasks", "second", "--ack", "--deadline", "60s"]));
        broker
            .wait_for_stderr(|line| line.contains("its publishers wait") && line.contains("tasks"));
        assert_eq!(
            subscriber(&addr, &["tasks", "-n", "2", "--ack-on-write"]).finish().stdout,
            ["first", "second"]
        );
        assert_eq!(second.join().expect("no panic").code, Some(0));
    });
    let log = stop(broker).stderr;
    assert_eq!(log.matches("drops its oldest messages").count(), 1, "{log}");
}

#[tokio::test]
async fn names_stay_text() {
    let folder = Folder::new();
    let names = [r#"size."xl""#, r"share\n", "a,b{c}=<d>'", "urn:x", "left\u{202e}right"];
    let flags = names.map(|name| format!("--topic={name}:queue"));
    let flags: Vec<_> = flags.iter().map(String::as_str).chain(LISTEN).collect();
    let (broker, addr) = folder.broker(&flags);
    let admin = folder.path("admin.sock");
    let topics = folder.get("/topics").await;
    for name in names {
        assert_eq!(publish(&addr, &[name, "x", "--ack"]).code, Some(0));
        assert!(topics.as_array().expect("a list").iter().any(|it| it["topic"] == name), "{name}");
    }
    let client = Client::new(AdminAddr::Socket(admin.clone().into()));
    let page = client.get("/metrics").await.expect("the page");
    let page = String::from_utf8_lossy(&page);
    for label in [r#"size.\"xl\""#, r"share\\n"] {
        assert!(page.contains(&format!("_queued_messages{{topic=\"{label}\"}} 1\n")), "{page}");
    }
    check_with_promtool(&page);
    let table = run(&["topics", "--once", "--admin", &admin]).stdout.concat();
    for text in [table, stop(broker).stderr] {
        assert!(text.contains(r"left\u{202e}right") && !text.contains('\u{202e}'), "{text}");
    }
}

fn check_with_promtool(page: &str) {
    let mut command = Command::new("promtool");
    command.args(["check", "metrics"]).stdin(Stdio::piped()).stderr(Stdio::piped());
    let Ok(mut promtool) = command.spawn() else {
        return rumormill_testkit::skip("promtool is not installed");
    };
    promtool.stdin.take().expect("a pipe").write_all(page.as_bytes()).expect("it reads");
    let checked = promtool.wait_with_output().expect("it ends");
    assert!(checked.status.success(), "{}", String::from_utf8_lossy(&checked.stderr));
}

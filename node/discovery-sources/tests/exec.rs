//! The source `exec`.

use rumormill_discovery::testing::check;

use crate::{ask, assert_fails};

#[tokio::test]
async fn a_program_keeps_the_contract() {
    let expected = ["tcp://10.0.0.1:9", "tcp://10.0.0.2:9"];
    check("exec://echo?args=10.0.0.1 '10.0.0.2'&port=9&timeout=1m", &expected).await;
}

#[tokio::test]
async fn no_shell_expands_the_arguments() {
    let found = ask("exec://echo?args=mem://$HOME;`id` mem://*&timeout=1m").await.unwrap();
    assert_eq!(found, ["mem://$HOME;`id`", "mem://*"]);
}

#[tokio::test]
async fn failures_name_their_cause() {
    assert_fails("exec://", "the program is missing").await;
    assert_fails("exec://echo?args='a", "open quote").await;
    assert_fails("exec://echo a", "its arguments by ?args=").await;
    let failing = "exec://sh?args=-c 'echo a:1; echo denied >%262; exit 3'&timeout=1m";
    assert_fails(failing, "exit status: 3 and the message 'denied'").await;
    assert_fails("exec://yes?args=%23&timeout=1m", "longer than 1 MiB").await;
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn the_children_of_a_program_end_when_the_node_stops_waiting() {
    use std::fs;

    use rumormill_testkit::until;

    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("pid");
    let script = format!("sleep 100 %26 echo $! >{}; wait", file.display());
    let source = format!("exec://sh?timeout=1m&args=-c '{script}'");
    let pid = || fs::read_to_string(&file).unwrap_or_default();
    tokio::select! {
        answer = ask(&source) => panic!("{answer:?}"),
        () = until(|| pid().ends_with('\n')) => {}
    }
    let stat = format!("/proc/{}/stat", pid().trim());
    let is_running = || fs::read_to_string(&stat).is_ok_and(|stat| !stat.contains(") Z "));
    until(|| !is_running()).await;
}

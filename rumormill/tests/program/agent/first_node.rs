//! The commands on a first node that is still looking for its cluster.

use std::fs;

use rustix::process::Signal;

use super::{Agent, wait_until};

#[test]
fn a_query_on_a_restarted_first_node_reaches_all_members() {
    let folder = tempfile::tempdir().expect("a folder");
    // Unlike a port of the system's choice, a path stays the same.
    let start = |name: &str, seed| {
        let addr = format!("unix://{}", folder.path().join(name).display());
        Agent::start(name, seed, &["--listen", &addr, "--set", "reach.local=true"])
    };
    let first = start("first", None);
    let others = ["second", "third"].map(|name| start(name, Some(&first)));
    let _handlers =
        others.each_ref().map(|it| it.handle(&["flush/1", "--from", "any"], "echo >>$DIR/flushed"));
    wait_until(|| first.run(&["status"]).stdout.iter().any(|it| it.ends_with(" yes")));
    let first = first.restart(Signal::TERM);
    first.run(&["query", "flush/1"]);
    for other in &others {
        assert_eq!(fs::read_to_string(other.path("flushed")).expect("it has run"), "\n");
    }
}

#[test]
fn the_commands_for_the_whole_cluster_say_why_the_node_has_not_joined() {
    let folder = tempfile::tempdir().expect("a folder");
    let [socket, gone] =
        ["admin", "gone"].map(|name| folder.path().join(name).display().to_string());
    let seed = format!("unix://{gone}");
    let args = ["--cluster", "c", "--open", "--listen", "tcp://127.0.0.1:0", "--join", &seed];
    let node = super::DaemonCommand::new().args(&args).args(&["--admin", &socket]).start();
    node.wait_for_stderr(|line| line.contains("cannot join"));
    let run = |args: &[&str]| super::run(&[args, &["--admin", &socket]].concat());
    let status = run(&["status"]).stdout.join("\n");
    assert!(status.contains(&format!("for its cluster: it cannot join {seed}")), "{status}");
    let commands =
        [&["state"][..], &["owners", "keys", "a"], &["query", "a/1", "--deadline", "1s"]];
    std::thread::scope(|scope| {
        for command in commands {
            scope.spawn(|| {
                let output = format!("{:?}", run(command));
                assert!(output.contains("has not joined its cluster: it cannot join"), "{output}");
            });
        }
    });
}

//! `rumormill watch`.

use std::fs;

use rustix::process::Signal;
use serde_json::Value;

use super::{Agent, has_ended, wait_until};
use crate::program::node::daemon::Daemon;

/// Waits for the next list that a watch prints, and returns its names.
fn next_list(watch: &Daemon) -> String {
    let members: Vec<Value> = serde_json::from_str(&watch.wait_for_stdout(|_| true)).expect("JSON");
    members.iter().filter_map(|member| member["name"].as_str()).collect::<Vec<_>>().join(" ")
}

fn web(name: &str, seed: Option<&Agent>) -> Agent {
    Agent::start(name, seed, &["--tag", "role=web"])
}

#[test]
fn a_restart_of_the_node_brings_no_partial_list() {
    let first = web("web-1", None);
    let second = web("web-2", Some(&first));
    let _third = web("web-3", Some(&first));
    first.wait_for_ready(3);
    let mut agent = Agent::start("balancer", Some(&first), &[]);
    let watch = agent.command(&["watch", "--tag", "role=web", "--", "cat"]).start();
    assert_eq!(next_list(&watch), "web-1 web-2 web-3");
    watch.wait_for_stderr(|line| line == "watching the members");
    for signal in [Signal::TERM, Signal::KILL, Signal::TERM] {
        agent = agent.restart(signal);
        let listed = agent.run(&["members", "--tag", "role=web"]);
        assert_eq!(listed.stdout.len(), 4, "{listed:?}");
        watch.wait_for_stderr(|line| line == "watching the members");
    }
    second.run(&["drain"]);
    assert_eq!(next_list(&watch), "web-1 web-3");
    second.run(&["ready"]);
    assert_eq!(next_list(&watch), "web-1 web-2 web-3");
    second.process.kill();
    assert_eq!(next_list(&watch), "web-1 web-3");
}

#[cfg(all(feature = "quic", target_os = "linux"))]
#[test]
fn the_list_becomes_empty_if_all_servers_are_killed_and_only_quic_leads_to_them() {
    let start = |name, seed, role| {
        Agent::start(name, seed, &["--listen", "quic://127.0.0.1:0", "--tag", role])
    };
    let agent = start("balancer", None, "role=balancer");
    let servers = ["web-1", "web-2"].map(|name| start(name, Some(&agent), "role=web"));
    agent.wait_for_ready(3);
    let watch = agent.command(&["watch", "--tag", "role=web"]).start();
    assert_eq!(next_list(&watch), "web-1 web-2");
    for server in servers {
        server.process.kill();
    }
    while !next_list(&watch).is_empty() {}
}

#[test]
fn the_last_list_stays_until_a_restarted_first_node_has_its_cluster_again() {
    let seed = Agent::start("seed", None, &[]);
    let watch = seed.command(&["watch", "--tag", "role=web"]).start();
    assert_eq!(next_list(&watch), "");
    let first = web("web-1", Some(&seed));
    assert_eq!(next_list(&watch), "web-1");
    let seed = seed.restart(Signal::TERM);
    watch.wait_for_stderr(|line| line.contains("has not met its cluster again"));
    let _fellow_seed = Agent::start("fellow", Some(&seed), &[]);
    seed.wait_for_ready(2);
    let _second = web("web-2", Some(&first));
    assert_eq!(seed.run(&["join", &first.addr]).code, Some(0));
    assert_eq!(next_list(&watch), "web-1 web-2");
}

#[test]
fn a_restarted_first_node_waits_for_the_members_that_it_remembers() {
    let state = tempfile::tempdir().unwrap();
    let seed = Agent::start("seed", None, &["--state-dir", state.path().to_str().unwrap()]);
    let first = web("web-1", Some(&seed));
    let remembered = || fs::read_to_string(state.path().join("members")).unwrap_or_default();
    wait_until(|| remembered().contains(&first.addr));
    first.process.signal(Signal::STOP);
    let seed = seed.restart(Signal::KILL);
    let watch = seed.command(&["watch", "--tag", "role=web"]).start();
    watch.wait_for_stderr(|line| line == "watching the members");
    wait_until(|| seed.run(&["status"]).stdout.iter().any(|line| line.contains(" failed: ")));
    assert!(seed.run(&["query", "a/1", "--deadline=100ms"]).stderr.contains("has not joined"));
    first.process.signal(Signal::CONT);
    assert_eq!(next_list(&watch), "web-1");
}

#[test]
fn a_list_is_applied_again_after_its_handler_has_failed_or_hung() {
    let agent = web("a", None);
    let script = r#"cd "$DIR"
        mkdir failed 2>/dev/null && exit 7
        mkdir hung 2>/dev/null && { sleep 600 & echo $! >pid; wait; }
        cat"#;
    let watch = agent.command(&["watch", "--timeout", "3s", "--", "sh", "-c", script]).start();
    assert_eq!(next_list(&watch), "a");
    watch.wait_for_stderr(|line| line.contains("exit status: 7; it runs again"));
    watch.wait_for_stderr(|line| line.contains("did not end within 3.0s"));
    let pid = agent.wait_for_file("pid");
    wait_until(|| has_ended(&pid));
}

#[test]
fn each_message_of_an_allowed_origin_runs_the_handler_once_and_in_order() {
    let allowed = Agent::start("allowed", None, &[]);
    let other = Agent::start("other", Some(&allowed), &[]);
    let agent = Agent::start("agent", Some(&allowed), &[]);
    allowed.wait_for_ready(3);
    other.wait_for_ready(3);
    let id = allowed.id();
    let script = r#"message=$(cat); echo "$message $RUMORMILL_FROM"; [ "$message" != 2 ]"#;
    let args = ["watch", "--topic", "deploy", "--from", &id, "--", "sh", "-c", script];
    let watch = agent.command(&args).start();
    watch.wait_for_stderr(|line| line.starts_with("watching the topic"));
    let publish = |from: &Agent, text| from.run(&["broadcast", "--topic", "deploy", text]).code;
    assert_eq!(publish(&other, "0"), Some(0));
    watch.wait_for_stderr(|line| line.starts_with("ignored a message"));
    assert_eq!(["1", "2", "3"].map(|text| publish(&allowed, text)), [Some(0); 3]);
    watch.wait_for_line(&format!("3 {id}"));

    let _agent = agent.restart(Signal::TERM);
    watch.wait_for_stderr(|line| line.contains("messages are missed meanwhile"));
    watch.wait_for_stderr(|line| line.starts_with("watching the topic"));
    allowed.wait_for_ready(3);
    assert_eq!(publish(&allowed, "4"), Some(0));
    watch.wait_for_line(&format!("4 {id}"));
    watch.signal(Signal::TERM);
    assert_eq!(watch.finish().stdout, [1, 2, 3, 4].map(|number| format!("{number} {id}")));
}

//! `rumormill handle` and `rumormill query`.

use std::fs;

use rumormill::{
    Secret,
    admin::{AdminAddr, Client},
};
use rustix::process::Signal;
use serde_json::Value;

use super::{Agent, DEADLINE, has_ended, wait_until};

#[test]
fn a_query_has_a_result_for_each_member_that_matches() {
    let first = Agent::start("first", None, &["--tag", "role=web"]);
    let second = Agent::start("second", Some(&first), &["--tag", "role=web"]);
    let third = Agent::start("third", Some(&first), &[]);
    let _first = first.handle(&["echo/1", "--from", "any"], r"cat; printf '\n\033[2J\n'");
    third.wait_for_ready(3);
    let query = |more: &[&str]| {
        let mut output =
            third.run(&[&["query", "echo/1", "hello", "--deadline=1m"], more].concat());
        output.stdout.sort();
        output
    };
    let partly = query(&["--tag", "role=web"]);
    let refusal = "second failed: the node does not serve this protocol (no handler has run)";
    assert_eq!(partly.stdout, [r"first ok: \u{1b}[2J", "first ok: hello", refusal]);
    assert_eq!((partly.code, partly.stderr.trim()), (Some(1), "1 of 2 members replied"));

    let _second = second.handle(&["echo/1", "--from", &third.id()], "echo $RUMORMILL_FROM");
    let all = query(&["--tag", "role=web", "--json"]);
    let reply =
        |line: &String| serde_json::from_str::<Value>(line).unwrap()["reply"]["text"].take();
    let replies: Vec<_> = all.stdout.iter().map(reply).collect();
    assert!(replies.contains(&format!("{}\n", third.id()).into()), "{all:?}");
    assert_eq!((all.code, replies.len()), (Some(0), 2));
    let denied = first.run(&["call", "second", "echo/1", "--deadline=1m"]);
    assert!(denied.stderr.contains("does not allow this node"), "{denied:?}");
    let none = query(&["--tag", "role=db"]);
    assert!(none.code == Some(1) && none.stderr.contains("no live member matches"), "{none:?}");
}

#[test]
fn a_handler_gets_its_arguments_as_they_are_and_no_secret() {
    let agent = Agent::start("a", None, &[]);
    let script = r#"echo "$0"; env"#;
    let args = ["handle", "env/1", "--from", "any", "--", "sh", "-c", script, "$HOME; *"];
    let secret = Secret::generate().reveal().to_string();
    let names = ["RUMORMILL_SECRET", "RUMORMILL_INVITATION", "RUMORMILL__ADMISSION__SECRETS"];
    let command = agent.command(&args).env("RENAMED", &secret).env("KEPT", "yes");
    let handle = names.iter().fold(command, |command, name| command.env(name, "hush")).start();
    handle.wait_for_stderr(|line| line == "serving env/1");
    let lines = agent.run(&["call", "a", "env/1", "the-request", "--deadline=1m"]).stdout;
    assert!(lines[0] == "$HOME; *" && lines.contains(&"KEPT=yes".into()), "{lines:?}");
    for hidden in ["hush", &secret, "the-request"] {
        assert!(!lines.iter().any(|line| line.contains(hidden)), "{hidden}: {lines:?}");
    }
}

#[test]
fn a_handler_that_misbehaves_gives_an_error_and_leaves_no_process() {
    let agent = Agent::start("a", None, &[]);
    let script = r#"read -r what; if [ "$what" = open ]; then exec 3>&1; else exec 3>&2; fi
        sleep 600 >&3 & echo $! >"$DIR/$what"
        case $what in
        fail) echo partial; echo no disk >&2; exit 3 ;;
        flood) exec yes ;;
        hang) wait ;;
        crash) kill -9 $$ ;;
        esac; echo done"#;
    let _slow = agent.handle(&["slow/1", "--from", "any", "--timeout", "10m"], script);
    let _quick = agent.handle(&["quick/1", "--from", "any", "--timeout", "3s"], script);
    for (protocol, what, expected) in [
        ("slow/1", "fail", "exit status: 3: no disk"),
        ("slow/1", "flood", "it printed more than 1048576 bytes"),
        ("slow/1", "crash", "SIGKILL"),
        ("quick/1", "hang", "it did not end within 3.0s"),
        ("slow/1", "open", "so the reply may be incomplete"),
        ("slow/1", "succeed", ""),
    ] {
        let call = agent.run(&["call", "a", protocol, what, "--deadline=1m"]);
        assert!(call.stderr.contains(expected), "{call:?}");
        assert_eq!(call.stdout == ["done"], call.code == Some(0), "{call:?}");
        assert_eq!(call.code == Some(0), what == "succeed", "{call:?}");
        let pid = agent.wait_for_file(what);
        wait_until(|| has_ended(&pid));
    }
}

#[test]
fn the_log_names_the_deadline_of_the_caller_if_that_ends_a_handler() {
    let agent = Agent::start("a", None, &[]);
    let handle = agent.handle(&["a/1", "--from", "any"], r#"echo >"$DIR/began"; exec sleep 600"#);
    // On a busy machine, the deadline may pass before the handler has begun.
    wait_until(|| {
        assert_eq!(agent.run(&["call", "a", "a/1", "--deadline=500ms"]).code, Some(1));
        fs::exists(agent.path("began")).unwrap()
    });
    let line = handle.wait_for_stderr(|line| line.contains("the handler was killed"));
    assert!(line.contains("deadline") && !line.contains("--timeout"), "{line}");
}

#[cfg(target_os = "linux")]
#[test]
fn a_closed_terminal_ends_the_command_with_its_handlers() {
    let agent = Agent::start("a", None, &[]);
    let script = r#"sleep 600 & echo $! >"$DIR/pid"; wait"#;
    // Under `nohup`, the command would inherit that the signal is ignored.
    let mut command = std::process::Command::new("env");
    command.args(["--default-signal=HUP", env!("CARGO_BIN_EXE_rumormill"), "handle", "a/1"]);
    command.args(["--admin", &agent.path("admin.sock"), "--from", "any", "--", "sh", "-c", script]);
    let handle = super::DaemonCommand::of(command).env("DIR", &agent.path("")).start();
    handle.wait_for_stderr(|line| line == "serving a/1");
    let _call = agent.command(&["call", "a", "a/1", "--deadline=10m"]).start();
    let pid = agent.wait_for_file("pid");
    handle.signal(Signal::HUP);
    assert_eq!(handle.finish().code, Some(0));
    wait_until(|| has_ended(&pid));
}

#[test]
fn a_hanging_handler_blocks_no_other_and_ends_with_the_command() {
    let agent = Agent::start("a", None, &[]);
    let script =
        r#"read -r what; [ "$what" != hang ] || { sleep 600 & echo $! >"$DIR/pid"; wait; }"#;
    let handle = agent.handle(&["a/1", "--from", "any", "--timeout", "10m"], script);
    let hanging = agent.command(&["call", "a", "a/1", "hang", "--deadline=10m"]).start();
    let pid = agent.wait_for_file("pid");
    assert_eq!(agent.run(&["call", "a", "a/1", "--deadline=20s"]).code, Some(0));
    let twice = agent.run(&["handle", "a/1", "--from", "any", "--", "true"]);
    assert!(twice.code == Some(1) && twice.stderr.contains("is served already"), "{twice:?}");
    handle.signal(Signal::TERM);
    assert_eq!(handle.finish().code, Some(0));
    wait_until(|| has_ended(&pid));
    let failed = hanging.finish();
    assert!(failed.stderr.contains("its process has ended"), "{failed:?}");
}

#[test]
fn a_handler_outlasts_restarts_of_the_node_and_finishes_its_calls_after_a_signal() {
    let mut agent = Agent::start("a", None, &[]);
    let script = r#"echo >"$DIR/began"; until [ -e "$DIR/go" ]; do sleep 0.05; done; echo done"#;
    let old = agent.handle(&["a/1", "--from", "any"], script);
    for signal in [Signal::TERM, Signal::KILL] {
        agent = agent.restart(signal);
        old.wait_for_stderr(|line| line == "serving a/1");
    }
    let call = agent.command(&["call", "a", "a/1", "--deadline=1m"]).start();
    agent.wait_for_file("began");
    old.signal(Signal::TERM);
    let is_served =
        || !agent.run(&["call", "a", "a/1", "--deadline=1ms"]).stderr.contains("not serve");
    wait_until(|| !is_served());
    fs::write(agent.path("go"), "").unwrap();
    assert_eq!(call.finish().stdout, ["done"]);
    let old = old.finish();
    assert!(old.code == Some(0) && !old.stderr.contains("kills"), "{old:?}");
}

#[test]
fn a_script_can_clean_up_and_is_killed_if_it_goes_on() {
    let agent = Agent::start("a", None, &[]);
    let script = r#"trap 'echo bye; echo >"$DIR/cleaned"' TERM; echo $$ >"$DIR/pid"; cat; while :; do sleep 1; done"#;
    let options = ["a/1", "--from", "any", "--shared", "--max-output", "4B"];
    let other = agent.handle(&options, script);
    let handle = agent.handle(&options, script);
    other.signal(Signal::TERM);
    other.finish();
    let assert_cleaned = || {
        assert!(has_ended(&agent.wait_for_file("pid")));
        for name in ["cleaned", "pid"] {
            fs::remove_file(agent.path(name)).unwrap();
        }
    };
    assert_eq!(agent.run(&["call", "a", "a/1", "too long", "--deadline=20s"]).code, Some(1));
    assert_cleaned();
    let _call = agent.command(&["call", "a", "a/1", "--deadline=10m"]).start();
    agent.wait_for_file("pid");
    handle.signal(Signal::TERM);
    handle.finish();
    assert_cleaned();
}

#[tokio::test]
async fn a_script_gets_the_trace_context_of_its_call() {
    let agent = Agent::start("a", None, &[]);
    let script = r#"echo "${TRACEPARENT-unset},${TRACESTATE-unset}""#;
    let handle = agent.command(&["handle", "a/1", "--from", "any", "--", "sh", "-c", script]);
    let handle = handle.env("TRACEPARENT", "00-8-9-01").env("TRACESTATE", "own=1").start();
    handle.wait_for_stderr(|line| line == "serving a/1");
    let client = Client::new(AdminAddr::Socket(agent.path("admin.sock").into()));
    let client = client.with_deadline(DEADLINE);
    for (metadata, expected) in [
        ("&metadata.traceparent=00-1-2-01&metadata.tracestate=a%3D1", "00-1-2-01,a=1\n"),
        ("&metadata.traceparent=00-1-2-01&metadata.tracestate=%00", "00-1-2-01,unset\n"),
        ("&metadata.traceparent=00-1-2-01", "00-1-2-01,unset\n"),
        ("", "00-8-9-01,own=1\n"),
    ] {
        let path = format!("/call?to=a&protocol=a/1&deadline=1m{metadata}");
        assert_eq!(client.post(&path, "").await.unwrap(), expected);
    }
}

#[cfg(target_os = "linux")]
#[test]
fn the_first_process_of_a_container_reaps_orphans_and_stops_in_order() {
    let container = |program| {
        let mut command = std::process::Command::new("unshare");
        command.args(["-Urp", "--kill-child", program]);
        command
    };
    if !container("true").output().is_ok_and(|output| output.status.success()) {
        return rumormill_testkit::skip("`unshare` cannot make a namespace for processes");
    }
    let agent = Agent::start("a", None, &[]);
    // A zombie still takes signals. The command has its own group, so that Ctrl-C reaches it only once.
    let script = r#"for orphan in $(sleep 600 >&- & echo $!; setsid sleep 600 >&- & echo $!); do
        while kill $orphan; do sleep 0.05; done; done; kill -s 0 -- -$PPID && kill 1 && echo reaped"#;
    let mut command = container(env!("CARGO_BIN_EXE_rumormill"));
    command.args(["handle", "a/1", "--from", "any", "--admin", &agent.path("admin.sock")]);
    let handle = super::DaemonCommand::of(command).args(&["--", "sh", "-c", script]).start();
    handle.wait_for_stderr(|line| line == "serving a/1");
    assert_eq!(agent.run(&["call", "a", "a/1", "--deadline=20s"]).stdout, ["reaped"]);
    assert_eq!(handle.finish().code, Some(0));
}

//! Commands that start the program at the other end.

use std::path::Path;
#[cfg(unix)]
use std::process::Command;

use crate::program::process::run;

/// Returns the address of this very program with these arguments.
fn started(args: &str) -> String {
    let program = Path::new(env!("CARGO_BIN_EXE_rumormill"));
    format!("stdio://{}?args={}", program.display(), args.replace(' ', "%20"))
}

#[test]
fn ping_starts_a_server_that_ends_with_it() {
    let addr = started("serve stdio://");
    let ping = run(&["ping", &addr, "-c", "3", "-i", "1ms"]);
    assert_eq!((ping.code, ping.stdout.len()), (Some(0), 6), "{ping:?}");
    assert!(ping.stdout[4].starts_with("3 sent, 3 received"), "{ping:?}");
    // The server ends by itself, and its messages for people are passed on.
    assert_eq!(ping.stderr, "stopped; conns: 1, messages echoed: 3\n");
}

#[test]
fn a_program_that_prints_text_is_quoted() {
    let ping = run(&["ping", &started("serve --help"), "-c", "1"]);
    assert_eq!(ping.code, Some(1), "{ping:?}");
    assert!(
        ping.stderr.contains("it wrote text instead of messages: 'Run an echo server"),
        "{ping:?}"
    );
}

#[test]
fn a_broker_ends_with_the_program_that_has_started_it() {
    let broker = started("broker --topic events --listen stdio:// --admin off");
    let published = run(&["pub", "events", "hello", "--ack", "--broker", &broker]);
    assert_eq!(published.code, Some(0), "{published:?}");
    assert!(published.stderr.contains("stopped; messages left: 0"), "{published:?}");
    assert!(!published.stderr.contains("killed"), "{published:?}");
}

#[cfg(unix)]
#[test]
fn a_program_that_ignores_its_end_is_ended_with_the_subscriber() {
    let folder = tempfile::tempdir().expect("a folder");
    let started = folder.path().join("started");
    let script = format!(
        "\"$0\" sub events --broker \"$1\" 2>/dev/null & \
         until [ -s '{0}' ]; do sleep 0.01; done; kill $!; wait $!; ! kill -0 $(cat '{0}')",
        started.display()
    );
    let program = format!("echo%20$$%20>'{}';exec%20sleep%20600", started.display());
    let broker = format!("stdio:///bin/sh?args=-c%20\"{program}\"&grace=1s");
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", &script, env!("CARGO_BIN_EXE_rumormill"), &broker]);
    let output = shell.output().expect("a shell");
    assert!(output.status.success(), "{output:?}");
}

#[cfg(unix)]
#[test]
fn a_server_serves_a_file() {
    // Two messages.
    let script =
        "printf '\\0\\0\\0\\1a\\0\\0\\0\\2bc' > \"$1\" && \"$0\" serve stdio:// < \"$1\" | cat";
    let folder = tempfile::tempdir().expect("a folder");
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", script, env!("CARGO_BIN_EXE_rumormill")]).arg(folder.path().join("messages"));
    let output = shell.output().expect("a shell");
    assert_eq!(output.stdout, b"\0\0\0\x01a\0\0\0\x02bc", "{output:?}");
}

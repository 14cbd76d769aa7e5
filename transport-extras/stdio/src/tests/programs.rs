//! Tests of how programs start and end.

use std::{fs, future::pending, process::Command, sync::mpsc, thread, time::Duration};

use bytes::Bytes;
use rumormill_testkit::until;
use rumormill_transport_api::{
    Addr, AddrUse, Batch, Error, Reader, Result, Target, Transport, Writer,
};
use rustix::process::{Pid, test_kill_process};
use tokio::{runtime, time::Instant};

use super::child::{block_on, starting};
use crate::{Settings, Stdio, StdioConn, wait_for_programs};

/// Returns a transport whose dials run a shell script.
fn running(script: &str) -> Stdio {
    Stdio::new(Settings { args: vec!["-c".into(), script.into()], ..Settings::default() })
}

async fn dial(stdio: &Stdio, addr: &str) -> Result<StdioConn> {
    stdio.dial(&Target::new(addr.parse()?)).await
}

/// Starts a shell script, and returns its messages and how they end.
fn output_of(script: &str) -> (Vec<Bytes>, Error) {
    block_on(async {
        let mut conn = dial(&running(script), SHELL).await.expect("a program");
        let mut messages = Vec::new();
        loop {
            if let Err(error) = conn.reader.recv(&mut messages).await {
                return (messages, error);
            }
        }
    })
}

#[test]
fn options_reach_the_program_as_they_are() {
    let message = block_on(async {
        let script = r#"printf "\000\000\000\022%s|%s|%s" "$1" "$VARIABLE" "$PWD""#;
        let args = format!("-c '{script}' sh '$HOME * x'").replace('%', "%25").replace(' ', "%20");
        let addr = format!("{SHELL}?args={args}&env='VARIABLE=1%20%262=3'&dir=/");
        let mut conn = dial(&Stdio::default(), &addr).await.unwrap();
        let mut messages = Vec::new();
        conn.reader.recv(&mut messages).await.unwrap();
        messages.remove(0)
    });
    assert_eq!(message, "$HOME * x|1 &2=3|/");
}

#[test]
fn text_is_quoted() {
    let (_, error) = output_of("echo 'Hello, world'; exit 3");
    let expected = "the peer broke the protocol: it wrote text instead of messages: 'Hello, world\\n'; \
                    what is for people belongs to standard error";
    assert_eq!(error.to_string(), expected);
    let (messages, error) = output_of(r"printf '\000\000\000\001a'; echo 'warning: x'");
    assert_eq!(messages, ["a"]);
    assert!(error.to_string().contains("'warning: x"), "{error}");
}

#[test]
fn a_failing_program_is_a_cut_with_its_status() {
    for (script, reason) in [("exit 3", "exit status: 3"), ("kill -9 $$", "signal: 9")] {
        match output_of(script).1 {
            Error::Cut { source: Some(source) } => {
                assert!(source.to_string().contains(reason), "{source}");
            }
            other => panic!("{script}: {other:?}"),
        }
    }
    assert!(matches!(output_of("exit 0").1, Error::Closed));
}

#[test]
fn programs_that_cannot_start_are_explained() {
    let dial = |addr: &str| block_on(dial(&Stdio::default(), addr)).map(drop).unwrap_err();
    for addr in ["stdio:///no/such/program", "stdio://no-such-program", "stdio:///dev/null/program"]
    {
        let error = dial(addr);
        assert!(matches!(error, Error::NoListener { .. }), "{error:?}");
    }
    let error = dial("stdio:///etc/passwd");
    assert_eq!(error.to_string(), "starting the program of stdio:///etc/passwd failed");
    let error = dial("stdio:///bin/sh?dir=/no/such/directory");
    assert_eq!(error.to_string(), "option 'dir' is '/no/such/directory', which is no directory");
}

#[test]
fn only_the_operators_addresses_start_programs() {
    let addr: Addr = SHELL.parse().unwrap();
    assert!(Stdio::default().check_addr(&addr, AddrUse::Dial).is_ok());
    let refused = Stdio::default().check_addr(&addr, AddrUse::DialReceived);
    assert!(matches!(refused, Err(Error::Unsupported { .. })), "{refused:?}");
}

#[test]
fn a_program_that_outlives_its_conn_is_killed_and_reaped() {
    block_on(async {
        let process = outlive_a_conn(Duration::from_millis(50)).await;
        // A zombie would still have its id.
        until(|| test_kill_process(process).is_err()).await;
    });
}

#[test]
fn programs_end_after_a_shutdown_that_did_not_wait() {
    let runtime = runtime::Builder::new_multi_thread().enable_all().build().unwrap();
    let process = runtime.block_on(outlive_a_conn(Duration::from_secs(1)));
    runtime.shutdown_background();
    wait_for_programs();
    assert!(test_kill_process(process).is_err(), "the program goes on");
}

/// Dials a program that ignores the end of its conn, and drops the conn. Returns the program's id.
async fn outlive_a_conn(grace: Duration) -> Pid {
    let mut stdio = running(r"printf '\000\000\000\010%08d' $$; exec sleep 600");
    stdio.settings.grace = grace;
    let mut conn = dial(&stdio, SHELL).await.expect("a program");
    let mut messages = Vec::new();
    conn.reader.recv(&mut messages).await.expect("its id");
    let process = String::from_utf8_lossy(&messages[0]).parse().ok().and_then(Pid::from_raw);
    let process = process.expect("the id of a process");
    test_kill_process(process).expect("a program that runs");
    process
}

#[test]
fn a_runtime_that_ends_leaves_a_program_its_time() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("received");
    let stdio = running(&format!("sleep 0.2; cat > '{}'", file.display()));
    block_on(async {
        let mut conn = dial(&stdio, SHELL).await.unwrap();
        conn.writer.send(&mut Batch::from_iter(["a message"])).await.unwrap();
        conn.writer.close().await.unwrap();
    });
    assert_eq!(fs::read(file).unwrap(), b"\0\0\0\x09a message");
}

#[test]
fn a_runtime_that_ends_waits_for_all_programs_at_once() {
    let mut stdio = running("exec sleep 600");
    stdio.settings.grace = Duration::from_secs(1);
    let (ended, end) = mpsc::sync_channel(1);
    thread::spawn(move || {
        let dropped = block_on(async {
            let mut conns = Vec::new();
            for _ in 0..60 {
                conns.push(dial(&stdio, SHELL).await.unwrap());
            }
            let dropped = Instant::now();
            drop(conns);
            dropped
        });
        ended.send(dropped.elapsed())
    });
    // To wait for one after the other would take a minute.
    let waited = end.recv_timeout(Duration::from_secs(50)).expect("the runtime ends");
    assert!(waited >= Duration::from_secs(1), "{waited:?}");
}

#[test]
fn a_program_notices_that_its_parent_was_killed() {
    let directory = tempfile::tempdir().unwrap();
    let [started, ended] = ["started", "ended"].map(|name| directory.path().join(name));
    // The parent is this program, which starts another one.
    let parent = starting("dial", &[]).settings;
    let mut parent = Command::new("/bin/sh")
        .args(parent.args)
        .envs(parent.env)
        .env(STARTED, &started)
        .env(ENDED, &ended)
        .spawn()
        .unwrap();
    block_on(until(|| started.exists()));
    assert!(!ended.exists(), "the program ended before its parent");
    parent.kill().unwrap();
    parent.wait().unwrap();
    block_on(until(|| ended.exists()));
}

/// Dials a program that reports its start and its end, and waits to be killed.
pub(super) fn dial_and_wait() {
    let stdio = running(&format!("touch \"${STARTED}\"; cat > /dev/null; touch \"${ENDED}\""));
    block_on(async {
        let _conn = dial(&stdio, SHELL).await.expect("a program");
        pending::<()>().await;
    });
}

const SHELL: &str = "stdio:///bin/sh";
const STARTED: &str = "RUMORMILL_STDIO_STARTED";
const ENDED: &str = "RUMORMILL_STDIO_ENDED";

//! This program, started again by a test as the program that it dials.

use std::{future::Future, io::stderr, time::Duration};

use rustix::stdio::{dup2_stderr, dup2_stdout};
use tokio::{runtime, time::timeout};

use super::started_listener;
use crate::{Settings, Stdio};

/// What this program does instead of its tests. The value of [`ROLE`] selects it.
const ROLES: &[(&str, fn())] = &[
    ("dial", super::programs::dial_and_wait),
    ("echo", super::listening::echo),
    ("hand over", started_listener::hand_over),
];

/// Returns a transport that starts this program in a role, whatever shell it dials.
pub(super) fn starting(role: &str, env: &[(&str, &str)]) -> Stdio {
    let program = std::env::current_exe().expect("the path of this program");
    let mut settings = Settings::default();
    // The harness prints to standard output, so the conn is at standard error until the test begins.
    let args = ["-c", "exec \"$0\" \"$@\" 2>&1 >/dev/null", program.to_str().expect("UTF-8"), TEST];
    settings.args = args.into_iter().chain(["--exact", "--nocapture"]).map(Into::into).collect();
    let env = env.iter().copied().chain([(ROLE, role)]);
    settings.env = env.map(|(name, value)| (name.into(), value.into())).collect();
    Stdio::new(settings)
}

#[test]
fn plays_its_role() {
    let Some(name) = std::env::var_os(ROLE) else { return };
    let (_, run) = ROLES.iter().find(|(role, _)| name == *role).expect("a role");
    run();
    std::process::exit(0);
}

/// Moves the conn from standard error to standard output, where programs have it.
pub(super) fn restore_stdout() {
    dup2_stdout(stderr()).expect("standard output");
    dup2_stderr(std::fs::File::create("/dev/null").expect("/dev/null")).expect("standard error");
}

/// Runs a future on a runtime of its own, which ends with it.
pub(super) fn block_on<T>(future: impl Future<Output = T>) -> T {
    let runtime = runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async { timeout(TIMEOUT, future).await }).expect("an end in time")
}

const ROLE: &str = "RUMORMILL_STDIO_ROLE";
const TEST: &str = "tests::child::plays_its_role";
const TIMEOUT: Duration = Duration::from_secs(20);

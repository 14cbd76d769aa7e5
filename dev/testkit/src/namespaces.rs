//! Running a test in network namespaces of its own, which only Linux has and not always allows.

use std::{env, process::Command, thread};

use crate::skip;

/// Starts the running test again as root of new user, network and mount namespaces, and calls `test`
/// there. Skips the test if they cannot be made or set up.
///
/// The shell script `set_up` runs in them first, and ends at its first error. In it, `"$@"` is the command
/// that starts the test, for a further copy in another namespace.
///
/// # Panics
/// If the test fails there, or if this is not the thread of a test.
#[track_caller]
pub fn in_namespaces(set_up: &str, test: impl FnOnce()) {
    if env::var_os(INSIDE).is_some() {
        return test();
    }
    let thread = thread::current();
    let name = thread.name().expect("the thread of a test has its name");
    let mut command = Command::new("unshare");
    command.args(["-Urnm", "sh", "-ec", &format!("{set_up}\n\"$@\""), "sh"]);
    command.arg(env::current_exe().expect("this program has a path"));
    command.args(["--exact", name, "--nocapture"]).env(INSIDE, "1");
    let output = match command.output() {
        Ok(output) => output,
        Err(error) => return skip(format!("`unshare` does not run: {error}")),
    };
    let stdout = String::from_utf8_lossy(&output.stdout);
    let stderr = String::from_utf8_lossy(&output.stderr);
    if output.status.success() {
        assert!(stdout.contains("1 passed"), "the test did not run: {stdout}{stderr}");
    } else if stdout.contains("running 1 test") {
        panic!("the test failed in its namespaces:\n{stdout}{stderr}");
    } else {
        skip(format!("the network namespaces cannot be set up: {}", stderr.trim_end()));
    }
}

const INSIDE: &str = "RUMORMILL_TEST_IN_NAMESPACES";

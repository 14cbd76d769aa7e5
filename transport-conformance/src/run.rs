//! Runs single checks with a runtime and a timeout, and if necessary in a process of their own.
//!
//! A check that counts descriptors or memory needs that process, because `cargo test` runs tests as
//! threads of one.

use std::{process::Command, time::Duration};

use tokio::{runtime, time::timeout};

use crate::{Applicable, CHECKS, Check, Fixture, process};

impl Check {
    /// Runs the check in this process, on a runtime of its own.
    ///
    /// # Panics
    /// If the transport breaks the contract, or the check takes longer than two minutes, or ten on Windows.
    pub fn run(&self, fixture: impl FnOnce() -> Fixture) -> Applicable {
        self.run_boxed(Box::new(fixture))
    }

    fn run_boxed(&self, fixture: MakeFixture<'_>) -> Applicable {
        let result = block_on(async {
            let fixture = fixture();
            if fixture.paused {
                tokio::time::pause();
            }
            timeout(CHECK_TIMEOUT, (self.check)(fixture)).await
        });
        result.unwrap_or_else(|_| panic!("the check '{}' hung", self.name))
    }
}

/// Each test has a closure of its own type. A function that took it unboxed would be compiled for each
/// test again, with tokio's runtime.
type MakeFixture<'a> = Box<dyn FnOnce() -> Fixture + 'a>;

/// Runs a future on a runtime of its own.
pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    let runtime = runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.expect("a runtime for the check");
    let result = runtime.block_on(future);
    // A blocking task (a DNS lookup, for example) must not delay the end.
    runtime.shutdown_timeout(Duration::from_secs(1));
    result
}

/// Runs the check called `name` for the test at `path`. [`suite!`](crate::suite) expands to calls
/// of this function.
///
/// # Panics
/// If the transport breaks the contract, or there is no such check.
pub fn run(name: &str, path: &str, fixture: impl FnOnce() -> Fixture) {
    run_boxed(name, path, Box::new(fixture));
}

fn run_boxed(name: &str, path: &str, fixture: MakeFixture<'_>) {
    let check = CHECKS.iter().find(|check| check.name == name);
    let check = check.unwrap_or_else(|| panic!("there is no check '{name}'"));
    let run = || {
        if let Applicable::No(why) = check.run_boxed(fixture) {
            process::print_line(&format!("{name}{NOT_APPLICABLE}{why}"));
        }
    };
    if check.alone { run_alone(path, run) } else { run() }
}

/// Runs `check` in a process in which no other test runs: the test at `path`, which is
/// `module_path!()`, `::` and the name of its function, starts its own program again. Tests need this
/// that count what the whole process uses, such as descriptors or memory.
///
/// # Panics
/// If the test fails there.
pub fn run_alone(path: &str, check: impl FnOnce()) {
    if std::env::var_os(ALONE).is_some() {
        check();
    } else {
        start_alone(path);
    }
}

fn start_alone(path: &str) {
    let test = path.split_once("::").map_or(path, |(_, test)| test);
    let program = std::env::current_exe().expect("the path of this program");
    let output = Command::new(program)
        .args([test, "--exact", "--nocapture", "--test-threads=1"])
        .env(ALONE, "1")
        .output()
        .expect("starting this program again");
    let out = String::from_utf8_lossy(&output.stdout);
    let err = String::from_utf8_lossy(&output.stderr);
    let ran = out.contains("test result: ok. 1 passed");
    assert!(output.status.success() && ran, "in a process of its own:\n{out}\n{err}");
    out.lines().filter(|line| line.contains(NOT_APPLICABLE)).for_each(process::print_line);
}

const NOT_APPLICABLE: &str = ": not asked, ";
const ALONE: &str = "RUMORMILL_CONFORMANCE_ALONE";
/// The timeout of a check. The slowest takes about five seconds on a busy machine, but minutes under wine.
const CHECK_TIMEOUT: Duration = Duration::from_secs(if cfg!(windows) { 600 } else { 120 });

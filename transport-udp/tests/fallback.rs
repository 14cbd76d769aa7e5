//! Runs tests again with the code that other systems than Linux use.

#![cfg(target_os = "linux")]

use std::{env, process::Command};

pub(crate) const FALLBACK: &str = "RUMORMILL_UDP_FALLBACK";

#[test]
fn the_fallback_keeps_the_contract_and_passes_a_narrow_link() {
    let mut tests = Command::new(env::current_exe().unwrap());
    tests.args(["conformance::", "narrow_link::", "--skip", "without_offload"]).env(FALLBACK, "1");
    let output = tests.output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && printed.contains("narrow_link ... ok"), "{printed}");
}

//! Tests of the example `rumor`.
#![cfg(all(unix, feature = "quic", feature = "tcp", feature = "udp", feature = "unix"))]

use std::process::Command;

#[test]
fn signed_rumors_cross_four_transports_and_a_forged_one_is_not_forwarded() {
    let folder = tempfile::tempdir().unwrap();
    let unix = format!("unix://{}/socket", folder.path().display());
    let addrs = ["tcp://127.0.0.1:0", "udp://127.0.0.1:0", "quic://127.0.0.1:0", &unix];
    let output = Command::new(env!("CARGO_BIN_EXE_rumor")).args(addrs).output().unwrap();
    assert!(output.status.success(), "{output:?}");

    let out = String::from_utf8_lossy(&output.stdout);
    let schemes_of = |text| -> Vec<&str> {
        let lines = out.lines().filter(|line| line.contains(text));
        lines.filter_map(|line| line.split(':').next()).collect()
    };
    for rumor in ["verified \"the mill turns\"", "verified \"the flour is ready\""] {
        assert_eq!(schemes_of(rumor), ["tcp", "udp", "quic", "unix"], "{out}");
    }
    assert_eq!(schemes_of("dropped"), ["tcp"], "{out}");
    assert!(out.contains("needed 1 connection"), "{out}");
}

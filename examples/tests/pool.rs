//! Tests of the example `pool`.

use std::process::{Command, Output};

fn pool(args: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_pool")).args(args).output().expect("the example starts")
}

fn check_reuse(addr: &str) {
    let output = pool(&[addr]);
    let (out, err) =
        (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success() && err.is_empty(), "{err}");
    let (answered, numbers) = out.trim_end().split_once('\n').unwrap_or_else(|| panic!("{out}"));
    assert!(answered.starts_with("100 clients had 10000 questions answered by "), "{out}");
    let numbers = numbers.split_once(" of one that was there: ").map(|(_, numbers)| numbers);
    let rate = numbers.and_then(|rest| rest.strip_suffix(" % reuse")?.parse::<f64>().ok());
    assert!(rate.is_some_and(|rate| rate > 95.0), "{out}");
}

#[cfg(feature = "tcp")]
#[test]
fn conns_are_reused_over_tcp() {
    check_reuse("tcp://127.0.0.1:0");
}

#[cfg(feature = "quic")]
#[test]
fn conns_are_reused_over_quic() {
    check_reuse("quic://127.0.0.1:0");
}

#[cfg(feature = "udp")]
#[test]
fn datagrams_are_refused() {
    let output = pool(&["udp://127.0.0.1:0"]);
    let err = String::from_utf8_lossy(&output.stderr);
    assert!(output.stdout.is_empty() && err.contains("carries datagrams"), "{err}");
    assert_eq!(output.status.code(), Some(1));
}

//! Usage errors, help, and a closed standard output.

use std::process::{Command, Stdio};

use crate::program::process::run;

fn check(args: &[&str], expected: &str) {
    let output = run(args);
    assert_eq!((output.code, output.stdout.len()), (Some(2), 0), "{args:?}: {output:?}");
    assert!(output.stderr.contains(expected), "{args:?}: {}", output.stderr);
}

/// Returns the commands that the help of the program lists.
pub(crate) fn commands<'a>(help: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    let groups = help.skip_while(|line| !line.starts_with("Usage: "));
    let groups = groups.take_while(|line| *line != "Options:");
    // Further lines of a description are indented more.
    let names = groups.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    names.filter(|name| !name.is_empty()).collect()
}

#[test]
fn usage_errors_exit_with_2() {
    check(&[], "Usage: ");
    check(&["pong"], "'ping'");
    check(&["ping"], "<ADDR>");
    check(&["serve"], "<ADDR>...");
    check(&["ping", "127.0.0.1:1"], "write scheme://…, for example tcp://127.0.0.1:1");
    check(&["ping", "carrier-pigeon://roof"], "error: no transport 'carrier-pigeon'; linked: ");
    check(&["ping", "x://y", "--size", "7"], "a message carries a number of 8 bytes");
    check(&["ping", "x://y", "--interval", "5"], "write a duration such as 250ms");
    check(&["ping", "x://y", "--count", "0"], "1..");
    check(&["ping", "x://y", "--timeouts", "moon"], "satellite");
    check(&["bench", "x://y", "--seconds", "0"], "write 0.1 to 86400 seconds");
    check(&["bench", "x://y", "--batch", "0"], "1..");
    check(&["serve", "x://y", "--max-conns", "0"], "write a whole number from 1");
    check(&["ping", "x://y", "--log", "loud"], "write one of off, error, warn, info, debug, trace");
    check(&["ping", "x://y", "--expect", "node1qqq"], "is not 63 characters long");
    let mistyped = NODE.replace("np6", "np7");
    check(&["bench", "x://y", "--expect", &mistyped], "its checksum is wrong; copy it again");
    check(&["ping", "x://y", "--expect", NODE, "--expect-name", "y"], "cannot be used with");
}

#[test]
fn invalid_addresses_and_sizes_exit_with_2() {
    check(&["ping", "tcp://127.0.0.1:1?nodelai=true"], "error: option 'nodelai' is not known; did");
    check(&["serve", "tcp://nowhere"], "error: address 'tcp://nowhere' ");
    check(&["ping", "udp://127.0.0.1:9", "--size", "64KiB"], "error: messages of 65536 bytes are");
}

#[test]
fn an_expectation_that_a_transport_cannot_prove_exits_with_2() {
    for command in ["ping", "bench"] {
        for scheme in ["tcp", "udp"] {
            let addr = format!("{scheme}://127.0.0.1:9");
            let expected = format!("error: proving who answers at {scheme}:// is not supported; ");
            check(&[command, &addr, "--expect", NODE], &expected);
            check(&[command, &addr, "--expect-name", "localhost"], &expected);
        }
    }
}

#[test]
fn help_is_data_and_has_an_example() {
    let keys: &[_] = if cfg!(feature = "keys") { &["id", "keygen"] } else { &[] };
    let node: &[_] = if cfg!(feature = "node") { &["node", "ticket"] } else { &[] };
    let always = ["bench", "completions", "install-docs", "ping", "serve", "transports"];
    for command in always.iter().chain(keys).chain(node) {
        let help = run(&[command, "--help"]);
        assert_eq!((help.code, &*help.stderr), (Some(0), ""));
        let example = format!("Example: rumormill {command} ");
        assert!(help.stdout.iter().any(|line| line.starts_with(&example)), "{help:?}");
    }
    assert_eq!(run(&["-V"]).stdout, [concat!("rumormill ", env!("CARGO_PKG_VERSION"))]);
}

#[test]
fn help_is_wrapped_between_words() {
    let help = |args: &[&str], columns: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_rumormill"));
        command.args(args).arg("--help").env("COLUMNS", columns).stdin(Stdio::null());
        String::from_utf8(command.output().expect("the program runs").stdout).expect("UTF-8")
    };
    let words = |text: &str| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
    let overview = help(&[], "80");
    assert_eq!(overview.lines().find(|line| line.chars().count() > 80), None);
    let names = commands(overview.lines());
    assert!(names.contains(&"ping"), "{names:?}");
    for name in names {
        let (narrow, wide) = (help(&[name], "80"), help(&[name], "200"));
        assert_eq!(words(&narrow), words(&wide));
        for (text, width) in [(&narrow, 80), (&wide, 100)] {
            let long = text.lines().find(|line| width < line.chars().count());
            assert_eq!(long, None, "{name}");
        }
    }
}

#[test]
fn a_closed_stdout_is_no_failure() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_rumormill"));
    command.arg("transports").stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("the program starts");
    drop(child.stdout.take());
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
}

/// The id of a node that does not exist.
const NODE: &str = "node1qyqszqgpqyqszqgpqyqszqgpqyqszqgpqyqszqgpqyqszqgpqyqsnp67e9";

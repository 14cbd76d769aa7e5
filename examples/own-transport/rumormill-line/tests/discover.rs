//! The program has the added source.

use std::process::Command;

#[test]
fn discover_prints_what_the_source_finds() {
    let source = "hosts://first?path=../source-hosts/tests/hosts&scheme=line";
    let output =
        Command::new(env!("CARGO_BIN_EXE_rumormill-line")).args(["discover", source]).output();
    let output = output.unwrap();
    assert_eq!(output.stdout, b"line://10.0.0.1:7946\n", "{output:?}");
}

//! The commands of the program work over the added transport.

use std::{
    io::{BufRead, BufReader},
    process::{Child, Command, Stdio},
};

const PROGRAM: &str = env!("CARGO_BIN_EXE_rumormill-line");

#[test]
fn ping_reaches_a_server_over_line() {
    let server =
        Command::new(PROGRAM).args(["serve", "line://127.0.0.1:0"]).stdout(Stdio::piped()).spawn();
    let mut server = KillOnDrop(server.unwrap());
    let mut line = String::new();
    BufReader::new(server.0.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
    let addr = line.split_whitespace().find(|word| word.starts_with("line://")).expect(&line);

    let ping = Command::new(PROGRAM).args(["ping", addr, "-c", "1"]).output().unwrap();
    let printed = String::from_utf8_lossy(&ping.stdout);
    assert!(ping.status.success() && printed.contains(&format!("from {addr}")), "{ping:?}");
}

struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        self.0.kill().and_then(|()| self.0.wait()).expect("the server runs");
    }
}

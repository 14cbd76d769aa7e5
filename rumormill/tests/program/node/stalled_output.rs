//! Services whose standard output and standard error are full, because their reader has stalled.

use std::{
    io::Write,
    os::{fd::OwnedFd, unix::net::UnixStream},
    process::{Child, Command, Stdio},
    thread,
    time::Duration,
};

use rustix::process::{Pid, Signal, kill_process};

use super::{folder, listening};
use crate::program::process::DEADLINE;

/// The running program. It is killed when this is dropped.
struct Stalled {
    child: Child,
    _reader: UnixStream,
}

impl Stalled {
    fn start(args: &str) -> Self {
        let (reader, mut writer) = UnixStream::pair().expect("a pair of sockets");
        writer.set_nonblocking(true).expect("a socket");
        while writer.write(&[0; 1024]).is_ok() {}
        writer.set_nonblocking(false).expect("a socket");
        let stream = || OwnedFd::from(writer.try_clone().expect("a descriptor"));
        let mut command = Command::new(env!("CARGO_BIN_EXE_rumormill"));
        command.args(["--log", "debug"]).args(args.split(' ')).env_remove("RUMORMILL_CONFIG");
        command.stdin(Stdio::null()).stdout(stream()).stderr(stream());
        Self { child: command.spawn().expect("the program starts"), _reader: reader }
    }

    /// Sends SIGTERM, and returns the exit code.
    fn terminate(mut self) -> Option<i32> {
        kill_process(Pid::from_child(&self.child), Signal::TERM).expect("the program runs");
        wait_for("its end", || self.child.try_wait().expect("a child")).code()
    }
}

impl Drop for Stalled {
    fn drop(&mut self) {
        // The program may have ended by itself.
        self.child.kill().unwrap_or_default();
        self.child.wait().map(drop).unwrap_or_default();
    }
}

fn wait_for<T>(what: &str, mut poll: impl FnMut() -> Option<T>) -> T {
    let pause = Duration::from_millis(20);
    for _ in 0..DEADLINE.as_millis() / pause.as_millis() {
        match poll() {
            Some(found) => return found,
            None => thread::sleep(pause),
        }
    }
    panic!("{what} has not come")
}

#[test]
fn a_node_joins_and_leaves_in_order() {
    let (seed, addr) = listening("seed", "tcp://127.0.0.1:0");
    let args =
        "node --cluster c --open --preset local --set admin.socket=off --listen tcp://127.0.0.1:0";
    let node = Stalled::start(&format!("{args} --join {addr}"));
    seed.wait_for_stdout(|line| line.starts_with("joined "));
    assert_eq!(node.terminate(), Some(0));
    seed.wait_for_stdout(|line| line.starts_with("left "));
}

#[test]
fn a_broker_reports_its_dropped_lines_and_stops_in_order() {
    let folder = folder();
    let socket = folder.path().join("admin.sock").display().to_string();
    let broker =
        Stalled::start(&format!("broker --topic t --listen tcp://127.0.0.1:0 --admin {socket}"));
    let metrics = wait_for("its metrics", || {
        let status = crate::program::process::run(&["status", "--metrics", "--admin", &socket]);
        (status.code == Some(0)).then_some(status.stdout)
    });
    let series = "rumormill_output_lines_dropped_total{stream=\"stderr\"} ";
    assert!(metrics.iter().any(|line| line.starts_with(series)), "{metrics:?}");
    assert_eq!(broker.terminate(), Some(0));
}

#[test]
fn an_echo_server_stops_in_order() {
    let folder = folder();
    let socket = folder.path().join("echo.sock");
    let server = Stalled::start(&format!("serve unix://{}", socket.display()));
    wait_for("its socket", || socket.exists().then_some(()));
    assert_eq!(server.terminate(), Some(0));
}

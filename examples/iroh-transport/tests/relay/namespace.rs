//! Network namespaces without names, which vanish with their last process.

use std::env;

use tokio::process::Command;

use super::process::{Process, output};

/// A network that has only the loopback at first.
pub(super) struct Namespace {
    holder: Process,
}

impl Namespace {
    pub(super) async fn is_available() -> bool {
        let args = ["--net", "nsenter", "--net=/proc/self/ns/net", "ip", "link", "set", "lo", "up"];
        output(Command::new("unshare").args(args)).await.is_ok_and(|output| output.status.success())
    }

    pub(super) async fn new() -> Self {
        let mut holder = Process::start(Command::new("unshare").args(["--net", "cat"]));
        // Until `cat` runs, the process may still be in the network of the test.
        assert_eq!(holder.request("ready").await, "ready");
        let namespace = Self { holder };
        namespace.ip("link set lo up").await;
        namespace
    }

    pub(super) fn pid(&self) -> u32 {
        self.holder.pid()
    }

    pub(super) async fn ip(&self, args: &str) {
        let output = output(self.enter().arg("ip").args(args.split(' '))).await.unwrap();
        assert!(output.status.success(), "ip {args}: {output:?}");
    }

    pub(super) async fn has_route_to(&self, ip: &str) -> bool {
        output(self.enter().args(["ip", "route", "get", ip])).await.unwrap().status.success()
    }

    pub(super) fn start_example(&self, name: &str, args: &[&str]) -> Process {
        let test = env::current_exe().unwrap();
        let mut programs = test.ancestors().map(|folder| folder.join("examples").join(name));
        let Some(program) = programs.find(|program| program.is_file()) else {
            panic!("{name} is missing; run `cargo build --examples`");
        };
        Process::start(self.enter().arg(program).args(args))
    }

    fn enter(&self) -> Command {
        let mut command = Command::new("nsenter");
        command.args(["--net", "--target", &self.pid().to_string()]);
        command
    }
}

//! Hosts in network namespaces, and the program on them.

use std::{process::Command, thread, time::Duration};

use rumormill_testkit::in_namespaces;
use serde_json::Value;
use tempfile::TempDir;

use crate::program::{
    node::daemon::{Daemon, DaemonCommand},
    process::DEADLINE,
};

/// Hosts that are numbered from 1.
pub(super) struct Hosts {
    count: usize,
    folder: TempDir,
}

impl Hosts {
    /// Runs a test on hosts with the interfaces that `layout` [adds](Self::add).
    pub(super) fn with(count: usize, layout: &str, test: impl FnOnce(&Self)) {
        in_namespaces(SET_UP, || {
            let hosts = Self { count, folder: tempfile::tempdir().expect("a folder") };
            hosts.add(&format!("ip netns add h$i; on link set lo up; {layout}"));
            test(&hosts);
        });
    }

    /// Runs a script of [`FUNCTIONS`] for each host `$i`, and waits until the interfaces are up.
    pub(super) fn add(&self, layout: &str) {
        let for_each = |script: &str| {
            let script = format!("{FUNCTIONS} for i in $(seq {}); do {script}; done", self.count);
            stdout(Command::new("sh").args(["-ec", &script]))
        };
        for_each(layout);
        wait_until(|| for_each("on -brief link show up"), |links| !links.contains("DOWN"));
    }

    /// Starts a node with `--listen :7946` and these arguments.
    pub(super) fn start(&self, host: usize, args: &str) -> Daemon {
        let common = format!("node --cluster c --open --log info --name n{host} --listen :7946");
        let node = self.spawn(host, &format!("{common} {args}"));
        node.address();
        node
    }

    pub(super) fn spawn(&self, host: usize, args: &str) -> Daemon {
        DaemonCommand::of(self.command(host, args)).start()
    }

    /// Runs a command that has to succeed, and returns its output.
    pub(super) fn run(&self, host: usize, args: &str) -> String {
        stdout(&mut self.command(host, args))
    }

    /// Runs a command that may fail. Returns its exit code and its output.
    pub(super) fn try_run(&self, host: usize, args: &str) -> (Option<i32>, String) {
        let output = self.command(host, args).output().expect("the command starts");
        (output.status.code(), String::from_utf8_lossy(&output.stdout).into())
    }

    /// Waits until the node on `host` reports this of the node on `other`.
    pub(super) fn wait_for_member(
        &self,
        host: usize,
        other: usize,
        holds: impl Fn(&Value) -> bool,
    ) {
        let members = || {
            let json = self.run(host, "members --json");
            serde_json::from_str::<Vec<Value>>(&json).expect("a list")
        };
        let name = format!("n{other}");
        wait_until(members, |all| all.iter().any(|member| member["name"] == name && holds(member)));
    }

    /// Waits until the status of the node on `host` has this text.
    pub(super) fn wait_for_status(&self, host: usize, text: &str) {
        wait_until(|| self.try_run(host, "status").1, |status| status.contains(text));
    }

    /// Waits until a file that a node writes has this text.
    pub(super) fn wait_for_file(&self, path: &str, text: &str) {
        let read = || std::fs::read_to_string(self.folder.path().join(path)).unwrap_or_default();
        wait_until(read, |file| file.contains(text));
    }

    fn command(&self, host: usize, args: &str) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &format!("h{host}"), env!("CARGO_BIN_EXE_rumormill")]);
        command.args(args.split_whitespace()).current_dir(&self.folder);
        if !args.starts_with("init") && !args.contains("--admin") {
            command.args(["--admin", &format!("{host}.sock")]);
        }
        command
    }
}

fn stdout(command: &mut Command) -> String {
    let output = command.output().expect("the command starts");
    assert!(output.status.success(), "{command:?}: {output:?}");
    String::from_utf8_lossy(&output.stdout).into()
}

fn wait_until<T: std::fmt::Debug>(read: impl Fn() -> T, holds: impl Fn(&T) -> bool) {
    let pause = Duration::from_millis(200);
    for _ in 0..DEADLINE.as_millis() / pause.as_millis() {
        if holds(&read()) {
            return;
        }
        thread::sleep(pause);
    }
    panic!("the condition does not hold for {:#?}", read());
}

const SET_UP: &str = "mount -t tmpfs none /run
    ip netns add test
    ip netns exec test ip link add test type bridge
    ip link add test type veth";

/// The parts of a layout. Most take the name of an interface and its address.
const FUNCTIONS: &str = r#"
on() { ip -n h$i "$@"; }
address() { on addr add $2 dev $1 nodad; }
default() { on route add default via $1; }
# An interface in a network that all hosts share.
port() {
    [ $i != 1 ] || ip link add $1 up type bridge
    ip link add $1-$i up master $1 type veth peer name $1 netns h$i
    on link set $1 up
}
shared() { port $1; address $1 $2; }
# A bridge that is the uplink to such a network, through the port $3.
bridged() { port $3; on link add $1 up type bridge; on link set $3 master $1; address $1 $2; }
# An interface over which no other host is reached.
isolated() { ip link add $1-$i up type veth peer name $1 netns h$i; on link set $1 up; address $1 $2; }
# A bridge with a container of this host.
bridge() {
    on link add $1 up type bridge
    ip link add $1-$i up type veth peer name v$1 netns h$i
    on link set v$1 up master $1
    address $1 $2
}
# A rule of nftables for the packets that arrive at the host $1.
rule() {
    [ $i != $1 ] || PATH=$PATH:/usr/sbin ip netns exec h$i nft "add table ip f
        add chain ip f in { type filter hook input priority 0; }
        add rule ip f in $2"
}
lan() { shared eth0 10.0.0.$i/24; default 10.0.0.254; }
nat() { isolated eth0 192.168.$i.2/24; default 192.168.$i.254; }
vpn() { shared wg0 10.0.0.$i/24; }
docker() { bridge docker0 172.17.0.1/16; }
compose() { bridge br-a 172.18.0.1/16; bridge br-b 172.19.0.1/16; }
# So many interfaces, which look no different from the one that members use.
others() { for n in $(seq $1); do isolated net$n 10.$n.$i.7/24; done; }
"#;

//! A node under qemu-user, which lacks some socket options, as in an image of another architecture.

use std::process::Command;

use super::{command, daemon::DaemonCommand};

#[test]
fn a_node_under_emulation_is_joined_over_each_transport() {
    let qemu = format!("qemu-{}", std::env::consts::ARCH);
    if let Err(error) = Command::new(&qemu).arg("--version").output() {
        return rumormill_testkit::skip(format!("{qemu} cannot be run: {error}"));
    }
    rumormill_testkit::in_namespaces("ip link set lo up\nip -6 route get ::1", || {
        let addrs = ["udp://127.0.0.1:1", "udp://[::1]:1", "quic://[::1]:2", "tcp://[::1]:3"];
        let mut emulated = Command::new(qemu);
        emulated.args([env!("CARGO_BIN_EXE_rumormill"), "node", "--cluster", "c", "--open"]);
        emulated.args(["--name", "emulated", "--preset", "local", "--admin", "off"]);
        let listen = addrs.map(|addr| ["--listen", addr]).concat();
        let node = DaemonCommand::of(emulated).args(&listen).start();
        node.wait_for_line("ready");
        for addr in addrs {
            let (host, _port) = addr.rsplit_once(':').expect("a port");
            let joiner =
                command().args(&["--listen", &format!("{host}:0"), "--join", addr]).start();
            joiner.wait_for_stdout(|line| line.starts_with("joined ") && line.contains("emulated"));
        }
    });
}

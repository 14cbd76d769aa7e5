//! Hosts that lose, change or hide their addresses.

use std::{fs, process::Command};

use rumormill_testkit::skip;
use serde_json::{Value, json};

use super::{hosts::Hosts, stop_and_count};
use crate::program::node::daemon::DaemonCommand;

#[test]
fn a_container_bridge_does_not_replace_a_lost_uplink() {
    check_outage_and_new_lease("lan; docker");
}

#[test]
fn the_loopback_does_not_replace_lost_ipv4_on_a_host_with_ipv6() {
    check_outage_and_new_lease("lan; address eth0 fd00::$i/64");
}

#[test]
fn the_loss_of_one_of_two_uplinks_is_a_warning() {
    Hosts::with(1, "nat; vpn", |hosts| {
        let node = hosts.start(1, "");
        hosts.add("on link del eth0");
        let warning = node.wait_for_stderr(|line| line.contains(LOST_UPLINK));
        assert!(warning.contains("WARN") && warning.contains("192.168.1.2"), "{warning}");
        hosts.wait_for_member(1, 1, |own| tcp_addresses(own) == ["10.0.0.1:7946"]);
        assert_eq!(stop_and_count(node, [LOST_UPLINK, LOST_NETWORK]), [1, 0]);
    });
}

#[test]
fn a_new_ipv6_prefix_comes_before_a_deprecated_one() {
    let layout = "shared eth0 fd01::1/64; for n in 2 3 4 5; do address eth0 fd01::$n/64; done";
    Hosts::with(1, layout, |hosts| {
        let _node = hosts.start(1, "");
        hosts.add(
            "address eth0 fd02::1/64
            for n in 1 2 3 4 5; do on addr change fd01::$n/64 dev eth0 preferred_lft 0 nodad; done",
        );
        let expected = ["[fd02::1]:7946", "[fd01::1]:7946"];
        hosts.wait_for_member(1, 1, |own| tcp_addresses(own).starts_with(&expected));
    });
}

#[test]
fn a_node_that_may_not_list_the_interfaces_warns_once() {
    Hosts::with(1, "nat; vpn", |_| {
        let folder = tempfile::tempdir().expect("a folder");
        fs::write(folder.path().join("sandbox.c"), WITHOUT_NETLINK).expect("it is written");
        let compiled =
            Command::new("cc").args(["-o", "sandbox", "sandbox.c"]).current_dir(&folder).status();
        if !compiled.is_ok_and(|status| status.success()) {
            return skip("no C compiler with the headers of Linux");
        }
        let mut command = Command::new("ip");
        command.args(["netns", "exec", "h1", "./sandbox", env!("CARGO_BIN_EXE_rumormill")]);
        command.args("node --cluster c --open --listen :7946 --admin 1.sock".split(' '));
        command.current_dir(&folder);
        let node = DaemonCommand::of(command).start();
        let warning = node.wait_for_stderr(|line| line.contains(NOT_LISTED));
        assert!(warning.contains("WARN") && warning.contains("AF_NETLINK"), "{warning}");
        assert_eq!(stop_and_count(node, [NOT_LISTED, LOST_NETWORK]), [1, 0]);
    });
}

/// Checks that a node keeps its record while its host has no IPv4 uplink, and then takes a new address.
fn check_outage_and_new_lease(layout: &str) {
    Hosts::with(1, layout, |hosts| {
        let node = hosts.start(1, "");
        hosts.add("on addr del 10.0.0.1/24 dev eth0");
        node.wait_for_stderr(|line| line.contains("WARN") && line.contains(LOST_NETWORK));
        hosts.wait_for_member(1, 1, |own| own["addresses"][0] == json!("tcp://10.0.0.1:7946"));

        hosts.add("address eth0 10.0.0.9/24");
        let change = node.wait_for_stderr(|line| line.contains("have changed"));
        assert!(change.contains("to=tcp://10.0.0.9:7946"), "{change}");
        assert_eq!(stop_and_count(node, [LOST_NETWORK, "127.0.0.1"]), [1, 0]);
    });
}

fn tcp_addresses(member: &Value) -> Vec<&str> {
    let addresses = member["addresses"].as_array().into_iter().flatten();
    addresses.filter_map(|addr| addr.as_str()?.strip_prefix("tcp://")).collect()
}

const LOST_NETWORK: &str = "has lost its network";
const LOST_UPLINK: &str = "has lost an uplink";
const NOT_LISTED: &str = "interfaces of this machine cannot be listed";

/// Runs a program as systemd does if `RestrictAddressFamilies` lacks `AF_NETLINK`.
const WITHOUT_NETLINK: &str = "
#include <errno.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stddef.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

int main(int count, char **args) {
    struct sock_filter rules[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ, SYS_socket, 0, 3),
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, args[0])),
        BPF_JUMP(BPF_JMP | BPF_JEQ, AF_NETLINK, 0, 1),
        BPF_STMT(BPF_RET, SECCOMP_RET_ERRNO | EAFNOSUPPORT),
        BPF_STMT(BPF_RET, SECCOMP_RET_ALLOW),
    };
    struct sock_fprog filter = {sizeof rules / sizeof *rules, rules};
    return prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter) || execv(args[1], args + 1);
}
";

//! A first node that starts before the network of its host.

use rustix::process::Signal;

use super::{Daemon, Hosts};

const LINK_DOWN: &str = "[ $i != 1 ] || on link set eth0 down";
const LINK_UP: &str = "on link set eth0 up";

#[test]
fn a_first_node_waits_for_the_network_of_its_host() {
    Hosts::with(2, "lan; docker", |hosts| {
        hosts.add(LINK_DOWN);
        let _first = hosts.start(1, "");
        hosts.wait_for_status(1, "its machine has no network yet");
        hosts.add(LINK_UP);
        let _second = hosts.start(2, "--join 10.0.0.1");
        hosts.wait_for_member(1, 2, |member| member["reachable"] == true);
    });
}

#[test]
fn a_first_node_owns_no_key_while_it_misses_the_members_that_it_remembers() {
    Hosts::with(2, "lan; docker", |hosts| {
        let first = hosts.start(1, "--state-dir first");
        let _second = hosts.start(2, "--join 10.0.0.1");
        hosts.wait_for_file("first/members", "10.0.0.2");
        first.signal(Signal::TERM);
        first.finish();
        hosts.add(LINK_DOWN);
        let _first = hosts.start(1, "--state-dir first");
        hosts.wait_for_status(1, "that it remembers, and has not reached 1 of them");
        assert_ne!(hosts.try_run(1, "owners carts cart/1").0, Some(0));
        hosts.add(LINK_UP);
        hosts.wait_for_member(1, 2, |member| member["reachable"] == true);
    });
}

#[test]
fn a_closed_port_of_quic_shows_that_a_remembered_member_is_gone() {
    Hosts::with(2, "lan", |hosts| {
        let start = |host, args| {
            let common = "node --cluster c --open --log info --listen quic://0.0.0.0:7946";
            let node = hosts.spawn(host, &format!("{common} {args}"));
            node.address();
            node
        };
        let nodes = [start(1, "--state-dir first"), start(2, "--join quic://10.0.0.1:7946")];
        hosts.wait_for_file("first/members", "10.0.0.2");
        nodes.into_iter().for_each(Daemon::kill);
        let first = start(1, "--state-dir first");
        first.wait_for_stderr(|log| log.contains("no running cluster was found"));
    });
}

#[test]
fn a_refusal_by_the_gateway_of_a_container_does_not_show_that_a_member_is_gone() {
    let layout = "lan; case $i in 1) shared gw 172.17.0.2/16;; 2) docker;; 3) shared gw 172.17.0.1/16;; esac";
    Hosts::with(3, layout, |hosts| {
        let first = hosts.start(1, "--state-dir first");
        let _second = hosts.start(2, "--join 10.0.0.1");
        hosts.wait_for_file("first/members", "172.17.0.1");
        first.kill();
        hosts.add("[ $i != 2 ] || on link set eth0 down");
        let first = hosts.start(1, "--state-dir first");
        first.wait_for_stderr(|line| line.contains("cannot join") && line.contains("172.17.0.1"));
        hosts.wait_for_status(1, "that it remembers");
    });
}

#[test]
fn nodes_that_have_met_over_the_loopback_wait_for_no_network() {
    Hosts::with(1, "true", |hosts| {
        let first = hosts.start(1, "");
        hosts.wait_for_status(1, "its machine has no network yet");
        let args = "node --cluster c --open --listen :7947 --join 127.0.0.1 --admin second.sock";
        let _second = hosts.spawn(1, args);
        first.wait_for_stderr(|line| line.contains("no running cluster was found"));
    });
}

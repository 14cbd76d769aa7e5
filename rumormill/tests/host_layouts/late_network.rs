//! A first node that starts before the network of its host.

use rustix::process::Signal;

use super::Hosts;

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

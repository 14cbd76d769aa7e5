//! Clusters on hosts with container bridges, VPNs and both IP versions.
#![cfg(all(feature = "default", target_os = "linux"))]

mod address_changes;
mod hosts;
mod late_network;
mod route_faults;

use rustix::process::Signal;
use serde_json::json;

use self::hosts::Hosts;
use crate::program::node::daemon::Daemon;

/// Declares a test for each layout. It has the address that the hosts share, and the one that comes first in their
/// records. `#` stands for the number of a host.
macro_rules! layouts {
    ($($name:ident: $ip:literal, $first:literal, $layout:literal;)+) => {
        $(#[test]
        fn $name() {
            Hosts::with(3, $layout, |hosts| check_cluster(hosts, start_all(hosts, $ip), $ip, $first));
        })+
    };
}

layouts! {
    docker: "10.0.0.#", "10.0.0.#", "lan; docker";
    overlay: "10.0.0.#", "172.18.0.2", "isolated eth0 172.18.0.2/24; default 172.18.0.1; shared eth1 10.0.0.$i/24";
    vpn_and_docker: "10.0.0.#", "192.168.#.2", "nat; docker; compose; vpn";
    vpn_among_dozens_of_interfaces: "10.0.0.#", "192.168.#.2", "nat; others 24; vpn";
    bridge_as_uplink: "10.0.0.#", "10.1.#.7", "others 4; docker; bridged br-c 10.0.0.$i/24 eth0";
    ipv6_and_docker: "[fd00::#]", "[fd00::#]", "shared eth0 fd00::$i/64; docker";
    ipv6_and_a_bridge_of_any_name: "[fd00::#]", "[fd00::#]", "bridge apps 10.88.0.1/16; shared eth0 fd00::$i/64";
}

#[test]
fn vpn_that_comes_up_later() {
    Hosts::with(3, "others 4; docker", |hosts| {
        let nodes = start_all(hosts, "10.0.0.#");
        hosts.add("vpn");
        check_cluster(hosts, nodes, "10.0.0.#", "10.1.#.7");
    });
}

#[test]
fn a_join_over_a_vpn_changes_no_record_if_members_also_share_a_lan() {
    Hosts::with(3, "lan; shared wg0 100.64.0.$i/24", |hosts| {
        let [_seed, _second, third] = start_all(hosts, "100.64.0.#");
        for (host, other) in [(2, 3), (3, 2)] {
            hosts.wait_for_member(host, other, |member| member["reachable"] == true);
        }
        assert_eq!(stop_and_count(third, [REORDERED, OMITTED]), [0, 0]);
    });
}

#[test]
fn the_first_address_of_a_member_does_not_depend_on_its_conns() {
    Hosts::with(2, "nat; others 4; vpn", |hosts| {
        let _nodes = [1, 2].map(|host| hosts.start(host, "--join 10.0.0.1"));
        let vpn = json!("tcp://10.0.0.2:7946");
        hosts.wait_for_member(1, 2, |member| {
            assert_eq!(member["addresses"][0], "tcp://192.168.2.2:7946");
            member["addresses"].as_array().is_some_and(|all| all.contains(&vpn))
        });
    });
}

#[test]
fn a_node_that_has_started_before_its_ipv4_lease_warns_of_its_ipv6_port() {
    Hosts::with(2, "shared eth0 fd00::$i/64; [ $i = 1 ] || docker", |hosts| {
        let nodes = [1, 2].map(|host| hosts.start(host, ""));
        hosts.add("address eth0 10.0.0.$i/24; default 10.0.0.254");
        for node in nodes {
            node.wait_for_stderr(|line| line.contains("WARN") && line.contains("0.0.0.0:7946"));
        }
    });
}

#[test]
fn a_dual_stack_host_stays_ipv4_and_a_refused_joiner_names_the_remedy() {
    // The IPv4 address has no default route, and is the first one of a bridge, like that of Docker.
    Hosts::with(2, "shared eth0 fd00::$i/64; bridged br-c 10.0.0.$i/24 eth1; docker", |hosts| {
        let seed = hosts.start(1, "");
        let joiner = hosts.start(2, "--join [fd00::1]");
        let remedy = "--listen tcp://[::]:7946";
        joiner.wait_for_stderr(|line| line.contains(remedy));
        seed.kill();
        let _seed = hosts.start(1, remedy);
        joiner.wait_for_line("ready");
    });
}

#[test]
fn the_remedy_for_a_refusal_over_ipv6_has_the_transport_of_the_joiner() {
    Hosts::with(2, "lan; address eth0 fd00::$i/64", |hosts| {
        let joiner = hosts.start(2, "--join tls://[fd00::1]:7946");
        let remedy = "--listen tls://[::]:7946";
        joiner.wait_for_stderr(|line| line.contains(remedy));
        let _seed = hosts.start(1, remedy);
        joiner.wait_for_line("ready");
    });
}

#[test]
fn explicit_listeners_stay_as_given_on_a_host_with_ipv4_only_for_containers() {
    Hosts::with(2, "shared eth0 fd00::$i/64; docker", |hosts| {
        hosts.start(1, "--listen [fd00::1]:7946").wait_for_line("ready");
        let only_ipv4 = hosts.spawn(2, "node --cluster c --open --listen 0.0.0.0");
        only_ipv4.wait_for_stderr(|line| line.contains("listen at [::] as well"));
    });
}

#[test]
fn the_first_invitation_has_the_vpn_although_the_record_is_full() {
    Hosts::with(2, "others 3; docker; compose; vpn", |hosts| {
        hosts.run(1, "init c --state-dir 1 --name n1");
        let seed = hosts.spawn(1, "node --state-dir 1");
        seed.wait_for_line("ready");
        let invitation = hosts.run(1, "invite");
        let args = format!("node --state-dir 2 --name n2 --join {invitation}");
        hosts.spawn(2, &args).wait_for_line("ready");
    });
}

#[test]
fn a_wrong_advertise_is_used_as_given_and_the_node_warns_of_relays() {
    Hosts::with(4, "others 4; vpn", |hosts| {
        let seed = hosts.start(1, "");
        let start = |host| hosts.start(host, &format!("--join 10.0.0.1 --advertise 10.1.{host}.7"));
        let [node, _third, _fourth] = [2, 3, 4].map(start);
        node.wait_for_stderr(|line| line.contains(RELAYED));
        let given = json!(["tcp://10.1.2.7:7946", "udp://10.1.2.7:7946"]);
        hosts.wait_for_member(1, 2, |member| member["addresses"] == given);
        assert_eq!(stop_and_count(node, [RELAYED, OMITTED]), [1, 0]);
        assert_eq!(stop_and_count(seed, [RELAYED, OMITTED]), [0, 1]);
    });
}

fn start_all(hosts: &Hosts, ip: &str) -> [Daemon; 3] {
    // With this, no suspicion ends within the test, so only the check for a crash can drop a member.
    let args = format!("--join {} --set gossip.suspicion_mult=100", ip.replace('#', "1"));
    [1, 2, 3].map(|host| hosts.start(host, &args))
}

/// Checks that the members reach each other directly, notice the crash of their seed, and outlive it.
fn check_cluster(hosts: &Hosts, [seed, second, _third]: [Daemon; 3], ip: &str, first: &str) {
    // `ping --all` also has the other members dial this node, so each has to know all addresses.
    for (host, other) in [(2, 3), (3, 2), (2, 1), (3, 1), (1, 2), (1, 3)] {
        let [best, first] = [ip, first]
            .map(|ip| json!(format!("tcp://{}:7946", ip.replace('#', &other.to_string()))));
        hosts.wait_for_member(host, other, |member| {
            member["addresses"].as_array().is_some_and(|all| all.contains(&best))
                && member["addresses"][0] == first
                && member["reachable"] == true
                && member["through"].is_null()
        });
    }
    hosts.run(2, "ping --all");
    seed.kill();
    second.wait_for_stdout(|line| line.starts_with("failed ") && line.contains("\"n1\""));
    hosts.run(3, "send n2 hello");
    second.wait_for_stdout(|line| line.contains("hello"));
    let counts = stop_and_count(second, [REORDERED, OMITTED]);
    assert!(counts.iter().all(|count| *count <= 1), "{counts:?}");
}

/// Returns how often a node has logged each of these texts.
fn stop_and_count(node: Daemon, texts: [&str; 2]) -> [usize; 2] {
    node.signal(Signal::KILL);
    let log = node.finish().stderr;
    texts.map(|text| log.matches(text).count())
}

const OMITTED: &str = "do not all fit its record";
const RELAYED: &str = "most members reach this node only through a relay";
const REORDERED: &str = "now prefers the addresses";

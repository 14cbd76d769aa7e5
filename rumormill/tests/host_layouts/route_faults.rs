//! What an operator sees of faults of the network, and what `ping --all` finds on each node.

use rustix::process::Signal;
use serde_json::Value;

use super::hosts::Hosts;
use crate::program::node::daemon::Daemon;

#[test]
fn a_transport_that_a_firewall_begins_to_block_is_named_everywhere() {
    with_cluster("", "", |hosts, [first, _second, _third]| {
        let (code, output) = hosts.try_run(1, "ping --all");
        assert!(
            code == Some(0) && output.ends_with("2 members, or in those that they use\n"),
            "{output}"
        );
        hosts.add("rule 3 'ip protocol tcp drop'");
        let _joiner =
            assert_all_find(hosts, &["no member reaches n3 over tcp (", "; check its firewall"]);

        hosts.try_run(1, "send n3 hello");
        check_fallback(hosts, first, "tcp", "udp");
    });
}

#[test]
fn blocked_udp_is_named_everywhere() {
    with_cluster("rule 3 'ip protocol udp drop'", "", |hosts, [first, _second, _third]| {
        let _joiner =
            assert_all_find(hosts, &["no member reaches n3 over udp (", "; check its firewall"]);
        check_fallback(hosts, first, "udp", "tcp");
    });
}

#[test]
fn both_ends_notice_that_udp_has_stopped_working() {
    with_cluster("", "", |hosts, _nodes| {
        let pairs = [(1, 3), (3, 1), (2, 3), (3, 2)];
        for (host, other) in pairs {
            hosts.wait_for_member(host, other, |member| member["routes"]["probes"] == "udp");
        }
        // A younger conn is not given up when the peer leaves it.
        hosts.run(1, "ping n3 -c 3");
        hosts.add("rule 3 'ip protocol udp drop'");
        for (host, other) in pairs {
            hosts.wait_for_member(host, other, |member| member["routes"]["fault"] == "fallback");
        }
    });
}

#[test]
fn a_closed_port_is_found_although_conns_are_open() {
    with_cluster("rule 3 'ct state established counter'", "", |hosts, _nodes| {
        hosts.run(1, "ping n3");
        hosts.add("rule 3 'ct state new drop'");
        let _joiner = assert_all_find(
            hosts,
            &["no member reaches n3 over tcp or udp", "accepts inbound connections"],
        );
        // The exit code says that some connection works.
        let routes: Vec<Value> =
            serde_json::from_str(&hosts.run(1, "ping n3 --json")).expect("JSON");
        let found: Vec<_> =
            routes.iter().map(|it| (it["connects"] == true, it["indirect"] == true)).collect();
        assert_eq!(found, [(false, false), (false, false), (true, true)]);
    });
}

#[test]
fn a_wrong_advertise_is_found() {
    with_cluster("", "--advertise 10.9.9.9", |hosts, _nodes| {
        let missed = "no member reaches n3 over tcp or udp (tcp://10.9.9.9:7946";
        assert_all_find(hosts, &[missed, "from 10.0.0.3, which it does not advertise"]);
    });
}

#[test]
fn a_wrong_mtu_between_two_others_is_found_once_they_have_met_it() {
    let rules = "rule 2 'ip saddr 10.0.0.3 meta length > 1400 drop'; rule 3 'ip saddr 10.0.0.2 meta length > 1400 drop'";
    with_cluster(rules, "", |hosts, _nodes| {
        hosts.run(2, &format!("request n3 {} --deadline 25s", "x".repeat(5000)));
        assert_all_find(hosts, &["large messages are lost", "n2", "n3", "over tcp", "the path"]);
    });
}

#[test]
fn a_wrong_mtu_is_found_each_time() {
    with_cluster("", "", |hosts, _nodes| {
        hosts.add("rule 3 'meta length > 1400 drop'");
        assert_finds(hosts, 1, &["large messages are lost on the way from n1 to n3 over tcp"]);
        assert_all_find(hosts, &["large messages are lost", "over tcp", "check the MTU at n3"]);
    });
}

#[test]
fn packet_loss_is_found() {
    with_cluster("", "", |hosts, _nodes| {
        hosts.add("rule 3 'numgen inc mod 10 == 0 drop'");
        assert_all_find(hosts, &["the packet loss", "check the link of n3"]);
    });
}

#[test]
fn a_relayed_member_is_found_by_both_ends_and_by_a_third() {
    let rules = "rule 2 'ip saddr 10.0.0.3 drop'; rule 3 'ip saddr 10.0.0.2 drop'";
    with_cluster(rules, "", |hosts, [_first, second, _third]| {
        hosts.wait_for_member(2, 3, |member| member["routes"]["fault"] == "relayed");
        let relayed = "n2 can reach n3 only through a relay";
        assert_finds(hosts, 2, &[relayed]);
        let _joiner = assert_all_find(hosts, &[relayed]);
        assert!(hosts.run(2, "status").contains("only a relay reaches n3"));
        assert_warns_once(second, "a member is reached only through a relay");
    });
}

#[test]
fn a_member_that_does_not_answer_is_listed() {
    with_cluster("", "", |hosts, [_first, _second, third]| {
        third.signal(Signal::STOP);
        let _joiner = join(hosts);
        for host in [1, 4] {
            assert_finds(hosts, host, &["n3 did not answer"]);
        }
    });
}

#[test]
fn a_firewall_for_the_own_port_is_found_on_its_host() {
    with_cluster("rule 3 'udp dport 7946 drop'", "", |hosts, _nodes| {
        hosts.wait_for_member(3, 1, |member| member["routes"]["fault"] == "fallback");
        let output = assert_finds(hosts, 3, &["no member reaches n3 over udp"]);
        let mut rows = output.lines().filter(|line| line.contains("  udp  "));
        assert!(rows.clone().count() == 2, "{output}");
        assert!(rows.all(|row| row.ends_with("NO CONNECTION")), "{output}");
        assert!(!output.contains("new dials work"), "{output}");
        assert!(hosts.run(3, "status").contains("udp does not reach"), "the test hides the fault");
    });
}

#[test]
fn a_firewall_that_admits_only_the_port_of_nodes_is_no_fault() {
    with_cluster("rule $i 'udp dport != 7946 drop'", "", |hosts, _nodes| {
        let _joiner = join(hosts);
        for host in [4, 1] {
            let output = hosts.run(host, "ping --all");
            assert!(output.contains("only from this node's own port"), "{output}");
        }
        for target in ["n2", "udp://10.0.0.2:7946"] {
            let routes: Vec<Value> =
                serde_json::from_str(&hosts.run(1, &format!("ping {target} --json")))
                    .expect("JSON");
            assert!(routes.iter().all(|route| route["long_messages"] == true), "{routes:?}");
        }
    });
}

#[test]
fn a_closed_udp_port_is_found_although_the_flows_of_its_host_pass() {
    let rules = "rule 3 'ct state established accept'; rule 3 'ip protocol udp drop'";
    with_cluster(rules, "", |hosts, _nodes| {
        for other in [1, 2] {
            hosts.wait_for_member(3, other, |member| member["routes"]["probes"] == "udp");
        }
        assert_all_find(hosts, &["no member reaches n3 over udp (", "; check its firewall"]);
    });
}

#[test]
fn a_node_that_cannot_join_names_its_seed() {
    Hosts::with(2, "lan; rule 1 'ip saddr 10.0.0.2 drop'", |hosts| {
        let [seed, joiner] = [1, 2].map(|host| hosts.start(host, "--join 10.0.0.1"));
        seed.wait_for_line("ready");
        joiner.wait_for_stderr(|line| line.contains("cannot join"));
        assert_finds(hosts, 2, &["this node cannot join", "://10.0.0.1:7946 (it did not answer"]);
        assert_eq!(hosts.run(1, "ping --all"), "this node has no other live member to test\n");
    });
}

#[test]
fn the_address_that_members_use_is_named_among_several() {
    Hosts::with(3, "nat; vpn; rule 3 'udp dport 7946 drop'", |hosts| {
        let [first, _second, _third] = [1, 2, 3].map(|host| hosts.start(host, ARGS));
        hosts.wait_for_member(1, 3, |member| member["routes"]["fault"] == "fallback");
        assert_finds(hosts, 1, &["no member reaches n3 over udp (udp://10.0.0.3:7946"]);
        assert_warns_once(first, "why=\"udp://10.0.0.3:7946");
    });
}

#[test]
fn eight_members_repeat_the_tests_of_a_large_cluster() {
    Hosts::with(11, "lan", |hosts| {
        let _nodes = Vec::from_iter((1..=11).map(|host| hosts.start(host, ARGS)));
        for host in 2..=11 {
            hosts.wait_for_member(1, host, |_| true);
            hosts.wait_for_member(host, if host == 11 { 1 } else { 11 }, |_| true);
        }
        hosts.add("rule 11 'ip protocol tcp drop'");
        let (code, output) = hosts.try_run(1, "ping --all --json");
        let json: Value = serde_json::from_str(&output).expect("JSON");
        let members = json["members"].as_array().expect("members");
        let faulty = &members.last().expect("n11")["node"];
        let has_dialled = |member: &&Value| {
            let mut findings = member["report"]["findings"].as_array().expect("findings").iter();
            findings.any(|it| it["node"] == *faulty && it["result"] == "passed")
        };
        assert_eq!((code, members.iter().filter(has_dialled).count()), (Some(1), 8), "{output}");
        let faults = json["faults"].as_array().expect("faults");
        assert!(matches!(&faults[..], [fault] if fault["at"] == *faulty), "{faults:#?}");
    });
}

#[cfg(feature = "dtls")]
#[test]
fn routes_over_dtls_are_tested() {
    Hosts::with(3, "lan", |hosts| {
        let args =
            "node --cluster c --open --listen dtls://0.0.0.0:7946 --join dtls://10.0.0.1:7946";
        let start = |host| {
            let node = hosts
                .spawn(host, &format!("{args} --name n{host} --set gossip.suspicion_mult=100"));
            node.wait_for_line("ready");
            node
        };
        let _nodes = [1, 2, 3].map(start);
        hosts.wait_for_member(2, 3, |_| true);
        let output = hosts.run(1, "ping --all");
        let is_measured = |line: &&str| line.contains(" dtls ") && line.contains(" 0%    yes ");
        assert_eq!(output.lines().filter(is_measured).count(), 2, "{output}");
        hosts.add("rule 3 'numgen random mod 10 == 0 drop'");
        assert_finds(hosts, 1, &["the packet loss from n1 to n3", "over dtls"]);
    });
}

/// Runs a test on three nodes behind these rules. The third one gets further arguments, and a fourth host is free.
fn with_cluster(rules: &str, of_third: &str, test: impl FnOnce(&Hosts, [Daemon; 3])) {
    Hosts::with(4, format!("lan; {rules}").trim_end_matches([';', ' ']), |hosts| {
        let args = |more| format!("{ARGS} {more}");
        let nodes =
            [(1, ""), (2, ""), (3, of_third)].map(|(host, more)| hosts.start(host, &args(more)));
        for (host, other) in [(1, 2), (1, 3), (2, 3), (3, 2)] {
            hosts.wait_for_member(host, other, |member| member["reachable"] == true);
        }
        test(hosts, nodes);
    });
}

/// Starts the fourth node, and returns as soon as it is ready.
fn join(hosts: &Hosts) -> Daemon {
    let node = hosts.start(4, ARGS);
    node.wait_for_line("ready");
    node
}

/// Checks that a healthy node, the faulty one and one that has just joined come to the same conclusion. Returns
/// that last node.
fn assert_all_find(hosts: &Hosts, texts: &[&str]) -> Daemon {
    assert_finds(hosts, 3, texts);
    let of_first = assert_finds(hosts, 1, texts);
    let joiner = join(hosts);
    for output in [of_first, assert_finds(hosts, 4, texts)] {
        let mut healthy = output.lines().filter(|line| line.starts_with("n2  "));
        assert!(healthy.clone().count() == 2 && healthy.all(|it| it.ends_with(" ok")), "{output}");
    }
    joiner
}

/// Checks that `ping --all` on a host fails with a conclusion that has all of these texts. Returns its output.
fn assert_finds(hosts: &Hosts, host: usize, texts: &[&str]) -> String {
    let (code, output) = hosts.try_run(host, "ping --all");
    let is_found = output.lines().any(|line| texts.iter().all(|text| line.contains(text)));
    assert!(code == Some(1) && is_found, "on n{host}:\n{output}");
    output
}

/// Checks that each view of the first node shows the fallback of its routes to the third.
fn check_fallback(hosts: &Hosts, node: Daemon, failed: &str, used: &str) {
    hosts.wait_for_member(1, 3, |member| member["routes"]["failed"][0]["transport"] == failed);
    let members = hosts.run(1, "members");
    let flagged: Vec<_> = members.lines().filter(|line| line.contains("FALLBACK")).collect();
    let is_third = |row: &str| row.contains(" n3 ") && row.contains(&format!(" {used},FALLBACK "));
    assert!(matches!(flagged[..], [row] if is_third(row)), "{members}");
    assert!(hosts.run(1, "status").contains(&format!("{failed} does not reach n3")));
    let gauge = format!("\nrumormill_members_fallback{{transport=\"{failed}\"}} 1\n");
    assert!(hosts.run(1, "status --metrics").contains(&gauge));
    assert_warns_once(node, &format!("why=\"{failed}://10.0.0.3:7946"));
}

fn assert_warns_once(node: Daemon, text: &str) {
    node.wait_for_stderr(|line| line.contains("WARN") && line.contains(text));
    node.signal(Signal::KILL);
    let log = node.finish().stderr;
    assert_eq!(log.matches(text).count(), 1, "{log}");
}

/// With these, no suspicion ends within a test.
const ARGS: &str = "--join 10.0.0.1 --set gossip.suspicion_mult=100";

//! What an operator sees of faults of the network, and what `ping --all` finds from a healthy node.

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
        assert_finds(hosts, &["no member reaches n3 over tcp"]);

        hosts.try_run(1, "send n3 hello");
        check_fallback(hosts, first, "tcp", "udp");
    });
}

#[test]
fn blocked_udp_is_named_everywhere() {
    with_cluster("rule 3 'ip protocol udp drop'", "", |hosts, [first, _second, _third]| {
        assert_finds(hosts, &["no member reaches n3 over udp"]);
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
        assert_finds(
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
        assert_finds(
            hosts,
            &["no member reaches n3 over tcp or udp", "from 10.0.0.3, which it does not advertise"],
        );
    });
}

#[test]
fn a_wrong_advertise_is_found_on_its_own_host() {
    with_cluster("", "--advertise 10.9.9.9", |hosts, _nodes| {
        let (code, output) = hosts.try_run(3, "ping --all");
        assert!(code == Some(1) && output.contains("n1 and n2 cannot reach n3"), "{output}");
    });
}

#[test]
fn a_wrong_mtu_between_two_others_is_found_once_they_have_met_it() {
    let rules = "rule 2 'ip saddr 10.0.0.3 meta length > 1400 drop'; rule 3 'ip saddr 10.0.0.2 meta length > 1400 drop'";
    with_cluster(rules, "", |hosts, _nodes| {
        hosts.run(2, &format!("request n3 {} --deadline 25s", "x".repeat(5000)));
        assert_finds(hosts, &["large messages are lost", "n2", "n3", "over tcp"]);
    });
}

#[test]
fn a_wrong_mtu_is_found_each_time() {
    with_cluster("", "", |hosts, _nodes| {
        hosts.add("rule 3 'meta length > 1400 drop'");
        for _ in 0..2 {
            assert_finds(hosts, &["large messages are lost on the way from n1 to n3 over tcp"]);
        }
    });
}

#[test]
fn packet_loss_is_found() {
    with_cluster("", "", |hosts, _nodes| {
        hosts.add("rule 3 'numgen inc mod 10 == 0 drop'");
        assert_finds(hosts, &["the packet loss from n1 to n3"]);
    });
}

#[test]
fn a_relayed_member_is_found_by_both_ends_and_by_a_third() {
    let rules = "rule 2 'ip saddr 10.0.0.3 drop'; rule 3 'ip saddr 10.0.0.2 drop'";
    with_cluster(rules, "", |hosts, [_first, second, _third]| {
        hosts.wait_for_member(2, 3, |member| member["routes"]["fault"] == "relayed");
        let relayed = "n2 can reach n3 only through a relay";
        for host in [1, 2] {
            let (code, output) = hosts.try_run(host, "ping --all");
            assert!(code == Some(1) && output.contains(relayed), "{output}");
        }
        assert!(hosts.run(2, "status").contains("only a relay reaches n3"));
        assert_warns_once(second, "a member is reached only through a relay");
    });
}

#[test]
fn a_member_that_does_not_answer_is_listed() {
    with_cluster("", "", |hosts, [_first, _second, third]| {
        third.signal(Signal::STOP);
        assert_finds(hosts, &["n3 did not answer"]);
    });
}

/// Runs a test on three nodes behind these rules. The third one gets further arguments.
fn with_cluster(rules: &str, of_third: &str, test: impl FnOnce(&Hosts, [Daemon; 3])) {
    Hosts::with(3, format!("lan; {rules}").trim_end_matches([';', ' ']), |hosts| {
        let args = |more| format!("--join 10.0.0.1 --set gossip.suspicion_mult=100 {more}");
        let nodes =
            [(1, ""), (2, ""), (3, of_third)].map(|(host, more)| hosts.start(host, &args(more)));
        for (host, other) in [(1, 2), (1, 3), (2, 3), (3, 2)] {
            hosts.wait_for_member(host, other, |member| member["reachable"] == true);
        }
        test(hosts, nodes);
    });
}

/// Checks that `ping --all` on the first host fails with a conclusion that has all of these texts.
fn assert_finds(hosts: &Hosts, texts: &[&str]) {
    let (code, output) = hosts.try_run(1, "ping --all");
    let is_found = output.lines().any(|line| texts.iter().all(|text| line.contains(text)));
    assert!(code == Some(1) && is_found, "{output}");
    let mut healthy = output.lines().filter(|line| line.starts_with("n2  "));
    assert!(healthy.clone().count() == 2 && healthy.all(|line| line.ends_with(" ok")), "{output}");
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

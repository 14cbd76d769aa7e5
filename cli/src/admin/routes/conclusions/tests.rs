//! The conclusions of made-up surveys. Members have their names as ids.

use serde_json::{Value, from_value, json};

use super::*;

/// Returns the survey by n1 of a healthy cluster with so many nodes.
fn healthy(count: usize) -> Survey {
    let member = |number: usize| -> Member {
        let name = format!("n{number}");
        let addresses = [format!("tcp://10.0.0.{number}:1"), format!("udp://10.0.0.{number}:1")];
        from_value(json!({ "node": name, "name": name, "addresses": addresses })).unwrap()
    };
    let surveyed = |number| {
        let member = member(number);
        let test = |address| json!({ "address": address, "connects": true, "admitted": true, "loss": 0.0 });
        let tests = from_value(member.addresses.iter().map(test).collect()).unwrap();
        Surveyed { member, tests, report: from_value(json!({ "outcome": "answered" })).unwrap() }
    };
    Survey { own: member(1), members: (2..=count).map(surveyed).collect(), ..Survey::default() }
}

fn miss(survey: &mut Survey, number: usize, transport: usize) {
    let test = &mut survey.members[number - 2].tests[transport];
    test.admitted = false;
    test.problem = Some("no answer".into());
}

fn report(survey: &mut Survey, number: usize, finding: Value) {
    survey.members[number - 2].report.findings.push(from_value(finding).unwrap());
}

fn texts(survey: &Survey) -> Vec<String> {
    faults(survey).into_iter().map(|fault| fault.text).collect()
}

#[test]
fn a_witness_shows_whose_fault_a_failed_dial_is() {
    let with = |count, result| {
        let mut survey = healthy(count);
        miss(&mut survey, 3, 0);
        report(&mut survey, 2, json!({ "node": "n3", "result": result, "transport": "tcp" }));
        texts(&survey)
    };
    let over = "n3 over tcp (tcp://10.0.0.3:1: no answer)";
    assert_eq!(with(3, "failed"), [format!("no member reaches {over}; check its firewall")]);
    let partly =
        format!("no member reaches {over}, as far as 2 of 8 have tried; check its firewall");
    assert_eq!(with(9, "failed"), [partly]);
    assert_eq!(
        with(3, "passed"),
        [format!("n1 cannot reach {over}; check the address and the firewalls")]
    );
}

#[test]
fn many_members_with_one_cause_make_one_sentence() {
    let mut survey = healthy(30);
    (2..=30).for_each(|number| miss(&mut survey, number, 1));
    let [text] = &texts(&survey)[..] else { panic!("{:#?}", texts(&survey)) };
    assert!(text.starts_with("n1 cannot reach n2, n3, n4, n5, n6 and 24 more over udp"), "{text}");
}

#[test]
fn a_verdict_counts_unless_a_new_dial_has_worked() {
    let mut survey = healthy(3);
    report(&mut survey, 2, json!({ "node": "n3", "result": "relayed" }));
    report(&mut survey, 2, json!({ "node": "n3", "result": "failed", "transport": "tcp" }));
    report(&mut survey, 2, json!({ "node": "gone", "result": "unreachable" }));
    assert_eq!(
        texts(&survey),
        ["n2 can reach n3 only through a relay; check the firewalls between them"]
    );
    report(&mut survey, 2, json!({ "node": "n3", "result": "passed", "transport": "tcp" }));
    assert_eq!(texts(&survey), [""; 0]);
}

#[test]
fn a_silent_member_is_a_fault() {
    let mut survey = healthy(3);
    survey.members[1].report =
        from_value(json!({ "outcome": "unanswered", "problem": "late" })).unwrap();
    assert_eq!(texts(&survey), ["n3 did not answer: late"]);
}

#[test]
fn a_node_that_no_member_reaches_names_its_own_address() {
    let mut survey = healthy(3);
    survey.own.advertised = Some(vec!["tcp://10.9.9.9:1".into()]);
    let reason = "tcp://10.9.9.9:1: no answer";
    for number in [2, 3] {
        let failed =
            json!({ "node": "n1", "result": "failed", "transport": "tcp", "reason": reason });
        report(&mut survey, number, failed);
    }
    let missed = format!("no member reaches n1 over tcp ({reason})");
    assert_eq!(texts(&survey), [format!("{missed}; check its firewall")]);
    report(&mut survey, 2, json!({ "node": "n1", "result": "open", "reason": "tcp://10.0.0.1:5" }));
    let remedy = "it connects from 10.0.0.1, which it does not advertise, so check its advertise";
    assert_eq!(texts(&survey), [format!("{missed}; {remedy}")]);
    assert_eq!(
        notes(&survey, &faults(&survey)),
        ["this node reaches the others, but n2 and n3 cannot reach n1"]
    );
}

#[test]
fn a_loss_is_laid_to_a_member_only_if_each_of_its_tested_routes_has_it() {
    let at = |lossy: &[usize], of_witness: &[&str]| {
        let mut survey = healthy(4);
        for number in lossy {
            survey.members[number - 2].tests[1].loss = Some(0.1);
        }
        for result in of_witness {
            report(&mut survey, 2, json!({ "node": "n3", "result": result, "transport": "udp" }));
        }
        Vec::from_iter(faults(&survey).into_iter().map(|fault| fault.at.unwrap_or_default()))
    };
    assert_eq!(at(&[2, 3, 4], &["passed"]), ["n1"]);
    assert_eq!(at(&[3], &["passed", "packet_loss"]), ["n3"]);
    assert_eq!(at(&[3], &["passed"]), [""]);
    assert_eq!(at(&[3, 4], &[]), [""]);
}

#[test]
fn the_highest_loss_of_the_tests_and_the_reports_is_named() {
    for (own, reported, highest) in [(0.09, "12 %", "12 %"), (0.25, "9 %", "25 %")] {
        let mut survey = healthy(4);
        survey.members[1].tests[1].loss = Some(own);
        let finding = json!({ "node": "n3", "result": "packet_loss", "transport": "udp", "reason": reported });
        report(&mut survey, 2, finding);
        report(&mut survey, 4, json!({ "node": "n3", "result": "passed", "transport": "udp" }));
        let [text] = &texts(&survey)[..] else { panic!("{:#?}", texts(&survey)) };
        assert!(text.contains(&format!("is up to {highest} over udp")), "{text}");
    }
}

#[test]
fn a_node_that_is_alone_has_a_fault_only_while_it_tries_to_join() {
    let mut survey = healthy(1);
    let attempts = json!([{ "address": "tcp://10.0.0.2:1", "reason": "refused" }]);
    survey.status = from_value(json!({ "join_attempts": attempts })).unwrap();
    assert_eq!(texts(&survey), [""; 0]);
    survey.status.joining = true;
    assert_eq!(texts(&survey), ["this node cannot join its cluster at tcp://10.0.0.2:1 (refused)"]);
}

#[test]
fn a_local_error_is_a_note_and_no_fault() {
    let mut survey = healthy(3);
    for test in survey.members.iter_mut().flat_map(|member| &mut member.tests) {
        test.loss = None;
        test.long_messages = Some(true);
        test.problem = test.address.starts_with("udp").then(|| "no socket".into());
    }
    assert_eq!(texts(&survey), [""; 0]);
    assert_eq!(notes(&survey, &[]), ["the packet loss was not measured: no socket"]);
}

#[test]
fn a_closed_port_is_told_from_a_firewall_that_admits_only_the_port_of_nodes() {
    // Takes the pairs between which udp passes only from the dialer's own port.
    let with = |needs_own_port: fn(usize, usize) -> bool| {
        let mut survey = healthy(3);
        for to in [2, 3] {
            survey.members[to - 2].tests[1].only_own_socket = needs_own_port(1, to);
        }
        for (from, to) in [(2, 1), (2, 3), (3, 1), (3, 2)] {
            let own_port = needs_own_port(from, to).then_some("only_own_socket");
            for result in own_port.into_iter().chain(["passed"]) {
                let finding =
                    json!({ "node": format!("n{to}"), "result": result, "transport": "udp" });
                report(&mut survey, from, finding);
            }
        }
        Vec::from_iter(faults(&survey).into_iter().map(|fault| fault.at.unwrap_or_default()))
    };
    assert_eq!(with(|_, to| to == 3), ["n3"]);
    assert_eq!(with(|_, to| to == 1), ["n1"]);
    let stateless: [fn(usize, usize) -> bool; 5] = [
        |_, _| true,
        |from, _| from == 1,
        |from, _| from == 3,
        |from, _| from != 3,
        |from, to| from == 3 || to == 3,
    ];
    assert!(stateless.into_iter().all(|firewall| with(firewall).is_empty()));
}

//! Tests of a node that finds out whether it is degraded, and of its observers.

use super::*;
use crate::signed::condition::Condition;

fn marked(byte: u8, n: u32, condition: Condition) -> Bytes {
    let profile = Profile::default().with_features();
    encode_record(&Record::sign(header(1, n), condition.mark(&profile), &signer(byte)))
}

/// Returns node 0 with nine members.
fn among_nine() -> TestNode {
    let mut local = TestNode::new(0, probes());
    (1..=9).for_each(|byte| local.learn(1, &[marked(byte, 1, Condition::Steady)]));
    local.swim.set_degradation(true, local.now);
    local.outputs();
    local
}

/// Lets seconds pass, in each of which member 1 suspects the node. Probes always have an ack, and one of
/// `every` checks has. Returns after each second whether the node is degraded.
fn run(local: &mut TestNode, seconds: usize, every: usize, has_trouble: bool) -> Vec<bool> {
    let mut checks = 0;
    let mut second = || {
        local.learn(1, &[accusation(AccusationKind::Suspect, 0, local.swim.own().version, 1)]);
        for _ in 0..10 {
            local.pass(SECOND / 10);
            for (to, _, Message { body, .. }) in local.sent() {
                let probe = local.swim.prober.current.as_ref().map(|probe| probe.number);
                let (reply, is_probe) = match body {
                    Body::Ping { number, .. } => {
                        (Body::Ack { number, digest: 0 }, probe == Some(number))
                    }
                    Body::Check { number } => (Body::CheckAck { number, has_trouble }, false),
                    _ => continue,
                };
                checks += usize::from(!is_probe);
                if is_probe || checks % every == 0 {
                    local.receive(to, &reply, &[]);
                }
            }
        }
        local.swim.is_degraded(node(0))
    };
    (0..seconds).map(|_| second()).collect()
}

#[test]
fn suspicions_degrade_a_node_only_if_its_checks_fail_and_those_of_others_do_not() {
    let is_degraded =
        |every, has_trouble| run(&mut among_nine(), 60, every, has_trouble).contains(&true);
    assert!(is_degraded(5, false));
    assert!(!is_degraded(1, false), "the accuser lies");
    assert!(!is_degraded(5, true), "the network is at fault");
}

#[test]
fn the_calm_grows_with_each_relapse_and_a_liar_cannot_prolong_it() {
    let mut local = among_nine();
    for calm in [30, 60, 90, 90] {
        assert_eq!(run(&mut local, 25, 5, false).last(), Some(&true));
        let degraded = run(&mut local, calm + 2, 1, false);
        assert_eq!((degraded[calm - 2], degraded[calm + 1]), (true, false), "{calm}");
    }
    run(&mut local, 25, 5, false);
    local.swim.set_degradation(false, local.now);
    assert!(!local.swim.is_degraded(node(0)));
}

#[test]
fn a_member_is_reported_as_suspected_until_it_is_steady() {
    let mut local = among_nine();
    let conditions = [Condition::Flapping, Condition::Degraded, Condition::Steady];
    let events = [1, 2, 3].map(|n| {
        local.learn(1, &[accusation(AccusationKind::Suspect, 2, Version { epoch: 1, n }, 1)]);
        local.learn(1, &[marked(2, n + 1, conditions[n as usize - 1])]);
        local.events()
    });
    let suspected = Event::Suspected { node: node(2), by: node(1) };
    assert_eq!(events, [vec![suspected], vec![], vec![Event::Cleared(node(2))]]);
}

#[test]
fn checks_are_these_bytes() {
    let number = 0x0102;
    let bodies = [
        (36, Body::Check { number }),
        (37, Body::CheckAck { number, has_trouble: false }),
        (38, Body::CheckAck { number, has_trouble: true }),
    ];
    for (kind, body) in bodies {
        assert_eq!(*encode_body(&body), [1, kind, 0, 0, 1, 2]);
        assert_eq!(Message::read(&encode_body(&body)).unwrap().body, body);
    }
}

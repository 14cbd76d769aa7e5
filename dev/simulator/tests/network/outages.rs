//! Outages in which most members fail at once.

use rumormill_gossip::{Config, Event};
use rumormill_testkit::{quick_or_full, rows};

use rumormill_simulator::network::{Net, SECOND, id};

/// Crashes all but a few members, which have to notice all of that within a minute.
fn check(config: &Config, size: usize, survivors: usize, seeds: u64) {
    for seed in 0..quick_or_full(1, seeds) {
        let mut net = Net::settled(seed, size, config.clone());
        (survivors..size).for_each(|at| net.crash(at));
        let time = net.run_until(600 * SECOND, Net::is_converged);
        assert!(
            time.is_some_and(|time| time < 60 * SECOND),
            "{survivors} of {size}, seed {seed}: {time:?}"
        );
        let is_survivor = |node| (0..survivors).any(|at| id(at) == node);
        let is_false =
            |event: &Event| matches!(event, Event::Suspected { node, .. } if is_survivor(*node));
        assert_eq!(net.count(is_false), 0, "seed {seed}");
    }
}

#[test]
fn three_survivors_of_forty_drop_the_others_within_a_minute() {
    check(&Config::lan(), 40, 3, 10);
    check(&Config::local(), 40, 3, 3);
}

#[test]
fn other_majorities_are_dropped_within_a_minute() {
    for (size, survivors) in rows([(10, 2), (40, 10)], [(40, 2), (200, 10)]) {
        check(&Config::lan(), size, survivors, if size < 100 { 3 } else { 1 });
    }
}

#[test]
fn a_node_that_is_cut_off_does_not_suspect_all_members_at_once() {
    let mut net = Net::settled(1, 40, Config::lan());
    net.hosts[0].partition = 1;
    net.run(60 * SECOND);
    let suspicions =
        net.count(|event| matches!(event, Event::Suspected { by, .. } if *by == id(0)));
    assert!((1..=10).contains(&suspicions), "{suspicions}");
}

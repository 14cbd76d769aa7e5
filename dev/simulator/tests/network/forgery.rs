//! Replays, forged messages, and two processes with one key.

use bytes::Bytes;
use rand::RngExt;
use rumormill_gossip::{Config, Event, Input, Profile};
use rumormill_testkit::quick_or_full;

use rumormill_simulator::network::{Net, SECOND, SignerKind, id};

#[test]
fn replays_do_not_revive_members() {
    for seed in 0..quick_or_full(4, 20) {
        let mut net = Net::new(seed, 8, Config::lan());
        (1..8).for_each(|at| net.join(at, 0));
        net.run(10 * SECOND);
        net.crash(3);
        net.input(5, Input::Leave(SECOND));
        net.run(40 * SECOND);
        assert!(net.is_converged(), "seed {seed}");
        let captured = std::mem::take(&mut net.captured);
        for (from, bytes) in captured {
            let at = net.rng.random_range(0..8);
            if net.hosts[at].is_running() && at != from {
                net.receive(at, from, bytes);
            }
        }
        assert!(net.is_gone(3) && net.is_gone(5), "seed {seed}");
        let returned = net.count(|event| matches!(event, Event::Returned(_)));
        assert_eq!(returned, 0, "seed {seed}");
    }
}

#[test]
fn corrupted_messages_are_rejected() {
    for seed in 0..quick_or_full(2, 10) {
        let mut net = Net::new(seed, 6, Config::lan());
        (1..6).for_each(|at| net.join(at, 0));
        net.run(10 * SECOND);
        let captured = std::mem::take(&mut net.captured);
        let (mut rejected, mut corrupted) = (0, 0);
        for (from, bytes) in captured.into_iter().take(2000) {
            let (mut bytes, at) = (bytes.to_vec(), net.rng.random_range(0..6));
            let bit = net.rng.random_range(0..8 * bytes.len());
            bytes[bit / 8] ^= 1 << (bit % 8);
            if net.rng.random_bool(0.2) {
                bytes.truncate(bit / 8);
            }
            net.receive(at, from, Bytes::from(bytes));
            corrupted += 1;
        }
        for host in &net.hosts {
            let counters = host.swim.counters();
            rejected += counters.malformed + counters.forged;
        }
        assert!(0 < rejected && 100 < corrupted, "seed {seed}: {rejected} of {corrupted}");
        net.run(10 * SECOND);
        assert!(net.is_converged(), "seed {seed}");
        assert_eq!(net.count(|event| matches!(event, Event::Failed { .. })), 0, "seed {seed}");
    }
}

#[test]
fn a_process_outlives_a_later_start_that_does_not_answer() {
    let mut net = Net::settled(1, 6, Config::lan());
    // In the model, a restart replaces the process. Here the older one runs on in a second network:
    // it receives the newer one's record from there.
    let mut older = Net::settled(1, 6, Config::lan());
    net.crash(2);
    net.run(SECOND);
    net.restart(2);
    net.join(2, 0);
    net.run(2 * SECOND);
    let later = net.hosts[2].swim.own().version;
    let captured = std::mem::take(&mut net.captured);
    for (from, bytes) in captured {
        older.receive(2, from.min(1), bytes);
    }
    assert_eq!(older.count(|event| matches!(event, Event::IdentityConflict { .. })), 0);
    assert!(later < older.hosts[2].swim.own().version, "it replaces the newer record");
    older.run(10 * SECOND);
    assert!(older.is_converged());
}

#[test]
fn a_name_conflict_is_reported_to_all() {
    let mut net = Net::settled(1, 4, Config::lan());
    let profile = Profile { name: "node-1".into(), ..Profile::default() };
    net.input(2, Input::Changed(profile));
    net.run(5 * SECOND);
    let holder = id(1).min(id(2));
    let rival = id(1).max(id(2));
    let conflict = Event::NameConflict { name: "node-1".into(), holder, rival };
    assert_eq!(net.count(|event| *event == conflict), 4, "all learn of it");
    assert_eq!(net.hosts[0].swim.named("node-1"), Some(holder));
}

#[test]
fn ed25519_gives_the_same_results_as_the_test_signer() {
    for seed in 0..quick_or_full(1, 3) {
        let mut net = Net::with_signer(seed, 8, Config::lan(), SignerKind::Ed25519);
        (1..8).for_each(|at| net.join(at, 0));
        assert!(net.run_until(5 * SECOND, Net::is_converged).is_some(), "seed {seed}");
        net.crash(3);
        net.input(5, Input::Leave(5 * SECOND));
        assert!(net.run_until(30 * SECOND, Net::is_converged).is_some(), "seed {seed}");
        net.restart(3);
        net.join(3, 1);
        assert!(net.run_until(5 * SECOND, Net::is_converged).is_some(), "seed {seed}");
        let forged: u64 = net.hosts.iter().map(|host| host.swim.counters().forged).sum();
        assert_eq!(forged, 0, "seed {seed}");
    }
}

#[test]
fn forged_messages_are_rejected() {
    // One cluster signs with hashes, which an attacker can compute, and the other one verifies
    // Ed25519.
    let mut forgers = Net::new(1, 6, Config::lan());
    (1..6).for_each(|at| forgers.join(at, 0));
    forgers.run(10 * SECOND);
    forgers.crash(3);
    forgers.run(40 * SECOND);
    let mut net = Net::with_signer(2, 6, Config::lan(), SignerKind::Ed25519);
    (1..6).for_each(|at| net.join(at, 0));
    net.run(60 * SECOND);
    let before = net.count(|_| true);
    for (from, bytes) in std::mem::take(&mut forgers.captured) {
        let at = (from + 1) % 6;
        net.receive(at, from, bytes);
    }
    net.run(10 * SECOND);
    assert_eq!(net.count(|_| true), before, "nothing was believed");
}

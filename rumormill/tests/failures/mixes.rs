//! A mechanism is never worse than none: over random mixes of faults, a service fails no more calls and
//! loses no more live members with it than without it.
//!
//! The same faults meet each configuration, but at other moments of its probes and retries. So the sums
//! over all seeds are compared. `SEED_FACTOR=5` runs five times as many seeds.

use std::{env, time::Duration};

use rumormill::testing::{Link, Transports};
use rumormill_testkit::quick_or_full;
use tokio::{task::JoinSet, time::Instant};

use super::{ECHO, Hosts, MS, SECOND, firewall::Rule, name, pass};
use crate::seeds::shifted;

const MECHANISMS: [&str; 2] = ["gossip.crash_detection", "gossip.degradation"];
const SEEDS: u64 = 2;
/// The first two nodes are the service, and the last one calls it.
const SIZE: usize = 6;
const FAULTS_PER_SEED: usize = 2;
const CALL_INTERVAL: Duration = Duration::from_millis(250);
/// By how many calls two runs may differ for each fault by chance: those within the timeout of one.
const CHANCE_PER_FAULT: usize = 4;

#[derive(Clone, Copy, Debug)]
enum Fault {
    /// The firewalls of all hosts reject for so long, and open one after the other.
    Firewalls { time: Duration, stagger: Duration },
    /// The first so many nodes are cut off twice for so long.
    Outages { nodes: usize, time: Duration },
    /// A node loses 80 % of what it sends.
    Loss(usize),
    /// The first so many nodes stall three times for so long.
    Stalls { nodes: usize, time: Duration },
    /// A node is killed, and replaced after so long.
    Kill { at: usize, down: Duration },
}

#[derive(Clone, Copy, Debug, Default)]
struct Harm {
    failed_calls: usize,
    false_reports: usize,
}

/// SplitMix64.
struct Random(u64);

impl Random {
    fn below(&mut self, limit: u32) -> u32 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed >> 32) as u32 % limit
    }

    fn fault(&mut self, transports: Transports) -> Fault {
        let time = (2000 + self.below(1200)) * MS;
        let at = self.below(3) as usize;
        let nodes = 1 + self.below(3).min(1) as usize;
        match self.below(if transports == Transports::Stream { 6 } else { 4 }) {
            0 => Fault::Outages { nodes, time },
            1 => Fault::Loss(at),
            2 => Fault::Stalls { nodes, time },
            3 => Fault::Kill { at, down: self.below(5) * SECOND },
            _ => Fault::Firewalls { time, stagger: self.below(100) * MS },
        }
    }
}

impl Fault {
    async fn apply(self, hosts: &mut Hosts) {
        match self {
            Self::Firewalls { time, stagger } => {
                hosts.firewalls.iter().for_each(|firewall| firewall.set(Rule::Reject));
                pass(time).await;
                for firewall in &hosts.firewalls {
                    firewall.set(Rule::Accept);
                    pass(stagger).await;
                }
            }
            Self::Outages { nodes, time } => {
                for _ in 0..2 {
                    hosts.cut_off(0..nodes);
                    pass(time).await;
                    hosts.cluster.heal();
                    pass(7 * SECOND).await;
                }
            }
            Self::Loss(at) => {
                for (loss, time) in [(0.8, 25 * SECOND), (0.0, Duration::ZERO)] {
                    let link = Link { latency: MS, loss, ..Link::default() };
                    for to in (0..SIZE).filter(|to| *to != at) {
                        hosts.cluster.network().set_link(&name(at), &name(to), link);
                    }
                    pass(time).await;
                }
            }
            Self::Stalls { nodes, time } => {
                for _ in 0..3 {
                    (0..nodes).for_each(|at| hosts.cluster.pause(&name(at)));
                    pass(time).await;
                    (0..nodes).for_each(|at| hosts.cluster.resume(&name(at)));
                    pass(3 * SECOND).await;
                }
            }
            Self::Kill { at, down } => {
                hosts.kill(at).await;
                pass(down).await;
                hosts.replace(at).await;
            }
        }
    }
}

/// Runs the faults of a seed while a node calls the service, with one mechanism switched off or none.
async fn run(seed: u64, off: Option<&'static str>) -> Harm {
    let transports = if seed.is_multiple_of(2) { Transports::Stream } else { Transports::Both };
    let mut random = Random(seed);
    let faults = [(); FAULTS_PER_SEED].map(|()| random.fault(transports));
    let mut hosts = Hosts::start_with(seed, SIZE, transports, off).await;
    let service = hosts.node(SIZE - 1).service("role=db".parse().unwrap());
    let mut calls = JoinSet::new();
    let mut false_reports = 0;
    let since = Instant::now();
    tokio::select! {
        biased;
        () = async {
            for fault in faults {
                fault.apply(&mut hosts).await;
                pass(8 * SECOND).await;
                // Whether a refutation gets through heavy loss in time is chance, with any configuration.
                let lossy = if let Fault::Loss(at) = fault { Some(hosts.node(at).id()) } else { None };
                false_reports += hosts.false_reports_without(lossy);
            }
        } => (),
        () = async {
            loop {
                pass(CALL_INTERVAL).await;
                let call = service.call_bytes(ECHO, "x").timeout(SECOND);
                calls.spawn(async move { call.await.is_err() });
            }
        } => (),
    }
    let failed_calls = calls.join_all().await.into_iter().filter(|has_failed| *has_failed).count();
    let harm = Harm { failed_calls, false_reports };
    eprintln!("seed {seed}, off: {off:?}: {harm:?} in {:.0?} of {faults:?}", since.elapsed());
    harm
}

async fn total(seeds: u64, off: Option<&'static str>) -> Harm {
    let mut total = Harm::default();
    for seed in 0..seeds {
        let harm = run(shifted(seed), off).await;
        total.failed_calls += harm.failed_calls;
        total.false_reports += harm.false_reports;
    }
    total
}

#[tokio::test(start_paused = true)]
async fn no_mechanism_fails_more_calls_or_drops_more_live_members_than_its_absence() {
    let seeds = quick_or_full(1, SEEDS)
        * env::var("SEED_FACTOR").map_or(1, |factor| factor.parse().unwrap());
    // Chance grows with the root of the number of faults, and harm with the number itself.
    let chance = CHANCE_PER_FAULT * (seeds as usize * FAULTS_PER_SEED).isqrt();
    let on = total(seeds, None).await;
    for mechanism in MECHANISMS {
        let off = total(seeds, Some(mechanism)).await;
        let figures = format!("{mechanism}: {on:?} with it, {off:?} without");
        eprintln!("{figures}");
        assert!(on.failed_calls <= off.failed_calls + chance, "{figures}");
        assert!(on.false_reports <= off.false_reports, "{figures}");
    }
}

//! Random faults, and the convergence after they end.

use std::{collections::BTreeSet, time::Duration};

use rand::RngExt;
use rumormill_gossip::{Config, Input, Profile, Version};

use crate::{
    Counts,
    network::{
        host::{Host, Share},
        invariants::{Observation, Tamper},
        keys::{host_index, id},
        link::{Link, PartitionKind},
        load::Load,
        net::{FaultKinds, Net, SECOND},
    },
};

/// The time without faults after which all running hosts list each other, and none is suspected.
pub const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(60);
/// The seconds by which clocks are set.
const CLOCK_STEPS: [i64; 6] = [1, 3, 10, 2 * 3600, 25 * 3600, 30 * 24 * 3600];
/// The millionths by which a clock is too fast or too slow, at most.
const MAX_DRIFT: i32 = 1000;
/// So long that failed members are forgotten meanwhile.
const LONG_SLEEP: Duration = Duration::from_secs(25 * 3600);
/// How long the cluster is observed after that.
const CALM_TIME: Duration = Duration::from_secs(20);
/// The maximum number of hosts in a run.
const MAX_RANDOM_HOSTS: usize = 15;
/// The first hosts, which later ones have as addresses to join. The first one has none itself.
pub(super) const SEEDS: usize = 2;
/// How often a host that has live members looks for other ones at the addresses to join.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);

/// Runs the random faults of a seed, and returns which of them took effect.
///
/// # Panics
/// If an invariant is violated. The message has the seed, which reproduces the run.
pub fn run_seed(seed: u64, kinds: FaultKinds) -> Counts {
    run_seed_with(seed, kinds, None).coverage
}

/// Runs the random faults of a seed, and returns the network at the end.
///
/// # Panics
/// If an invariant is violated, unless `tamper` is set.
#[must_use]
pub fn run_seed_with(seed: u64, kinds: FaultKinds, tamper: Option<Tamper>) -> Net {
    let has_load = kinds == FaultKinds::Load;
    let size = if has_load { Load::first_size(seed) } else { 3 + (seed % 10) as usize };
    let config = match seed / 10 % 4 {
        0 => Config::local(),
        1 => Config { stream_probe: false, ..Config::lan() },
        _ => Config::lan(),
    };
    let mut net = Net::settled(seed, size, config);
    (net.fault_kinds, net.tamper) = (kinds, tamper);
    (net.wakes, net.coverage) = (0, Counts::default());
    let mut load = has_load.then(|| Load::new(seed, &mut net));
    let faults = net.rng.random_range(15..50);
    for _ in 0..faults {
        net.inject_fault();
        load.iter_mut().for_each(|load| load.inject(&mut net));
        let gap = net.rng.random_range(10..2000);
        net.run(Duration::from_millis(gap));
        net.join_seeds();
    }
    net.end_faults();
    load.iter_mut().for_each(|load| load.check(&mut net));
    net
}

impl Net {
    /// Injects one random fault.
    fn inject_fault(&mut self) {
        let at = self.rng.random_range(0..self.hosts.len());
        let (is_up, is_running) = (self.hosts[at].is_up, self.hosts[at].is_running());
        let (kinds, may_end) = match self.fault_kinds {
            FaultKinds::Network | FaultKinds::Load => (16, SEEDS <= at),
            FaultKinds::All => (24, true),
        };
        match self.rng.random_range(0..kinds) {
            0 | 1 if is_up && may_end => self.crash(at),
            0..=6 if !is_up => self.restart(at),
            2 | 3 if is_running && may_end => self.leave(at),
            4 | 5 if is_running => self.pause(at),
            4..=6 if is_up => self.resume(at),
            7 => self.link.loss = self.rng.random_range(0.0..0.4),
            8 => self.link.delay = Duration::from_millis(self.rng.random_range(1..200)),
            9 => self.link.duplicate = self.rng.random_range(0.0..0.3),
            10 => self.link.reorder = self.rng.random_range(0.0..0.3),
            11 => self.partition(),
            12 | 14 => self.update_profile(at),
            13 if self.hosts.len() < MAX_RANDOM_HOSTS => {
                self.add();
                self.coverage.add("joined", 1);
            }
            16..=21 => self.inject_machine_fault(at),
            22 => self.replay(Duration::from_millis(100)),
            _ => self.heal(),
        }
    }

    /// Injects a fault of a host's clock, or of the processors that it shares.
    fn inject_machine_fault(&mut self, at: usize) {
        match self.rng.random_range(0..8) {
            0..=2 => {
                let size = CLOCK_STEPS[self.rng.random_range(0..CLOCK_STEPS.len())];
                let by_seconds = if self.rng.random() { size } else { -size };
                self.set_clock(at, by_seconds);
            }
            3 => {
                let drift = self.rng.random_range(-MAX_DRIFT..=MAX_DRIFT);
                self.set_drift(at, drift);
            }
            4 if self.hosts[at].is_running() => {
                let monotonic = self.random_sleep_clock();
                self.sleep(at, monotonic);
            }
            5 if self.rng.random_bool(0.3) => self.sleep_all(LONG_SLEEP),
            _ => {
                let wait = Duration::from_millis(self.rng.random_range(10..300));
                self.set_share(at, Some(Share { wait, messages: 64 }));
            }
        }
    }

    /// Lets a random host replay the records of another one to all.
    fn replay(&mut self, gap: Duration) {
        let of = self.rng.random_range(0..self.hosts.len());
        let by = self.rng.random_range(0..self.hosts.len());
        // Only members that know the node, or did, can recognize that a record is old.
        let newest = if self.is_calm {
            self.version_known_to_all(of)
        } else {
            Some(Version { epoch: u64::MAX, n: u32::MAX })
        };
        if let Some(newest) = newest.filter(|_| self.hosts[by].is_running()) {
            self.replay_records(of, by, newest, gap);
        }
    }

    /// Returns the lowest version in which a running host knows another one; `None` if any does not know
    /// it.
    fn version_known_to_all(&self, of: usize) -> Option<Version> {
        let running = self.hosts.iter().filter(|host| host.is_running());
        let version = |host: &Host| {
            if host.swim.node() == id(of) {
                Some(host.swim.own().version)
            } else {
                host.swim.member(id(of)).map(|member| member.record().version)
            }
        };
        running.map(version).min().flatten()
    }

    pub(super) fn leave(&mut self, at: usize) {
        self.coverage.add("leaving", 1);
        self.input(at, Input::Leave(2 * SECOND));
    }

    fn partition(&mut self) {
        let is_one_way = self.rng.random_bool(0.5);
        self.partition_kind =
            if is_one_way { PartitionKind::OneWay(1) } else { PartitionKind::Full };
        let probability = if is_one_way { 0.2 } else { 0.5 };
        for at in 0..self.hosts.len() {
            self.hosts[at].partition = u8::from(self.rng.random_bool(probability));
        }
    }

    fn heal(&mut self) {
        self.hosts.iter_mut().for_each(|host| host.partition = 0);
    }

    fn update_profile(&mut self, at: usize) {
        if self.hosts[at].is_running() {
            let metadata = self.rng.random::<[u8; 16]>().to_vec().into();
            let name = format!("node-{at}").into();
            self.coverage.add("changed", 1);
            let input = if self.fault_kinds == FaultKinds::Load {
                Input::Described(metadata)
            } else {
                Input::Changed(Profile { name, metadata, ..Profile::default() })
            };
            self.input(at, input);
        }
    }

    /// Lets hosts join by the first ones, as a node does with its addresses to join: while they have no
    /// live member, and now and then if a first host is none.
    fn join_seeds(&mut self) {
        let is_due =
            self.fault_kinds == FaultKinds::All && LOOK_INTERVAL <= self.now.since(self.looked_at);
        if is_due {
            self.looked_at = self.now;
        }
        for at in 1..self.hosts.len() {
            let by = self.rng.random_range(0..SEEDS.min(at));
            let host = &self.hosts[at];
            let looks = host.swim.live() == 0 || (is_due && !host.has_live_member(id(by)));
            if host.is_running() && !host.is_leaving && looks {
                self.join(at, by);
            }
        }
    }

    /// Ends all faults, and checks that the cluster converges and stays so.
    fn end_faults(&mut self) {
        self.link = Link::default();
        self.heal();
        for at in 0..self.hosts.len() {
            self.set_share(at, None);
            self.hosts[at].uplink = self.hosts[at].uplink.and(Some(usize::MAX));
            if self.hosts[at].is_up && !self.hosts[at].is_running() {
                self.resume(at);
            }
            if at < SEEDS && (!self.hosts[at].is_up || self.hosts[at].is_leaving) {
                self.restart(at);
            }
        }
        // A host that slept while most others ended, and were forgotten, has to notice alone that they
        // are gone, one after the other.
        let timeouts = if self.fault_kinds == FaultKinds::All { 2 } else { 1 };
        let end = self.now + timeouts * CONVERGENCE_TIMEOUT;
        while self.now < end {
            self.run(SECOND);
            self.join_seeds();
        }
        self.is_calm = true;
        self.observe_final_members();
        if self.fault_kinds == FaultKinds::All {
            (0..3).for_each(|_| self.replay(SECOND / 2));
        }
        self.run(CALM_TIME);
        self.observe_final_members();
    }

    /// Shows the checker which members each host lists.
    fn observe_final_members(&mut self) {
        let running_index = |(at, host): (usize, &Host)| host.is_running().then_some(at);
        let all: BTreeSet<usize> =
            self.hosts.iter().enumerate().filter_map(running_index).collect();
        for &host in &all {
            let running = all.iter().copied().filter(|at| *at != host).collect();
            let members = self.hosts[host].swim.members();
            let live = members.filter(|member| member.status().is_live());
            let listed = live.filter_map(|member| host_index(member.record().node)).collect();
            self.see(Observation::FinalMembers { host, listed, running });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_seed_has_one_outcome() {
        let outcome = |seed| {
            let net = run_seed_with(seed, FaultKinds::All, None);
            (net.log, net.traffic, net.coverage)
        };
        assert!(outcome(7) == outcome(7));
        assert!(outcome(7) != outcome(17));
    }
}

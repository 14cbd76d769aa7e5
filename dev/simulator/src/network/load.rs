//! Random broadcasts, slow uplinks and changes of size, and the check that no broadcast is lost unnoticed.
//!
//! The first hosts are the origins, since they never end.

use std::time::Duration;

use rand::{RngExt, seq::IndexedRandom};

use crate::network::{
    host::{Host, Share},
    invariants::Observation,
    net::{Net, SECOND},
    random_faults::SEEDS,
};

/// What a run has broadcast.
#[derive(Debug)]
pub(super) struct Load {
    /// The size around which the cluster grows and shrinks.
    size: usize,
    /// A run has topic messages or rumors, since a core counts both together.
    has_topics: bool,
    /// The number of messages of each origin.
    sent: [u64; SEEDS],
    /// The sessions of the processes that were members at the beginning, and so are owed all messages.
    founders: Vec<u64>,
}

/// A small cluster, and the sizes from which other rules apply. Those that run longer are drawn less often.
const SIZES: [usize; 13] = [6, 18, 34, 49, 97, 6, 18, 34, 6, 18, 49, 6, 18];
/// How far a cluster begins from its size, and goes beyond it.
const MAX_DISTANCE: usize = 3;

impl Load {
    /// Returns the number of hosts with which the run of a seed begins.
    pub(super) fn first_size(seed: u64) -> usize {
        size_of(seed) - MAX_DISTANCE + seed as usize % (2 * MAX_DISTANCE)
    }

    pub(super) fn new(seed: u64, net: &mut Net) -> Self {
        let founders = net.hosts.iter().map(|host| host.swim.own().session).collect();
        // Only a local network has direct copies for up to 96 members.
        net.link.delay = Duration::from_micros(200);
        Self { size: size_of(seed), has_topics: net.rng.random(), sent: [0; SEEDS], founders }
    }

    pub(super) fn inject(&mut self, net: &mut Net) {
        let origin = net.rng.random_range(0..SEEDS);
        let at = if net.rng.random() { origin } else { net.rng.random_range(0..net.hosts.len()) };
        match net.rng.random_range(0..8) {
            0 => self.cross_size(net),
            1 | 2 => net.hosts[at].uplink = [125_000, 1_250_000].choose(&mut net.rng).copied(),
            3 if net.rng.random() => {
                net.set_share(at, Some(Share { wait: SECOND / 2, messages: 256 }))
            }
            _ if net.hosts[origin].is_running() => {
                let len = [10, 1000, 1000, 20_000][net.rng.random_range(0..4)];
                for _ in 0..net.rng.random_range(1..6) {
                    self.send(net, origin, len);
                }
            }
            _ => (),
        }
    }

    /// Checks, once the cluster is calm, that a new message reaches all, and that older ones have arrived or
    /// are in a gap.
    pub(super) fn check(&mut self, net: &mut Net) {
        let before: Vec<u64> = net.hosts.iter().map(|host| self.received(host)).collect();
        (0..SEEDS).for_each(|origin| self.send(net, origin, 10));
        net.run(SECOND);
        for (at, before) in before.into_iter().enumerate() {
            if net.hosts[at].is_running() {
                let owed = (0..SEEDS).filter(|origin| *origin != at).count() as u64;
                let known = self.received(&net.hosts[at]) - before;
                net.see(Observation::Broadcasts { host: at, owed, known });
            }
        }
        net.run(20 * SECOND);
        for (at, session) in self.founders.iter().enumerate() {
            let host = &net.hosts[at];
            if host.is_running() && host.swim.own().session == *session {
                let owed = self.sent.iter().sum::<u64>() - self.sent.get(at).unwrap_or(&0);
                let in_gaps = host.swim.counters().topic_lost + host.swim.counters().rumors_lost;
                let known = self.received(host) + in_gaps;
                net.coverage.add("in gaps", in_gaps);
                net.see(Observation::Broadcasts { host: at, owed, known });
            }
        }
    }

    fn received(&self, host: &Host) -> u64 {
        if self.has_topics { host.swim.counters().received } else { host.rumors.len() as u64 }
    }

    fn send(&mut self, net: &mut Net, origin: usize, len: usize) {
        let time = net.call_time(origin);
        if !self.has_topics {
            self.sent[origin] += u64::from(net.broadcast(origin, vec![7; len]).is_some());
        } else if net.hosts[origin].swim.uplink_room(time) == 0 {
            net.coverage.add("full uplinks", 1);
        } else {
            net.publish(origin, vec![7; len]);
            self.sent[origin] += 1;
        }
    }

    /// Adds or ends hosts until their number is on the other side of the size.
    fn cross_size(&self, net: &mut Net) {
        let mut up: Vec<usize> = (SEEDS..net.hosts.len()).collect();
        up.retain(|at| net.hosts[*at].is_up && !net.hosts[*at].is_leaving);
        let count = up.len() + SEEDS;
        let distance = net.rng.random_range(1..=MAX_DISTANCE);
        if count < self.size {
            net.coverage.add("grown", 1);
            (count + 1..self.size + distance).for_each(|_| _ = net.add());
            return;
        }
        net.coverage.add("shrunk", 1);
        let leaves = net.rng.random();
        for &at in up.sample(&mut net.rng, count + distance - self.size) {
            if leaves && net.hosts[at].is_running() { net.leave(at) } else { net.crash(at) }
        }
    }
}

fn size_of(seed: u64) -> usize {
    SIZES[seed as usize % SIZES.len()]
}

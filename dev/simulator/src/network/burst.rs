//! All hosts broadcast more than their processors take singly, and the check that they keep up and recover.

use std::time::Duration;

use rand::{RngExt, SeedableRng, rngs::StdRng};
use rumormill_gossip::{Config, Event};

use crate::network::{
    host::Host,
    net::{Net, SECOND},
};

/// A cluster, and the load that it gets for some seconds.
#[derive(Clone, Copy, Debug)]
pub struct Burst {
    /// The number of hosts.
    pub size: usize,
    /// The number of zones; 0 for none.
    pub zones: usize,
    /// How many hosts share the speed of one core.
    pub hosts_per_core: u32,
    /// The mean round trip between two hosts.
    pub round_trip: Duration,
    /// What the hosts send.
    pub kind: MessageKind,
    /// The messages that all hosts together offer in a second.
    pub per_second: u32,
}

/// The two kinds of broadcasts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MessageKind {
    /// Rumors, which always take the tree.
    Rumor,
    /// Topic messages.
    Topic,
}

/// What became of a load.
#[derive(Clone, Copy, Debug, Default)]
pub struct LoadReport {
    /// The messages that their origins accepted.
    pub accepted: u64,
    /// The messages for which their origins had no room.
    pub refused: u64,
    /// The deliveries that had not taken place five seconds after the load.
    pub missing: u64,
    /// The mean time until a delivery, to 4 ms.
    pub delay: Duration,
}

impl Burst {
    /// Draws a cluster and a load.
    #[must_use]
    pub fn random(seed: u64) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        Self {
            size: rng.random_range(8..=70),
            zones: if rng.random() { 3 } else { 0 },
            hosts_per_core: rng.random_range(8..=32),
            round_trip: Duration::from_micros([400, 400, 4000, 40_000][rng.random_range(0..4)]),
            kind: if rng.random() { MessageKind::Rumor } else { MessageKind::Topic },
            per_second: 300 << rng.random_range(0..6),
        }
    }

    /// Returns the cluster at rest.
    #[must_use]
    pub fn cluster(self, seed: u64) -> Net {
        let mut net = Net::settled(seed, self.size, Config::lan());
        net.link.delay = self.round_trip / 2;
        for at in 0..self.size {
            if self.zones > 0 {
                net.set_zone(at, &(at % self.zones).to_string());
            }
            net.set_processor(at, self.hosts_per_core);
        }
        net.run(5 * SECOND);
        net
    }

    /// Runs the burst between two light loads, and returns what became of it.
    ///
    /// # Panics
    /// If an accepted message is missing, a member has failed, many batches arrive twice, or the delays are not as
    /// before five seconds after the burst.
    pub fn check(self, seed: u64) -> LoadReport {
        let mut net = self.cluster(seed);
        let before = net.offer(self.kind, LIGHT_LOAD, 4 * SECOND);
        let recovered_at = net.now + BURST_TIME + RECOVERY_TIMEOUT;
        let burst = net.offer(self.kind, self.per_second, BURST_TIME);
        let context = format!("seed {seed}, {self:?}: {burst:?}");
        let copies = net.sum(|host| host.swim.counters().forwarded);
        let duplicates = net.sum(|host| host.swim.counters().rumors_stale);
        assert_eq!(burst.missing, 0, "{context}");
        net.run(recovered_at.since(net.now));
        let after = net.offer(self.kind, LIGHT_LOAD, 4 * SECOND);
        let max_delay = before.delay * 3 / 2 + TICK;
        assert!(after.delay <= max_delay, "{context}: first {before:?}, then {after:?}");
        assert_eq!(after.refused + after.missing, 0, "{context}");
        let in_gaps =
            net.sum(|host| host.swim.counters().topic_lost + host.swim.counters().rumors_lost);
        assert_eq!(in_gaps, 0, "{context}");
        assert_eq!(net.count(|event| matches!(event, Event::Failed { .. })), 0, "{context}");
        assert!(duplicates <= copies / 4, "{context}: {duplicates} of {copies} copies came twice");
        burst
    }
}

impl Net {
    /// Lets random running hosts offer messages of 256 bytes, and waits for their deliveries. Each needs a processor.
    pub fn offer(&mut self, kind: MessageKind, per_second: u32, time: Duration) -> LoadReport {
        let running: Vec<usize> =
            (0..self.hosts.len()).filter(|at| self.hosts[*at].is_running()).collect();
        let receivers = running.len() as u64 - 1;
        let received = |net: &Self| net.sum(|host| host.swim.counters().received);
        let earlier = received(self);
        let mut report = LoadReport::default();
        let mut elapsed = Duration::ZERO;
        let mut waited = Duration::ZERO;
        while elapsed < time || (report.missing > 0 && elapsed < time + RECOVERY_TIMEOUT) {
            elapsed += TICK;
            while report.accepted + report.refused < (elapsed.min(time) * per_second).as_secs() {
                let origin = running[self.rng.random_range(0..running.len())];
                self.processor(origin).offered.push(kind);
                self.reschedule(origin);
                report.accepted += 1;
            }
            self.run(TICK);
            for &at in &running {
                let refused = std::mem::take(&mut self.processor(at).refused);
                report.accepted -= refused;
                report.refused += refused;
            }
            report.missing = (report.accepted * receivers).saturating_sub(received(self) - earlier);
            waited += TICK * report.missing as u32;
        }
        LoadReport { delay: waited / (report.accepted * receivers).max(1) as u32, ..report }
    }

    /// Returns the sum of a figure over all hosts.
    pub fn sum(&self, figure: impl Fn(&Host) -> u64) -> u64 {
        self.hosts.iter().map(figure).sum()
    }
}

/// The messages a second before and after a burst.
const LIGHT_LOAD: u32 = 20;
const BURST_TIME: Duration = Duration::from_secs(10);
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(5);
const TICK: Duration = Duration::from_millis(4);

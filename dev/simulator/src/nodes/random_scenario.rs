//! Random scenarios.

use std::{collections::BTreeSet, time::Duration};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use rumormill::{
    Preset,
    testing::{Link, Transports},
};

use crate::nodes::scenario::{CrashKind, NodeIndex, RestartAddr, Scenario, Step};

/// Returns the scenario of a seed.
#[must_use]
pub fn random_scenario(seed: u64) -> Scenario {
    let mut rng = StdRng::seed_from_u64(seed);
    let nodes = rng.random_range(2..=7);
    let transports =
        [Transports::Stream, Transports::Datagram, Transports::Both][rng.random_range(0..3)];
    let preset = if rng.random_bool(0.85) { Preset::Local } else { Preset::Lan };
    let link = link(&mut rng);
    let steps = StepGenerator::new(nodes).generate(&mut rng);
    Scenario { name: "random".into(), seed, nodes, transports, preset, link, steps }
}

fn link(rng: &mut StdRng) -> Link {
    let mut up_to = |max: u64| Duration::from_millis(rng.random_range(0..=max));
    let (latency, jitter) = (up_to(30), up_to(20));
    let mut probability = |max: f64| if rng.random() { rng.random_range(0.0..max) } else { 0.0 };
    let (loss, duplicate, reorder) = (probability(0.2), probability(0.2), probability(0.2));
    Link { latency, jitter, loss, duplicate, reorder, bandwidth: None }
}

/// Generates steps that are possible in the state that the steps before them leave.
struct StepGenerator {
    up: BTreeSet<NodeIndex>,
    down: BTreeSet<NodeIndex>,
    /// Nodes that share a key with another one. They are not cloned again.
    cloned: BTreeSet<NodeIndex>,
    paused: Option<NodeIndex>,
    is_partitioned: bool,
    next_index: NodeIndex,
}

impl StepGenerator {
    fn new(nodes: NodeIndex) -> Self {
        Self {
            up: (0..nodes).collect(),
            down: BTreeSet::new(),
            cloned: BTreeSet::new(),
            paused: None,
            is_partitioned: false,
            next_index: nodes,
        }
    }

    fn generate(mut self, rng: &mut StdRng) -> Vec<(Duration, Step)> {
        let (mut at, mut steps) = (1000 + u64::from(self.next_index) * 100, Vec::new());
        for _ in 0..rng.random_range(4..=14) {
            // Some steps follow at once, and some leave time for the effects of the one before.
            at += [50, 400, 1500, 4000][rng.random_range(0..4)] + rng.random_range(0..300);
            steps.extend(self.next(rng).map(|step| (Duration::from_millis(at), step)));
        }
        steps
    }

    fn next(&mut self, rng: &mut StdRng) -> Option<Step> {
        match rng.random_range(0..100) {
            0..28 => self.message_step(rng),
            28..37 => self.partition(rng),
            37..43 => self.heal(),
            43..49 => self.pause(rng),
            49..65 => self.end(rng),
            65..80 => self.start(rng),
            80..90 => Some(Step::UpdateProfile(pick(&self.up, rng)?)),
            90..94 => {
                let (rival, holder) = self.pair(rng)?;
                Some(Step::Rename { rival, holder })
            }
            94..97 => Some(Step::SetLinks(link(rng))),
            _ => self.clone_key(rng),
        }
    }

    fn message_step(&self, rng: &mut StdRng) -> Option<Step> {
        let (from, to) = self.pair(rng)?;
        Some(match rng.random_range(0..4) {
            0 => Step::Send { from, to, count: rng.random_range(1..10) },
            1 => Step::Request { from, to },
            _ => Step::Broadcast {
                from,
                count: rng.random_range(1..10),
                len: [0, 9, 500, 700, 9000][rng.random_range(0..5)],
            },
        })
    }

    fn partition(&mut self, rng: &mut StdRng) -> Option<Step> {
        self.is_partitioned = true;
        if rng.random() {
            let (from, to) = self.pair(rng)?;
            return Some(Step::PartitionOneWay { from, to });
        }
        let group: Vec<NodeIndex> = self.up.iter().copied().filter(|_| rng.random()).collect();
        (!group.is_empty()).then_some(Step::Partition(group))
    }

    fn heal(&mut self) -> Option<Step> {
        self.is_partitioned = false;
        Some(Step::Heal)
    }

    fn pause(&mut self, rng: &mut StdRng) -> Option<Step> {
        match self.paused.take() {
            Some(index) => Some(Step::Resume(index)),
            None => {
                self.paused = Some(pick(&self.up, rng)?);
                self.paused.map(Step::Pause)
            }
        }
    }

    fn end(&mut self, rng: &mut StdRng) -> Option<Step> {
        let index = pick(&self.up, rng).filter(|_| 1 < self.up.len())?;
        self.up.remove(&index);
        self.down.insert(index);
        match rng.random_range(0..3) {
            0 => Some(Step::Crash(index, CrashKind::Process)),
            1 => Some(Step::Crash(index, CrashKind::Machine)),
            _ => Some(Step::Leave(index)),
        }
    }

    /// Starts a node. New nodes do not join during a partition: if only other new nodes could reach
    /// one, they would stay a cluster of their own for ever.
    fn start(&mut self, rng: &mut StdRng) -> Option<Step> {
        let down = pick(&self.down, rng);
        match (rng.random_range(0..6), down) {
            (0, Some(at)) => {
                self.next_index += 1;
                Some(Step::StartForeignNode(at))
            }
            (1.., Some(index)) => {
                self.down.remove(&index);
                self.up.insert(index);
                let addr = if rng.random() { RestartAddr::Same } else { RestartAddr::New };
                Some(Step::Restart(index, addr))
            }
            _ if self.is_partitioned || self.paused.is_some() => None,
            _ => {
                self.next_index += 1;
                self.up.insert(self.next_index - 1);
                Some(Step::Join)
            }
        }
    }

    fn clone_key(&mut self, rng: &mut StdRng) -> Option<Step> {
        let index = pick(&self.up, rng).filter(|index| !self.cloned.contains(index))?;
        if self.is_partitioned || self.paused.is_some() {
            return None;
        }
        self.up.remove(&index);
        self.cloned.insert(index);
        self.up.insert(self.next_index);
        self.cloned.insert(self.next_index);
        self.next_index += 1;
        Some(Step::Clone(index))
    }

    /// Returns two different nodes that are up.
    fn pair(&self, rng: &mut StdRng) -> Option<(NodeIndex, NodeIndex)> {
        let one = pick(&self.up, rng)?;
        let other = pick(&self.up, rng)?;
        (one != other).then_some((one, other))
    }
}

fn pick(indexes: &BTreeSet<NodeIndex>, rng: &mut StdRng) -> Option<NodeIndex> {
    let at = rng.random_range(0..indexes.len().max(1));
    indexes.iter().nth(at).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_is_a_scenario() {
        assert!((0..100).all(|seed| random_scenario(seed) == random_scenario(seed)));
        assert_ne!(random_scenario(1), random_scenario(2));
    }

    #[test]
    fn steps_are_in_order_of_time() {
        assert!((0..100).all(|seed| random_scenario(seed).steps.is_sorted_by_key(|(at, _)| *at)));
    }
}

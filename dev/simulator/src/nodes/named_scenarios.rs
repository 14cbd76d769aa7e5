//! Scenarios with fixed steps, by name.

use std::time::Duration;

use rumormill::{
    Preset,
    testing::{Link, Transports},
};

use crate::nodes::scenario::{CrashKind, NodeIndex, RestartAddr, Scenario, Step};

/// The names and descriptions of all scenarios, in alphabetical order.
pub const SCENARIOS: &[(&str, &str)] = &[
    ("calm", "nothing happens but messages"),
    ("churn", "nodes join, leave, crash and come back, several at a time"),
    ("clock", "clocks are set back and forth while nodes run, and before they restart"),
    ("clone", "a second process starts with the key of one that runs"),
    ("crash", "one process ends, and later a machine does"),
    ("leave", "two say goodbye, and one of them comes back"),
    ("lossy", "datagrams are lost, repeated and overtaken while one node crashes"),
    ("moved", "a machine ends, and its node starts again elsewhere"),
    ("names", "one node takes the name of another"),
    ("oneway", "one node is not heard by another, which it hears"),
    ("partition", "four of nine nodes are parted from the others, and come back"),
    ("pause", "a node stands still for a while, a short and a long one"),
    ("rumors", "all are told rumors, short and long ones, while four of eight are parted"),
    ("strangers", "nodes of another cluster take the address of one that crashed"),
    ("wide", "a cluster over a wide area, in which a node crashes"),
];

/// Returns the scenario with this name, with the seed 1.
#[must_use]
pub fn named_scenario(name: &str) -> Option<Scenario> {
    let scenario = match name {
        "calm" => base(8, Transports::Both).with_messages(2_000, 18_000),
        "churn" => churn(),
        "clock" => clock(),
        "clone" => base(6, Transports::Stream).then(5_000, Step::Clone(2)),
        "crash" => base(10, Transports::Both)
            .then(8_000, Step::Crash(3, CrashKind::Process))
            .then(30_000, Step::Crash(7, CrashKind::Machine)),
        "leave" => base(7, Transports::Both)
            .then(8_000, Step::Leave(2))
            .then(11_000, Step::Leave(5))
            .then(22_000, Step::Restart(2, RestartAddr::Same)),
        "lossy" => lossy(),
        "moved" => base(8, Transports::Both)
            .then(6_000, Step::Crash(4, CrashKind::Machine))
            .then(26_000, Step::Restart(4, RestartAddr::New)),
        "names" => base(5, Transports::Both)
            .then(4_000, Step::UpdateProfile(3))
            .then(6_000, Step::Rename { rival: 1, holder: 4 }),
        "oneway" => base(6, Transports::Both)
            .then(5_000, Step::PartitionOneWay { from: 1, to: 2 })
            .then(30_000, Step::Heal),
        "partition" => base(9, Transports::Both)
            .then(6_000, Step::Partition(vec![0, 1, 2, 3]))
            .then(36_000, Step::Heal),
        "pause" => base(7, Transports::Both)
            .then(5_000, Step::Pause(2))
            .then(7_000, Step::Resume(2))
            .then(12_000, Step::Pause(5))
            .then(40_000, Step::Resume(5)),
        "rumors" => rumors(),
        "strangers" => base(6, Transports::Both)
            .then(5_000, Step::Crash(3, CrashKind::Process))
            .then(6_000, Step::StartForeignNode(3))
            .then(7_000, Step::Crash(4, CrashKind::Machine))
            .then(8_000, Step::StartForeignNode(4))
            .then(30_000, Step::Restart(3, RestartAddr::Same)),
        "wide" => wide(),
        _ => return None,
    };
    Some(Scenario { name: name.into(), ..scenario })
}

fn base(nodes: NodeIndex, transports: Transports) -> Scenario {
    let (latency, jitter) = (Duration::from_millis(2), Duration::from_millis(3));
    Scenario {
        name: "".into(),
        seed: 1,
        nodes,
        transports,
        preset: Preset::Local,
        link: Link { latency, jitter, ..Link::default() },
        steps: Vec::new(),
    }
}

fn lossy() -> Scenario {
    let scenario = base(8, Transports::Datagram);
    let link = Link { loss: 0.1, duplicate: 0.1, reorder: 0.1, ..scenario.link };
    Scenario { link, ..scenario }
        .then(10_000, Step::Crash(3, CrashKind::Machine))
        .with_messages(11_000, 20_000)
}

fn rumors() -> Scenario {
    let scenario = base(8, Transports::Both);
    let link = Link { loss: 0.1, ..scenario.link };
    let lens = [0, 9, 500, 700, 9_000, 60_000];
    (0..24).fold(Scenario { link, ..scenario }, |scenario, number: u16| {
        let step =
            Step::Broadcast { from: number % 8, count: 3, len: lens[usize::from(number) % 6] };
        let scenario = scenario.then(8_000 + u64::from(number) * 500, step);
        match number {
            8 => scenario.then(12_200, Step::Partition(vec![0, 1, 2, 3])),
            18 => scenario.then(17_200, Step::Heal),
            // The check of rumors applies only if the run goes on for a while after all agree again.
            23 => scenario.then(27_000, Step::Broadcast { from: 0, count: 1, len: 9 }),
            _ => scenario,
        }
    })
}

fn wide() -> Scenario {
    let (latency, jitter) = (Duration::from_millis(120), Duration::from_millis(60));
    let link = Link { latency, jitter, loss: 0.01, ..Link::default() };
    Scenario { preset: Preset::Wan, link, ..base(8, Transports::Both) }
        .then(20_000, Step::Crash(3, CrashKind::Machine))
}

fn churn() -> Scenario {
    base(10, Transports::Both)
        .then(4_000, Step::Join)
        .then(6_000, Step::Crash(2, CrashKind::Process))
        .then(8_000, Step::Leave(6))
        .then(9_000, Step::Join)
        .then(11_000, Step::Crash(4, CrashKind::Machine))
        .then(14_000, Step::Restart(2, RestartAddr::Same))
        .then(16_000, Step::Pause(8))
        .then(19_000, Step::Resume(8))
        .then(22_000, Step::Leave(10))
        .then(24_000, Step::Restart(6, RestartAddr::New))
        .then(30_000, Step::Restart(4, RestartAddr::Same))
        .then(33_000, Step::Join)
}

fn clock() -> Scenario {
    const HOUR: i64 = 3600;
    base(7, Transports::Both)
        .then(5_000, Step::SetClock { node: 1, by_seconds: -2 * HOUR })
        .then(8_000, Step::SetClock { node: 2, by_seconds: -2 * HOUR })
        .then(8_500, Step::Crash(2, CrashKind::Process))
        .then(10_000, Step::Restart(2, RestartAddr::Same))
        .then(12_000, Step::SetClock { node: 3, by_seconds: 72 * HOUR })
        .then(13_000, Step::Crash(3, CrashKind::Machine))
        .then(22_000, Step::Restart(3, RestartAddr::New))
        .then(26_000, Step::Leave(3))
        .then(28_000, Step::SetClock { node: 3, by_seconds: -72 * HOUR })
        .then(32_000, Step::Restart(3, RestartAddr::Same))
        .then(45_000, Step::Broadcast { from: 2, count: 3, len: 9 })
        .then(45_000, Step::Broadcast { from: 3, count: 3, len: 700 })
}

impl Scenario {
    /// Adds messages and requests between all nodes, one every half second.
    #[must_use]
    fn with_messages(mut self, from_ms: u64, to_ms: u64) -> Self {
        let nodes = self.nodes;
        for (number, at) in (from_ms..to_ms).step_by(500).enumerate() {
            let from = number as NodeIndex % nodes;
            let to = (from + 1 + number as NodeIndex / nodes % (nodes - 1)) % nodes;
            let step = match number % 2 {
                0 => Step::Send { from, to, count: 5 },
                _ => Step::Request { from, to },
            };
            self = self.then(at, step);
        }
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_name_is_a_scenario_in_order_of_time() {
        for (name, _) in SCENARIOS {
            let scenario = named_scenario(name).expect("it is listed");
            assert_eq!(&*scenario.name, *name);
            assert!(scenario.steps.is_sorted_by_key(|(at, _)| *at), "{name}");
        }
        assert!(SCENARIOS.is_sorted() && named_scenario("else").is_none());
    }
}
